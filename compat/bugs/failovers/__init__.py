"""Checks that a program meets in a test's failover what it meets in a failover of Redis.

``programs.py`` has the programs, and ``places.py`` runs them beside the test. ``scripts.py`` has
whole tests. ``groups.py`` changes the primary of either kind of group, and ``__main__.py`` compares
the outcomes.
"""

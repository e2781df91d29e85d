"""Checks the fault search's verdicts.

``programs.py`` generates programs from ``operations.py`` and other parts. ``truth.py`` runs them on
Redis, ``searched.py`` gives them to the fault search, and ``__main__.py`` compares the results.
"""

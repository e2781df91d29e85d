"""Improvements on the rules of Redis, each for a situation in which it loses data or stays down.

``ha-extensions`` selects them by name, and ``model/hooks.py`` defines where they attach.
"""

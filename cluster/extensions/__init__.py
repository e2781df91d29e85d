"""Improvements on the rules of Redis, each for a situation in which it loses data or stays down.

``ha-extensions`` selects them by name, and ``model/attachment.py`` defines where they attach.
"""

"""Histories of clients' operations, and the checks of their consistency. Start with search.py."""

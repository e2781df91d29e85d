"""Restarts and restores that once went wrong, as scripts on real processes beside Redis."""

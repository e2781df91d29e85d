"""Keeps the data of replicas identical to that of their primary."""

"""Raft: a group of servers that loses no acknowledged write. Begin with ``README.md``."""

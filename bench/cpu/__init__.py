"""Compares the CPU time per request with redis-server's, for typical requests and settings."""

"""Simulated hosts and the server processes on them, in place of real processes and sockets."""

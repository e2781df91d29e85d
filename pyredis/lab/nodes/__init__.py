"""Simulated hosts and the server processes on them: the counterpart of the I/O shell."""

"""Runs of scenarios on real processes and sockets, in real time."""

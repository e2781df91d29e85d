"""Raft in the simulator: its nodes, checks, safeguards and picture."""

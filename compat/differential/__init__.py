"""Differential testing: random command sequences, and the comparison of the replies."""

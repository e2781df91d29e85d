"""Clusters in the simulator: see ``pyredis/lab/README.md``."""

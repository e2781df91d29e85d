"""Sentinel in the simulator: scenarios, checks and safeguards. See ``pyredis/lab/README.md``."""

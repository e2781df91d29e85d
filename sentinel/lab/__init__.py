"""Sentinel in the simulator: scenarios, checks and safeguards. See ``pyredis/sim/README.md``."""

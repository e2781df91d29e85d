"""Redis Cluster. Start with README.md; ``machine.py`` is the state machine of one node."""

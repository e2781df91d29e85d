"""Raft under a Redis server: the driver of ``machine.py``. Begin with ``service.py``."""

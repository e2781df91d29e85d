"""The sections of ``python -m bench`` besides throughput, one per module."""

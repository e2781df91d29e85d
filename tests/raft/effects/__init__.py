"""The fuzzer of logged effects: ``python -m tests.raft.effects``."""

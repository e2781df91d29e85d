"""The version of pyredis, and the Redis version that it is compatible with."""

VERSION = "2.1.0"
REDIS_VERSION = "8.12.2"
"""The Redis version reported to clients, unless ``announced-version`` selects another."""
VALKEY_REPLICA_VERSION = "10.0.0"
"""Sent with REPLCONF version. Valkey omits from a snapshot what an older replica cannot load."""

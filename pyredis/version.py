"""The version of pyredis, and the Redis version that it is compatible with."""

VERSION = "0.1.0"
REDIS_VERSION = "7.4.2"
"""The Redis version reported to clients, which libraries use to detect features."""

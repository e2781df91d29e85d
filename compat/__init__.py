"""Differential testing of pyredis against a real redis-server. See README.md."""

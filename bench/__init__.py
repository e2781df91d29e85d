"""Benchmarks that compare pyredis with redis-server on the same machine in the same run."""

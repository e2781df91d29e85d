"""Expiry and eviction over time, on pyredis and Redis under the same workload."""

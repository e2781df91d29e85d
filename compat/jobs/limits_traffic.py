"""The rate limiter behind Flask-Limiter and SlowAPI, with each of its three strategies."""

import os

from limits import parse, storage, strategies

port, prefix = os.environ["REDIS_PORT"], os.environ["KEY_PREFIX"]
store = storage.RedisStorage(f"redis://127.0.0.1:{port}", key_prefix=prefix)
limit = parse("15/minute")
for name, strategy in strategies.STRATEGIES.items():
    limiter = strategy(store)
    admitted = [limiter.hit(limit, name, f"10.0.0.{number % 5}") for number in range(100)]
    assert any(admitted)
    assert not all(admitted)

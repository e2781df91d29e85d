"""Waits and assertions that the tests of ``pyredis.testing`` share."""

import time
from collections.abc import Callable
from uuid import uuid4

import pytest
import redis
import redis.asyncio

from pyredis.testing import UsageError


def shares(first: redis.Redis, second: redis.Redis) -> bool:
    key = uuid4().hex
    first.set(key, 1)
    return bool(second.exists(key))


def wait_until_blocked(client: redis.Redis) -> None:
    while not client.info("clients")["blocked_clients"]:
        time.sleep(0)  # lets other threads run


def check_sentence(call: Callable[[], object], start: str) -> None:
    with pytest.raises(UsageError) as caught:
        call()
    text = str(caught.value)
    assert text.startswith(start)
    assert text.endswith((".", "?"))
    assert "\n" not in text

"""Loaders, waits and assertions that the caching tests share."""

import itertools
from contextlib import contextmanager
from datetime import UTC, datetime

import freezegun
import time_machine

from pyredis.caching import UnavailableError
from pyredis.local import wait_until

WAYS = ["advance", "time-machine", "freezegun"]  # to move time


def counter():
    return itertools.count(1).__next__


def broken(*_):
    raise OSError("the database is down")


def eventually(condition):
    wait_until(condition, what="the condition", timeout_s=15)


def assert_second_tier_follows(cache, other):
    def is_local(value):
        before = cache.stats["local_hits"]
        return cache.get("k", lambda: "loaded") == value and cache.stats["local_hits"] > before

    for value in ("first", "second"):
        other.set("k", value)
        eventually(lambda: is_local(value))  # noqa: B023
    cache.set("k", "own")
    assert cache.get("k", broken) == "own"
    eventually(lambda: is_local("own"))


def after_script(client, script, action):
    """Call ``action(command)`` once, as soon as the client has run a script."""
    execute = client.execute_command

    def intercept(*command, **options):
        reply = execute(*command, **options)
        if command[1] in (script.digest, script.source):
            del client.execute_command
            action(command)
        return reply

    client.execute_command = intercept


def is_refused(change, *arguments):
    """Return whether a change raises UnavailableError."""
    try:
        change(*arguments)
    except UnavailableError:
        return True
    return False


@contextmanager
def moved_time(way, server, year):
    """Yield a function that lets seconds pass. Afterwards the time is real again."""
    start = datetime(year, 1, 1, tzinfo=UTC)
    if way == "advance":
        yield server.time.advance
        server.time.rewind()
    elif way == "time-machine":
        with time_machine.travel(start, tick=False) as traveller:
            yield traveller.shift
    else:
        with freezegun.freeze_time(start, ignore=["_pytest.timing"]) as clock:
            yield clock.tick

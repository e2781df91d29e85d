"""OBJECT and its subcommands."""

from collections.abc import Callable
from contextlib import closing
from typing import Any

import pytest

from bench.cpu.commands import SETUP
from bench.cpu.sweep import STANDALONE, Case, expand
from tests.support import DifferentialClient, EngineClient, RedisProcess, ReplyError, new_client


@pytest.mark.parametrize(
    "text",
    ["0", "9999", "10000", "-1", "9223372036854775807", "9223372036854775808", "01", "1.5", "",
     "x" * 40, "x" * 45],
)  # fmt: skip
def test_string_encodings_match_redis(both: DifferentialClient, text: str) -> None:
    both("SET", "a", text)
    both("OBJECT", "ENCODING", "a")
    both("OBJECT", "REFCOUNT", "a")
    both("APPEND", "a", "1")
    both("OBJECT", "ENCODING", "a")
    both("OBJECT", "REFCOUNT", "a")


def test_counter_encodings_match_redis(both: DifferentialClient) -> None:
    for start in (1, 9998, 10**18):
        both("SET", "n", start)
        both("INCR", "n")
        both("OBJECT", "ENCODING", "n")
        both("OBJECT", "REFCOUNT", "n")


def test_object_errors_match_redis(both: DifferentialClient) -> None:
    both("OBJECT")
    for name in ("ENCODING", "REFCOUNT", "IDLETIME", "FREQ"):
        both("OBJECT", name)
        both("OBJECT", name, "nothing")
    both("SET", "a", "text")
    both("OBJECT", "FREQ", "a")
    both("OBJECT", "IDLETIME", "a")
    both("OBJECT", "WHAT", "a")


def test_object_freq_reports_the_lfu_counter(client: EngineClient) -> None:
    client.engine.config.set([("maxmemory-policy", "allkeys-lfu")])
    client("SET", "a", "x")
    assert client("OBJECT", "FREQ", "a") == 5
    client("SET", "a", "y")
    assert client("OBJECT", "FREQ", "a") == 6
    for _ in range(100):
        client("GET", "a")
    grown = client("OBJECT", "FREQ", "a")
    assert 6 < grown < 20  # the counter grows logarithmically
    client.clock.advance(3 * 60_000)
    assert client("OBJECT", "FREQ", "a") == grown - 3
    assert client("OBJECT", "IDLETIME", "a").startswith(b"ERR An LFU maxmemory policy is selected")


@pytest.mark.parametrize(
    ("create", "change"),
    [
        ("HSET k a 1", "HINCRBY k a 1"),
        ("HSET k a 1", "HINCRBYFLOAT k a 1"),
        ("HSET k a 1", "HSETNX k b 1"),
        ("HSET k a 1", "HSETEX k FIELDS 1 b 1"),
        ("SADD k a", "SMOVE other k b"),
        ("RPUSH k a", "LPUSHX k b"),
        ("RPUSH k a", "RPUSHX k b"),
        ("APPEND k 1", "INCR k"),
    ],
)
def test_a_write_counts_as_one_access(client: EngineClient, create: str, change: str) -> None:
    client.engine.config.set([("maxmemory-policy", "allkeys-lfu"), ("lfu-log-factor", "0")])
    client("SADD", "other", "b")
    client(*create.split())
    client(*change.split())
    assert client("OBJECT", "FREQ", "k") == 6


@pytest.mark.parametrize(
    "options", ["XX", "NX", "KEEPTTL", "EX 9", "XX EX 9", "XX KEEPTTL", "PXAT 4000000000000"]
)
def test_set_counts_as_one_access_with_any_options(client: EngineClient, options: str) -> None:
    client.engine.config.set([("maxmemory-policy", "allkeys-lfu"), ("lfu-log-factor", "0")])
    client("SET", "k", "old", "EX", 100)
    client("SET", "k", "new", *options.split())
    assert client("OBJECT", "FREQ", "k") == 6


def test_every_command_counts_as_many_accesses_as_in_redis(reference_server: str) -> None:
    def accesses(call: Callable[..., Any], case: Case, key: bytes) -> int | None:
        """Return the growth of the key's counter, or None if a command fails or deletes the key."""
        for request in expand([*case.fill, *case.before], [key], 1):
            call(*request)
        before = call("OBJECT", "FREQ", key)
        replies = [call(*request) for request in expand(case.timed, [key], 1)]
        after = call("OBJECT", "FREQ", key)
        has_failed = any(isinstance(reply, ReplyError) for reply in replies)
        return None if has_failed or None in (before, after) else int(after - before)

    cases = [case for case in STANDALONE if "$k" in " ".join(case.timed)]
    with closing(RedisProcess(program=reference_server)) as server:
        real, ours = server.client(), new_client()
        for call in (real, ours):
            call("CONFIG", "SET", "maxmemory-policy", "allkeys-lfu")
            call("CONFIG", "SET", "lfu-log-factor", 0, "lfu-decay-time", 0)
            for request in expand(SETUP, [b""]):
                call(*request)
        counts = {
            case.title: [accesses(call, case, b"k%d" % number) for call in (real, ours)]
            for number, case in enumerate(cases)
        }
    compared = {title: pair for title, pair in counts.items() if pair[0] is not None}
    assert len(compared) > 150
    different = {title: pair for title, pair in compared.items() if pair[0] != pair[1]}
    # Redis looks the key of these commands up twice.
    assert different == {name: [2, 1] for name in ("BZPOPMIN", "BZPOPMAX", "BZMPOP")}


def test_object_help_lists_the_subcommands(client: EngineClient) -> None:
    lines = client("OBJECT", "HELP")
    assert lines[0] == b"OBJECT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"
    assert b"ENCODING <key>" in lines

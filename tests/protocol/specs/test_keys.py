"""Key extraction, for the key specs of all commands that redis-server has."""

import random
from dataclasses import replace
from typing import Any

import pytest

from pyredis.commands.table import command_table
from pyredis.protocol.specs.keys import (
    AfterKeyword,
    AtIndex,
    KeyCount,
    KeyRange,
    find_keys,
    has_keys,
    legacy_range,
    movable,
)
from pyredis.protocol.specs.registry import KeySpec, Spec, counted
from tests.support import RedisProcess, ReplyError

WORDS = (
    "a b c 0 1 2 3 -1 STORE STOREDIST GET BY LIMIT KEYS STREAMS AUTH AUTH2 OVERFLOW SET get u8 "
    "COUNT"
)


def spec_of(info: list[Any]) -> Spec:
    """Build the relevant parts of a spec from an entry of COMMAND's RESP2 reply."""
    flags = frozenset(flag.decode() for flag in info[2])
    return Spec(
        name=info[0].decode().upper().replace("|", " "),
        arity=info[1],
        flags=flags,
        keys=tuple(key_spec(dict(zip(key[::2], key[1::2], strict=True))) for key in info[8]),
        categories=frozenset(),
        tips=(),
        group="",
        since="",
        complexity="",
        usage="",
        handler=lambda: None,
        history=(),
    )


def key_spec(fields: dict[bytes, Any]) -> KeySpec:
    kinds = {b"index": AtIndex, b"keyword": AfterKeyword, b"range": KeyRange, b"keynum": KeyCount}

    def step(reply: list[Any]) -> Any:
        _, kind, _, spec = reply
        values = [item.decode() if isinstance(item, bytes) else item for item in spec[1::2]]
        return None if kind == b"unknown" else kinds[kind](*values)

    flags = tuple(flag.decode() for flag in fields[b"flags"])
    return KeySpec(flags, step(fields[b"begin_search"]), step(fields[b"find_keys"]))


@pytest.fixture(scope="module")
def specs(real_redis: RedisProcess) -> list[tuple[Spec, list[Any]]]:
    """Specs built from all entries of COMMAND, together with those entries."""
    entries = real_redis.client()("COMMAND")
    entries += [child for entry in entries for child in entry[9]]
    return [(spec_of(entry), entry) for entry in entries]


def test_legacy_key_range_matches_redis(specs: list[tuple[Spec, list[Any]]]) -> None:
    for spec, info in specs:
        assert (*legacy_range(spec), movable(spec)) == (
            *info[3:6],
            b"movablekeys" in info[2],
        ), spec.name


def requests(spec: Spec, rng: random.Random) -> list[list[bytes]]:
    """Generate random requests; half have "" as the third argument, as MIGRATE can."""
    found = []
    for _ in range(12):
        count = max(abs(spec.arity), 3) - 1 + (rng.randrange(6) if spec.arity < 0 else 0)
        words = rng.choices(WORDS.split(), k=count - spec.name.count(" "))
        if spec.name == "MIGRATE" and rng.random() < 0.5:
            words[2] = ""
        found.append([word.encode() for word in [*spec.name.split(" "), *words]])
    return found


MISLED = ("XREAD", "XREADGROUP", "GEORADIUS", "GEORADIUSBYMEMBER")
"""Commands for which random arguments make Redis report the wrong keys."""


def test_extracted_keys_match_redis(
    specs: list[tuple[Spec, list[Any]]], real_redis: RedisProcess
) -> None:
    real = real_redis.client()
    entries = {entry.spec.name: entry for entry in command_table().all()}
    for spec, info in specs:
        if info[9] or spec.name in MISLED:
            continue  # a container command
        usage = entries[spec.name].spec.usage if spec.name in entries else ""
        spec = replace(spec, usage=usage)
        # Seeded by name, because the reference lists its commands in a different order each time.
        for argv in requests(spec, random.Random(spec.name)):
            reply = real("COMMAND", "GETKEYSANDFLAGS", *argv)
            if isinstance(reply, ReplyError):
                if b"no key arguments" in reply:
                    assert not has_keys(spec)
                elif b"Invalid arguments" in reply:
                    assert find_keys(spec, argv) == [], argv
                else:
                    assert b"Invalid number of arguments" in reply, (argv, reply)
                continue
            found = find_keys(spec, argv)
            assert [argv[key.at] for key in found] == [key for key, _flags in reply], argv
            flags = [{flag.encode() for flag in key.flags} for key in found]
            assert flags == [set(theirs) for _key, theirs in reply], argv


def find(name: str, *args: str) -> list[int]:
    entry = command_table().find([name.encode()])
    assert entry is not None
    return [key.at for key in find_keys(entry.spec, [name.encode(), *(a.encode() for a in args)])]


def test_key_positions_are_found() -> None:
    assert find("MSET", "a", "1", "b", "2") == [1, 3]
    assert find("BLPOP", "a", "b", "0") == [1, 2]
    assert find("SORT", "a", "STORE", "b", "store", "c") == [1, 5]
    assert find("LMPOP", "2", "a", "b", "LEFT") == [2, 3]
    assert find("LMPOP", "9", "a", "b", "LEFT") == []
    assert find("PING") == []


def test_invalid_numkeys_yields_no_keys() -> None:
    spec = spec_of([b"x", -3, [], 0, 0, 0, [], [], [], []])
    spec = replace(spec, keys=counted("RW", 1))
    for numkeys in (b"", b"-1", b"x", b"0", b"99999999999999999999", b"2"):
        assert find_keys(spec, [b"X", numkeys, b"a"]) == []
    assert [key.at for key in find_keys(spec, [b"X", b"1", b"a"])] == [2]
    assert find_keys(spec, [b"X"]) == []


def test_channels_are_not_keys() -> None:
    entry = command_table().find([b"SPUBLISH"])
    assert entry is not None
    assert not has_keys(entry.spec)
    assert find_keys(entry.spec, [b"SPUBLISH", b"a", b"b"]) == []


def test_key_positions_give_the_keys_of_the_key_specs() -> None:
    for entry in command_table().all():
        if not has_keys(entry.spec):
            continue
        for count in range(entry.arity_min, min(entry.arity_max, 9) + 1):
            for number in b"0", b"2", b"7", b"2.5":
                argv = [number if at in (1, 2) else b"%d" % at for at in range(count)]
                expected = [argv[key.at] for key in find_keys(entry.spec, argv)]
                assert entry.keys(argv) == expected, (entry.name, argv)

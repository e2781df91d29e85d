"""The packed form: it preserves a value's state, and the RDB reader's shortcut is faithful."""

from math import inf, nan
from random import Random
from typing import Any

import pytest

from pyredis.config.config import Config
from pyredis.data.codec import codes, listpack
from pyredis.data.codec.encoding import Encoder, Source, encode_double, encode_length
from pyredis.data.codec.legacy import encode_intset
from pyredis.data.datatypes.packed import KINDS, LOAD_ERRORS, PACKED_CLASSES, Listpack, Packed, pack
from pyredis.data.datatypes.registry import type_of
from pyredis.persistence.rdb import payload
from pyredis.persistence.rdb.dataset import load
from pyredis.persistence.rdb.values import decode_value
from pyredis.persistence.rdb.writer import Options, write
from tests.support import new_client
from tests.support.payloads import needs_liblzf


def state(value: Any) -> Any:
    """Return all attributes of a collection, including the order of its dicts."""
    names = "items size members encoding_id fields hashtable scores order skiplist"
    return {name: repr(getattr(value, name)) for name in names.split() if hasattr(value, name)}


def value_after(*commands: str) -> Any:
    client = new_client()
    for command in commands:
        client(*command.split(" "))
    return client.engine.ks.dbs[0].data[b"k"]


def words(template: str, count: int) -> str:
    return " ".join(template.format(number) for number in range(count, 0, -1))


@pytest.mark.parametrize(
    "command",
    [
        *(f"RPUSH k {words('{}', count)}" for count in (1, 63, 64, 128)),
        *(f"HSET k {'f' * size} {'v' * size} g w" for size in (0, 63, 64, 65, 255)),
        f"RPUSH k {'x' * 64} -5",
        f"RPUSH k {'x' * 255} {'y' * 65}",
        f"SADD k {' '.join(map(str, range(512)))}",
        *(f"SADD k {-(1 << bits)} {(1 << bits) - 1}" for bits in (15, 31, 63)),
        *(f"SADD k {number}" for number in (1 << 15, ~(1 << 15), 1 << 31, ~(1 << 31))),
        f"SADD k {'m' * 64} 1",
        f"ZADD k inf {'m' * 64} -1.5 b 0 a",
    ],
    ids=lambda command: f"{command[:10]}-{len(command)}",
)
def test_a_packed_value_equals_the_original(command: str) -> None:
    value, limits = value_after(command), Config()
    small = pack(value)
    assert type(small) in PACKED_CLASSES
    assert state(small.unpack()) == state(value)
    assert state(decode_value(small.rdb_type, Source(small.rdb_body()), limits)) == state(value)
    assert payload.dump(small) == payload.dump(value)
    mine, theirs = type_of(small), type_of(value)
    assert (mine.name, mine.length(small)) == (theirs.name, len(value))
    assert list(mine.commands(b"k", small)) == list(theirs.commands(b"k", value))
    assert mine.to_json(small, repr) == theirs.to_json(value, repr)
    assert mine.listpack_entries(small, limits) == theirs.listpack_entries(value, limits)


@pytest.mark.parametrize(
    "commands",
    [
        ["RPUSH k " + words("{}", 129)],
        ["RPUSH k " + "x" * 256],
        ["HSET k f v", "HEXPIRE k 100 FIELDS 1 f", "HPERSIST k FIELDS 1 f"],
        ["HSET k f " + "v" * 65, "HSCAN k 0"],
        ["SADD k a 1", "SREM k a"],
        ["SADD k a " + "m" * 65, "SREM k " + "m" * 65],
        ["ZADD k 1 a 2 " + "m" * 65, "ZPOPMAX k"],
    ],
)
def test_a_value_with_more_state_or_size_is_not_packed(commands: list[str]) -> None:
    value = value_after(*commands)
    assert pack(value) is value


def test_a_packed_intset_keeps_its_order_but_is_saved_sorted() -> None:
    value = value_after("SADD k 3 -70000 2")
    assert state(pack(value).unpack()) == state(value)
    assert pack(value).rdb_body() == Encoder(False).string(encode_intset([3, -70000, 2]))


STRINGS = [b"", b"a", b"bb", b"1", b"-7", b"01", b"70000", b"9" * 19, b"1" * 19]
STRINGS += [letter * size for letter, size in ((b"w", 63), (b"x", 64), (b"y", 65), (b"z", 300))]
SCORES = [0.0, -0.0, 1.5, inf, -inf, nan, -nan, 1e308]
SCORE_TEXTS = [
    b"3",
    b"-5000",
    b"-0",
    b"2.5",
    b"1e-07",
    b"1.",
    b"-inf",
    b"1e+999",
    b"nan",
    b"x",
    b"",
]


def random_body(code: int, rng: Random) -> bytes:
    """Return the body of an RDB value with few elements, which may repeat or be invalid."""
    names = rng.choices(STRINGS, k=rng.randrange(4))
    string = Encoder(compresses=rng.random() < 0.5).string
    if code == codes.SET_INTSET:
        return string(encode_intset(rng.choices([-1, 0, 5, 1 << 15, 1 << 40], k=len(names) + 1)))
    if code in (codes.LIST, codes.SET, codes.HASH, codes.ZSET):
        body = encode_length(len(names))
        for name in names:
            content, score = rng.choice(STRINGS), encode_double(rng.choice(SCORES))
            rest = {codes.HASH: encode_length(len(content)) + content, codes.ZSET: score}
            body += encode_length(len(name)) + name + rest.get(code, b"")
        return body
    if seconds := {codes.HASH_LISTPACK: STRINGS, codes.ZSET_LISTPACK: SCORE_TEXTS}.get(code):
        names = [entry for name in names for entry in (name, rng.choice(seconds))]
    return (b"\1\2" if code == codes.LIST_OF_NODES else b"") + string(listpack.encode(names))


@pytest.mark.parametrize("kind", KINDS, ids=lambda kind: kind.__name__)
def test_loading_accepts_only_what_the_decoder_loads_equally(kind: type[Packed]) -> None:
    rng, limits, accepted = Random(1), Config(), 0
    for _ in range(1500):
        entries_max, bytes_max = rng.choice([128, 128, 2, 0]), rng.choice([64, 64, 1, 100])
        limits.list_max_listpack_size = rng.choice([entries_max, -1])
        limits.set_max_intset_entries = rng.choice([entries_max, 1])
        for name in ("hash", "set", "zset"):
            setattr(limits, f"{name}_max_listpack_entries", entries_max)
            setattr(limits, f"{name}_max_listpack_value", bytes_max)
        body = bytearray(random_body(kind.rdb_type, rng))
        if rng.random() < 0.5:
            body[rng.randrange(len(body))] ^= 1 << rng.randrange(8)
        data = bytes(body) + b"\xff" * 20
        try:
            loaded = kind.load(data, 0, limits)
        except LOAD_ERRORS:
            continue
        if loaded is not None and loaded[1] <= len(data):
            (small, end), source = loaded, Source(data)
            expected = decode_value(kind.rdb_type, source, limits)
            assert (state(small.unpack()), small.length()) == (state(expected), len(expected))
            assert end == source.pos
            accepted += 1
    assert accepted > 20


@needs_liblzf
@pytest.mark.parametrize("compresses", [False, True])
@pytest.mark.parametrize("version", [9, 10, 11])
def test_listpacks_from_a_file_are_saved_as_the_settings_require(
    version: int, compresses: bool
) -> None:
    long = b"a" * 60
    block = Encoder(True).string(listpack.encode([long, 7]))
    records = [b"\x10\1h", b"\x11\1z", b"\x14\1s", b"\x12\1l\1\2"]
    file = b"REDIS0011%b\xff%b" % (b"".join(head + block for head in records), bytes(8))
    client = new_client()
    load([file], Config(), 16).install(client.engine.ks)
    assert all(isinstance(value, Listpack) for value in client.engine.ks.dbs[0].data.values())
    saved = b"".join(write(client.engine.ks.dbs, options=Options(version, compresses)))
    assert saved.count(block) == (compresses and {9: 0, 10: 3, 11: 4}[version])
    assert compresses or saved.count(long) == 4
    load([saved], Config(), 16).install(client.engine.ks)
    client("CONFIG", "SET", "hash-max-listpack-entries", 0, "list-max-listpack-size", 1)
    for name, *arguments in (
        ("HGETALL", "h"),
        ("ZRANGE", "z", 0, -1, "WITHSCORES"),
        ("SMEMBERS", "s"),
        ("LRANGE", "l", 0, -1),
    ):
        assert client(name, *arguments) == [long, b"7"]
        assert client("OBJECT", "ENCODING", arguments[0]) == b"listpack"

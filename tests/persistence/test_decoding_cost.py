"""A small payload cannot stall the server: the cost of decoding is bounded by its size."""

import contextlib
import random

import pytest

from pyredis.data.codec import listpack
from pyredis.data.codec.encoding import Encoder
from pyredis.data.codec.legacy import decode_ziplist
from pyredis.data.codec.lzf import decompress
from pyredis.data.codec.repeated import LOOSE, Layout
from tests.soak.fuzz_restore import costs_too_much, mutant, needs_too_much_memory, read
from tests.support import new_client
from tests.support.payloads import (
    expanding,
    expanding_listpack,
    expanding_ziplist,
    raw_id,
    seal,
    string,
)
from tests.support.steps import lines_of

MANY = 300_000
HEAD = b"".join(listpack.encode_entries([MANY, 0, 1, b"f", 0]))
ENTRY = b"".join(listpack.encode_entries([2, 0, 0, b"v", 4]))

EXPANDING = {
    "list": b"\x12\1\2" + expanding_listpack(b"", b"\1\1", MANY),
    "list of texts": b"\x12\1\2" + expanding_listpack(b"", b"\x82ab\3", MANY),
    "list as ziplist": b"\x0a" + expanding_ziplist(MANY),
    "hash": b"\x10" + expanding_listpack(b"", b"\1\1\2\1", MANY),
    "hash as ziplist": b"\x0d" + expanding_ziplist(MANY),
    "hash with TTLs": b"\x19" + bytes(8) + expanding_listpack(b"", b"\1\1\2\1\0\1", MANY),
    "zset": b"\x11" + expanding_listpack(b"", b"\1\1\2\1", MANY),
    "set": b"\x14" + expanding_listpack(b"", b"\1\1", MANY),
    "intset": b"\x0b" + expanding(b"\2\0\0\0" + MANY.to_bytes(4, "little"), b"\1\0", MANY),
    "zipmap": b"\x09" + expanding(b"\xfe", b"\1a\0\0", MANY, b"\xff"),
    "stream": b"\x0f\1" + string(raw_id(1)) + expanding_listpack(HEAD, ENTRY, MANY) + b"\1\x09\0\0",
}


@pytest.mark.parametrize("name", EXPANDING)
def test_highly_repetitive_values_are_decoded_cheaply(name: str) -> None:
    payload = seal(EXPANDING[name], 12)
    assert len(payload) < 40_000
    assert costs_too_much(payload) == ""
    value = read(payload)
    assert (value is not None) == name.startswith("list")
    assert value is None or len(value) == MANY


def test_a_stream_entry_with_repeated_integers_is_decoded_cheaply() -> None:
    head = b"".join(listpack.encode_entries([1, 0, 1, b"f", 0, 0, 0, 0, MANY // 2]))
    node = listpack.pack([head, b"\1\1" * MANY, listpack.encode_entry(MANY + 4)])
    payload = seal(b"\x0f\1" + string(raw_id(1)) + Encoder(True).string(node) + b"\1\x09\0\0")
    assert costs_too_much(payload) == ""
    assert read(payload) is not None


def test_a_stream_that_repeats_one_entry_is_refused_with_bounded_memory() -> None:
    count = 60_000
    head = b"".join(listpack.encode_entries([count, 0, 1, b"f", 0]))
    entry = b"".join(listpack.encode_entries([2, 0, 0, 7, 4]))
    node = string(raw_id(1)) + expanding_listpack(head, entry, count)
    payload = seal(b"\x0f\1" + node + b"\1\x09\0\0")
    assert read(payload) is None
    assert needs_too_much_memory(payload) == ""


def test_false_size_is_detected_early() -> None:
    for packed, size in ((b"\0a" * MANY, 100), (b"\1ab\xe0\xff\1" * MANY, 2000), (b"\0a", MANY)):

        def call(packed: bytes = packed, size: int = size) -> None:
            with contextlib.suppress(ValueError):
                decompress(packed, size)

        assert lines_of(call) < 200


def test_unordered_pending_entries_are_decoded_cheaply() -> None:
    ids = [raw_id(at) for at in range(2000, 0, -1)]
    pending = b"".join(entry_id + bytes(8) + b"\1" for entry_id in ids)
    body = b"\x0f\0\0\x09\0\1\1g\1\0\x47\xd0" + pending + b"\1\1c" + bytes(8) + b"\x47\xd0"
    assert costs_too_much(seal(body + b"".join(ids))) == ""
    assert new_client()("RESTORE", "k", 0, seal(body + b"".join(ids))) == b"OK"


def test_mutated_payloads_are_decoded_cheaply() -> None:
    rng = random.Random(11)
    for _ in range(150):
        payload = mutant(rng)
        assert costs_too_much(payload) == "", payload.hex()[:400]


def test_decoding_in_slices_matches_decoding_at_once() -> None:
    rng = random.Random(12)
    some = [rng.randrange(300) if rng.random() < 0.5 else rng.randbytes(rng.randrange(30))
            for _ in range(40)]  # fmt: skip
    for _ in range(50):
        entries = [entry for _ in range(30) for entry in some[rng.randrange(30) :][:10]]
        data = listpack.encode(entries)
        for layout in (Layout(), LOOSE, Layout(2, len(entries))):
            assert list(listpack.decode(data, layout)) == listpack.decode(data)
            assert list(listpack.decode_entries(data, layout)) == listpack.decode_entries(data)
    with pytest.raises(ValueError, match="duplicate"):
        listpack.decode(listpack.encode([b"a", 1] * 100), Layout(2, 5))
    with pytest.raises(ValueError, match="entries do not match"):
        decode_ziplist(b"\x0f\0\0\0\x0c\0\0\0\2\0\0\xf3\3\xf6\xff", Layout())

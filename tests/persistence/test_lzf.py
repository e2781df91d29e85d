"""LZF: compressed data round-trip, and invalid input is rejected."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from pyredis.base.sizes import portable_sizes
from pyredis.data.codec.lzf import compress, decompress, python_compress, python_decompress

texts = st.one_of(
    st.binary(max_size=300),
    st.lists(st.sampled_from([b"a", b"bc", b"hello ", b"\0" * 40]), max_size=200).map(b"".join),
)


@given(texts)
@example(b"")
@example(b"aaa")
@example(bytes(100_000))
@example(bytes(range(256)) * 40)
@example(b"x" * 263 + b"y" + b"x" * 265)
def test_compressed_data_round_trip(text: bytes) -> None:
    packed = python_compress(text, 2 * len(text) + 2)
    assert packed is not None
    for each in (packed, compress(text, len(text) - 1) or packed):
        assert decompress(each, len(text)) == python_decompress(each, len(text)) == text


def test_the_simulator_does_not_depend_on_the_library() -> None:
    pytest.importorskip("lzf")
    rng = random.Random(1)
    text = b" ".join(b"word%d" % rng.randrange(50) for _ in range(500))
    own = python_compress(text, len(text) - 4)
    assert compress(text, len(text) - 4) != own
    with portable_sizes():
        assert compress(text, len(text) - 4) == own


def test_repetitive_data_compress_well() -> None:
    assert len(compress(bytes(100_000), 100_000) or b"") < 1200
    page = b'{"id": 17, "name": "Ada", "tags": ["a", "b"]}\n' * 50
    assert len(compress(page, len(page)) or b"") < len(page) // 10


def test_compression_gives_up_beyond_the_size_limit() -> None:
    noise = random.Random(1).randbytes(5000)
    assert compress(noise, len(noise) - 4) is None
    packed = python_compress(b"abcabcabcabc", 100)
    assert packed is not None
    assert python_compress(b"abcabcabcabc", len(packed)) == packed
    for size_max in range(12):
        assert len(compress(b"abcabcabcabc", size_max) or b"") <= size_max


def test_matches_reach_back_8192_bytes() -> None:
    rng = random.Random(2)
    start = rng.randbytes(200)
    for gap, matches in ((7992, True), (7993, False)):
        text = start + bytes(gap) + start
        packed = python_compress(text, len(text)) or b""
        assert (len(packed) < 400) == matches
        assert decompress(packed, len(text)) == text


@pytest.mark.parametrize(
    ("packed", "text"),
    [
        (b"", b""),
        (b"\0a", b"a"),
        (b"\2abc\x20\2", b"abcabc"),
        (b"\0a\xe0\xff\0", b"a" * 265),
        (b"\1ab\xe0\0\1", b"ab" + b"abababab" + b"a"),
    ],
)
def test_literal_runs_and_back_references_are_decoded(packed: bytes, text: bytes) -> None:
    assert decompress(packed, len(text)) == text


@pytest.mark.parametrize(
    ("packed", "size"),
    [
        (b"\0", 1),
        (b"\5abc", 6),
        (b"\0a\x20", 4),
        (b"\0a\xe0", 4),
        (b"\0a\xe0\1", 4),
        (b"\x20\0", 3),
        (b"\0a\x20\1", 4),
        (b"\0a", 2),
        (b"\1ab", 1),
        (b"\0a\xe0\xff\0", 100),
        (b"\0a", 1 << 60),
    ],
)
def test_invalid_input_is_rejected(packed: bytes, size: int) -> None:
    with pytest.raises(ValueError, match="compressed string"):
        decompress(packed, size)


def outcome(function: Callable[[bytes, int], bytes], packed: bytes, size: int) -> bytes | str:
    try:
        return function(packed, size)
    except ValueError as error:
        return str(error)


def test_both_decompressors_agree_on_damaged_data() -> None:
    rng = random.Random(1)
    text = b" ".join(b"word%d" % rng.randrange(9) for _ in range(30))
    for _ in range(2000):
        damaged = bytearray(compress(text, len(text) - 4) or b"")
        damaged[rng.randrange(len(damaged))] = rng.randrange(256)
        packed = bytes(damaged[: rng.choice((None, rng.randrange(len(damaged))))])
        size = len(text) + rng.choice((0, 0, -1, 1))
        assert outcome(decompress, packed, size) == outcome(python_decompress, packed, size)


@given(st.binary(max_size=60), st.integers(0, 1000))
def test_decompression_handles_arbitrary_bytes(packed: bytes, size: int) -> None:
    found = outcome(decompress, packed, size)
    assert found == outcome(python_decompress, packed, size)
    assert isinstance(found, str) or len(found) == size

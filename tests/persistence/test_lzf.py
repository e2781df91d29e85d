"""LZF: compressed data round-trip, and invalid input is rejected."""

import random
from collections.abc import Callable

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from pyredis.base.sizes import portable_sizes
from pyredis.data.codec import lzf
from pyredis.data.codec.lzf import compress, decompress, python_decompress
from tests.support import EngineClient
from tests.support.payloads import needs_liblzf

texts = st.one_of(
    st.binary(max_size=300),
    st.lists(st.sampled_from([b"a", b"bc", b"hello ", b"\0" * 40]), max_size=200).map(b"".join),
)


@needs_liblzf
@given(texts)
@example(b"")
@example(b"aaa")
@example(bytes(100_000))
@example(bytes(range(256)) * 40)
@example(b"x" * 263 + b"y" + b"x" * 265)
def test_compressed_data_round_trip(text: bytes) -> None:
    packed = compress(text, len(text) - 1)
    if packed is not None:
        assert decompress(packed, len(text)) == python_decompress(packed, len(text)) == text


@needs_liblzf
def test_the_simulator_does_not_depend_on_the_library() -> None:
    assert compress(bytes(100), 96) is not None
    with portable_sizes():
        assert compress(bytes(100), 96) is None


def test_without_the_library_strings_are_written_uncompressed(
    client: EngineClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lzf, "_library", None)
    client.engine.config.enable_debug_command = "yes"
    text = b"a" * 100
    client("SET", "string", text)
    client("RPUSH", "list", text)
    assert b" serializedlength:102 " in client("DEBUG", "OBJECT", "string")
    for key in ("string", "list"):
        payload = client("DUMP", key)
        assert text in payload
        assert client("RESTORE", key, 0, payload, "REPLACE") == b"OK"
    assert (client("GET", "string"), client("LPOP", "list")) == (text, text)


@needs_liblzf
def test_repetitive_data_compress_well() -> None:
    assert 0 < len(compress(bytes(100_000), 99_996) or b"") < 1200
    page = b'{"id": 17, "name": "Ada", "tags": ["a", "b"]}\n' * 50
    assert 0 < len(compress(page, len(page) - 4) or b"") < len(page) // 10


def test_compression_gives_up_beyond_the_size_limit() -> None:
    noise = random.Random(1).randbytes(5000)
    assert compress(noise, len(noise) - 4) is None
    for size_max in range(12):
        assert len(compress(b"abcabcabcabc", size_max) or b"") <= size_max


def test_back_references_reach_8192_bytes() -> None:
    text = random.Random(2).randbytes(8192)
    literals = b"".join(b"\x1f" + text[at : at + 32] for at in range(0, len(text), 32))
    assert python_decompress(literals + b"\x3f\xff", len(text) + 3) == text + text[:3]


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
    assert decompress(packed, len(text)) == python_decompress(packed, len(text)) == text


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


@needs_liblzf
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

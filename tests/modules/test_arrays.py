"""Arrays: what the comparisons with Redis 8.8 in ``compat/`` do not cover, and recorded replies."""

from random import Random
from unittest import mock

import pytest

from pyredis.modules.array.sparse import INDEX_MAX, SparseArray
from tests.support import ReplyError, new_client


def test_a_sparse_array_behaves_like_a_sorted_dict() -> None:
    rng, array, model = Random(1), SparseArray(256), {}
    for step in range(600):
        start, end = rng.randrange(1500), rng.randrange(1500)
        inside = sorted(index for index in model if min(start, end) <= index <= max(start, end))
        expected = [(index, model[index]) for index in inside][:: -1 if start > end else 1]
        assert list(array.items(start, end)) == expected
        if step % 40:
            assert array.put(start, b"%d" % step) == (start not in model)
            model[start] = b"%d" % step
        else:
            assert array.delete(start, end) == len([model.pop(index) for index in inside])
        assert (array.get(end), array.length) == (model.get(end), max(model, default=-1) + 1)


def test_the_payload_and_digest_are_those_of_redis() -> None:
    client = new_client(rdbcompression="no")
    client.engine.config.enable_debug_command = "yes"
    client("ARSET", "a", 0, *"x 1.5 12 0.1 longerstring 1.0 -0.0 1e3".split(), 1 << 62)
    assert client("DUMP", "a")[-10:] == b"\x0e\x00\x81\xe1.\xe3\x17\xa26s"  # version and CRC64
    assert client("DEBUG", "DIGEST-VALUE", "a") == [b"24c639171537ce27e50869a8ffca959be07f03ca"]
    assert client("AROP", "a", 0, 9, "SUM") == b"4.6116860184273889e+18"


def test_aggregates_of_extreme_numbers() -> None:
    client = new_client()
    client("ARSET", "a", 0, "1e-4900", "-2e-4900", "-2.5", 1 << 63, -1 << 63, "1e4900", "-inf")
    assert client("AROP", "a", 0, 1, "SUM") == b"-1e-4900"
    assert [client("AROP", "a", 0, end, "MIN") for end in (1, 6)] == [b"-2e-4900", b"-inf"]
    assert client("AROP", "a", 0, 6, "MAX") == b"1e+4900"
    assert client("AROP", "a", 0, 6, "XOR") == (1 << 63) - 2


def test_the_cost_does_not_depend_on_the_indexes() -> None:
    client = new_client()
    client.engine.config.enable_debug_command = "yes"
    client("ARMSET", "a", 0, "first", INDEX_MAX, "last")
    assert client("MEMORY", "USAGE", "a") < 4000
    assert client("AROP", "a", 0, INDEX_MAX, "USED") == 2
    assert client("ARLASTITEMS", "a", 2) == [None, b"last"]
    assert "count exceeds maximum" in str(client("ARLASTITEMS", "a", 1 << 62))
    assert "range exceeds maximum" in str(client("ARGETRANGE", "a", 0, INDEX_MAX))
    before = client("DEBUG", "DIGEST")
    client("ARSET", "a", INDEX_MAX, "other")
    assert client("DEBUG", "DIGEST") != before
    assert client("ARDELRANGE", "a", INDEX_MAX, 0) == 2


def test_a_ring_keeps_its_newest_elements_when_resized() -> None:
    client = new_client()
    client("ARRING", "r", 4, *"abcdef")
    client("ARRING", "r", 6, "g")
    assert b"".join(client("ARGETRANGE", "r", 0, 4)) == b"cdefg"
    client("ARRING", "r", 3, "h")
    assert b"".join(client("ARLASTITEMS", "r", 9)) == b"fgh"


def test_the_slice_size_applies_to_new_arrays() -> None:
    client = new_client(array_slice_size=256)
    client("ARMSET", "a", 0, "x", 256, "y")
    assert client("ARINFO", "a")[6:8] == [b"slices", 2]
    assert "power of two" in str(client("CONFIG", "SET", "array-slice-size", 1000))


def test_a_costly_search_is_refused() -> None:
    pytest.importorskip("re2")
    client = new_client()
    client("ARSET", "a", 0, b"a" * 1_000_000)
    assert client("ARGREP", "a", "-", "+", "RE", "(a|aa)+b") == []  # exponential with backtracking
    for pattern, error in (
        ("(.{250}){4}b" * 2, "too much work"),
        ("((a{99}){99}){99}", "too complex"),
    ):
        assert error in str(client("ARGREP", "a", "-", "+", "RE", pattern))
    assert "too much work" in str(client("ARGREP", "a", "-", "+", *["MATCH", "b"] * 250))


def test_a_search_may_test_every_element_64_times(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.modules.array.search._BASE_STEPS", 0)  # as if the array were huge
    client = new_client()
    client("ARSET", "a", 0, *range(500))
    assert client("ARGREP", "a", "-", "+", *["EXACT", 499] * 64) == [499]
    assert "too much work" in str(client("ARGREP", "a", "-", "+", *["EXACT", 499] * 128))


def test_a_regular_expression_names_its_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.modules.array.regex.load", mock.Mock(side_effect=ImportError))
    reply = new_client()("ARGREP", "a", "-", "+", "RE", "x")
    assert isinstance(reply, ReplyError)
    assert "pip install google-re2" in str(reply)

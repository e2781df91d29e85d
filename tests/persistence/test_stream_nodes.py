"""Stream nodes in RDB data: by columns or left packed, they are the same as by rows."""

from itertools import accumulate, chain
from typing import Any

import pytest

from pyredis.config.config import Config
from pyredis.data.codec import listpack
from pyredis.data.datatypes import streams_rdb
from pyredis.persistence.rdb import payload
from tests.support import new_client
from tests.support.payloads import raw_id, seal, string

TOP = (1 << 64) - 1
LARGE = [f"{70 * n + 1}-{n % 3 + 5 * (n < 2)} a {(-7) ** n} b {'x' * 3 * n}" for n in range(20)]


def nodes(stream: Any) -> list[Any]:
    return [(node.ids, node.entries, node.last_id, node.size) for node in stream.nodes]


@pytest.mark.parametrize(
    "entries",
    [
        ["5-7 a 1 b x", "5-8 a -70000 b 01", "9000-0 a 4096 b " + "y" * 70],
        ["1-1 a 1", f"2-{TOP} a 2", f"{TOP}-0 a 3"],
        [f"1-{TOP} 7 x", "2-0 7 y"],
        ["1-1 a 1", "1-2 b 2", "1-3 a 3"],
        ["1-1 a 1", "1-2 a 2 b 2", "1-3 a 3"],
        LARGE,
        [*LARGE, "9000-0 a 1 b " + "y" * 64],
    ],
)
def test_a_node_is_restored_exactly(entries: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    client = new_client()
    for entry in entries:
        client("XADD", "k", *entry.split())
    stream = client.engine.ks.dbs[0].data[b"k"]
    dumped = payload.dump(stream)
    assert nodes(payload.restore(dumped, Config())) == nodes(stream)
    monkeypatch.setattr(streams_rdb, "_fill_by_columns", lambda node, entries: False)
    monkeypatch.setattr(streams_rdb, "_packed_node", lambda first_id, data: None)
    assert nodes(payload.restore(dumped, Config())) == nodes(stream)


@pytest.mark.parametrize(
    "command",
    [
        "XLEN k",
        "XRANGE k 100 300",
        "XADD k 9000-0 a 1 b 2",
        "XDEL k 141-2",
        "XTRIM k MAXLEN 5",
        "XTRIM k MAXLEN 5 DELREF",
    ],
)
def test_commands_do_not_notice_that_a_node_is_packed(command: str) -> None:
    plain, loaded = new_client(), new_client()
    for entry in LARGE:
        plain("XADD", "k", *entry.split())
    plain("XGROUP", "CREATE", "k", "g", "0")
    loaded("RESTORE", "original", 0, plain("DUMP", "k"))
    loaded("COPY", "original", "k")
    assert loaded.engine.ks.dbs[0].data[b"k"].nodes[0].packed
    for words in (command, "DUMP k", "XINFO STREAM k FULL COUNT 0", "MEMORY USAGE k SAMPLES 0"):
        assert loaded(*words.split()) == plain(*words.split())


def test_a_damaged_node_is_not_left_packed(monkeypatch: pytest.MonkeyPatch) -> None:
    """With any one byte changed, the result is that of the full decoder."""
    rows = [(2, 90 * n, n % 3, (-40) ** n, b"x" * 7 * n, 5) for n in range(8)]
    entries = listpack.encode_entries([8, 0, 2, b"a", b"b", 0, *chain.from_iterable(rows)])
    node = listpack.pack(entries)
    back_lengths = [listpack.HEADER_BYTES + end - 1 for end in accumulate(map(len, entries))]

    def restored(data: bytes) -> Any:
        body = b"\x0f\1" + string(raw_id(1)) + string(data) + b"\x08\x7f\xff\0\0"
        try:
            return payload.restore(seal(body), Config())
        except ValueError:
            return None

    assert restored(node).nodes[0].packed
    mutants = [
        node[:at] + bytes((node[at] ^ bit,)) + node[at + 1 :]
        for at in range(len(node))
        for bit in (1, 0x80)
    ]
    streams = [restored(data) for data in mutants]
    monkeypatch.setattr(streams_rdb, "_packed_node", lambda first_id, data: None)
    for data, stream in zip(mutants, streams, strict=True):
        expected = restored(data)
        if stream is not None and stream.nodes[0].packed:  # Redis will read these very bytes
            assert all(data[at] == node[at] for at in (*range(6), *back_lengths, -1))
        assert (stream and nodes(stream)) == (expected and nodes(expected))

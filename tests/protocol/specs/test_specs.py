"""Compare every command spec with Redis 7.0.15; ``compat/specs.py`` has the known differences."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice, product

import pytest

from compat.specs import (
    ADDED,
    CHANGED,
    NEW,
    NEW_ARGUMENTS,
    docs_of,
    info_of,
    plain,
    renamed,
)
from pyredis.commands.table import command_table
from pyredis.protocol.specs.registry import Entry
from tests.support import RealRedis, WireClient, new_client

ENTRIES = {entry.name: entry for entry in command_table().all()}


@pytest.fixture(scope="module")
def reference(real_redis: RealRedis) -> Iterator[WireClient]:
    client = real_redis.client()
    client("HELLO", 3)
    yield client
    client.close()


@pytest.mark.parametrize("name", ENTRIES)
def test_spec_matches_redis(name: str, reference: WireClient) -> None:
    entry: Entry = ENTRIES[name]
    client = new_client()
    client("HELLO", 3)
    assert entry.spec.summary.endswith("."), "the docstring must begin with a sentence"
    info, (_, docs) = client("COMMAND", "INFO", name)[0], client("COMMAND", "DOCS", name)
    real_info = reference("COMMAND", "INFO", name)[0]
    if name in NEW:
        assert real_info is None, "the command is listed as new but exists in the reference"
        if name in NEW_ARGUMENTS:
            assert docs_of(plain(docs[0][1]))["arguments"] == NEW_ARGUMENTS[name]
        return
    assert real_info is not None, "no such command in the reference"
    _, real_docs = reference("COMMAND", "DOCS", name)
    our_docs, their_docs = plain(docs[0][1]), plain(real_docs[0][1])
    renamed(our_docs.get("arguments", ()), their_docs.get("arguments", ()))
    ours, theirs = info_of(info) | docs_of(our_docs), info_of(real_info) | docs_of(their_docs)
    theirs["subcommands"] += [child for child in NEW if child.startswith(f"{name}|")]
    theirs["subcommands"].sort()
    versions, pieces = ADDED.get(name, ([], {}))
    theirs["history"] = ("set", sorted([*theirs["history"][1], *versions]))
    for theirs_piece, our_piece in pieces.items():
        assert theirs_piece in theirs["arguments"]
        theirs["arguments"] = theirs["arguments"].replace(theirs_piece, our_piece)
    for field, (value, _reason) in CHANGED.get(name, {}).items():
        assert theirs.get(field) != value, f"{field}: the listed difference no longer exists"
        theirs[field] = value
    assert ours == theirs


def test_tables_share_their_specs_but_neither_statistics_nor_renames() -> None:
    one, other = command_table([("GET", "FETCH")]), command_table()
    assert one.catalog is other.catalog
    assert list(other.created()) == []
    one.entries["SET"].failed += 1
    assert other.entries["SET"].failed == 0
    assert (one.find([b"get"]), other.find([b"fetch"])) == (None, None)
    assert other.find([b"get"]) is other.entries["GET"]


def test_the_hot_path_learns_spellings_in_mixed_case_up_to_a_limit() -> None:
    table = command_table()
    entry = table.find([b"ZREVRANGEBYSCORE"])
    for letters in islice(
        product(*zip(b"zrevrangebyscore", b"ZREVRANGEBYSCORE", strict=True)), 3000
    ):
        assert table.find([bytes(letters)]) is entry
    assert table.plain[b"zrevrangebyscorE"] is entry
    assert len(table.plain) < 3000

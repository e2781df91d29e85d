"""Compare every command spec with that of Redis 8.8."""

from collections.abc import Iterator
from itertools import islice, product

import pytest

from compat.replies import parse
from compat.servers import Wire
from compat.specs import docs_facts, in_reference, info_facts
from pyredis.commands.table import command_table
from tests.support import RedisProcess, new_client

ENTRIES = {
    entry.name: entry
    for entry in command_table().all(with_families=True)
    if "module" not in entry.spec.flags
}


@pytest.fixture(scope="module")
def reference(real_redis: RedisProcess) -> Iterator[Wire]:
    wire = Wire(real_redis.port)
    wire.ask(b"HELLO", b"3")
    yield wire
    wire.close()


@pytest.mark.parametrize("name", ENTRIES)
def test_spec_matches_redis(name: str, reference: Wire) -> None:
    client = new_client()
    client("HELLO", 3)
    assert ENTRIES[name].spec.summary.endswith("."), "the docstring must begin with a sentence"
    if reference.ask(b"COMMAND", b"INFO", name.encode()) == [None]:
        hint = "Redis 8.8 lacks the command, so correct or omit since= in its declaration."
        assert ENTRIES[name].spec.name not in in_reference(), hint
        return
    for word, facts in (("INFO", info_facts), ("DOCS", docs_facts)):
        ours = parse(client.raw(f"COMMAND {word} {name}\r\n".encode()))[0]
        assert facts(ours) == facts(reference.ask(b"COMMAND", word.encode(), name.encode()))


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

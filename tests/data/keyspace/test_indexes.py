"""The dicts of a database shrink after most of its keys are deleted."""

import sys
import tracemalloc

from pyredis.data.keyspace import indexes
from pyredis.data.keyspace.database import Database
from tests.support import new_client


def database_after_deletions(peak: int, left: int) -> Database:
    """Return a database that had ``peak`` keys with a TTL at its last compaction."""
    client = new_client()
    keys = [b"%d" % number for number in range(peak)]
    client("MSETEX", peak, *(word for key in keys for word in (key, "v")), "EX", 1000)
    db = client.engine.ks.dbs[0]
    indexes.compact(db, 0)
    client("DEL", *keys[left:])
    return db


def test_the_dicts_shrink_when_fewer_than_an_eighth_of_their_keys_are_left() -> None:
    for left, must_shrink in ((100, False), (99, True)):
        db = database_after_deletions(800, left)
        before = [
            (table, list(table.items()), sys.getsizeof(table))
            for table in (db.data, db.expires, db.access.records)
        ]
        indexes.compact(db, 0)
        for table, entries, size_before in before:
            assert list(table.items()) == entries
            expected_size = sys.getsizeof(dict(entries)) if must_shrink else size_before
            assert sys.getsizeof(table) == expected_size


def test_shrinking_creates_no_object_for_each_key() -> None:
    """Creating such objects would take most of the time for which all clients wait."""
    db = database_after_deletions(42_000, 5_000)
    tracemalloc.start()
    try:
        indexes.compact(db, 0)
        kept_bytes, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    one_copy_bytes = sys.getsizeof(db.data)
    assert kept_bytes > one_copy_bytes, "the dicts were not rebuilt"
    assert peak_bytes - kept_bytes < 1.1 * one_copy_bytes

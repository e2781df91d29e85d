"""The replication state stored in an RDB file, which allows a partial resync after a restart.

It is kept in the same auxiliary fields as in Redis: ``repl-stream-db`` is the database that the
replication stream has selected, ``repl-id`` and ``repl-offset`` are the replication ID and offset.
These two are omitted if the dataset holds writes that the offset does not cover: a replica's local
writes (``pyredis/data/keyspace/local_writes.py``), or writes not yet propagated because the file is
saved in the middle of a transaction.
"""

from typing import TYPE_CHECKING, NamedTuple

from pyredis.replication.history import NO_OFFSET

if TYPE_CHECKING:
    from collections.abc import Mapping

_REPLID_CHARS = 40


class SavedHistory(NamedTuple):
    """The replication fields of an RDB file."""

    stream_db: int = 0
    replid: str = ""  # empty if the file has no replication ID
    offset: int = NO_OFFSET
    is_present: bool = True  # False if the file has no replication fields at all

    @property
    def is_valid(self) -> bool:
        """Whether the file has a valid replication ID and offset."""
        return len(self.replid) == _REPLID_CHARS and self.offset >= 0

    def aux(self) -> dict[str, object]:
        """Return the values as RDB auxiliary fields, by field name."""
        fields: dict[str, object] = {"repl-stream-db": self.stream_db}
        if self.is_valid:
            fields |= {"repl-id": self.replid, "repl-offset": self.offset}
        return fields


def read_saved_history(aux: Mapping[bytes, bytes]) -> SavedHistory:
    """Return the replication state stored in the auxiliary fields of an RDB file."""
    return SavedHistory(
        stream_db=max(0, _number(aux.get(b"repl-stream-db", b"0"))),
        replid=aux.get(b"repl-id", b"").decode("latin-1"),
        offset=_number(aux.get(b"repl-offset", b"-1")),
        is_present=b"repl-stream-db" in aux,
    )


def _number(text: bytes) -> int:
    try:
        return int(text)
    except ValueError:
        return 0

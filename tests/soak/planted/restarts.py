"""Defects in the journal, the keeping of data and the guard, for ``tests.soak restarts``."""

from functools import partial
from unittest.mock import patch

from pyredis.persistence.data_files import DataFiles
from pyredis.persistence.journal import files
from pyredis.persistence.journal.journal import Journal
from pyredis.persistence.kept import remove_all
from pyredis.persistence.labels import ABSENT
from pyredis.replication import positions
from pyredis.replication.guard.machine import Guard

_begin_part, _finish, _chain = Journal.begin_part, Journal.finish, files.chain


def _begin_only_part(journal: Journal, name: str) -> None:
    earlier = list(journal._parts.values())
    _begin_part(journal, name)
    if earlier:
        remove_all(journal._snapshot.disk, earlier)


def _chain_of_any_snapshot(snapshot, name):
    return _chain(snapshot, name) or _chain(snapshot, ABSENT)


DEFECTS = {
    # A reply does not wait for the journal.
    "late-journal": partial(patch.object, Journal, "flush", lambda _: None),
    # The journal's earlier parts go when a save begins. Only a crash during that save shows it.
    "one-part": partial(patch.object, Journal, "begin_part", _begin_only_part),
    # A journal that began without a snapshot is replayed on a restored one.
    "any-snapshot": partial(patch.object, files, "chain", _chain_of_any_snapshot),
    # SHUTDOWN NOSAVE leaves the journal.
    "journal-stays": partial(
        patch.object, Journal, "finish", lambda journal, removes: _finish(journal, removes=False)
    ),
    # A full sync erases a replica that has other data.
    "nothing-kept": partial(patch.object, DataFiles, "keep_data", lambda *_: None),
    # A PING advances the position, so a replica seems to have other data.
    "pings-count": partial(patch.object, positions, "end_of_writes", len),
    # A late replica undoes the writes of clients.
    "guard-stays-open": partial(patch.object, Guard, "_is_too_late", lambda _: False),
}

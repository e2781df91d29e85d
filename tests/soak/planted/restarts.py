"""Defects in the journal, the keeping of data and the guard, for ``tests.soak restarts``."""

from functools import partial
from unittest.mock import patch

from pyredis.persistence.data_files import DataFiles
from pyredis.persistence.journal import files, stamp
from pyredis.persistence.journal.journal import Journal
from pyredis.persistence.kept import Kept, remove_all
from pyredis.replication import positions
from pyredis.replication.guard.machine import TRANSITIONS, State, Trigger

_begin_segment, _finish, _is_valid = Journal.begin_segment, Journal.finish, stamp.is_valid


def _begin_only_segment(journal: Journal, name: str) -> None:
    earlier = list(journal._chain.segments.values())
    _begin_segment(journal, name)
    if earlier:
        remove_all(journal._chain.snapshot.disk, earlier)


def _is_untouched(snapshot, state):
    name = files.stamp_name(snapshot)
    is_touched = snapshot.disk.exists(name) and len(set(snapshot.disk.times(name))) > 1
    return _is_valid(snapshot, state) and not is_touched


DEFECTS = {
    # A reply does not wait for the journal.
    "late-journal": partial(patch.object, Journal, "flush", lambda _: None),
    # The journal's earlier segments go when a save begins. Only a crash during that save shows it.
    "one-segment": partial(patch.object, Journal, "begin_segment", _begin_only_segment),
    # A journal is replayed on a restored copy of its snapshot.
    "any-copy": partial(patch.object, stamp, "is_valid", lambda *_: True),
    # A new owner of the folder, or a copy of it, counts as a restore.
    "touchy-stamp": partial(patch.object, stamp, "is_valid", _is_untouched),
    # A journal that is not loaded is deleted without a copy.
    "journal-not-kept": partial(patch.object, DataFiles, "_keep_journal", lambda *_: True),
    # FLUSHALL leaves the copies.
    "copies-stay": partial(patch.object, Kept, "clear", lambda _: None),
    # SHUTDOWN NOSAVE leaves the journal.
    "journal-stays": partial(
        patch.object, Journal, "finish", lambda journal, removes: _finish(journal, removes=False)
    ),
    # A full sync erases a replica that has other data.
    "nothing-kept": partial(patch.object, DataFiles, "keep_data", lambda *_: None),
    # A PING advances the position, so a replica seems to have other data.
    "pings-count": partial(patch.object, positions, "end_of_writes", len),
    # A late replica undoes the writes of clients.
    "guard-stays-open": partial(
        patch.dict, TRANSITIONS[State.WATCHING], {Trigger.WRITE: State.WATCHING}
    ),
}

"""The plan of a start, as a table of folders and settings."""

import itertools

import pytest

from pyredis.config.config import Config
from pyredis.persistence.metadata import AOF_END, Head, SnapshotMetadata
from pyredis.persistence.position import Position
from pyredis.persistence.startup import (
    Damage,
    Folder,
    JournalAction,
    JournalFacts,
    Plan,
    Source,
    plan_start,
)

SNAPSHOT, JOURNAL, AOF = Source
SEGMENT, BASE, STRAY = "dump.rdb.journal.rdb", "dump.rdb.journal.base.rdb", "dump.rdb.journal.2.rdb"
EARLIER, SAVED, LATER = (Position("aaaaaaaa", offset) for offset in (1, 2, 3))
OTHER = Position("bbbbbbbb", 1)

METADATA = SnapshotMetadata("A", SAVED, Head(is_rdb=True))
BLANK = JournalFacts({SEGMENT: {}})
WRITES = JournalFacts({SEGMENT: {}}, LATER, has_writes=True)
REWRITTEN = WRITES._replace(heads={BASE: {}, SEGMENT: {}})
WITH_AOF = {"has_aof": True, "aof_end": "off 10"}


def folder(journal=None, snapshot=METADATA, **facts):
    return Folder(snapshot=snapshot, journal=journal or JournalFacts(), **facts)


def configured(settings):
    config = Config()
    config.set([tuple(setting.split("=")) for setting in settings.split()])
    return config


def appends(*load, **rest):
    return Plan(load=load, journal=JournalAction.APPEND, **rest)


def ends(*load, **rest):
    return Plan(load=load, journal=JournalAction.END, **rest)


TABLE = {
    "a new folder": (Folder(), "", Plan(journal=JournalAction.SAVE)),
    "a new folder, as in Redis": (Folder(), "journal=no", ends()),
    "a new cache": (Folder(), "save=", Plan()),
    "an orderly stop": (folder(), "", appends(SNAPSHOT)),
    "a crash without writes": (folder(BLANK), "", appends(SNAPSHOT, chain=(SEGMENT,))),
    "a crash": (folder(WRITES), "", appends(SNAPSHOT, JOURNAL, chain=(SEGMENT,))),
    "a crash after a rewrite": (folder(REWRITTEN), "", appends(JOURNAL, chain=(BASE, SEGMENT))),
    "a crash after a save, before its old part is deleted": (
        folder(WRITES._replace(strays=(STRAY,), strays_position=EARLIER)),
        "",
        appends(SNAPSHOT, JOURNAL, chain=(SEGMENT,), delete=(STRAY,)),
    ),
    "a crash of release 2.0.0 before its first save": (
        folder(WRITES, SnapshotMetadata()),
        "",
        Plan(load=(JOURNAL,), chain=(SEGMENT,), journal=JournalAction.SAVE),
    ),
    "a deleted snapshot": (
        folder(JournalFacts(strays=(SEGMENT,), strays_position=LATER), SnapshotMetadata()),
        "",
        Plan(keep=(SEGMENT,), journal=JournalAction.SAVE),
    ),
    "another snapshot": (
        folder(JournalFacts(strays=(SEGMENT,), strays_position=OTHER)),
        "",
        appends(SNAPSHOT, keep=(SEGMENT,)),
    ),
    "writes of an unknown position": (
        folder(JournalFacts(strays=(SEGMENT,), strays_position=None)),
        "",
        appends(SNAPSHOT, keep=(SEGMENT,)),
    ),
    "the same snapshot, restored": (
        folder(REWRITTEN._replace(is_stamp_valid=False)),
        "",
        appends(SNAPSHOT, keep=(BASE, SEGMENT)),
    ),
    "the same snapshot, restored without later writes": (
        folder(BLANK._replace(is_stamp_valid=False)),
        "",
        appends(SNAPSHOT, delete=(SEGMENT,)),
    ),
    "a torn journal": (
        folder(WRITES._replace(damage=Damage.TAIL)),
        "",
        Plan(
            load=(SNAPSHOT, JOURNAL),
            chain=(SEGMENT,),
            keep=(SEGMENT,),
            journal=JournalAction.REWRITE,
        ),
    ),
    "a damaged base": (
        folder(REWRITTEN._replace(damage=Damage.BASE)),
        "",
        appends(SNAPSHOT, keep=(BASE, SEGMENT)),
    ),
    "a journal that is switched off": (
        folder(WRITES),
        "journal=no",
        ends(SNAPSHOT, JOURNAL, chain=(SEGMENT,), keep=(SEGMENT,)),
    ),
    "a journal beside a cache": (folder(WRITES), "save=", Plan(load=(SNAPSHOT,))),
    "an unreadable journal": (folder(JournalFacts(error="denied")), "", Plan("denied")),
    "an unreadable journal beside a cache": (
        folder(JournalFacts(error="denied")),
        "save=",
        Plan(load=(SNAPSHOT,)),
    ),
    "an unreadable snapshot": (Folder(snapshot_error="denied"), "", Plan("denied")),
    "an unreadable snapshot beside an AOF": (
        Folder(snapshot_error="denied", **WITH_AOF),
        "appendonly=yes",
        Plan(load=(AOF,)),
    ),
    "an unreadable snapshot for a first AOF": (
        Folder(snapshot_error="denied"),
        "appendonly=yes",
        Plan("denied"),
    ),
    "a folder of Raft": (folder(raft_error="raft"), "", Plan("raft")),
    "an AOF": (folder(WRITES, **WITH_AOF), "appendonly=yes", Plan(load=(AOF,))),
    "an AOF that is not wanted": (folder(**WITH_AOF), "", appends(SNAPSHOT)),
    "an AOF without its manifest": (folder(aof_error="lost"), "appendonly=yes", Plan("lost")),
    "a first AOF in a new folder": (Folder(), "appendonly=yes", Plan(load=(AOF,))),
    "a first AOF": (
        folder(WRITES),
        "appendonly=yes save=",
        ends(SNAPSHOT, JOURNAL, chain=(SEGMENT,), begins_aof=True),
    ),
    "a first AOF beside a running server": (
        folder(WRITES, is_snapshot_locked=True),
        "appendonly=yes save=",
        Plan(load=(SNAPSHOT,), begins_aof=True),
    ),
    "a first AOF, as in Redis": (
        folder(WRITES),
        "appendonly=yes protect-files=no",
        Plan(load=(AOF,)),
    ),
    "an AOF that was switched off": (
        folder(WRITES._replace(heads={SEGMENT: {AOF_END: "off 10"}}), **WITH_AOF),
        "appendonly=yes",
        ends(SNAPSHOT, JOURNAL, chain=(SEGMENT,), begins_aof=True, stopped_aof="off 10"),
    ),
    "an AOF that has grown since it was switched off": (
        folder(snapshot=METADATA._replace(head=Head({AOF_END: "off 5"})), **WITH_AOF),
        "appendonly=yes",
        Plan(load=(AOF,)),
    ),
}


@pytest.mark.parametrize(("found", "settings", "plan"), TABLE.values(), ids=TABLE)
def test_the_table(found, settings, plan):
    assert plan_start(found, configured(settings)) == plan


def test_no_plan_deletes_writes_that_it_does_not_load():
    settings = itertools.product(
        ("", "save="), ("", "journal=no"), ("", "appendonly=yes"), ("", "protect-files=no")
    )
    for words, (found, _, _) in itertools.product(settings, TABLE.values()):
        plan, journal = plan_start(found, configured(" ".join(words))), found.journal
        assert not plan.refusal or plan == Plan(plan.refusal)
        assert not set(plan.delete) & {*plan.keep, *plan.chain}
        assert not (journal.has_writes and set(plan.delete) & set(journal.chain))
        assert journal.strays_position == EARLIER or not set(plan.delete) & set(journal.strays)
        assert not (AOF in plan.load and plan.keep + plan.delete)
        assert journal.is_stamp_valid or JOURNAL not in plan.load

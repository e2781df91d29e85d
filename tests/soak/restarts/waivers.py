"""Every case in which the judge accepts the breach of a rule. A run counts each use of one.

A waiver must be a limit that the manual states. Each has a sequence that needs it, with the keys
that the primary serves at the end on pyredis and on Redis, so a reader sees whether Redis needs it
too. If not, it is a price of the journal, the guard or ``protect-files``, and its comment says so.
``tests/persistence/test_restart_sequences.py`` checks all of these columns.

Redis cannot be simulated. It gets ``kill -9`` in place of a power cut or a crash inside a step,
which can only improve its result.
"""

import enum
from typing import NamedTuple

MANUAL = "docs/reference/startup.md"


class Row(NamedTuple):
    """A limit in the manual's words, and a sequence that reaches it."""

    limit: str
    sequence: str
    on_pyredis: str
    on_redis: str
    seed: int = 1  # It decides what a power cut loses.


_SAVED = "start a; write; save a; backup a; write; "


class Waiver(enum.Enum):
    """A documented limit, with its ``Row`` as the value."""

    # A crash may lose acknowledged writes. Redis loses at least as many.
    POWER_CUT = Row(
        "A power cut loses what `appendfsync` allows",
        "start a; write; cut a; start a",
        on_pyredis="[]",
        on_redis="[]",
    )
    PAUSED = Row(
        "While the journal is paused, a crash loses the latest writes",
        f"{_SAVED}fill a; write; kill a; free a; start a",
        on_pyredis="[key01 key02]",
        on_redis="[key01]",
    )
    SWITCHING = Row(
        "A crash can return to the snapshot while the journal is being switched on or off",
        "start a no-save; write; crash a kill 0; unset a no-save; start a",
        on_pyredis="[]",
        on_redis="[]",
    )
    COPIED = Row(
        "After a crash, `cp -r` of the folder, or `chmod` of the snapshot alone, sends the journal "
        "to `kept`",
        f"{_SAVED}kill a; move a cp; start a",
        on_pyredis="[key01]",
        on_redis="[key01]",
    )

    # An act may have another effect than on Redis, which needs none of these. The first three
    # are the price of recovering writes when the files do not show that somebody has acted.
    UNNOTICED = Row(
        "Restoring the latest snapshot with its modification time goes unnoticed",
        f"{_SAVED}kill a; restore a snapshot cp-a; chown a; start a",
        on_pyredis="[key01 key02]",
        on_redis="[key01]",
    )
    REBOOT = Row(
        "After a power cut, a replica can undo a change that leaves the snapshot as it was",
        f"start b; {_SAVED}cut a; restore a folder cp-a; start a",
        on_pyredis="[key01 key02]",
        on_redis="[key01]",
    )
    NO_LOG = Row(
        "Without a journal or an AOF, a replica can undo a change that leaves the snapshot as it "
        "was",
        "start b; start a no-save; write; save a; backup a; write; kill a; remove a snapshot; "
        "restore a snapshot cp-a; start a no-save",
        on_pyredis="[key01 key02]",
        on_redis="[key01]",
    )
    # Redis starts empty here, which is seldom meant.
    NO_AOF = Row(
        "With `appendonly yes` and no current AOF, a start loads the snapshot",
        "start a; write; stop a; start a aof",
        on_pyredis="[key01]",
        on_redis="[]",
    )

    # The guard may fail to help, as Redis always does.
    LATE_REPLICA = Row(
        "After a client's first write, the data of a late replica is only kept",
        "start a no-journal; start b; write; away; kill a; start a no-journal; write; back",
        on_pyredis="[key02]",
        on_redis="[key02]",
    )
    # This is a price of the guard: Redis loses the key together with its deletion.
    MISSED_DELETION = Row(
        "A replica that has missed a deletion brings the key back",
        "start a no-journal; start b; write; away; delete oldest; kill a; back; start a no-journal",
        on_pyredis="[key01]",
        on_redis="[]",
    )

    # Copies, which Redis never makes, may be needless or missing, and work may be refused.
    REDIS_PRIMARY = Row(
        "Redis cannot say which writes its AOF has, so its replicas keep a copy",
        "start a aof no-journal no-guard no-protection; start b; write; stop a; "
        "start a aof no-journal no-guard no-protection",
        on_pyredis="[key01]",
        on_redis="[key01]",
    )
    NOT_KEPT = Row(
        "A server keeps nothing without persistence, or on a full disk",
        "start a; start b no-save; write; nosave a; start a",
        on_pyredis="[]",
        on_redis="[]",
    )
    REFUSED = Row(
        "With a full disk or a damaged AOF, a server refuses what Redis refuses",
        "start a; write; fill a; stop a",
        on_pyredis="[key01]",
        on_redis="[key01]",
    )

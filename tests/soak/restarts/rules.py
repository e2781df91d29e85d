"""The rules by which a sequence is judged, and all that excuses a breach."""

import enum


class Rule(enum.StrEnum):
    """What a sequence can show to be false."""

    CRASH = "a crash loses no acknowledged write"
    ACT = "what an operator's act achieves on Redis, it achieves here"
    DESTROYED = "no data is destroyed"
    RETURNED = "no deleted key returns"
    REFUSED = "routine work is never refused"
    COPIES = "routine work leaves no copies"
    DEFECT = "the server has no internal error"


class ViolationError(Exception):
    """A rule is broken."""

    def __init__(self, rule: Rule, detail: str) -> None:
        super().__init__(f"{rule}: {detail}")
        self.rule = rule


class Excuse(enum.StrEnum):
    """Why an outcome may break a rule. Each is a limit or a rule in docs/restart.md."""

    NONE = ""
    KILL = "kill -9 undoes nothing, even with the latest snapshot restored"
    POWER_CUT = "a power cut loses what appendfsync allows"
    REBOOT = "after a power cut, a replica undoes an act that does not show"
    LOST_FOLDER = "a replica refills a lost folder"
    BARE = "without journal and AOF, a restore can be undone"
    LATE_REPLICA = "a late replica's data is only kept"
    MISSED_DELETION = "a replica that missed a deletion brings the key back"
    PAUSED = "the journal pauses after a disk error or a diskless load"
    NO_AOF = "with no AOF or a switched-off one, appendonly yes loads the snapshot"
    REDIS_PRIMARY = "Redis' AOF notes no position, so a replica keeps a copy"

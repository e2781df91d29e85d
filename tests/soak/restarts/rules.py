"""The rules by which a sequence is judged."""

import enum


class Rule(enum.StrEnum):
    """What a sequence can show to be false."""

    CRASH = "a crash loses no acknowledged write"
    ACT = "what an operator's act achieves on Redis, it achieves here"
    DESTROYED = "no data is destroyed"
    RETURNED = "no deleted key returns"
    REFUSED = "routine work is never refused"
    COPIES = "routine work leaves no copies"
    FLUSHED = "FLUSHALL leaves no data on the disk"
    IGNORED = "what ignores Redis' files ignores all files"
    DEFECT = "the server has no internal error"


class ViolationError(Exception):
    """A rule is broken."""

    def __init__(self, rule: Rule, detail: str) -> None:
        super().__init__(f"{rule}: {detail}")
        self.rule = rule

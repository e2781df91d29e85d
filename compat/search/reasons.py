"""Why a case of a library's suite did not pass. Only ``FAILED`` counts against the server."""

from __future__ import annotations

import re
from enum import Enum
from typing import Final


class Reason(Enum):
    """A row in the table of a suite."""

    PASSED = "pass"
    FAILED = "**fail**"
    HYBRID = "need FT.HYBRID"
    LEFT_OUT = "need something else that is left out"
    MODEL = "need a real language model"
    OTHER_VERSION = "skip themselves: they are for another version of Redis or of a client"
    SERVICE = "skip themselves: they need a paid service or a cluster"
    SKIPPED = "skip themselves for other reasons"


_LEFT_OUT: Final = "is not supported by pyredis"
_OF_A_VERSION: Final = re.compile(r"version", re.IGNORECASE)
_OF_A_SERVICE: Final = re.compile(r"API|cluster|LANGCACHE|OPENAI", re.IGNORECASE)


def reason_of(test: str, outcome: str, message: str) -> Reason:
    """Return the row for a case, given what ``compat.recorder`` has recorded of it."""
    if outcome == "passed":
        return Reason.PASSED
    if outcome == "skipped":
        if _OF_A_VERSION.search(message):
            return Reason.OTHER_VERSION
        return Reason.SERVICE if _OF_A_SERVICE.search(message) else Reason.SKIPPED
    if _LEFT_OUT in message:
        return Reason.HYBRID if f"FT.HYBRID {_LEFT_OUT}" in message else Reason.LEFT_OUT
    return Reason.FAILED

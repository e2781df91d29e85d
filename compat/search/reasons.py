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
    MODEL = "need a reranking model, and no server"
    FIXED_PORT = "connect to a fixed port"
    OTHER_VERSION = "skip themselves: they are for another version of Redis"
    SERVICE = "skip themselves: they need an outside service or a cluster"
    SKIPPED = "skip themselves for other reasons"


_LEFT_OUT: Final = "is not supported by pyredis"
_OF_A_VERSION: Final = re.compile(r"version", re.IGNORECASE)
_OF_A_SERVICE: Final = re.compile(r"API|cluster|LANGCACHE|OPENAI|OLLAMA", re.IGNORECASE)


def reason_of(outcome: str, message: str) -> Reason:
    """Return the row for a case, given what ``compat.recorder`` has recorded of it."""
    if outcome == "passed":
        return Reason.PASSED
    if outcome == "skipped":
        if _OF_A_SERVICE.search(message):
            return Reason.SERVICE
        return Reason.OTHER_VERSION if _OF_A_VERSION.search(message) else Reason.SKIPPED
    if _LEFT_OUT in message:
        return Reason.HYBRID if f"FT.HYBRID {_LEFT_OUT}" in message else Reason.LEFT_OUT
    if "HFCrossEncoder reranker requires" in message:
        return Reason.MODEL
    return Reason.FIXED_PORT if "localhost:6380" in message else Reason.FAILED

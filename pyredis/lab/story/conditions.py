"""The conditions of a failover, in the order of the rules, and the lines of code that check them.

SENTINEL WHY and CLUSTER WHY name the first one that is not met.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from pyredis.cluster.model.events import Ineligibility
from pyredis.cluster.rules import election as replica
from pyredis.cluster.server.explain import Wait
from pyredis.lab.story.decisions import source_at, source_file
from pyredis.sentinel.rules import detection, election, failover, timer
from pyredis.sentinel.rules.tilt import Tilt
from pyredis.sentinel.server.explain import Requirement

if TYPE_CHECKING:
    from pyredis.lab.story.format import Condition, Source

_Row = tuple[Enum, str, Callable[..., Any], str]  # its sentence, its rule, and a part of its line

_SENTINEL: Final[tuple[_Row, ...]] = (
    (Requirement.NO_TILT, "it is not in TILT mode", Tilt.check, "> trigger_ms"),
    (Requirement.SDOWN, "it sees the primary as down", detection.check_sdown, "now_ms >= at_ms"),
    (Requirement.QUORUM, "a quorum agrees (ODOWN)", detection.check_odown, ">= quorum"),
    (
        Requirement.TURN,
        "it has made or voted for no recent attempt",
        election.start_if_needed,
        "now_ms < next_attempt_ms",
    ),
    (Requirement.NO_HOLD, "no extension delays the start", timer.tick, ".hold("),
    (Requirement.VOTES, "it has won the election", failover.wait_start, "tally.winner"),
    (Requirement.SELECTION, "it has selected a replica", failover.select_slave, "if selected"),
    (Requirement.PROMOTION, "that replica is a primary", failover.wait_promotion, "is_primary"),
    (
        Requirement.RECONFIGURATION,
        "the other replicas follow it",
        failover.reconf_slaves,
        "not (remaining",
    ),
)
_eligible: Final = replica.why_ineligible
_CLUSTER: Final[tuple[_Row, ...]] = (
    (Ineligibility.NOT_A_REPLICA, "it is a replica", _eligible, "is_replica"),
    (Ineligibility.PRIMARY_UNKNOWN, "it knows its primary", _eligible, "primary is None"),
    (Ineligibility.LOADING, "it has loaded its data", _eligible, "is_loading"),
    (Ineligibility.PRIMARY_WITHOUT_SLOTS, "its primary has slots", _eligible, "primary.slots"),
    (Ineligibility.PRIMARY_NOT_FAILED, "its primary is FAIL", _eligible, "Health.FAIL"),
    (Ineligibility.NO_FAILOVER, "it is allowed to fail over", _eligible, "no_failover"),
    (Ineligibility.DATA_TOO_OLD, "its data is recent", _eligible, "is_data_too_old"),
    (Ineligibility.POSTPONED, "it waits for no better copy", _eligible, "why_postponed"),
    (Wait.DELAY, "its election delay is over", replica.run, "start_ms <="),
    (Wait.VOTES, "most voters have voted for it", replica.count_votes, ">= needed"),
)
_ROWS: Final = {"sentinels": _SENTINEL, "cluster": _CLUSTER}
_SKIPPED_IF_MANUAL: Final = {each[0] for each in (*_SENTINEL[1:5], *_CLUSTER[4:7], _CLUSTER[8])}


@cache
def failover_conditions(kind: str) -> tuple[list[Condition], dict[str, Source]]:
    """Return the values of ``Story.conditions`` for a kind of group, and their source code."""
    conditions: list[Condition] = []
    sources = {}
    for name, text, rule, part in _ROWS.get(kind, ()):
        code = rule.__code__
        file, source = (
            source_file(code.co_filename),
            source_at(code.co_filename, code.co_firstlineno),
        )
        lines = enumerate(source["text"].splitlines(), source["line"])
        sources[f"{file}:{code.co_name}"] = source
        conditions.append(
            {
                "name": name.name,
                "text": text,
                "automatic": name in _SKIPPED_IF_MANUAL,
                "file": file,
                "line": next((number for number, line in lines if part in line), source["line"]),
                "function": code.co_name,
            }
        )
    return conditions, sources

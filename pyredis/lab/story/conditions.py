"""The conditions of a failover, in the order of the rules, and the functions that check them.

SENTINEL WHY and CLUSTER WHY name the first one that is not met.
"""

from __future__ import annotations

import ast
import textwrap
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

_Row = tuple[Enum, str, Callable[..., Any]]  # a condition's code, its sentence and its rule

_SENTINEL: Final[tuple[_Row, ...]] = (
    (Requirement.NO_TILT, "it is not in TILT mode", Tilt.check),
    (Requirement.SDOWN, "it sees the primary as down", detection.check_sdown),
    (Requirement.QUORUM, "a quorum agrees (ODOWN)", detection.check_odown),
    (Requirement.TURN, "it has made or voted for no recent attempt", election.start_if_needed),
    (Requirement.NO_DELAY, "no extension delays the start", timer.tick),
    (Requirement.VOTES, "it has won the election", failover.wait_start),
    (Requirement.SELECTION, "it has selected a replica", failover.select_slave),
    (Requirement.PROMOTION, "that replica is a primary", failover.wait_promotion),
    (Requirement.RECONFIGURATION, "the other replicas follow it", failover.reconf_slaves),
)
_eligible: Final = replica.why_ineligible
_CLUSTER: Final[tuple[_Row, ...]] = (
    (Ineligibility.NOT_A_REPLICA, "it is a replica", _eligible),
    (Ineligibility.PRIMARY_UNKNOWN, "it knows its primary", _eligible),
    (Ineligibility.LOADING, "it has loaded its data", _eligible),
    (Ineligibility.PRIMARY_WITHOUT_SLOTS, "its primary has slots", _eligible),
    (Ineligibility.PRIMARY_NOT_FAILED, "its primary is FAIL", _eligible),
    (Ineligibility.NO_FAILOVER, "it is allowed to fail over", _eligible),
    (Ineligibility.DATA_TOO_OLD, "its data is recent", _eligible),
    (Ineligibility.POSTPONED, "it waits for no better copy", _eligible),
    (Wait.DELAY, "its election delay is over", replica.run),
    (Wait.VOTES, "most voters have voted for it", replica.count_votes),
)
_ROWS: Final = {"sentinels": _SENTINEL, "cluster": _CLUSTER}
_SKIPPED_IF_MANUAL: Final = {each[0] for each in (*_SENTINEL[1:5], *_CLUSTER[4:7], _CLUSTER[8])}


@cache
def failover_conditions(kind: str) -> tuple[list[Condition], dict[str, Source]]:
    """Return the values of ``Story.conditions`` for a kind of group, and their source code."""
    conditions: list[Condition] = []
    sources = {}
    for name, text, rule in _ROWS.get(kind, ()):
        code = rule.__code__
        file = source_file(code.co_filename)
        source = source_at(code.co_filename, code.co_firstlineno)
        sources[f"{file}:{code.co_name}"] = source
        conditions.append(
            {
                "name": name.name,
                "text": text,
                "automatic": name in _SKIPPED_IF_MANUAL,
                "file": file,
                "line": _line_of(name, source),
                "function": code.co_name,
            }
        )
    return conditions, sources


def _line_of(reason: Enum, source: Source) -> int:
    """Return the line of the ``if`` that returns a reason code, or else the rule's first line."""
    for node in ast.walk(ast.parse(textwrap.dedent(source["text"]))):
        match node:
            case ast.If(body=[*_, ast.Return(ast.Attribute(attr=reason.name))]):
                return source["line"] + node.lineno - 1
    return source["line"]

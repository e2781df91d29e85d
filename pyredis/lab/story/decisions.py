"""Conversion of Sentinel and cluster decisions to JSON values, sentences and source locations."""

from __future__ import annotations

import dataclasses
import inspect
import linecache
from collections.abc import Callable, Sequence
from enum import Enum
from functools import cache
from pathlib import PurePath
from string import Formatter
from typing import TYPE_CHECKING, Any, Final, NotRequired, TypedDict

from pyredis.cluster.model import events as cluster
from pyredis.lab.story.wording import duration, listed
from pyredis.lab.world.world import US_PER_MS
from pyredis.sentinel.model import events as sentinel

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Decision
    from pyredis.lab.story.format import Source
    from pyredis.lab.story.journal import Names

TEMPLATES: Final[dict[type[Decision], str]] = {
    sentinel.MonitoringStarted: "began to monitor {primary} as {group}, with quorum {quorum}",
    sentinel.GroupReset: "forgot the replicas and Sentinels of {group}",
    sentinel.ReplicaAdded: "listed {replica} as a replica",
    sentinel.MarkedSdown: (
        "marked {member} as down (SDOWN): {reason:words} "
        "(silent for {silence_ms:ms}, down-after {down_after_ms:ms})"
    ),
    sentinel.ClearedSdown: "saw {member} answer again, after {down_ms:ms} of SDOWN",
    sentinel.MarkedOdown: (
        "reached the quorum of {quorum} for {group} (ODOWN), counting {agreeing:list}"
    ),
    sentinel.ClearedOdown: "cleared ODOWN: the quorum of {quorum} no longer sees the primary down",
    sentinel.TiltEntered: (
        "entered TILT mode after a {reason:words} of {gap_ms:ms}, and suspended failure detection"
    ),
    sentinel.TiltExited: "left TILT mode",
    sentinel.EpochAdvanced: "advanced to epoch {epoch}",
    sentinel.ElectionScheduled: "scheduled an election in {delay_ms:ms} (rank {rank})",
    sentinel.ElectionStarted: (
        "started an election in epoch {epoch} to replace {primary}, "
        "needing {needed} of {voters} votes"
    ),
    sentinel.VoteGranted: "voted for {candidate} in epoch {epoch}",
    sentinel.VoteRefused: "refused to vote for {candidate} in epoch {epoch}: {reason:words}",
    sentinel.VoteReceived: "learned that {voter} voted for {vote[leader]} in epoch {vote[epoch]}",
    sentinel.Elected: "became the leader for {group} in epoch {epoch}",
    sentinel.ElectionLost: "lost the election in epoch {epoch} (votes needed: {tally[needed]})",
    sentinel.ReplicaIneligible: "excluded {replica} from the selection: {reason:words}",
    sentinel.ReplicaSelected: "selected {replica} to replace {primary}",
    sentinel.FailoverStateChanged: "set the failover state to {new:lower} ({transition:words})",
    sentinel.FailoverAborted: "aborted the failover of epoch {epoch}: {reason:words}",
    sentinel.ReplicaPromoted: "promoted {replica} to primary in epoch {epoch}",
    sentinel.PrimarySwitched: "began to send clients to {new} instead of {old}",
    sentinel.ReconfigurationSent: "made {server} a replica of {primary}: {reason:words}",
    cluster.MarkedPfail: (
        "suspected {node_id} (PFAIL): silent for {silence_ms:ms}, node timeout {node_timeout_ms:ms}"
    ),
    cluster.MarkedFail: "marked {node_id} as failed (FAIL): {reports} reports, {needed} needed",
    cluster.FailReceived: "learned from {sender_id} that {node_id} has failed",
    cluster.PfailCleared: "saw {node_id} answer again, after {flagged_ms:ms} of PFAIL",
    cluster.FailCleared: "saw {node_id} answer again, after {flagged_ms:ms} of FAIL",
    cluster.ElectionScheduled: "scheduled an election in {delay_ms:ms} (rank {rank})",
    cluster.ElectionStarted: (
        "started an election in epoch {epoch} to replace {primary_id} (votes needed: {needed})"
    ),
    cluster.VoteReceived: "got the vote of {voter_id}: {votes} of {needed} in epoch {epoch}",
    cluster.ElectionTimedOut: "lost the election in epoch {epoch}: {votes} of {needed} votes",
    cluster.ElectionWon: (
        "won the election in epoch {epoch} with the votes of {voter_ids:list}, "
        "and replaced {primary_id}"
    ),
    cluster.VoteGranted: "voted for {candidate_id} in epoch {epoch}",
    cluster.VoteRefused: "refused to vote for {candidate_id} in epoch {epoch}: {reason:words}",
    cluster.ClaimWon: (
        "assigned slots {slots} to {claimant_id} (config epoch {config_epoch}): {reason:words}"
    ),
    cluster.ClaimLost: "rejected the claim of {claimant_id} to slots {slots}: {reason:words}",
    cluster.SlotImported: "finished importing slot {slot} from {source_id}",
    cluster.EpochCollisionResolved: (
        "took config epoch {new_epoch}, because {other_id} also had {old_epoch}"
    ),
    cluster.RoleChanged: "became {primary_id:role}: {reason:words}",
    cluster.ReplicaMigrated: "left {old_primary_id} for {new_primary_id}, which had no replica",
    cluster.ClusterStateChanged: "{reason:service} ({reachable_voters} of {voters} voters reached)",
    cluster.ManualFailoverStarted: "began a manual failover of {primary_id} ({mode:words})",
    cluster.ManualFailoverPaused: "paused writes, so that {replica_id} can catch up",
    cluster.ManualFailoverCaughtUp: "caught up with the paused primary at offset {offset}",
    cluster.ManualFailoverTimedOut: "gave up the manual failover after {limit_ms:ms}",
}
"""The sentence for each decision, without its subject. ``_FORMATS`` defines the format specs."""

MAJOR: Final = frozenset(
    "MarkedSdown MarkedOdown TiltEntered TiltExited Elected ElectionLost FailoverAborted "
    "ReplicaPromoted MarkedPfail MarkedFail ElectionWon ElectionTimedOut RoleChanged "
    "ReplicaMigrated ManualFailoverTimedOut".split()
)
"""The class names of the decisions that are major events, which the summary lists."""

_PACKAGES: Final = ("sentinel", "cluster")
_FORMATS: Final[dict[str, Callable[[Any], str]]] = {
    "ms": lambda time_ms: duration(time_ms * US_PER_MS),
    "list": listed,
    "lower": str.lower,
    "words": lambda name: name.lower().replace("_", " "),
    "role": lambda primary: f"a replica of {primary}" if primary else "a primary",
    "service": lambda reason: (
        f"stopped serving: {_FORMATS['words'](reason)}" if reason else "began to serve clients"
    ),
}


class _TemplateFormatter(Formatter):
    def format_field(self, value: Any, format_spec: str) -> str:
        return _FORMATS.get(format_spec, str)(value)


def numbers_of(decision: Decision, names: Names) -> dict[str, Any]:
    """Return the fields of a typed event as JSON values: enums and nodes become names."""

    def plain(value: Any) -> Any:
        if isinstance(value, Enum):
            return value.name
        if isinstance(value, sentinel.Member):
            return names.host(value.host, value.port)
        if isinstance(value, tuple):
            items, keys = list(map(plain, value)), getattr(value, "_fields", None)
            return items if keys is None else dict(zip(keys, items, strict=True))
        return names.named(value) if isinstance(value, str) else value

    fields = (each.name for each in dataclasses.fields(decision) if each.init)
    return {name: plain(getattr(decision, name)) for name in fields}


def describe(decision: Decision, numbers: dict[str, Any]) -> str:
    """Return what a node did, such as "voted for s in epoch 1", from the decision's fields."""
    return _TemplateFormatter().vformat(TEMPLATES[type(decision)], (), numbers)


def source_file(path: str) -> str:
    """Return the path of a rule's module as it is imported: "pyredis/sentinel/rules/tilt.py"."""
    parts = PurePath(path).parts
    start = max((at for at, part in enumerate(parts) if part in _PACKAGES), default=-1)
    is_in_lab = parts[start - 1] == "lab"  # a function that ``--without`` substitutes
    return "/".join(("pyredis", *parts[start - is_in_lab :]))


@cache
def source_at(path: str, first_line: int) -> Source:
    """Return the source code of the function that begins at a line of a file."""
    lines = inspect.getblock(linecache.getlines(path)[first_line - 1 :])
    return {"line": first_line, "text": "".join(lines)}


class DecisionRecord(TypedDict):
    """A decision as JSON values."""

    rule: str  # the name of its class
    text: str  # a sentence without its subject
    numbers: dict[str, Any]
    origin: NotRequired[Sequence[Any]]  # the fields of an ``Origin``; a log has none


def to_record(decision: Decision, names: Names) -> DecisionRecord:
    """Convert a decision to JSON values."""
    numbers = numbers_of(decision, names)
    return {
        "rule": type(decision).__name__,
        "text": describe(decision, numbers),
        "numbers": numbers,
        "origin": decision.origin,
    }

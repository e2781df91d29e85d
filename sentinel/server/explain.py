"""SENTINEL WHY: what prevents a failover from starting or finishing, with the relevant numbers.

The answer checks the conditions in the same order as the rules, and names the first one that is not
met. This module decides nothing: its times and counts come from the functions that the rules use.
Redis has no such command.
"""

from enum import Enum, auto
from typing import Final

from pyredis.base.timers import NEVER
from pyredis.config.config import encode
from pyredis.replication.guard.guard import EXPLANATIONS
from pyredis.sentinel import toolkit
from pyredis.sentinel.model.events import Ineligibility, TiltReason
from pyredis.sentinel.model.failover import Mode, State
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Peer
from pyredis.sentinel.model.votes import Refusal, VoteRecord
from pyredis.sentinel.rules import election
from pyredis.sentinel.rules.detection import confirms_sdown, down_at
from pyredis.sentinel.rules.failover import remaining_replicas
from pyredis.sentinel.rules.selection import select
from pyredis.sentinel.rules.tilt import Tilt

_LATE_MS: Final = 50  # A healthy primary is silent too, between a PING and its reply.


class Requirement(Enum):
    """What a failover needs, in the order of the checks."""

    NO_TILT = auto()
    SDOWN = auto()
    QUORUM = auto()
    TURN = auto()  # no attempt was made or voted for in twice failover-timeout
    NO_DELAY = auto()  # no extension delays the start
    VOTES = auto()
    SELECTION = auto()
    PROMOTION = auto()
    RECONFIGURATION = auto()


class Finding(Enum):
    """A problem that the answer mentions besides the first unmet requirement."""

    LATE_REPLY = auto()  # The primary's reply to PING is overdue, but it is not down yet.
    FAULTY_PRIMARY = auto()  # Something other than silence is wrong with the primary.
    CANNOT_FAIL_OVER = auto()  # If the primary failed now, votes or a replica would be lacking.
    CANNOT_SAVE = auto()
    REJECTED_COMMAND = auto()
    PEER_DOWN = auto()
    UNEXPECTED_ID = auto()


def why(group: Group, tilt: Tilt, now_ms: int) -> dict[bytes, object]:
    """Return the reply to SENTINEL WHY: a map from each topic to a text or a list of texts.

    The topic ``codes`` is for programs. It has the name of the first unmet ``Requirement``, and
    then that of each ``Finding``.
    """
    unmet, reason = first_unmet(group, tilt, now_ms)
    clauses = _failure_cause(group), _obstacle(group, now_ms), _save_problem(group)
    answers: dict[str, str | list[str]] = {
        "failover": reason + "".join(clauses),
        "replicas": _replicas(group, now_ms),
        "last-attempt": group.failover.outcome,
        "rejected-commands": [
            f"{node.name}: {node.command_error}" for node in group.nodes() if node.command_error
        ],
        "last-choice": group.failover.ranking,
        "sentinels": _sentinels(group, now_ms),
        "votes": [_describe_vote(record) for record in group.recent_votes],
        "codes": [code.name for code in (unmet, *_findings(group, now_ms))],
    }
    return {topic.encode(): _encoded(answer) for topic, answer in answers.items()}


def _findings(group: Group, now_ms: int) -> list[Finding]:
    link, peers = group.primary.link, group.peers.values()
    is_overdue = link.ping_error or link.silence_ms(now_ms) >= _LATE_MS
    applies = {
        Finding.LATE_REPLY: is_overdue and is_counting_down(group) and not group.primary.is_down,
        Finding.FAULTY_PRIMARY: _failure_cause(group),
        Finding.CANNOT_FAIL_OVER: _obstacle(group, now_ms),
        Finding.CANNOT_SAVE: group.shared.save_error,
        Finding.REJECTED_COMMAND: any(node.command_error for node in group.nodes()),
        Finding.PEER_DOWN: any(peer.is_down for peer in peers),
        Finding.UNEXPECTED_ID: group.shared.duplicate_id_address or any(map(_has_other_id, peers)),
    }
    return [finding for finding in Finding if applies[finding]]


def _encoded(answer: str | list[str]) -> bytes | list[bytes]:
    return encode(answer) if isinstance(answer, str) else [encode(line) for line in answer]


def seconds(duration_ms: int) -> str:
    """Format a duration in milliseconds as seconds, such as ``1.5 s``."""
    return f"{duration_ms / 1000:.1f} s"


def is_counting_down(group: Group) -> bool:
    """Return whether the primary will count as down unless it answers a pending PING."""
    at_ms, _ = down_at(group, group.primary)
    return at_ms < NEVER and group.primary.link.ping_pending_since_ms is not None


def first_unmet(group: Group, tilt: Tilt, now_ms: int) -> tuple[Requirement, str]:
    """Return the first requirement of a failover that is not met, and a sentence about it."""
    if group.shared.in_tilt and tilt.cause is not None:
        remaining = seconds(max(0, tilt.ends_ms - now_ms))
        is_stall = tilt.cause.reason is TiltReason.STALL
        cause = "it did not run for" if is_stall else "its wall clock jumped by"
        return Requirement.NO_TILT, (
            f"suspended for {remaining}: this Sentinel is in TILT mode, because {cause} "
            f"{tilt.cause.gap_ms} ms"
        )
    if group.failover.is_active:
        return _progress(group, now_ms)
    primary, settings = group.primary, group.settings
    if not primary.is_down:
        if is_counting_down(group):
            at_ms, _ = down_at(group, primary)
            silence = seconds(primary.link.silence_ms(now_ms))
            symptom = "given no valid reply" if primary.link.ping_error else "been silent"
            return Requirement.SDOWN, (
                f"not needed yet: the primary has {symptom} for {silence}, and counts as down "
                f"in {seconds(at_ms - now_ms)}"
            )
        return Requirement.SDOWN, "not needed: the primary answers"
    if group.odown_since_ms is None:
        agreeing = 1 + sum(confirms_sdown(group, now_ms, peer) for peer in group.peers.values())
        return Requirement.QUORUM, (
            f"{agreeing} of {len(group.peers) + 1} Sentinels see the primary as down; "
            f"the quorum is {settings.quorum}"
        )
    return _start(group, now_ms)


def _failure_cause(group: Group) -> str:
    """Return a clause with any known cause of the primary's failure beyond silence, or ""."""
    primary, link = group.primary, group.primary.link
    if link.ping_error:
        return f"; the primary answers PING with: {link.ping_error}"
    if activity := EXPLANATIONS.get(primary.report.guard_state):
        return f"; the primary has restarted, and startup-guard {activity}"
    if not primary.report.is_primary:
        return "; the primary reports that it is a replica"
    if primary.is_down and primary.reported_ms is None:
        return f"; {primary.name} has not answered since this Sentinel started monitoring it"
    return ""


def _obstacle(group: Group, now_ms: int) -> str:
    """Return a clause with what would prevent the failover of a primary that is still up, or ""."""
    if group.primary.is_down or group.failover.is_active:
        return ""
    voters = 1 + sum(not peer.is_down for peer in group.peers.values())
    if voters < (needed := election.tally(group, now_ms).needed):
        lack = f"this Sentinel can get {voters} of the {needed} votes that it needs (see sentinels)"
    elif not select(group, now_ms, Mode.AUTOMATIC).eligible:
        lack = _no_replica(group)
    else:
        return ""
    return f"; if the primary failed now, {lack}"


def _no_replica(group: Group) -> str:
    where = " (see replicas)" if group.replicas else ": none is known"
    return f"no replica can be promoted{where}"


def _save_problem(group: Group) -> str:
    error = group.shared.save_error
    if not error:
        return ""
    return f"; this Sentinel cannot save its file, so a restart would forget its votes: {error}"


def _start(group: Group, now_ms: int) -> tuple[Requirement, str]:
    """Explain why this Sentinel has not started a failover although the primary is ODOWN."""
    has_replica = bool(select(group, now_ms, Mode.AUTOMATIC).eligible)
    way_out = f"SENTINEL FAILOVER {group.name} does not wait" if has_replica else _no_replica(group)
    if (wait_ms := election.next_attempt_ms(group) - now_ms) > 0:
        is_own = group.vote.leader == group.my_id
        cause = group.failover.outcome if is_own else f"it has voted for {group.vote.leader}"
        text = f"no attempt for up to {seconds(wait_ms)} (twice failover-timeout): {cause}"
        return Requirement.TURN, f"{text}; {way_out}"
    delay = group.extensions.delay(now_ms)
    if delay is None:
        return Requirement.NO_DELAY, "this Sentinel starts an election at its next tick"
    text = f"waiting for up to {seconds(delay.end_ms - now_ms)}: {delay.reason}"
    is_stated = has_replica and delay.names_way_out
    return Requirement.NO_DELAY, text if is_stated else f"{text}; {way_out}"


def _progress(group: Group, now_ms: int) -> tuple[Requirement, str]:
    failover = group.failover
    state = f"{failover.state.value} for {seconds(now_ms - failover.state_ms)}"
    if failover.state is State.WAIT_START and failover.mode is not Mode.FORCED:
        tally = election.tally(group, now_ms)
        received = tally.votes.count(group.shared.settings.my_id)
        text = f"{state}: {received} of {tally.needed} required votes in epoch {failover.epoch}"
        if (voters := 1 + len(toolkit.responsive_peers(group, now_ms))) < tally.needed:
            text += f"; only {voters} of {len(group.peers) + 1} Sentinels can vote"
        return Requirement.VOTES, text
    if failover.state is State.RECONF_SLAVES:
        remaining = [node.name for node in remaining_replicas(group)]
        text = f"{state}: these replicas are not reconfigured yet: {', '.join(remaining)}"
        return Requirement.RECONFIGURATION, text
    if failover.target is None:
        delay = group.extensions.delay(now_ms)
        return Requirement.SELECTION, f"{state}: {delay.reason}" if delay else state
    return Requirement.PROMOTION, f"{state}: {failover.target.name} is being promoted"


def _replicas(group: Group, now_ms: int) -> list[str]:
    """Describe the replicas in the order of promotion, and then those that are excluded."""
    selection = select(group, now_ms, Mode.AUTOMATIC)
    for node, reason in selection.excluded.items():
        if reason is Ineligibility.DOWN:
            selection.remarks[node] = f"last error: {node.link.last_error}"
        elif reason is Ineligibility.LINK_DOWN_TOO_LONG and group.primary.is_down:
            selection.remarks[node] = (
                "start the primary again or, to give up the writes that this replica lacks, send "
                f"it REPLICAOF NO ONE and then this Sentinel SENTINEL FAILOVER {group.name}"
            )
    return selection.describe()


def _sentinels(group: Group, now_ms: int) -> list[str]:
    """Describe each peer that counts as a voter, including those that may never return."""
    lines = []
    for peer in group.peers.values():
        age = seconds(now_ms - peer.last_hello_ms)
        line = f"{peer.name} ({peer.host}:{peer.port}): last hello {age} ago"
        if peer.is_down:
            line += f"; it is down, but counts as a voter; last error: {peer.link.last_error}"
        if _has_other_id(peer):
            line += f"; the Sentinel at that address has the ID {peer.link.reported_id}"
        lines.append(line)
    if group.shared.duplicate_id_address:
        lines.append(
            f"the Sentinel at {group.shared.duplicate_id_address} has used the same ID as this one"
        )
    return lines


def _has_other_id(peer: Peer) -> bool:
    """Return whether a Sentinel with another ID answers at the peer's address."""
    return peer.link.reported_id not in ("", peer.run_id)


def _describe_vote(record: VoteRecord) -> str:
    """Describe a recorded vote request: voter, candidate, and the reason for a refusal."""
    voter, candidate, epoch, vote, refusal = record
    request = f"epoch {epoch}: {voter} was asked by {candidate}"
    if vote == (candidate, epoch):
        return f"{request} and granted its vote"
    if refusal is Refusal.EPOCH_TOO_LARGE:
        return f"{request}, but the epoch is implausibly large"
    if vote.epoch == epoch:
        return f"{request}, but had voted for {vote.leader or 'an unknown candidate'}"
    if vote.epoch > epoch:
        return f"{request}, but had already voted in epoch {vote.epoch}"
    return f"{request}, but knew of a later epoch"

"""Evaluation of a scenario's conditions, on a simulation or on real servers.

A condition about something that is missing never holds, even if it is negative. For example, a
server that has no log does not satisfy ``log a lacks "error"``.
"""

from collections.abc import Mapping, Sequence
from typing import Final, Protocol, assert_never

from pyredis.lab.history.operations import ClientHistory, Operation
from pyredis.lab.history.verdicts import GUARANTEES
from pyredis.lab.measures import Measure
from pyredis.lab.scenario import conditions, groups, shards
from pyredis.lab.scenario.comparison import ORDERINGS, Comparison, Unmet
from pyredis.lab.world.world import US_PER_S
from pyredis.protocol.client.info import parse_info
from pyredis.protocol.client.replies import NO_ANSWER, Failure, Reply, show, text


class RunQueries(groups.GroupQueries, Protocol):
    """The full interface that conditions need from a simulated or real run."""

    client_history: ClientHistory

    def log(self, node: str) -> list[str]:
        """Return all lines that a node has logged."""

    def digest(self, node: str) -> str:
        """Return the digest of a node's data set, or "" if the node does not reply."""

    def position(self, node: str) -> tuple[str, int] | None:
        """Return a node's replication ID and offset, or None if the node does not reply."""

    def count(self, what: Measure, name: str = "") -> int | str:
        """Return a counter such as "lost-writes", or a string that says why it is unavailable.

        ``name`` selects one client or one check. Durations are in microseconds.
        """

    def unsettled(self) -> str:
        """Describe what the liveness checks are still waiting for; return "" if nothing."""

    def labelled(self, label: str) -> Reply:
        """Return the reply that an earlier command stored under ``label``. Raises KeyError."""


NOTHING_ACKED: Final = "no write was acknowledged, so none could be lost"
"""What ``RunQueries.count`` returns in place of a number of lost writes that proves nothing."""


def check_condition(condition: conditions.Condition, run: RunQueries) -> str:
    """Return why a condition does not hold, or "" if it does."""
    unmet = evaluate(condition, run)
    return "" if unmet is None else unmet.reason


def evaluate(condition: conditions.Condition, run: RunQueries) -> Unmet | None:  # noqa: C901
    """Evaluate a condition. Return None if it holds, as the ``_check`` functions below do too."""
    match condition:
        case conditions.EqualData(nodes):
            return _check_all_equal("digests", {node: run.digest(node) for node in nodes})
        case conditions.EqualOffsets(nodes):
            return _check_all_equal("positions", {node: _position(run, node) for node in nodes})
        case conditions.Up(server):
            return None if run.is_up(server) else Unmet(f"{server} is down")
        case conditions.Down(server):
            return Unmet(f"{server} is up") if run.is_up(server) else None
        case conditions.LogText():
            return _check_log(condition, run)
        case conditions.CommandReply(server, argv, comparison):
            return _check_reply(run.ask(server, list(argv)), comparison)
        case conditions.LabelledReply():
            return _check_labelled_reply(condition, run)
        case conditions.InfoField():
            return _check_info_field(condition, run)
        case conditions.Count(counter, comparison, client):
            return _check_count(run.count(counter, client), comparison)
        case conditions.CheckCount(check, comparison):
            return _check_count(run.count("checks", check), comparison)
        case conditions.LongestWait():
            return _check_longest_wait(condition, run)
        case conditions.Guarantee():
            return _check_guarantee(condition, run.client_history.operations)
        case conditions.Settled():
            return _unmet_if(run.unsettled())
        case conditions.EventCount(event, comparison, server):
            servers = [server] if server else run.monitors()
            return _check_count(groups.count_events(map(run.log, servers), event), comparison)
        case conditions.SentinelsAgree(group):
            return _unmet_if(groups.disagreement(run, group))
        case conditions.GroupPrimary(group, comparison):
            primary, problem = groups.agreed_primary(run, group)
            return Unmet(problem) if problem else comparison.check(primary)
        case conditions.ConfigEpoch(group, comparison):
            epoch, problem = groups.agreed_config_epoch(run, group)
            return Unmet(problem) if problem else comparison.check_number(int(epoch))
        case conditions.ClusterAgrees():
            return _unmet_if(shards.disagreement(run, run.monitors()))
        case conditions.SlotsServed():
            return _unmet_if(shards.unserved(run, run.monitors()))
        case conditions.SlotOwner(slot, comparison):
            owner, problem = shards.owner(run, run.monitors(), slot)
            return Unmet(problem) if problem else comparison.check(owner)
        case _:
            assert_never(condition)


def _unmet_if(problem: str) -> Unmet | None:
    return Unmet(problem) if problem else None


def _check_all_equal(what: str, by_node: Mapping[str, str]) -> Unmet | None:
    silent = [node for node, value in by_node.items() if not value]
    if silent:
        return Unmet(f"no reply from {', '.join(silent)}")
    if len(set(by_node.values())) == 1:
        return None
    values = ", ".join(f"{node} {value[:40]}" for node, value in by_node.items())
    return Unmet(f"{what} differ: {values}", category="different")


def _position(run: RunQueries, node: str) -> str:
    """Return the start of a node's replication ID with its offset; "" if it does not reply."""
    position = run.position(node)
    if position is None:
        return ""
    replid, offset = position
    return f"{replid[:8]}:{offset}"


def _check_log(condition: conditions.LogText, run: RunQueries) -> Unmet | None:
    lines = run.log(condition.server)
    if not lines:
        return Unmet(f"{condition.server} has no log")
    is_present = any(condition.comparison.value in line for line in lines)
    is_wanted = condition.comparison.operator == "contains"
    if is_present == is_wanted:
        return None
    return Unmet(
        f"{'a' if is_present else 'no'} line of {condition.server}'s log contains the text"
    )


def _check_reply(reply: Reply, comparison: Comparison) -> Unmet | None:
    """Compare a reply with a value.

    A missing reply fails every condition, even ``lacks``, unless the value contains NOANSWER. An
    error reply satisfies ``!=`` and ``lacks`` only if the value contains "(error)".
    """
    if reply is NO_ANSWER and "NOANSWER" not in comparison.value:
        return Unmet("the server does not reply")
    if not isinstance(reply, Failure):
        return comparison.check(text(reply))
    if comparison.operator in ("!=", "lacks") and "(error)" not in comparison.value:
        return Unmet.by_value(show(reply))
    return comparison.check(f"(error) {reply}")


def _check_labelled_reply(condition: conditions.LabelledReply, run: RunQueries) -> Unmet | None:
    try:
        reply = run.labelled(condition.label)
    except KeyError:
        return Unmet(f"the reply {condition.label} has not arrived yet")
    return _check_reply(reply, condition.comparison)


def _check_info_field(condition: conditions.InfoField, run: RunQueries) -> Unmet | None:
    reply = run.ask(condition.server, ["INFO", condition.section])
    if isinstance(reply, Failure):
        return _check_reply(reply, condition.comparison)
    fields = parse_info(text(reply))
    if condition.field not in fields:
        return Unmet("INFO has no such field")
    return condition.comparison.check(fields[condition.field])


def _check_count(count: int | str, comparison: Comparison) -> Unmet | None:
    if isinstance(count, str):
        return Unmet(count)  # why it is unavailable
    return comparison.check_number(count)


def _check_longest_wait(condition: conditions.LongestWait, run: RunQueries) -> Unmet | None:
    longest_us = run.count(condition.measure, condition.client)
    if isinstance(longest_us, str):
        return Unmet(longest_us)  # why it is unavailable
    if ORDERINGS[condition.operator](longest_us, condition.limit_us):
        return None
    found = f"{longest_us / US_PER_S:.3f} s"
    return Unmet(f"the longest {condition.measure.replace('-', ' ')} lasted {found}", found)


def _check_guarantee(
    condition: conditions.Guarantee, operations: Sequence[Operation]
) -> Unmet | None:
    if reason := _why_vacuous(condition.name, operations):
        return Unmet(reason)
    verdict = GUARANTEES[condition.name](operations)
    if verdict.holds:
        return (
            Unmet(f"it holds for all {len(operations)} operations")
            if condition.is_negated
            else None
        )
    if verdict.holds is False and condition.is_negated:  # None means that the checker gave up.
        return None
    category = "undecided" if verdict.holds is None else "violated"
    return Unmet("; ".join([verdict.text, *verdict.culprit_lines()]), category=category)


def _why_vacuous(guarantee: str, operations: Sequence[Operation]) -> str:
    """Return why these operations could not have violated a guarantee; "" if they could."""
    answered = [op for op in operations if op.status in ("ok", "fail")]
    if not answered:
        return "no recorded operation has had a reply"
    if all(op.f == "write" for op in answered):  # Other updates, such as cas, also read.
        return "no recorded read has had a reply"
    reads = [op for op in answered if op.f == "read"]
    updates = [op for op in answered if op.f != "read"]
    if guarantee == "monotonic-reads" and not _any_follows(reads, earlier=reads):
        return "no client has read after a read of its own"
    if guarantee == "read-your-writes" and not _any_follows(reads, earlier=updates):
        return "no client has read after a write of its own"
    return ""


def _any_follows(reads: Sequence[Operation], earlier: Sequence[Operation]) -> bool:
    """Return whether a client has called one of ``reads`` after it called one of ``earlier``."""
    first_call: dict[str, int] = {}
    for op in earlier:
        first_call.setdefault(op.process, op.call)
    return any(op.process in first_call and first_call[op.process] < op.call for op in reads)

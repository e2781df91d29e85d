"""What a student is told about an attempt at a task that has not reached the goal."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.clients.client import SimClient
from pyredis.lab.scenario import conditions
from pyredis.lab.scenario.comparison import Comparison, Unmet
from pyredis.lab.scenario.model import Expectation
from pyredis.lab.scenario.tokenizer import quote, show_time
from pyredis.lab.scenario.vocabulary import Operator

_RELATIONS: Final[dict[Operator, str]] = {
    "==": "be",
    "!=": "not be",
    "in": "be one of",
    "contains": "contain",
    "lacks": "lack",
    "<": "be less than",
    "<=": "be at most",
    ">": "be more than",
    ">=": "be at least",
}
# The counters whose names are not plural nouns.
_COUNTED: Final = {
    "acked": "acknowledged writes",
    "confirmed": "confirmed writes",
    "lost-confirmed": "lost confirmed writes",
    "answered": "completed operations",
    "unanswered": "unanswered operations",
}
_EVENTS: Final = {"+elected-leader": "elected leaders", "+promoted-slave": "promoted replicas"}


def describe_failure(
    outcome: Outcome, clients: Iterable[SimClient], reasons: Sequence[str], unmet: Sequence[str]
) -> str:
    """Return why a run with these clients has not solved its task; "" if it has.

    ``reasons`` has the author's words for each missed expectation, or "". ``unmet`` has those for
    the task's checks that have failed. The lab's own checks come last, since a student may not know
    their terms.
    """
    by_line = {violation.line: violation for violation in outcome.violations}
    missed = [
        reason or _describe(goal, by_line[goal.line])
        for goal, reason in zip(outcome.scenario.expectations, reasons, strict=True)
        if goal.line in by_line
    ]
    problems = [*missed, *unmet, *(violation.text for violation in outcome.violations)]
    if not problems:
        return ""
    problem = problems[0]
    # An error reply, such as that to a mistyped command, is often the reason.
    if outcome.refusals:
        return f"{problem}. A command was {outcome.refusals[0]}"
    return ". ".join([problem, *_wait_timeouts(clients)])


def _wait_timeouts(clients: Iterable[SimClient]) -> Iterator[str]:
    """Yield a sentence for each client whose WAIT has counted too few replicas."""
    for client in clients:
        waits = client.ledger.waits
        if timeouts := len(waits) - client.ledger.confirmed(waits):
            yield f"WAIT timed out for {timeouts} of {len(waits)} writes of {client.name}"


def _describe(goal: Expectation, violation: Violation) -> str:
    is_plain_expect = goal.within_us is None and goal.until_us is None
    if is_plain_expect and violation.unmet is not None:
        return _missed_goal(goal, violation.unmet)
    return violation.text


def _missed_goal(goal: Expectation, unmet: Unmet) -> str:
    """Return a sentence such as "the number of lost writes is 6, but should be 0"."""
    condition = goal.condition
    if isinstance(condition, conditions.LongestWait):
        comparison = Comparison(condition.operator, show_time(condition.limit_us))
    elif isinstance(condition, conditions.ValueCondition):
        comparison = condition.comparison
    else:
        return unmet.reason
    if unmet.found is None:
        if isinstance(condition, conditions.CommandReply):
            return f"{_command(condition)} {comparison}: {unmet.reason}"
        return unmet.reason
    when = "" if goal.time_us is None else f"at {show_time(goal.time_us)} "
    wanted = f"{_RELATIONS[comparison.operator]} {quote(comparison.value)}"
    return f"{when}the {_subject(condition, comparison)} is {unmet.found}, but should {wanted}"


def _command(condition: conditions.CommandReply) -> str:
    return " ".join(map(quote, condition.argv))


def _subject(condition: conditions.Condition, comparison: Comparison) -> str:
    """Return a noun phrase for what a condition compares."""
    left_side = str(condition).removesuffix(f" {comparison}")
    match condition:
        case conditions.InfoField(server=server, field=field):
            return f"{field} of {server}"
        case conditions.CommandReply(server):
            return f"reply of {server} to {_command(condition)}"
        case conditions.Count(counter):
            noun = _COUNTED.get(counter, counter.replace("-", " "))
            return f"number of {noun}{left_side.removeprefix(counter)}"
        case conditions.EventCount(event=event, server=server):
            noun = _EVENTS.get(event, f"{event} events")
            return f"number of {noun}" + (f" of {server}" if server else "")
        case conditions.CheckCount():
            return f"number of {left_side}"
        case _:
            return left_side

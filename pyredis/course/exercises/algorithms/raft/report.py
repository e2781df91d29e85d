"""A broken rule as text: what led to it, the call with all its fields, and the state around it."""

import reprlib
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from pyredis.course.exercises.algorithms.raft.checker import Intervention, Moment, Printed, Problem
from pyredis.course.exercises.algorithms.raft.rule import CONTRACT
from pyredis.course.exercises.algorithms.raft.step import FrozenLog, Step
from pyredis.lab.world.world import US_PER_S
from pyredis.raft.contract import Variables
from pyredis.raft.messages import AppendEntries, Entry
from pyredis.raft.rules import Role

_LAST_CALLS: Final = 8
_LAST_INTERVENTIONS: Final = 6
_LAST_PRINTS: Final = 12
_SENDS_MAX: Final = 6
_ENTRIES_MAX: Final = 10  # Longer lists of entries are shown as ranges.
_NOTATION: Final = "An entry is shown as index:term."


def summary(problem: Problem) -> str:
    """Return sentences that name the broken rule, and say what has happened."""
    where = f"In {problem.step.call.method}," if problem.step else f"At {_time(problem.time_us)},"
    return f"The rule '{problem.rule.name}' is broken. {where} {problem.reason}."


def headline(problem: Problem) -> str:
    """Return the summary, followed by what the rule demands."""
    rule = problem.rule
    if rule is CONTRACT:
        return summary(problem)
    return f"{summary(problem)} The rule ({rule.place}): {rule.sentence}"


def details(problem: Problem, record: Sequence[Moment]) -> Iterator[str]:
    """Yield the last events of a run, and then the failing call or else each member's state."""
    for time_us, event in _last_moments(problem, record):
        if isinstance(event, Step):
            call, *effects = _call_lines(event)
            yield f"{_time(time_us):>9}  {call}"
            yield from (f"{'':11}{line}" for line in effects)
        elif isinstance(event, Printed):
            yield f"{_time(time_us):>9}  {event.member} printed: {event.line}"
        elif isinstance(event, Intervention):
            yield f"{_time(time_us):>9}  {event.text}"
    yield ""
    if step := problem.step:
        yield (
            f"The failing call, with now_ms={step.now_ms}, election_timeout_ms={step.timeout_ms} "
            f"and {len(step.peers) + 1} members:"
        )
        yield from _call_lines(step)
        yield ""
        yield from _state_before(step) if problem.rule is CONTRACT else _comparison(step)
    else:
        yield from _last_states(record)
    yield _NOTATION


def _last_moments(problem: Problem, record: Sequence[Moment]) -> list[Moment]:
    """Return the last few events of each kind. If one member is at fault, only its calls count."""
    room = {Step: _LAST_CALLS, Intervention: _LAST_INTERVENTIONS, Printed: _LAST_PRINTS}
    moments = []
    for moment in reversed(record):
        event, failing = moment.event, problem.step
        if failing and isinstance(event, Step) and (event is failing or event.me != failing.me):
            continue
        if room.get(type(event)):
            room[type(event)] -= 1
            moments.append(moment)
    return moments[::-1]


def _time(time_us: int) -> str:
    return f"{time_us / US_PER_S:.3f} s"


def _call_lines(step: Step) -> Iterator[str]:
    if response := step.response:
        yield f"{step.me}.{step.call.method}({response.peer!r}, request, {show(response.reply)})"
        yield f"    request is {show(response.request)}"
    else:
        remark = ", after __init__" if step.is_first else ""
        yield f"{step.me}.{step.call.method}({', '.join(map(show, step.call.arguments))}){remark}"
    if step.reply:
        yield f"    returns {show(step.reply)}"
    for request, sends in groupby(step.sends[:_SENDS_MAX], key=lambda send: send.request):
        yield f"    sends {', '.join(send.peer for send in sends)} {show(request)}"
    if len(step.sends) > _SENDS_MAX:
        yield f"    sends {len(step.sends) - _SENDS_MAX} more requests"
    if step.after.role is not step.before.role or not step.keeps_term:
        yield f"    is now a {step.after.role.value} in term {step.after.current_term}"


def show(value: object) -> str:
    """Return an argument or a message with all its fields."""
    if isinstance(value, bytes):
        return reprlib.repr(value)
    if not isinstance(value, AppendEntries):
        return repr(value)
    fields = {name: repr(field) for name, field in value._asdict().items()}
    fields["entries"] = show_entries(value.entries, value.prev_log_index + 1)
    return f"AppendEntries({', '.join(f'{name}={text}' for name, text in fields.items())})"


def show_entries(entries: Sequence[Entry], first_index: int) -> str:
    """Return entries as ``[1:1 2:1 3:4]``, or many of them as ``[1-20:1 21:4]``."""
    terms = {index: entry.term for index, entry in enumerate(entries, first_index)}
    if len(terms) <= _ENTRIES_MAX:
        return f"[{' '.join(f'{index}:{term}' for index, term in terms.items())}]"
    words = []
    for term, indexes in groupby(terms, key=terms.get):
        first, *rest = indexes
        words.append(f"{first}-{rest[-1]}:{term}" if rest else f"{first}:{term}")
    return f"[{' '.join(words)}]"


def _show_log(log: FrozenLog) -> str:
    entries = show_entries(log.entries, log.base_index + 1)
    if log.base_index:
        return f"a snapshot up to {log.base_index}:{log.base_term}, then {entries}"
    return entries


def _state(variables: Variables, log: FrozenLog, next_index: str) -> dict[str, str]:
    """Return the text of each variable. A variable that the role does not use is a dash."""
    is_leader = variables.role is Role.LEADER
    return {
        "role": variables.role.value,
        "current_term": str(variables.current_term),
        "voted_for": str(variables.voted_for),
        "leader_id": str(variables.leader_id),
        "election_deadline_ms": "-" if is_leader else str(variables.election_deadline_ms),
        "log": _show_log(log),
        "commit_index": str(variables.commit_index),
        "next_index": next_index.replace("'", "") or "-",
        "match_index": str(variables.match_index).replace("'", "") if is_leader else "-",
    }


def _state_before(step: Step) -> Iterator[str]:
    yield f"{step.me:22}before"
    for name, text in _state(step.before, step.log_before, step.next_index_before).items():
        if text != "-":
            yield f"{name:22}{text}"


def _comparison(step: Step) -> Iterator[str]:
    before = _state(step.before, step.log_before, step.next_index_before)
    after = _state(step.after, step.log, step.next_index)
    width = max(map(len, before.values())) + 3
    yield f"{step.me:22}{'before':{width}}after"
    for name, old in before.items():
        if after[name] != old:
            yield f"{name:22}{old:{width}}{after[name]}"
        elif old != "-":
            yield f"{name:22}{old:{width}}(the same)"
    term, vote, log = step.disk
    yield f"Saved after the call: current_term {term}, voted_for {vote}, log {_show_log(log)}"


def _last_states(record: Sequence[Moment]) -> Iterator[str]:
    last_steps = {event.me: event for _, event in record if isinstance(event, Step)}
    for member, step in sorted(last_steps.items()):
        state = _state(step.after, step.log, step.next_index)
        variables = [f"{name} {text}" for name, text in state.items() if text != "-"]
        yield f"{member}: {', '.join(variables)}"

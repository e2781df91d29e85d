"""Turns the record of a run into a story, for its page and for ``--verbose``.

A student's class need not report its decisions, so they are inferred from its changes of state.
Every message is an event with all its fields, since a heartbeat can be the cause of a failure too.
"""

from collections.abc import Iterator
from random import Random
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.course.exercises.algorithms.raft.checker import (
    Drawn,
    Intervention,
    Printed,
    RunChecker,
)
from pyredis.course.exercises.algorithms.raft.library import common_length
from pyredis.course.exercises.algorithms.raft.report import headline, show_entries
from pyredis.course.exercises.algorithms.raft.rule import CONTRACT
from pyredis.course.exercises.algorithms.raft.step import Step
from pyredis.lab.raft.narrator import message_fields, rules_state
from pyredis.lab.story.builder import StoryBuilder
from pyredis.lab.story.decisions import to_record
from pyredis.lab.story.event_log import EventLog
from pyredis.lab.story.summary import note
from pyredis.lab.world.world import US_PER_MS
from pyredis.raft import actions
from pyredis.raft.messages import AppendEntries, Reply, Request, RequestVote
from pyredis.raft.rules import Raft

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Decision
    from pyredis.lab.story.format import Event, Story


class _HostNames:
    """The ``Names`` of a group whose IDs are the members' names, with or without a port."""

    def __init__(self) -> None:
        self.ids: dict[str, str] = {}

    def host(self, address: str, port: int = 0) -> str:
        return address

    def named(self, text: str) -> str:
        return text.partition(":")[0]


_NAMES: Final = _HostNames()
_PLAYED: Final = {"status": "up", "role": "replica", "phase": "played by the grader", "log": []}


class _MemberClock(NamedTuple):
    """The ``Clock`` of a member at the time of a step."""

    now_ms: int
    story_us: int

    def monotonic_us(self) -> int:
        return self.now_ms * US_PER_MS

    def until_us(self, time_ms: int) -> int:
        return self.story_us + (time_ms - self.now_ms) * US_PER_MS


class _Envelope(NamedTuple):
    sender: str
    receiver: str
    message: Request | Reply


def story_of(checker: RunChecker, title: str, seed: int) -> Story:
    """Return the story of a finished run."""
    return _RunStoryBuilder().tell(checker, title, seed)


class _RunStoryBuilder(StoryBuilder):
    """Replays a record."""

    def __init__(self) -> None:
        super().__init__(EventLog(lambda: self._now_us), "raft")
        self._now_us = 0
        self._under_way: dict[_Envelope, list[Event]] = {}
        self._senders: set[str] = set()  # the members whose own code has sent a request

    def tell(self, checker: RunChecker, title: str, seed: int) -> Story:
        for time_us, event in checker.record:
            self._now_us = time_us
            match event:
                case Step():
                    self._add_step(event)
                case Intervention(text, members):
                    self._add_fault(text, list(map(_NAMES.named, members)), line=0)
                case Printed(member, line):
                    self.add_print(_NAMES.named(member), line)
                case Drawn(member, state):
                    self._update_state(member, state)
        if problem := checker.problem:
            self._now_us = problem.time_us
            if problem.step and problem.rule is CONTRACT:  # The call has not returned.
                self._add_step(problem.step)
            self.add_violation(problem.rule.name, problem.reason)
        story = self._story()
        story["title"] = title
        story["source"] = title
        story["seed"] = seed
        story["trace"] = "-"
        story["nodes"] = [{"name": name, "type": "data"} for name in sorted(self._states) if name]
        story["passed"] = problem is None
        story["summary"] = [note(headline(problem) if problem else "Passed.")]
        # These would quote the built-in rules, which are the solution of the exercise.
        story["conditions"] = []
        story["sources"] = {}
        return story

    def _add_step(self, step: Step) -> None:
        name = _NAMES.named(step.me)
        for member in map(_NAMES.named, (step.me, *step.peers)):
            if member not in self._states:
                self._update_state(member, _PLAYED)
        cause = None
        if request := step.request:
            asker = request.candidate_id if isinstance(request, RequestVote) else request.leader_id
            question = _Envelope(asker, step.me, request)
            cause = self._receive(question)
            if step.reply:
                answer = _Envelope(step.me, asker, step.reply)
                self._send(answer, cause)
                if asker not in self._senders:
                    self._receive(answer)  # The grader has asked, so no step shows the arrival.
        elif step.response:
            question = _Envelope(step.me, step.response.peer, step.response.request)
            answer = _Envelope(step.response.peer, step.me, step.response.reply)
            if answer not in self._under_way:
                self._receive(question)  # The grader has answered it, so no step shows its arrival.
            cause = self._receive(answer)
        for decision in _decisions(step):
            record = to_record(decision, self._narrator, _NAMES)
            del record["origin"]  # It would point to this module, not to the student's code.
            self._add_decision(name, record, [] if cause is None else [cause])
        for peer, sent in step.sends:
            self._senders.add(step.me)
            self._send(_Envelope(step.me, peer, sent), cause)
        state = rules_state(_as_raft(step), _MemberClock(step.now_ms, self._now_us), _NAMES)
        self._update_state(name, {"status": "up", **state})

    def _send(self, envelope: _Envelope, cause: int | None) -> None:
        sender, receiver = _NAMES.named(envelope.sender), _NAMES.named(envelope.receiver)
        message = envelope.message
        event = self._event_log.add(
            "message",
            sender,
            f"{sender} sent {receiver} {_brief(message)}",
            cause,
            major=False,
            to=receiver,
            name="reply" if isinstance(message, Reply) else type(message).__name__,
            fields=message_fields(message, _NAMES),
            arrived=None,
        )
        self._under_way.setdefault(envelope, []).append(event)

    def _receive(self, envelope: _Envelope) -> int:
        """Record an arrival, and return the ID of its event. Equal messages are interchangeable."""
        if not self._under_way.get(envelope):
            self._send(envelope, cause=None)  # It is a repetition, or the grader has made it.
        event = self._under_way[envelope].pop()
        event["arrived"] = self._now_us
        return event["id"]


def _brief(message: Request | Reply) -> str:
    """Return a message's fields in a form that fits into a row of the diagram."""
    if isinstance(message, AppendEntries):
        previous = f"{message.prev_log_index}:{message.prev_log_term}"
        entries = show_entries(message.entries, message.prev_log_index + 1)
        return (
            f"AppendEntries(term={message.term}, prev_log={previous}, entries={entries}, "
            f"leader_commit={message.leader_commit})"
        )
    return repr(message)


def _as_raft(step: Step) -> Raft:
    """Return the state after a step in the form that the narrator reads."""
    raft = Raft(step.me, step.peers, step.timeout_ms, Random(0), 0, None, step.log.to_log())
    vars(raft).update(step.after._asdict())
    raft.votes = set(step.votes)
    return raft


def _decisions(step: Step) -> Iterator[Decision]:
    kept_index = step.log.base_index + common_length(step.log_before.entries, step.log.entries)
    if kept_index < step.log_before.last_index:
        yield actions.EntriesDiscarded(kept_index + 1, step.log_before.last_index)
    if step.call.method == "on_election_timeout" and not step.keeps_term:
        yield actions.ElectionStarted(step.after.current_term)
    if step.becomes_leader:
        yield actions.Elected(step.after.current_term, tuple(sorted(step.votes)))

"""Records the story of a run of a student's Raft, for its page and for the report of a failure.

A student's class need not report its decisions, so they are inferred from its changes of state.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.raft.narrator import rules_state
from pyredis.lab.story.builder import StoryBuilder
from pyredis.lab.story.decisions import to_record
from pyredis.lab.story.journal import EventLog
from pyredis.lab.world.world import US_PER_MS, World
from pyredis.raft import actions
from pyredis.raft.rules import Raft, Role

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Decision
    from pyredis.lab.exercises.algorithms.raft_member import Transition
    from pyredis.lab.run.narrator import Content
    from pyredis.lab.story.format import Heartbeats, Story

_LOST: Final = -1  # the delay that the story format gives a heartbeat which never arrives


class _SameNames:
    """The ``Names`` of a group whose members have their names as their IDs."""

    def __init__(self) -> None:
        self.ids: dict[str, str] = {}

    def host(self, address: str, port: int = 0) -> str:
        return address

    def named(self, text: str) -> str:
        return text


NAMES: Final = _SameNames()


class _WorldClock(NamedTuple):
    """The ``Clock`` of all members. It shows the virtual time, without offset or drift."""

    world: World

    def monotonic_us(self) -> int:
        return self.world.now_us

    def until_us(self, time_ms: int) -> int:
        return time_ms * US_PER_MS


class RaftRecorder(StoryBuilder):
    """Collects the faults, messages and states of one run."""

    def __init__(self, world: World, members: Sequence[str]) -> None:
        super().__init__(EventLog(lambda: world.now_us), "raft")
        self._world = world
        self._members = members
        self._heartbeats: dict[tuple[str, str], Heartbeats] = {}  # by sender and receiver

    def add_fault(self, action: str, *members: str) -> None:
        """Record a fault or its repair, with the members that it affects."""
        self._add_fault(action, list(members), line=0)

    def set_status(self, member: str, status: str) -> None:
        """Record that a member is "up" or "down"."""
        self._update_state(member, {"status": status})

    def set_blocked(self, routes: Iterable[tuple[str, str]]) -> None:
        """Record the pairs of sender and receiver between which no message passes now."""
        blocked = [list(route) for route in sorted(set(routes))]
        self._update_state("", {"blocked": blocked, "slow": []})

    def add_step(self, raft: Raft, transition: Transition) -> None:
        """Record what a member has decided in a step, and its state afterwards."""
        for decision in _decisions(raft, transition):
            record = to_record(decision, self._narrator, NAMES)
            del record["origin"]  # It would point to this module, not to the student's code.
            self._add_decision(raft.me, record, ())
        self._update_state(raft.me, rules_state(raft, _WorldClock(self._world), NAMES))

    def add_message(
        self, sender: str, receiver: str, content: Content, delay_us: int | None
    ) -> None:
        """Record one copy of a message that is sent now. ``delay_us`` is None if it is lost."""
        now_us = self._world.now_us
        if content.description:
            self._journal.add(
                "message",
                sender,
                f"{sender} {content.description}",
                cause=None,
                major=False,
                to=receiver,
                name=content.name,
                fields=content.fields,
                arrived=None if delay_us is None else now_us + delay_us,
            )
        else:  # Heartbeats have no description. They are too many to be events of their own.
            series = self._heartbeats.setdefault(
                (sender, receiver),
                {"from": sender, "to": receiver, "name": "", "sent": [], "delay": []},
            )
            series["sent"].append(now_us)
            series["delay"].append(_LOST if delay_us is None else delay_us)

    def story(self, title: str) -> Story:
        """Return the story so far, without a verdict."""
        story = self._story()
        story["title"] = title
        story["source"] = title
        story["seed"] = self._world.seed
        story["trace"] = "-"
        story["nodes"] = [{"name": name, "type": "data"} for name in self._members]
        story["heartbeats"] = list(self._heartbeats.values())
        # These would quote the built-in rules, which are the solution of the exercise.
        story["conditions"] = []
        story["sources"] = {}
        return story


def _decisions(raft: Raft, transition: Transition) -> Iterator[Decision]:
    if transition.discarded:
        yield actions.EntriesDiscarded(transition.discarded[0], transition.discarded[-1])
    if raft.role is not Role.FOLLOWER and raft.current_term != transition.former_term:
        yield actions.ElectionStarted(raft.current_term)
    if raft.role is Role.LEADER and transition.former_role is not Role.LEADER:
        yield actions.Elected(raft.current_term, tuple(sorted(raft.votes)))

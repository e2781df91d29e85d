"""All runs of ``raft/rules.py`` with three members: ``python -m tests.raft.exhaustive``.

The search tries every order of deliveries, election timeouts, commands and crashes, up to a last
term and a number of commands, and checks the paper's Figure 3 in each state. It shares no code
with the simulator's checks. Crashes are not bounded, and a restarted member has what it has saved.

A message that was sent stays in the network for ever, and can be delivered any number of times.
That covers loss, delay, reordering and repetition, and has two consequences that shorten the
search. A step that only adds messages, such as a heartbeat, can be taken at once. And a state need
not be explored if another has the same members and all of its messages.
"""

import argparse
import heapq
import itertools
import sys
from collections.abc import Iterator
from functools import cache
from random import Random
from typing import Any, NamedTuple

from pyredis.lab.raft.safeguards import SAFEGUARDS
from pyredis.lab.run.safeguards import without
from pyredis.raft.actions import Save, Send
from pyredis.raft.log import Log
from pyredis.raft.messages import AppendEntries, Entry, RequestVote
from pyredis.raft.rules import Raft, Role
from pyredis.tools.lab.arguments import seed_range

NAMES = "abc"
TIMEOUT = -1
COMMAND = -2
CRASH = -3
HEARTBEAT = -4  # Other events are the numbers of messages.
_EVENTS = {TIMEOUT: "times out", COMMAND: "gets a command", CRASH: "restarts"}
_REIGNS = 5


class Member(NamedTuple):
    """The state of one member, as a value."""

    me: str
    term: int = 0
    vote: str | None = None
    log: tuple[Entry, ...] = ()
    saved: tuple[int, str | None, tuple[Entry, ...]] = (0, None, ())
    commit_index: int = 0
    role: Role = Role.FOLLOWER
    votes: frozenset[str] = frozenset()
    indexes: tuple[tuple[str, int, int], ...] = ()  # a leader's, for each peer: next and match


class Message(NamedTuple):
    sender: str
    receiver: str
    request: Any
    reply: Any = None


class Past(NamedTuple):
    """What the properties need to know about earlier states."""

    leaders: frozenset[tuple[int, str]] = frozenset()  # with their terms
    committed: tuple[tuple[Entry, int], ...] = ()  # each with the first term that committed it
    commands: int = 0


class ViolationError(Exception):
    pass


class _LargeEntries(Log):
    """A log whose entries are so large that a message holds only one."""

    def entries_from(self, index: int, max_bytes: int = 0) -> tuple[Entry, ...]:
        return super().entries_from(index, max_bytes)


def _thaw(member: Member, log: Log) -> Raft:
    log.repeat_changes(1, member.log)
    peers = [name for name in NAMES if name != member.me]
    raft = Raft(member.me, peers, 1, Random(0), member.term, member.vote, log)
    raft.commit_index = member.commit_index
    raft.role = member.role
    raft.votes = set(member.votes)
    raft.leader_id = member.me if member.role is Role.LEADER else None
    raft.next_index = {peer: next_index for peer, next_index, _ in member.indexes}
    raft.match_index = {peer: match_index for peer, _, match_index in member.indexes}
    return raft


def _freeze(raft: Raft, saved: Any) -> Member:
    for save in raft.actions:
        if isinstance(save, Save):
            entries = saved[2][: save.first_index - 1] + save.entries
            saved = save.current_term, save.voted_for, entries
    followers = raft.next_index if raft.role is Role.LEADER else {}
    indexes = [(peer, raft.next_index[peer], raft.match_index[peer]) for peer in followers]
    return Member(
        raft.me,
        raft.current_term,
        raft.voted_for,
        raft.log.entries_from(1, 1000),
        saved,
        raft.commit_index,
        raft.role,
        frozenset(raft.votes if raft.role is Role.CANDIDATE else ()),
        tuple(indexes),
    )


def step(
    member: Member, event: int | Message, log_type: type[Log] = Log
) -> tuple[Member, list[Message]]:
    """Run the rules for one event. Return the member's next state, and what it sends."""
    if event == CRASH:
        return Member(member.me, *member.saved, member.saved), []
    raft, sent = _thaw(member, log_type()), []
    if isinstance(event, Message):
        sender, _, request, reply = event
        name = "append_entries" if isinstance(request, AppendEntries) else "request_vote"
        if reply is None:
            sent.append(Message(member.me, sender, request, getattr(raft, f"on_{name}")(request)))
        else:
            getattr(raft, f"on_{name}_reply")(sender, request, reply)
    elif event == TIMEOUT:
        raft.on_election_timeout()
    elif event == HEARTBEAT:
        raft.on_heartbeat_timeout()
    else:
        raft.on_command(member.me.encode())
    sent += [Message(member.me, *each) for each in raft.actions if isinstance(each, Send)]
    return _freeze(raft, member.saved), sent


def check(members: list[Member], before: Member, after: Member, past: Past) -> Past:
    """Return the past after a step of one member. Raises ViolationError."""
    leaders, committed = past.leaders, list(past.committed)
    if after.role is Role.LEADER:
        if any(term == after.term and name != after.me for term, name in leaders):
            raise ViolationError("election-safety")
        leaders |= {(after.term, after.me)}
        is_same_office = before.role is Role.LEADER and before.term == after.term
        if is_same_office and after.log[: len(before.log)] != before.log:
            raise ViolationError("leader-append-only")
    for other in members:
        for length, (one, another) in enumerate(zip(after.log, other.log, strict=False), 1):
            if one.term == another.term and after.log[:length] != other.log[:length]:
                raise ViolationError("log-matching")
    for index in range(after.commit_index):
        if index >= len(after.log) or (
            committed[index:] and committed[index][0] != after.log[index]
        ):
            raise ViolationError("state-machine-safety")
        term = min([after.term, *(term for _, term in committed[index : index + 1])])
        committed[index : index + 1] = [(after.log[index], term)]
    for leader in (each for each in members if each.role is Role.LEADER):
        for index, (entry, term) in enumerate(committed):
            if term < leader.term and leader.log[index : index + 1] != (entry,):
                raise ViolationError("leader-completeness")
    return Past(leaders, tuple(committed), past.commands)


class Search:
    """One search. Members and messages are numbered, and a set of messages is a bit mask."""

    def __init__(self, last_term: int, commands: int) -> None:
        self._last_term, self._commands = last_term, commands
        self._members: list[Member] = []
        self._messages: list[Message] = []
        self._numbers: dict[str, int] = {}  # by ``repr``: as tuples, two kinds could be equal
        self._inbox = dict.fromkeys(NAMES, 0)  # the mask of all messages for a member
        self._step = cache(self._step)  # type: ignore[method-assign]
        self._options = cache(self._options)  # type: ignore[method-assign]
        self._check = cache(self._check)  # type: ignore[method-assign]
        self.states = 0

    def _number(self, table: list[Any], value: Any) -> int:
        key = repr(value._replace(votes=sorted(value.votes)) if table is self._members else value)
        if key not in self._numbers:
            self._numbers[key] = len(table)
            table.append(value)
        return self._numbers[key]

    def _step(self, number: int, event: int) -> tuple[int, int]:
        """Return a member's next state, and the mask of the messages that it sends."""
        after, sent = step(self._members[number], event if event < 0 else self._messages[event])
        mask = 0
        for message in sent:
            bit = 1 << self._number(self._messages, message)
            self._inbox[message.receiver] |= bit
            mask |= bit
        return self._number(self._members, after), mask

    def _options(self, number: int, inbox: int) -> tuple[int, list[tuple[int, int, int]]]:
        """Return what a member can send without a change, and its steps with one."""
        member = self._members[number]
        events = [CRASH, *(bit for bit in range(inbox.bit_length()) if inbox >> bit & 1)]
        if member.role is Role.LEADER:
            events += COMMAND, HEARTBEAT
        elif member.term < self._last_term:
            events.append(TIMEOUT)
        free, steps = 0, {}
        for event in events:
            after, mask = self._step(number, event)
            if after == number:
                free |= mask
            else:
                steps[after, mask] = event
        return free, [(event, after, mask) for (after, mask), event in steps.items()]

    def _check(self, numbers: tuple[int, ...], before: int, after: int, past: Past) -> Past:
        members = self._members
        return check([members[each] for each in numbers], members[before], members[after], past)

    def _saturated(self, numbers: tuple[int, ...], network: int) -> int:
        while True:
            before = network
            for name, number in zip(NAMES, numbers, strict=True):
                network |= self._options(number, network & self._inbox[name])[0]
            if network == before:
                return network

    def run(self) -> list[str]:
        """Return the name of a violated property and the steps that lead to it, or nothing."""
        start = tuple(self._number(self._members, Member(name)) for name in NAMES)
        explored: dict[tuple[tuple[int, ...], Past], list[int]] = {}
        order = itertools.count()
        queue: list[Any] = [(0, 0, start, Past(), 0, ())]
        while queue:
            _, _, numbers, past, network, path = heapq.heappop(queue)
            if network and network not in explored[numbers, past]:
                continue  # A state with more messages has taken its place.
            self.states += 1
            for at, event, after, mask in self._steps(numbers, past, network):
                if at and not network:
                    continue  # The members are alike, so any of them may be the first to time out.
                successor = (*numbers[:at], after, *numbers[at + 1 :])
                try:
                    new_past = self._check(successor, numbers[at], after, past)
                except ViolationError as error:
                    return [str(error), *self._describe((path, at, event))]
                if event == COMMAND:
                    new_past = new_past._replace(commands=past.commands + 1)
                networks = explored.setdefault((successor, new_past), [])
                larger = network | mask
                if any(larger & ~each == 0 for each in networks):
                    continue
                larger = self._saturated(successor, larger)
                networks[:] = [each for each in networks if each & ~larger] + [larger]
                rank = -larger.bit_count()  # Those with more messages make others unnecessary.
                step = successor, new_past, larger, (path, at, event)
                heapq.heappush(queue, (rank, next(order), *step))
        return []

    def _steps(self, numbers: tuple[int, ...], past: Past, network: int) -> Iterator[Any]:
        for at, name in enumerate(NAMES):
            for event, after, mask in self._options(numbers[at], network & self._inbox[name])[1]:
                if event != COMMAND or past.commands < self._commands:
                    yield at, event, after, mask

    def _describe(self, path: Any) -> list[str]:
        lines = []
        while path:
            path, at, event = path
            lines.append(f"{NAMES[at]} {_EVENTS.get(event) or f'gets {self._messages[event]}'}")
        return lines[::-1]


def _reigns(rng: Random) -> Iterator[tuple[list[str], object]]:
    """Yield who takes each step of a walk, and its event or the type of its message."""
    for _ in range(_REIGNS):
        first, second = pair = rng.sample(NAMES, 2)
        yield from [([first], CRASH)] * rng.choice([0, 1, 1])
        yield from [([first], TIMEOUT), (pair, RequestVote), (pair, RequestVote)] * 2
        yield from [([first], COMMAND)] * rng.choice([0, 1, 1, 2, 3])
        present = rng.choice([pair, pair, list(NAMES)])
        for _ in range(rng.choice([0, 0, 1, 3, 6, 12, 24])):
            yield rng.choice(
                [(present, AppendEntries)] * 18 + [([second], CRASH), (present, RequestVote)]
            )


def walk(seed: int) -> list[str]:
    """Like ``Search.run``, but follow one random path, with more terms than a search can have."""
    rng = Random(seed)
    log_type = rng.choice([Log, _LargeEntries])
    members, past = {name: Member(name) for name in NAMES}, Past()
    network: list[Message] = []
    lines = []
    for present, event in _reigns(rng):
        name = present[0]
        if isinstance(event, type):
            arrived = [
                each
                for each in network
                if each.receiver in present
                and each.sender in present
                and type(each.request) is event
            ]
            if not arrived:
                continue
            event = arrived[-1] if rng.random() < 0.8 else rng.choice(arrived)
            network = [each for each in network if each is not event or rng.random() < 0.1]
            name = event.receiver
        elif event != CRASH and (members[name].role is Role.LEADER) != (event == COMMAND):
            continue
        before = members[name]
        members[name], sent = step(before, event, log_type)
        network += sent
        lines.append(f"{name} {_EVENTS.get(event) or f'gets {event}'}")
        try:
            past = check(list(members.values()), before, members[name], past)
        except ViolationError as error:
            return [str(error), *lines]
    return []


def walks(seeds: range) -> list[str]:
    return next(filter(None, map(walk, seeds)), [])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--terms", type=int, default=2, help="the last term (default: 2)")
    parser.add_argument("--commands", type=int, default=1, help="in all (default: 1)")
    parser.add_argument("--without", choices=[each.name for each in SAFEGUARDS], metavar="NAME")
    parser.add_argument(
        "--walks", type=seed_range, metavar="A..B", help="take only the random paths of these seeds"
    )
    options = parser.parse_args()
    search = Search(options.terms, options.commands)
    with without([each for each in SAFEGUARDS if each.name == options.without]):
        found = walks(options.walks) if options.walks else search.run()
    print(*found or ["No violation."], sep="\n")
    if not options.walks:
        print(f"{search.states:,} states")
    return int(bool(found))


if __name__ == "__main__":
    sys.exit(main())

"""One run of a student's Raft: a network that loses, repeats and reorders, clients, and checks.

No server runs here. The rules alone meet a harsher network than TCP is, and no extension hides
their mistakes. Each member is a module of its own; this side keeps a copy of what it reports.

A run has three parts: faults, a time in which the leader is cut off, and a time without any fault.
In each of the last two, the majority must come to serve clients.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from random import Random
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.lab.exercises.submission import SubmissionError
from pyredis.lab.history.operations import History, Operation
from pyredis.lab.history.picture import judge, picture
from pyredis.lab.history.verdicts import GUARANTEES
from pyredis.lab.raft.narrator import describe_reply, describe_request, rules_state
from pyredis.lab.raft.properties import Figure3, electable_without_commit
from pyredis.lab.story.builder import StoryBuilder
from pyredis.lab.story.decisions import to_record
from pyredis.lab.story.journal import EventLog
from pyredis.lab.world.world import US_PER_MS, US_PER_S, World
from pyredis.raft import actions, messages
from pyredis.raft.log import Log
from pyredis.raft.messages import Entry
from pyredis.raft.rules import Raft, Role
from pyredis.raft.server.links import message_of, words_of

if TYPE_CHECKING:
    from pyredis.base.interfaces.machine import Decision
    from pyredis.lab.exercises.algorithms.exercise import Modules
    from pyredis.lab.run.narrator import Content
    from pyredis.lab.story.format import Heartbeats, Story

TIMEOUT_MS: Final = 1000
FAULTS: Final = ("partition", "time-out", "coup", "step-down", "crash", "unreliable", "one-way")
_TIMEOUT_US: Final = TIMEOUT_MS * US_PER_MS
_TICK_US: Final = _TIMEOUT_US // 10  # between two heartbeats
_PATIENCE_S: Final = 12  # for an election with split votes, and for catching up
_STEPS_MAX: Final = 40_000  # about ten times as many as a usual run has
_OPEN_MAX: Final = 8  # uncommitted entries of a leader's term
_LATE: Final = " (a copy of its message at "
_METHODS: Final = {
    messages.AppendEntries: "on_append_entries",
    messages.RequestVote: "on_request_vote",
}


class Fault(NamedTuple):
    """A fault of one of the kinds in ``FAULTS``. Its own seed chooses its targets."""

    kind: str
    start_us: int
    length_us: int
    seed: int


class _Member:
    """What a member has reported, and what it has saved."""

    def __init__(self, name: str, peers: list[str]) -> None:
        self.name = name
        self.raft = self.disk = Raft(name, peers, TIMEOUT_MS, Random(0), 0, None, Log())
        self.is_up = False
        self.applied: list[bytes] = []  # the commands up to its commit index
        self.waiting: dict[bytes, Operation] = {}  # by command
        self.matched: Counter[int] = Counter()  # by term: how far it has accepted the leader's log
        self.past: list[tuple[Any, ...]] = []  # the arguments of ``_send``, for messages to it


class RaftRun(StoryBuilder):
    """A group, which also writes its story. ``problem`` is the first failed check, with a text."""

    def __init__(self, modules: Modules, kinds: Sequence[str], seed: int) -> None:
        """``kinds`` has those of the level's faults, and "commands" if there are clients."""
        self._world = World(seed)
        super().__init__(EventLog(lambda: self.now_us), "raft")
        names = list(modules)[: 3 if seed % 2 else 5]
        self._members = {n: _Member(n, [peer for peer in names if peer != n]) for n in names}
        self._modules, self._kinds = modules, kinds
        self._rngs = {name: self._world.stream(name) for name in (*names, "clients")}
        self._figure_3, self._history = Figure3(), History()
        self._blocked: list[tuple[str, str]] = []  # a route, once for each fault that blocks it
        self._unreliable = self._steps = self._faults_left = 0
        self._votes: dict[tuple[str, int], str] = {}  # by voter and term
        self._heartbeats: dict[tuple[str, str], Heartbeats] = {}
        self.has_settled = False  # The run has gone on beyond its faults.
        self.problem: tuple[str, str] | None = None

    def run(self, faults: Sequence[Fault], settles: bool = True) -> RaftRun:
        """Run to the first problem, or to the end. Unless ``settles``, that is the last fault's."""
        world = self._world
        for member in self._members.values():
            world.at(0, self._boot, member)
            world.at(self._rngs[member.name].randrange(_TICK_US), self._tick, member)
        for client in ("x", "y") if "commands" in self._kinds else ():
            world.at(0, self._operate, client, None)
        for fault in faults:
            world.at(fault.start_us, self._continue, self._inflict(fault, Random(fault.seed)))
        self._faults_left = len(faults)
        while self._faults_left and not self.problem:
            world.run(world.now_us + _TICK_US // 10)
        if self.problem or not settles:
            return self
        self.has_settled = True
        everybody = list(self._members.values())
        if not faults:
            self._expect_service(everybody)
        cut_off = self._leader() or everybody[0]
        for _ in () if self.problem else self._partition([cut_off.name]):
            self._expect_service([each for each in everybody if each is not cut_off])
        self._expect_service(everybody)
        self._expect_calm()
        return self

    def _fail(self, check: str, text: str) -> None:
        if self.problem is None:
            self.problem = check, f"At {self.now_us / US_PER_S:.3f} s, {text}."
            self.add_violation(check, text)
            self._world.stop()

    def _leader(self) -> _Member | None:
        leaders = (m for m in self._members.values() if m.is_up and m.raft.role is Role.LEADER)
        return max(leaders, key=lambda each: each.raft.current_term, default=None)

    # Faults

    def _continue(self, fault: Iterator[int]) -> None:
        if wait_us := next(fault, 0):
            self._world.after(wait_us, self._continue, fault)
        else:
            self._faults_left -= 1

    def _inflict(self, fault: Fault, rng: Random) -> Iterator[int]:
        """Carry out a fault, and yield each time to wait. Mostly, it is aimed at the leader."""
        kind, names, leader = fault.kind, list(self._members), self._leader()
        target = self._members[rng.choice(names)]
        aimed = leader if leader and rng.random() < 0.7 else target
        if kind in ("partition", "one-way"):
            company = rng.sample(names, rng.randrange(len(names) // 2))
            for _ in self._partition(sorted({aimed.name, *company}), kind == "one-way"):
                yield fault.length_us
        elif kind == "coup":
            yield from self._coup(leader or target, rng)
        elif kind == "unreliable":
            self._add_fault("unreliable network: messages are lost, repeated and late", [], 0)
            self._unreliable += 1
            yield fault.length_us
            self._unreliable -= 1
        elif kind == "crash" and aimed.is_up:
            self._add_fault(f"kill {aimed.name}", [aimed.name], 0)
            aimed.is_up = False
            self._update_state(aimed.name, {"status": "down"})
            yield fault.length_us
            self._add_fault(f"start {aimed.name}", [aimed.name], 0)
            self._boot(aimed)
        elif kind == "step-down" and leader:
            self._add_fault(f"the driver calls become_follower on {leader.name}", [leader.name], 0)
            self._step(leader, "become_follower")
        elif kind == "time-out":
            for each in rng.sample(list(self._members.values()), rng.choice([1, 1, 2])):
                self._time_out(each)
                if rng.random() < 0.3:  # The replies of the first election may still be under way.
                    self._world.after(rng.randrange(50 * US_PER_MS), self._time_out, each)

    def _coup(self, old: _Member, rng: Random) -> Iterator[int]:
        """Cut a leader off with new entries, and replace it. Its successor may meet the same fate.

        That leaves logs which differ in many ways, as in the paper's Figures 7 and 8.
        """
        for _ in self._partition([old.name]):
            for _ in range(rng.randrange(4)) if old.raft.role is Role.LEADER else ():
                self._submit(old, f"c{len(self._history.operations)}")
            self._time_out(rng.choice([m for m in self._members.values() if m is not old]))
            yield rng.randrange(30, 150) * US_PER_MS
        if (new := self._leader()) and not self.problem and rng.random() < 0.75:
            yield from self._coup(new, rng)

    def _time_out(self, member: _Member) -> None:
        if member.is_up and member.raft.role is not Role.LEADER:
            self._add_fault(f"time-out {member.name}", [member.name], 0)
            self._step(member, "on_election_timeout")

    def _partition(self, side: list[str], is_one_way: bool = False) -> Iterator[None]:
        """Cut some members off for the body of a ``for`` loop."""
        rest = [name for name in self._members if name not in side]
        routes = [(other, one) for one in side for other in rest]
        routes += [] if is_one_way else [(one, other) for other, one in routes]
        ones, others = (f"{{{','.join(each)}}}" for each in (side, rest))
        action = (
            f"partition {others} -> {ones}" if is_one_way else f"partition {ones} from {others}"
        )
        self._add_fault(action, side, 0)
        self._blocked += routes
        self._update_state("", {"blocked": sorted(map(list, set(self._blocked))), "slow": []})
        yield
        if self.problem is None:
            self._add_fault(f"end of the {action}", side, 0)
            for route in routes:
                self._blocked.remove(route)
            self._update_state("", {"blocked": sorted(map(list, set(self._blocked)))})

    # Members

    def _boot(self, member: _Member) -> None:
        disk, name = member.disk, member.name
        entries = disk.log.entries_from(1, 1 << 30)
        member.raft = Raft(name, disk.peers, TIMEOUT_MS, disk.rng, disk.current_term, None, Log())
        member.is_up, member.applied, member.waiting = True, [], {}
        self._update_state(name, {"status": "up"})
        seed = self._rngs[name].getrandbits(32)
        saved = disk.current_term, disk.voted_for, [*map(tuple, entries)]
        if self._call(member, "boot", name, disk.peers, TIMEOUT_MS, seed, *saved):
            self._step(member, "reset_election_timer")

    def _tick(self, member: _Member) -> None:
        self._world.after(_TICK_US, self._tick, member)
        if member.raft.role is Role.LEADER:
            self._step(member, "on_heartbeat_timeout")

    def _on_deadline(self, member: _Member) -> None:
        raft = member.raft
        if raft.role is not Role.LEADER and raft.election_deadline_ms <= self._now_ms:
            self._step(member, "on_election_timeout")

    @property
    def now_us(self) -> int:
        """The virtual time."""
        return self._world.now_us

    @property
    def _now_ms(self) -> int:
        return self.now_us // US_PER_MS

    def _call(self, member: _Member, function: str, *arguments: object) -> list[Any]:
        """Return a list with the result of the member's code, which is empty if that fails."""
        self._steps += 1
        if self._steps > _STEPS_MAX:
            self._fail("few messages", f"the members have taken {_STEPS_MAX:,} steps, without rest")
        try:
            value, output = self._modules[member.name].call(f"lab.{function}", arguments)
        except SubmissionError as error:
            self._fail("no exception", f"the code of {member.name} fails: {error}")
            return []
        for line in output.splitlines():
            self.add_print(member.name, line)
        return [value]

    def _step(self, member: _Member, method: str, *arguments: Any) -> Any:
        """Call a method of a running member, check what it has done, and return its reply."""
        if not member.is_up or self.problem:
            return None
        raft = member.raft
        before = raft.role, raft.current_term, raft.commit_index, raft.log.last_index
        for report in self._call(member, "step", self._now_ms, method, *map(_plain, arguments)):
            try:
                reply, requests, changed_index = _read(member, *report)
            except (ValueError, TypeError, AttributeError, IndexError) as error:
                what = (
                    f"{method} has left a message or a variable of the wrong type on {member.name}"
                )
                self._fail("no exception", f"{what} ({error})")
                return None
            self._tell(member, *before[:2], range(changed_index, before[3] + 1))
            if reply and isinstance(arguments[0], messages.RequestVote) and reply.vote_granted:
                self._check_vote(member.raft, arguments[0])
            if reply and isinstance(arguments[0], messages.AppendEntries) and reply.success:
                index = arguments[0].prev_log_index + len(arguments[0].entries)
                member.matched |= {arguments[0].term: index}
            self._check(member, *before[1:3], is_heard=bool(reply or requests))
            self._apply(member)
            for peer, request in requests:
                content = describe_request(request, peer, _SAME_NAMES)
                self._send(member.name, peer, content, self._on_request, member.name, request)
            self._world.at(raft.election_deadline_ms * US_PER_MS, self._on_deadline, member)
            if "unreliable" in self._kinds and (raft.role, raft.current_term) != before[:2]:
                self._repeat_old_messages(member)
            return reply
        return None

    def _tell(self, member: _Member, role: Role, term: int, discarded: range) -> None:
        """Add to the story how a member has changed; ``role`` and ``term`` are its former ones."""
        raft, name = member.raft, member.name
        decisions: list[Decision] = []
        if discarded:
            decisions.append(actions.EntriesDiscarded(discarded[0], discarded[-1]))
        if raft.role is not Role.FOLLOWER and raft.current_term != term:
            decisions.append(actions.ElectionStarted(raft.current_term))
            self._count_vote(name, raft.current_term, name)
        raft.votes = {v for v in self._members if self._votes.get((v, raft.current_term)) == name}
        if raft.role is Role.LEADER and role is not Role.LEADER:
            decisions.append(actions.Elected(raft.current_term, tuple(sorted(raft.votes))))
        for decision in decisions:
            record = to_record(decision, self._narrator, _SAME_NAMES)
            del record["origin"]
            self._add_decision(name, record, ())
        self._update_state(name, rules_state(raft, _TrueClock(self._world), _SAME_NAMES))

    # Checks

    def _check_vote(self, voter: Raft, request: messages.RequestVote) -> None:
        self._count_vote(voter.me, request.term, request.candidate_id)
        if not voter.is_up_to_date(request.last_log_index, request.last_log_term):
            whom = f"{request.candidate_id}, whose log is less up to date than its own"
            self._fail("election restriction", f"{voter.me} votes for {whom}")

    def _count_vote(self, voter: str, term: int, candidate: str) -> None:
        if (first := self._votes.setdefault((voter, term), candidate)) != candidate:
            self._fail("one-vote", f"{voter} votes for {candidate} in term {term}, after {first}")

    def _check(self, member: _Member, term: int, commit: int, is_heard: bool) -> None:
        """Check a member after a step. The arguments are its former state."""
        raft, disk, name = member.raft, member.disk, member.name
        if raft.current_term < term or raft.commit_index < commit:
            what = "term" if raft.current_term < term else "commit index"
            self._fail("no way back", f"the {what} of {name} has decreased")
        if raft.role is Role.LEADER and len(raft.votes) < raft.majority:
            voters = f"only {' and '.join(sorted(raft.votes))} voted for it in that term"
            self._fail("election-safety", f"{name} leads term {raft.current_term}, but {voters}")
        for problem in self._figure_3.check(raft):
            self._fail(*problem)
        if "unreliable" in self._kinds:
            for problem in electable_without_commit([each.raft for each in self._members.values()]):
                self._fail(*problem)
            self._check_knowledge(member, commit)
        # A timer that is due stays so until its turn, which may come later in this millisecond.
        if raft.role is not Role.LEADER and raft.election_deadline_ms < self._now_ms:
            self._fail("timer", f"{name} is a {raft.role.value} whose timer is not running")
        if is_heard and "crash" in self._kinds:
            for what, get in _PERSISTENT.items():
                if get(raft) != get(disk):
                    self._fail("persistence", f"{name} sends a message, but has not saved {what}")

    def _check_knowledge(self, member: _Member, commit: int) -> None:
        """Check that a member relies on a match of two logs only if this term has shown it."""
        raft, term = member.raft, member.raft.current_term

        def is_guess(follower: _Member, index: int) -> bool:
            return index > follower.matched[term] and follower.raft.log.term_at(index) != term

        def reason(follower: _Member) -> str:
            return f"has accepted entries only up to {follower.matched[term]} in term {term}"

        if raft.role is Role.LEADER:
            for peer, index in raft.match_index.items():
                if is_guess(follower := self._members[peer], index):
                    what = f"the match_index of {raft.me} for {peer} is {index}"
                    self._fail("known match", f"{what}, but {peer} {reason(follower)}")
        elif raft.commit_index > commit and is_guess(member, raft.commit_index):
            what = f"{raft.me} commits entry {raft.commit_index}"
            self._fail("known match", f"{what}, but {reason(member)}")

    def _expect_service(self, members: list[_Member]) -> None:
        """Run until these members have a leader, and all have applied a new command."""
        world, start_us = self._world, self.now_us
        hasty = min(members, key=lambda each: (each.raft.log.last_term, each.raft.log.last_index))
        for tenth in range(10 * _PATIENCE_S):
            if self.problem or not (lack := self._lack(members, start_us)):
                return
            # One member's clock is fast. If it cannot win, it must not keep the others from trying.
            if "commands" in self._kinds and tenth % 9 == 8 and self._leader() not in members:
                self._time_out(hasty)
            world.run(world.now_us + US_PER_S // 10)
        names = ", ".join(each.name for each in members)
        self._fail("progress", f"{names} have been connected for {_PATIENCE_S} s, but {lack}")

    def _lack(self, members: list[_Member], start_us: int) -> str:
        """Return what keeps these members from serving clients, or ""."""
        leader = self._leader()
        if leader is None or leader not in members:
            return "have no leader"
        for each in members:
            if each.raft.leader_id != leader.name:
                return f"the leader_id of {each.name} is not their leader {leader.name}"
            if each is not leader and each.raft.role is not Role.FOLLOWER:
                return f"{each.name} is a {each.raft.role.value}, beside their leader {leader.name}"
        if "commands" not in self._kinds:
            return ""
        for each in (leader, *members):
            if not each.applied or int(each.applied[-1].split()[0]) <= start_us:
                return f"{each.name} has committed no new command"
            if each is not leader and not leader.raft.match_index.get(each.name):
                return f"the match_index of {leader.name} for {each.name} is 0"
        return ""

    def _expect_calm(self) -> None:
        """Check that no election disturbs a healthy group, and then the clients' history."""
        leader = self._leader()
        if self.problem or leader is None:
            return
        term = leader.raft.current_term
        self._world.run(self.now_us + 2 * _TIMEOUT_US + _TICK_US)
        for each in self._members.values():
            if each.raft.current_term != term:
                self._fail(
                    "stability", f"{each.name} has left term {term}, although nothing failed"
                )
        verdict = GUARANTEES["linearizable"](self._history.operations)
        if verdict.holds is False:
            self._fail("linearizable", f"the clients' history is not linearizable. {verdict.text}")

    # Clients. Each operation on their register is a command: its time, function and number.

    def _operate(self, client: str, last: Operation | None) -> None:
        world, rng = self._world, self._rngs["clients"]
        if last is not None and last.end_us is None:
            self._history.give_up(last, time_us=world.now_us)
        leaders = [m for m in self._members.values() if m.is_up and _takes_commands(m.raft)]
        operation = self._submit(rng.choice(leaders), client) if leaders else None
        world.after(rng.randrange(_TICK_US, 8 * _TICK_US), self._operate, client, operation)

    def _submit(self, leader: _Member, client: str) -> Operation:
        now_us, number = self.now_us, len(self._history.operations)
        function, value = ("read", None) if number % 2 else ("write", number)
        command = f"{now_us} {function} {number}".encode()
        operation = self._history.invoke(client, function, value, time_us=now_us)
        leader.waiting[command] = operation
        self._step(leader, "on_command", command)
        return operation

    def _apply(self, member: _Member) -> None:
        while not self.problem and len(member.applied) < member.raft.commit_index:
            command = member.raft.log[len(member.applied) + 1].command
            if command in member.applied or not command.partition(b" ")[0].isdigit():
                what = f"entry {len(member.applied) + 1}, which is no new command of a client"
                self._fail("own commands", f"{member.name} commits {what}")
                return
            member.applied.append(command)
            operation = member.waiting.pop(command, None)
            if operation is not None and operation.end_us is None:
                written = (
                    int(each.split()[2]) for each in member.applied[::-1] if b"write" in each
                )
                result = next(written, None) if operation.f == "read" else None
                self._history.ok(operation, result, time_us=self.now_us, node=member.name)

    # The network

    def _on_request(self, receiver: _Member, sender: str, request: Any) -> None:
        method = _METHODS[type(request)]
        if reply := self._step(receiver, method, request):
            name = describe_request(request, "", _SAME_NAMES).name
            content = describe_reply(name, reply, sender, _SAME_NAMES)
            answer = f"{method}_reply", receiver.name, request, reply
            # A reply reaches only the process that has sent the request.
            asker = self._members[sender].raft
            deliver = lambda member: member.raft is asker and self._step(member, *answer)  # noqa: E731
            self._send(receiver.name, sender, content, deliver)

    def _send(self, sender: str, to: str, content: Content, *call: Any) -> None:
        """Record a message, and have ``call`` made for the receiver whenever a copy arrives."""
        rng, now_us = self._rngs[sender], self.now_us
        copies = rng.choice([0, 1, 1, 1, 2]) if self._unreliable else 1
        longest_us = _TIMEOUT_US if self._unreliable and rng.random() < 0.4 else 30_000
        copies *= (sender, to) not in self._blocked
        if copies and content.description and _LATE not in content.description:
            late = content._replace(
                description=f"{content.description}{_LATE}{now_us / 1e6:.3f} s)"
            )
            self._members[to].past.append((sender, to, late, *call))
        delays_us = [rng.randrange(5000, longest_us) for _ in range(copies)]
        for delay_us in delays_us:
            self._world.after(delay_us, call[0], self._members[to], *call[1:])
        for delay_us in delays_us or [-1]:
            if content.description:
                keys: dict[str, Any] = {"to": to, "name": content.name, "fields": content.fields}
                keys["arrived"] = now_us + delay_us if delay_us > 0 else None
                self._journal.add(
                    "message", sender, f"{sender} {content.description}", None, False, **keys
                )
            else:
                empty: Heartbeats = {"from": sender, "to": to, "name": "", "sent": [], "delay": []}
                series = self._heartbeats.setdefault((sender, to), empty)
                series["sent"].append(now_us)
                series["delay"].append(delay_us)

    def _repeat_old_messages(self, member: _Member) -> None:
        """Send a member copies of old messages, just when it has a new role or term."""
        past = member.past[-40:] if self._faults_left else []
        for arguments in self._rngs[member.name].sample(past, min(2, len(past))):
            self._send(*arguments)

    def story(self, title: str) -> Story:
        """Return the story. It has none of the built-in rules, which are the solution."""
        story = self._story()
        story.update({"title": title, "source": title, "seed": self._world.seed, "trace": "-"})
        story.update({"conditions": [], "sources": {}, "passed": self.problem is None})
        story["nodes"] = [{"name": name, "type": "data"} for name in self._members]
        story["heartbeats"] = [*self._heartbeats.values()]
        story["summary"] = [self.problem[1] if self.problem else "Passed."]
        if self.problem and self.problem[0] == "linearizable":
            story["history"] = picture(self._history, judge(self._history))
        return story


_PERSISTENT: Final[dict[str, Callable[[Raft], object]]] = {
    "its term": lambda raft: raft.current_term,
    "its vote": lambda raft: raft.voted_for,
    "its log": lambda raft: (raft.log.last_index, raft.log.last_term),
}


def _takes_commands(raft: Raft) -> bool:
    """Return whether a member leads, and has so few open entries that a page can show its log."""
    index = raft.log.last_index - _OPEN_MAX
    is_full = index >= raft.commit_index and raft.log.term_at(index + 1) == raft.current_term
    return raft.role is Role.LEADER and not is_full


def _plain(argument: Any) -> object:
    if not isinstance(argument, tuple):
        return argument
    fields = (tuple(map(tuple, each)) if type(each) is tuple else each for each in argument)
    return type(argument).__name__, *fields


def _checked(name: str, *fields: Any) -> Any:
    """Return the message with these fields. Raises ValueError or TypeError if one is wrong."""
    entries = (_entries(each) if isinstance(each, tuple | list) else each for each in fields)
    kind = getattr(messages, name)
    return message_of(kind, words_of(kind(*entries)))


def _entries(pairs: Any) -> tuple[Entry, ...]:
    return tuple(Entry(int(term), b"" + command) for term, command in pairs)


def _read(member: _Member, *report: Any) -> tuple[Any, list[tuple[str, Any]], int]:
    """Copy a member's report. Return its reply, its requests, and the first changed index."""
    reply, (role, term, vote, leader, commit), (deadline_ms, matches), changes, saves, sends = (
        report
    )
    raft, disk = member.raft, member.disk
    if not {vote, leader} <= {None, raft.me, *raft.peers}:
        raise ValueError("voted_for and leader_id must be members, or None")
    raft.role, raft.voted_for, raft.leader_id = Role(role), vote, leader
    raft.current_term, raft.commit_index = int(term), int(commit)
    raft.election_deadline_ms = int(deadline_ms)
    raft.match_index = {peer: int(matches.get(peer, 0)) for peer in raft.peers}
    raft.log.repeat_changes(int(changes[0]), _entries(changes[1]))
    for term, disk.voted_for, first_index, entries in saves:
        disk.current_term = int(term)
        disk.log.repeat_changes(int(first_index), _entries(entries))
    requests = [(peer, _checked(*request)) for peer, request in sends]
    if any(peer not in raft.peers or type(each) not in _METHODS for peer, each in requests):
        raise ValueError("send takes one of self.peers, and AppendEntries or RequestVote")
    return reply and _checked(*reply), requests, int(changes[0])


class _SameNames:
    """The ``Names`` of a group whose members have their names as their IDs."""

    def __init__(self) -> None:
        self.ids: dict[str, str] = {}

    def host(self, address: str, port: int = 0) -> str:
        return address

    def named(self, text: str) -> str:
        return text


_SAME_NAMES: Final = _SameNames()


class _TrueClock(NamedTuple):
    world: World

    def monotonic_us(self) -> int:
        return self.world.now_us

    def until_us(self, time_ms: int) -> int:
        return time_ms * US_PER_MS

"""A directed run: the grader leads one member, the *subject*, into the situation of each rule.

The subject starts from a prepared disk, and the grader plays its peers. So a situation that a group
reaches once in many runs takes a few calls here. Only the replies to AppendEntries come from other
objects of the student's class, since the meaning of ``retry_index`` is the student's choice.

A run is a list of *moves*: a fixed opening, and then random ones. A move has a seed of its own, and
does nothing where it is impossible. So any part of a run is a run too, which makes shrinking easy.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Final, NamedTuple

from pyredis.lab.exercises.algorithms.raft.library import common_length
from pyredis.lab.exercises.algorithms.raft.member import Member, Setup
from pyredis.lab.exercises.algorithms.raft.past import Leader, Past, draw_command
from pyredis.lab.exercises.algorithms.raft.referee import Intervention, Referee
from pyredis.lab.exercises.algorithms.raft.rule import CATCH_UP, Topic
from pyredis.lab.exercises.algorithms.raft.step import Disk, FrozenLog, Response
from pyredis.lab.exercises.submission import Module
from pyredis.lab.world.world import US_PER_MS
from pyredis.raft.actions import Send
from pyredis.raft.machine import HEARTBEATS_PER_TIMEOUT
from pyredis.raft.messages import (
    AppendEntries,
    AppendEntriesReply,
    Entry,
    RequestVote,
    RequestVoteReply,
)
from pyredis.raft.rules import Role

_RECENT: Final = 12  # A late message is one of so many latest ones.
_WINDOW: Final = 8  # While a follower catches up, requests beyond so many at once are lost.
_SPARE_ROUNDS: Final = 40  # for catching up, beside those for each entry
_ROUNDS_PER_ENTRY: Final = 4
_LARGE_COMMAND_BYTES: Final = 4100
_LONG_WAIT_TIMEOUTS: Final = 4000
_ROUNDS_MAX: Final = 200
_GRANT_CHANCE: Final = 0.7


class Ranges(NamedTuple):
    """The values from which a run draws its circumstances."""

    timeouts_ms: tuple[int, ...] = (1000, 1000, 300)
    clock_origins_ms: tuple[int, ...] = (0,)
    first_terms: tuple[int, ...] = (0,)
    term_gaps: tuple[int, ...] = (1, 1, 1, 2, 3)
    log_lengths: tuple[int, ...] = (0,)
    growth: tuple[int, ...] = (0, 1, 2, 2, 3, 4)  # of the log, in a term
    entries_per_message: tuple[int, ...] = (1, 2, 2, 100)


_RANGES: Final = {
    Topic.ELECTIONS: Ranges(growth=(0,)),
    Topic.REPLICATION: Ranges(),
    Topic.PERSISTENCE: Ranges(),
    Topic.LATE_MESSAGES: Ranges(),
    # Small numbers make a report easy to read, but a server that has run for long has large ones.
    Topic.SERVER: Ranges(
        timeouts_ms=(100, 1000, 60_000),
        clock_origins_ms=(0, 1 << 41),
        first_terms=(5, 95, 1000, 1 << 33),
        term_gaps=(1, 1, 2, 20, 5000),
        log_lengths=(0, 0, 8, 60, 260, 1100),
        growth=(0, 1, 2, 3, 12, 40),
        entries_per_message=(30, 100),
    ),
}

Action = Callable[["DirectedRun", Random], None]


class Move(NamedTuple):
    """One thing that the grader does to the subject."""

    action: Action
    seed: int


class DirectedRun:
    """The subject and its world. The public methods are the moves; they raise RunStopped."""

    def __init__(self, module: Module, referee: Referee, seed: int, size: int) -> None:
        """Draw the subject's disk, and start it as one of ``size`` members."""
        rng = Random(seed)
        self._ranges = ranges = _RANGES[referee.topic]
        self._referee = referee
        self._setup = Setup(module, referee, rng.choice(ranges.entries_per_message))
        self._names = [f"n{number + 1}" for number in range(size)]
        self._timeout_ms = rng.choice(ranges.timeouts_ms)
        self._origin_ms = rng.choice(ranges.clock_origins_ms)
        self._elapsed_ms = 0
        referee.clock = lambda: self._elapsed_ms * US_PER_MS
        self._unanswered: list[Send] = []  # the subject's requests
        self._responses: list[Response] = []  # all that peers have sent, delivered or not
        self._requests: list[RequestVote | AppendEntries] = []  # that the subject has got
        self._followers: dict[str, Member] = {}  # since the subject's last election
        me = rng.choice(self._names)
        log = FrozenLog((Entry(1, b""),) * rng.choice(ranges.log_lengths))
        self._past = Past(log, ranges.growth)
        term = rng.choice(ranges.first_terms)
        for _ in range(rng.randrange(4)):
            term += 1
            leader = rng.choice([name for name in self._names if name != me])
            log = self._past.elect(leader, term, log, rng).log
        log = self._past.follower_log(log, term + 1, rng)
        self._subject = self._start(me, Disk(term, None, log), rng)

    def _start(self, name: str, disk: Disk, rng: Random) -> Member:
        member = Member.from_disk(self._setup, name, self._names, self._timeout_ms, rng, disk)
        self._timed(member).reset_election_timer()
        return member

    def _timed(self, member: Member) -> Member:
        """Return a member with its clock set for the next call, which takes a millisecond."""
        self._elapsed_ms += 1
        member.now_ms = self._origin_ms + self._elapsed_ms
        return member

    def _call(self, method: Callable[..., object], *arguments: object) -> None:
        """Call a method of the subject, and note what it has sent, won and committed."""
        subject = self._timed(self._subject)
        method(subject, *arguments)
        self._unanswered += subject.take_sends()
        if self._leads:
            if subject.current_term not in self._past.leaders:
                self._followers.clear()
            self._past.leaders[subject.current_term] = Leader(subject.me, subject.frozen_log)
            self._past.commit(subject.frozen_log, subject.commit_index)

    @property
    def _leads(self) -> bool:
        return self._subject.role is Role.LEADER

    def _later_term(self, rng: Random) -> int:
        return self._subject.current_term + rng.choice(self._ranges.term_gaps)

    def _earlier_term(self, rng: Random) -> int:
        return max(1, self._subject.current_term - rng.choice(self._ranges.term_gaps))

    def _any_term(self, rng: Random) -> int:
        current = max(1, self._subject.current_term)
        return rng.choice([self._earlier_term(rng), current, current, self._later_term(rng)])

    # The driver

    def wait(self, rng: Random) -> None:
        """Let more than an election timeout pass, after which no leader counts as just heard."""
        self._elapsed_ms += self._timeout_ms + rng.randrange(self._timeout_ms)
        self.heartbeat(rng)

    def wait_long(self, rng: Random) -> None:
        """Let a very long time pass. No promise of a member expires."""
        self._elapsed_ms += _LONG_WAIT_TIMEOUTS * self._timeout_ms
        self.heartbeat(rng)

    def time_out(self, rng: Random) -> None:
        """Fire the election timer, at its deadline or earlier."""
        if not self._leads:
            self._elapsed_ms += rng.choice([0, self._timeout_ms])
            self._call(Member.on_election_timeout)

    def heartbeat(self, rng: Random) -> None:
        """Fire a leader's heartbeat timer."""
        if self._leads:
            self._elapsed_ms += self._timeout_ms // HEARTBEATS_PER_TIMEOUT
            self._call(Member.on_heartbeat_timeout)

    def command(self, rng: Random) -> None:
        """Give a leader one command or several."""
        for _ in range(max(1, rng.choice(self._ranges.growth) // 2)):
            if self._leads:
                self._call(Member.on_command, draw_command(rng))

    def large_command(self, rng: Random) -> None:
        """Give a leader a command that is far larger than the others."""
        if self._leads:
            self._call(Member.on_command, b"x" * _LARGE_COMMAND_BYTES)

    def depose(self, rng: Random) -> None:
        """Call ``become_follower``, as a server does in any role."""
        self._call(Member.become_follower)

    def show_term(self, rng: Random) -> None:
        """Call ``observe_term``, as a server does for the messages of its extensions."""
        self._call(Member.observe_term, self._any_term(rng))

    def restart(self, rng: Random) -> None:
        """Replace the subject's process. The replies to the old one are lost."""
        me = self._subject.me
        self._referee.note(Intervention(f"restart {me}", (me,)))
        self._unanswered.clear()
        self._responses.clear()
        self._subject = self._start(me, self._subject.disk, rng)

    # Requests to the subject

    def _request(self, request: RequestVote | AppendEntries) -> None:
        self._requests.append(request)
        if isinstance(request, RequestVote):
            self._call(Member.on_request_vote, request)
            return
        if request.term >= self._subject.current_term:
            self._past.commit(self._past.leaders[request.term].log, request.leader_commit)
        self._call(Member.on_append_entries, request)

    def _ask_for_vote(self, term: int, rng: Random) -> None:
        """Send the request of a candidate whose log ends near the end of the subject's."""
        log = self._subject.log
        last_index = log.last_index + rng.choice([-1, 1]) * rng.choice(self._ranges.growth)
        last_term = min(log.last_term + rng.choice([-2, -1, 0, 0, 1, 2]), term - 1)
        if last_index <= 0 or last_term <= 0:
            last_index = last_term = 0
        self._request(RequestVote(term, rng.choice(self._subject.peers), last_index, last_term))

    def new_candidate(self, rng: Random) -> None:
        """Ask for a vote in a later term."""
        self._ask_for_vote(self._later_term(rng), rng)

    def rival(self, rng: Random) -> None:
        """Ask for a vote in the subject's term."""
        self._ask_for_vote(max(1, self._subject.current_term), rng)

    def old_candidate(self, rng: Random) -> None:
        """Ask for a vote in an earlier term."""
        self._ask_for_vote(self._earlier_term(rng), rng)

    def _other_leader(self, term: int, rng: Random) -> Leader | None:
        """Return the leader of a term, which is invented if need be; None if it is the subject."""
        subject = self._subject
        if term not in self._past.leaders:
            self._past.elect(rng.choice(subject.peers), term, subject.frozen_log, rng)
        leader = self._past.leaders[term]
        return None if leader.name == subject.me else leader

    def _append(self, term: int, rng: Random) -> None:
        if leader := self._other_leader(term, rng):
            own = self._subject.frozen_log
            shared = common_length(own.entries, leader.log.entries)
            self._elapsed_ms += rng.randrange(self._timeout_ms // 2)
            self._request(
                self._past.request(term, rng.choice([shared, shared, own.last_index]), rng)
            )

    def new_leader(self, rng: Random) -> None:
        """Send AppendEntries of a later term."""
        self._append(self._later_term(rng), rng)

    def append(self, rng: Random) -> None:
        """Send AppendEntries of the subject's term."""
        self._append(max(1, self._subject.current_term), rng)

    def old_leader(self, rng: Random) -> None:
        """Send AppendEntries of an earlier term."""
        self._append(self._earlier_term(rng), rng)

    def repeat_request(self, rng: Random) -> None:
        """Deliver the last request again, or an earlier one."""
        if self._requests:
            self._request(rng.choice(self._requests[-rng.choice([1, _RECENT]) :]))

    # Replies to the subject

    def _open_requests(self) -> list[Send]:
        """Return the unanswered requests of the subject's term."""
        term = self._subject.current_term
        return [send for send in self._unanswered if _request_of(send).term == term]

    def _may_win(self, term: int) -> bool:
        if leader := self._past.leaders.get(term):
            return leader.name == self._subject.me
        return self._past.is_electable(self._subject.frozen_log)

    def _follower(self, name: str, rng: Random) -> Member:
        """Return a peer as it is in the last term that the subject has led."""
        if name not in self._followers:
            leaders = self._past.leaders
            led = [term for term in leaders if leaders[term].name == self._subject.me]
            term = max(led, default=self._subject.current_term)
            log = self._past.follower_log(self._subject.frozen_log, term, rng)
            self._followers[name] = self._start(name, Disk(term, None, log), rng)
        return self._timed(self._followers[name])

    def _answer(self, send: Send, rng: Random) -> Response:
        """Let a peer answer a request. The reply is not delivered yet."""
        request = _request_of(send)
        if isinstance(request, AppendEntries):
            return self._respond(send, self._follower(send.peer, rng).on_append_entries(request))
        is_granted = self._may_win(request.term) and rng.random() < _GRANT_CHANCE
        return self._respond(send, RequestVoteReply(request.term, is_granted))

    def _respond(self, send: Send, reply: RequestVoteReply | AppendEntriesReply) -> Response:
        self._unanswered = [each for each in self._unanswered if each is not send]
        self._responses.append(Response(send.peer, _request_of(send), reply))
        return self._responses[-1]

    def _deliver(self, response: Response) -> None:
        if isinstance(response.request, RequestVote):
            self._call(Member.on_request_vote_reply, *response)
        else:
            self._call(Member.on_append_entries_reply, *response)

    def reply(self, rng: Random) -> None:
        """Answer one of the latest requests of the subject's term."""
        if sends := self._open_requests():
            self._deliver(self._answer(rng.choice(sends[-2 * len(self._names) :]), rng))

    def reply_with_later_term(self, rng: Random) -> None:
        """Refuse any request, in the name of a peer that has entered a later term since."""
        if not self._unanswered:
            return
        send = rng.choice(self._unanswered[-_RECENT:])
        term = self._later_term(rng)
        if _request_of(send).term < self._subject.current_term:
            term = rng.choice([term, self._subject.current_term])
        if isinstance(send.request, RequestVote):
            self._deliver(self._respond(send, RequestVoteReply(term, vote_granted=False)))
        else:
            self._deliver(self._respond(send, AppendEntriesReply(term, success=False)))

    def delay_replies(self, rng: Random) -> None:
        """Let the peers answer the latest requests, but keep the replies for ``late_replies``."""
        for send in self._open_requests()[-len(self._subject.peers) :]:
            if isinstance(send.request, AppendEntries):
                self._answer(send, rng)

    def late_replies(self, rng: Random) -> None:
        """Deliver some earlier replies, for the first time or again."""
        recent = self._responses[-rng.choice([1, _RECENT, 3 * _RECENT]) :]
        for response in rng.choices(recent, k=3) if recent else ():
            self._deliver(response)

    def repeat_reply(self, rng: Random) -> None:
        """Deliver the last reply again, as often as a majority has members."""
        for response in self._responses[-1:] * self._subject.majority:
            self._deliver(response)

    def late_votes(self, rng: Random) -> None:
        """Answer requests for votes that are still open, of this election or of earlier ones."""
        sends = [send for send in self._unanswered if isinstance(send.request, RequestVote)]
        for send in sends[-2 * len(self._subject.peers) :][: self._subject.majority]:
            self._deliver(self._answer(send, rng))

    # Several calls with an aim

    def win(self, rng: Random) -> None:
        """Make the subject the leader, with the votes of a bare majority."""
        subject = self._subject
        if self._leads:
            return
        if not self._past.is_electable(subject.frozen_log):
            term = self._later_term(rng)
            if leader := self._other_leader(term, rng):
                shared = common_length(subject.frozen_log.entries, leader.log.entries)
                self._request(self._past.request_after(term, shared, leader.log.last_index, rng))
        self.time_out(rng)
        self._grant(rng.sample(subject.peers, subject.majority - 1))

    def almost_win(self, rng: Random) -> None:
        """Start an election, and grant it one vote less than it needs."""
        self.time_out(rng)
        self._grant(rng.sample(self._subject.peers, self._subject.majority - 2))

    def _grant(self, voters: list[str]) -> None:
        term = self._subject.current_term
        for send in self._open_requests():
            if (
                send.peer in voters
                and isinstance(send.request, RequestVote)
                and self._may_win(term)
            ):
                self._deliver(self._respond(send, RequestVoteReply(term, vote_granted=True)))

    def replicate(self, rng: Random) -> None:
        """Let a bare majority answer a leader until it has the leader's log and commit index."""
        peers = rng.sample(self._subject.peers, self._subject.majority - 1)
        rounds = _SPARE_ROUNDS + _ROUNDS_PER_ENTRY * self._subject.log.last_index
        self._take_requests(peers)  # What was sent so far is lost, which the leader must repair.
        for _ in range(min(rounds, _ROUNDS_MAX)):
            if not self._leads or CATCH_UP.name in self._referee.broken:
                return
            sends = self._take_requests(peers)
            for send in sends:
                self._deliver(self._answer(send, rng))
            behind = [peer for peer in peers if not self._has_caught_up(self._follower(peer, rng))]
            if not sends or not behind:
                self.heartbeat(rng)
            if not behind:
                if self._subject.commit_index:
                    self._referee.held.add(CATCH_UP.name)
                return
        if rounds > _ROUNDS_MAX:
            return  # With so long a log, the leader may be slow rather than wrong.
        reason = f"{behind[0]} still lacks entries or the commit index of its leader"
        self._referee.fail(
            CATCH_UP, f"{reason} {self._subject.me}, after {rounds} rounds of messages"
        )

    def _take_requests(self, peers: list[str]) -> list[Send]:
        """Remove the open AppendEntries to these peers, and return the first few to each."""
        sends = [each for each in self._open_requests() if isinstance(each.request, AppendEntries)]
        taken = []
        for peer in peers:
            taken += [send for send in sends if send.peer == peer][:_WINDOW]
        others = [send for send in self._unanswered if send.peer not in peers]
        self._unanswered = others[-3 * _RECENT :]
        return taken

    def _has_caught_up(self, follower: Member) -> bool:
        leader = self._subject
        if not follower.frozen_log.has(leader.log.last_index, leader.log.last_term):
            return False
        # Until it has an entry of its own term, a leader need not learn what its followers have.
        has_own_entry = leader.log.last_term == leader.current_term
        return not has_own_entry or follower.commit_index == leader.log.last_index


def _request_of(send: Send) -> RequestVote | AppendEntries:
    assert isinstance(send.request, RequestVote | AppendEntries)  # The contract allows no other.
    return send.request


def play(seed: int, size: int, module: Module, referee: Referee, moves: Sequence[Move]) -> None:
    """Carry out a directed run. Raises RunStopped."""
    run = DirectedRun(module, referee, seed, size)
    for move in moves:
        move.action(run, Random(move.seed))

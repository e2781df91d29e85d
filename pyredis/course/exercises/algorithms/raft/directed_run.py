"""A directed run: the grader leads one member, the *subject*, into the situation of each rule.

The subject starts from a prepared disk, and the grader plays its peers. So a situation that a group
reaches once in many runs takes a few calls here. Only the replies to AppendEntries come from other
objects of the student's class, since the meaning of ``retry_index`` is the student's choice.

A run is a list of *moves*: a fixed opening, and then random ones. Each move has its own seed, and
does nothing if the current state does not allow it. So any subsequence of the moves is a valid run,
which makes shrinking easy.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Final, NamedTuple

from pyredis.course.exercises.algorithms.raft.checker import Intervention, RunChecker
from pyredis.course.exercises.algorithms.raft.library import common_length
from pyredis.course.exercises.algorithms.raft.member import Member, Setup
from pyredis.course.exercises.algorithms.raft.past import Leader, Past, draw_command
from pyredis.course.exercises.algorithms.raft.rule import CATCH_UP, Topic
from pyredis.course.exercises.algorithms.raft.step import Disk, FrozenLog, Response
from pyredis.course.exercises.submission import Module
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

_RECENT: Final = 12  # A late message is chosen from this many recent messages.
_WINDOW: Final = 8  # the most requests in flight to a follower that catches up; others are lost
_STALLED_ROUNDS: Final = 40  # After this many rounds without progress, a follower is stuck.
_FAR_BEHIND_ENTRIES: Final = 250
_LARGE_COMMAND_BYTES: Final = 4100
_LONG_WAIT_TIMEOUTS: Final = 4000
_ROUNDS_MAX: Final = 150  # A leader that still makes progress at this limit is slow, not wrong.
_MINORITY_ROUNDS: Final = 8
_STEADY_ROUNDS: Final = 5 * HEARTBEATS_PER_TIMEOUT  # Every second round is a heartbeat.
_GRANT_CHANCE: Final = 0.7


class Ranges(NamedTuple):
    """Ranges of a run's random parameters."""

    id_format: str = "n{}"
    timeouts_ms: tuple[int, ...] = (1000, 1000, 300)
    clock_origins_ms: tuple[int, ...] = (0,)
    first_terms: tuple[int, ...] = (0,)
    term_gaps: tuple[int, ...] = (1, 1, 1, 2, 3)
    log_lengths: tuple[int, ...] = (0,)
    growth: tuple[int, ...] = (0, 1, 2, 2, 3, 4)  # how many entries a term adds to the log
    entries_per_message: tuple[int, ...] = (1, 2, 2, 100)
    added_entries: int = 0  # how many entries the driver adds to a full request


_RANGES: Final = {
    Topic.ELECTIONS: Ranges(growth=(0,)),
    Topic.REPLICATION: Ranges(),
    Topic.PERSISTENCE: Ranges(),
    Topic.LATE_MESSAGES: Ranges(),
    # Small numbers make a report easy to read, but a long-running server has large numbers.
    Topic.SERVER: Ranges(
        id_format="127.0.0.{}:6379",
        timeouts_ms=(100, 1000, 60_000),
        clock_origins_ms=(0, 1 << 41),
        first_terms=(5, 95, 1000, 1 << 33),
        term_gaps=(1, 1, 2, 20, 5000),
        log_lengths=(0, 0, 8, 60, 260, 1100),
        growth=(0, 1, 2, 3, 12, 40),
        entries_per_message=(30, 100),
        added_entries=50,
    ),
}

Action = Callable[["DirectedRun", Random], None]


class Move(NamedTuple):
    """One thing that the grader does to the subject."""

    action: Action
    seed: int


class DirectedRun:
    """The subject and its world. The public methods are the moves; they raise RunStopped."""

    def __init__(self, module: Module, checker: RunChecker, seed: int, size: int) -> None:
        """Draw the subject's disk, and start it as one of ``size`` members."""
        rng = Random(seed)
        self._ranges = ranges = _RANGES[checker.topic]
        self._checker = checker
        self._setup = Setup(module, checker, rng.choice(ranges.entries_per_message))
        self._names = [ranges.id_format.format(number + 1) for number in range(size)]
        self._timeout_ms = rng.choice(ranges.timeouts_ms)
        self._origin_ms = rng.choice(ranges.clock_origins_ms)
        self._elapsed_ms = 0
        checker.clock = lambda: self._elapsed_ms * US_PER_MS
        self._unanswered: list[Send] = []  # the subject's requests
        self._responses: list[Response] = []  # all replies that peers have sent, delivered or not
        self._requests: list[RequestVote | AppendEntries] = []  # those sent to the subject
        self._followers: dict[str, Member] = {}  # since the subject's last election
        self._snapshot: tuple[Entry, ...] = ()  # the entries that the subject has dropped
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
        member.commit_index = disk.log.base_index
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
            self._past.leaders[subject.current_term] = Leader(subject.me, self._whole_log)
            self._past.commit(self._whole_log, subject.commit_index)

    @property
    def _leads(self) -> bool:
        return self._subject.role is Role.LEADER

    @property
    def _whole_log(self) -> FrozenLog:
        """The subject's log, with the entries that its snapshot has replaced."""
        return FrozenLog(self._snapshot + self._subject.frozen_log.entries)

    def _later_term(self, rng: Random) -> int:
        return self._subject.current_term + rng.choice(self._ranges.term_gaps)

    def _earlier_term(self, rng: Random) -> int:
        return max(1, self._subject.current_term - rng.choice(self._ranges.term_gaps))

    def _any_term(self, rng: Random) -> int:
        current = max(1, self._subject.current_term)
        return rng.choice([self._earlier_term(rng), current, current, self._later_term(rng)])

    # The driver

    def wait(self, rng: Random) -> None:
        """Let more than an election timeout pass, so that no leader has been heard recently."""
        self._elapsed_ms += self._timeout_ms + rng.randrange(self._timeout_ms)
        self.heartbeat(rng)

    def wait_long(self, rng: Random) -> None:
        """Let a very long time pass. A member's votes and other promises must not expire."""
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
        """Replace the subject's process. The replies to the old process are lost."""
        me = self._subject.me
        self._checker.note(Intervention(f"restart {me}", (me,)))
        self._unanswered.clear()
        self._responses.clear()
        self._subject = self._start(me, self._subject.disk, rng)

    # Snapshots, which a server handles outside the student's class

    def compact(self, rng: Random) -> None:
        """Replace the subject's committed entries by a snapshot."""
        if self._subject.commit_index > len(self._snapshot):
            self._adopt_snapshot(self._whole_log, self._subject.commit_index)

    def install_snapshot(self, rng: Random) -> None:
        """Let a new leader replace the subject's whole log by a snapshot."""
        term = self._later_term(rng)
        if leader := self._other_leader(term, rng):
            self._past.extend(term, count=1)
            self._request(AppendEntries(term, leader.name, 0, 0, entries=(), leader_commit=0))
            log = self._past.leaders[term].log
            self._past.commit(log, log.last_index)
            self._adopt_snapshot(log, log.last_index)

    def _adopt_snapshot(self, log: FrozenLog, index: int) -> None:
        me, term = self._subject.me, log.term_at(index)
        text = f"snapshot on {me}: it replaces the log up to entry {index}:{term}"
        self._checker.note(Intervention(text, (me,)))
        self._snapshot = log.entries[:index]
        self._subject.adopt_snapshot(index, term)

    def _after_snapshot(self, request: AppendEntries) -> AppendEntries:
        """Return a request without the entries that the subject's snapshot has replaced."""
        dropped = len(self._snapshot) - request.prev_log_index
        if dropped <= 0:
            return request
        return request._replace(
            prev_log_index=len(self._snapshot),
            prev_log_term=self._snapshot[-1].term,
            entries=request.entries[dropped:],
        )

    def _send_snapshot(self, peer: str, request: AppendEntries, rng: Random) -> Response:
        """Send a peer the subject's snapshot instead of a request. Return the successful reply."""
        log = FrozenLog(self._snapshot)
        if not self._follower(peer, rng).frozen_log.has(log.last_index, log.last_term):
            self._followers[peer] = self._start(peer, Disk(request.term, None, log), rng)
        if self._leads:
            self._subject.next_index[peer] = log.last_index + 1
        arrived = self._after_snapshot(request._replace(entries=()))
        return Response(peer, arrived, AppendEntriesReply(request.term, success=True))

    # Requests to the subject

    def _request(self, request: RequestVote | AppendEntries) -> None:
        self._requests.append(request)
        if isinstance(request, RequestVote):
            self._call(Member.on_request_vote, request)
            return
        if request.term >= self._subject.current_term:
            self._past.commit(self._past.leaders[request.term].log, request.leader_commit)
        self._call(Member.on_append_entries, self._after_snapshot(request))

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
            self._past.elect(rng.choice(subject.peers), term, self._whole_log, rng)
        leader = self._past.leaders[term]
        return None if leader.name == subject.me else leader

    def _append(self, term: int, rng: Random) -> None:
        if leader := self._other_leader(term, rng):
            own = self._whole_log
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
        return self._past.is_electable(self._whole_log)

    def _follower(self, name: str, rng: Random) -> Member:
        """Return a peer as it is in the last term that the subject has led."""
        if name not in self._followers:
            leaders = self._past.leaders
            led = [term for term in leaders if leaders[term].name == self._subject.me]
            term = max(led, default=self._subject.current_term)
            log = self._past.follower_log(self._whole_log, term, rng)
            self._followers[name] = self._start(name, Disk(term, None, log), rng)
        return self._timed(self._followers[name])

    def _answer(self, send: Send, rng: Random) -> Response:
        """Let a peer answer a request. The reply is not delivered yet."""
        request = _request_of(send)
        if isinstance(request, RequestVote):
            is_granted = self._may_win(request.term) and rng.random() < _GRANT_CHANCE
            return self._respond(send, RequestVoteReply(request.term, is_granted))
        if request.prev_log_index < len(self._snapshot):
            return self._note_response(send, self._send_snapshot(send.peer, request, rng))
        if self._ranges.added_entries and len(request.entries) == self._setup.entries_per_message:
            count = len(request.entries) + self._ranges.added_entries
            request = request._replace(entries=self._whole_log.after(request.prev_log_index, count))
        reply = self._follower(send.peer, rng).on_append_entries(request)
        return self._note_response(send, Response(send.peer, request, reply))

    def _respond(self, send: Send, reply: RequestVoteReply | AppendEntriesReply) -> Response:
        return self._note_response(send, Response(send.peer, _request_of(send), reply))

    def _note_response(self, send: Send, response: Response) -> Response:
        self._unanswered = [each for each in self._unanswered if each is not send]
        self._responses.append(response)
        return response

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

    # Moves that make several calls to reach a state

    def win(self, rng: Random) -> None:
        """Make the subject the leader, with the votes of a bare majority."""
        subject = self._subject
        if self._leads:
            return
        if not self._past.is_electable(self._whole_log):
            self._copy_new_leader(self._whole_log, rng, more_entries=0)
        self.time_out(rng)
        self._grant(rng.sample(subject.peers, subject.majority - 1))

    def win_far_ahead(self, rng: Random) -> None:
        """Make the subject the leader of peers that lack hundreds of its entries."""
        self._copy_new_leader(self._whole_log, rng, more_entries=_FAR_BEHIND_ENTRIES)
        log = FrozenLog(self._whole_log.entries[:-_FAR_BEHIND_ENTRIES])
        self.win(rng)
        disk = Disk(self._subject.current_term, None, log)
        self._followers = {peer: self._start(peer, disk, rng) for peer in self._subject.peers}

    def overwrite(self, rng: Random) -> None:
        """Let a new leader replace the entries that the subject has not committed."""
        committed = FrozenLog(self._whole_log.entries[: self._subject.commit_index])
        self._copy_new_leader(committed, rng, more_entries=1)

    def revive_branch(self, rng: Random) -> None:
        """Give the subject an entry, then a leader whose entry at that index is older (Fig. 8d)."""
        self._copy_new_leader(self._whole_log, rng, more_entries=1)
        trunk, term = self._whole_log, self._subject.current_term
        index = trunk.last_index
        one, other = rng.sample(self._subject.peers, 2)
        older, newer = Entry(term + 1, b"x"), Entry(term + 2, b"x")
        self._past.leaders[term + 1] = Leader(one, FrozenLog((*trunk.entries, older)))
        self._past.leaders[term + 2] = Leader(other, FrozenLog((*trunk.entries, newer)))
        self._past.leaders[term + 3] = self._past.leaders[term + 1]
        self._request(AppendEntries(term + 2, other, index, term, (newer,), leader_commit=0))
        self._request(AppendEntries(term + 3, one, index + 1, older.term, (), leader_commit=0))
        self._request(AppendEntries(term + 3, one, index, term, (older,), leader_commit=0))

    def _copy_new_leader(self, origin: FrozenLog, rng: Random, more_entries: int) -> None:
        """Send the subject the whole log of a new leader, which may branch off ``origin``."""
        term = self._later_term(rng)
        log = self._past.elect(rng.choice(self._subject.peers), term, origin, rng).log
        self._past.extend(term, more_entries)
        shared = common_length(self._whole_log.entries, log.entries)
        request = self._past.request_after(term, shared, log.last_index + more_entries, rng)
        # A majority may lack the added entries, so they are not committed.
        self._request(request._replace(leader_commit=min(request.leader_commit, log.last_index)))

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

    def almost_replicate(self, rng: Random) -> None:
        """Let some peers answer a leader for a while, but one fewer than a majority needs."""
        if peers := rng.sample(self._subject.peers, self._subject.majority - 2):
            self._exchange(peers, _MINORITY_ROUNDS, rng)

    def keep_leading(self, rng: Random) -> None:
        """Let the same bare majority answer a leader for more than two election timeouts."""
        peers = rng.sample(self._subject.peers, self._subject.majority - 1)
        self._exchange(peers, _STEADY_ROUNDS, rng)

    def _exchange(self, peers: list[str], rounds: int, rng: Random) -> None:
        """In each round, let peers answer their requests, or else fire the heartbeat timer."""
        self._take_requests(peers)
        for _ in range(rounds):
            sends = self._take_requests(peers)
            for send in sends:
                self._deliver(self._answer(send, rng))
            if not sends:
                self.heartbeat(rng)

    def replicate(self, rng: Random) -> None:
        """Let a bare majority answer a leader until it has the leader's log and commit index."""
        peers = rng.sample(self._subject.peers, self._subject.majority - 1)
        self._take_requests(peers)  # What was sent so far is lost, which the leader must repair.
        first_rounds: dict[Response, int] = {}  # the round in which each response first occurred
        for number in range(_ROUNDS_MAX):
            if not self._leads or CATCH_UP.name in self._checker.broken:
                return
            sends = self._take_requests(peers)
            for send in sends:
                response = self._answer(send, rng)
                first_rounds.setdefault(response, number)
                self._deliver(response)
            lags = [lag for peer in peers if (lag := self._why_behind(peer, rng))]
            if not sends or not lags:
                self.heartbeat(rng)
            flaws = lags or self._needless_requests(peers)
            if not flaws:
                if self._subject.commit_index:
                    self._checker.held.add(CATCH_UP.name)
                return
            if number - max(first_rounds.values(), default=0) >= _STALLED_ROUNDS:
                stall = f"{_STALLED_ROUNDS} rounds of messages have changed nothing"
                fail = self._checker.fail_critically if lags else self._checker.fail
                fail(CATCH_UP, f"{flaws[0]}, and {stall}")

    def _take_requests(self, peers: list[str]) -> list[Send]:
        """Remove the open AppendEntries to these peers, and return the first few to each."""
        sends = [each for each in self._open_requests() if isinstance(each.request, AppendEntries)]
        taken = []
        for peer in peers:
            taken += [send for send in sends if send.peer == peer][:_WINDOW]
        others = [send for send in self._unanswered if send.peer not in peers]
        self._unanswered = others[-3 * _RECENT :]
        return taken

    def _why_behind(self, peer: str, rng: Random) -> str:
        """Return what a peer still lacks, or ""."""
        leader, follower = self._subject, self._follower(peer, rng)
        last_index = leader.log.last_index
        if not follower.frozen_log.has(last_index, leader.log.last_term):
            return f"{peer} still lacks entry {last_index} of its leader {leader.me}"
        # Until it has an entry of its own term, a leader need not learn what its followers have.
        if leader.log.last_term == leader.current_term and follower.commit_index != last_index:
            return f"{peer} has not committed entry {last_index} of its leader {leader.me}"
        return ""

    def _needless_requests(self, peers: list[str]) -> list[str]:
        """Describe the open requests with entries, given that these peers have the whole log."""
        return [
            f"{self._subject.me} still sends entries to {peer}, which has its whole log"
            for peer, request in self._open_requests()
            if peer in peers and isinstance(request, AppendEntries) and request.entries
        ]


def _request_of(send: Send) -> RequestVote | AppendEntries:
    assert isinstance(send.request, RequestVote | AppendEntries)  # The contract ensures this.
    return send.request


def play(seed: int, size: int, module: Module, checker: RunChecker, moves: Sequence[Move]) -> None:
    """Carry out a directed run. Raises RunStopped."""
    run = DirectedRun(module, checker, seed, size)
    for move in moves:
        move.action(run, Random(move.seed))

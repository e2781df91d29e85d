"""Runs a sequence on all servers and finds the first difference.

The leader runs first (see ``servers.py``). Then each follower gets the same bytes. If the output is
equal, nothing is parsed. If not, the replies are parsed one by one, and ``undefined`` and
``differences`` say whether they may differ. For EXEC that is done for each queued command.

The order of clients matters, so a follower must have replied to everything before the next client
sends. If a client is blocked on the leader, it must be blocked on the follower, too (CLIENT LIST).
Messages, and replies to blocked clients, are read from the followers when the leader has them.

At the end of a sequence every client is unblocked and reset. That also reveals any unexpected
output. Then the harness compares keyspace events, statistics (hits, misses, changes, expired
keys), the propagated commands (see ``propagation.py``) and all data.
"""

import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from itertools import groupby
from typing import Any, Final

from compat.differential import differences, propagation, undefined
from compat.differential.recipes import CLEANUP, DEFAULTS, inside, survives_flush
from compat.differential.sequences import CLIENTS_MAX, Argv, Step, line
from compat.replies import is_error, parse_all, show
from compat.servers import (
    END_CHANNEL,
    STAND_IN,
    STATISTICS,
    Follower,
    Leader,
    NoReplyError,
    Wire,
    real_time_ms,
)
from pyredis.data.datatypes.registry import type_of
from pyredis.protocol.resp import encode_command

RESET: Final = [b"RESET"]
_END: Final = [b"PUBLISH", END_CHANNEL, b""]
_SLEEP: Final = [b"DEBUG", b"SLEEP"]
_DIGESTED_POSITIONS_MAX: Final = 10_000
_SCRIPT_AT: Final = re.compile(rb" script: [^ ,]+, on @user_\w+:\d+\.$")
_CONTENT: Final[dict[bytes, Argv]] = {
    b"string": [b"GET"],
    b"list": [b"LRANGE", b"0", b"-1"],
    b"set": [b"SMEMBERS"],
    b"hash": [b"HGETALL"],
    b"zset": [b"ZRANGE", b"0", b"-1", b"WITHSCORES"],
    b"stream": [b"XRANGE", b"-", b"+"],
    b"array": [b"DUMP"],
    b"vectorset": [b"DUMP"],
}
SMALL: Final = {
    "hash-max-listpack-entries": "5",
    "hash-max-listpack-value": "20",
    "zset-max-listpack-entries": "5",
    "zset-max-listpack-value": "20",
    "set-max-intset-entries": "5",
    "list-max-listpack-size": "4",
}
NORMAL: Final = {
    "hash-max-listpack-entries": "128",
    "hash-max-listpack-value": "64",
    "zset-max-listpack-entries": "128",
    "zset-max-listpack-value": "64",
    "set-max-intset-entries": "512",
    "list-max-listpack-size": "-2",
}


@dataclass
class Difference(Exception):
    """Raised when two servers disagree.

    ``got`` is the result of the in-process engine, ``expected`` that of the server process.
    """

    follower: str
    client: int
    argv: Argv
    expected: Any
    got: Any
    where: str = "reply"

    @property
    def signature(self) -> str:
        """A key that groups failures with a probable common cause: check name and command."""
        word = undefined.name(self.argv).decode("latin-1")
        return f"{self.where} {word}"

    def __str__(self) -> str:
        theirs, ours = (
            each if isinstance(each, str) else show(each)[:2000]
            for each in (self.expected, self.got)
        )
        return (
            f"{self.where} of {line(self.argv)[:300]} (client {self.client + 1})\n"
            f"#   {self.follower}: {theirs}\n#   pyredis: {ours}"
        )


class _EndSequence(Exception):
    """Raised to end a sequence after an explained difference that would cause further ones."""


class DifferentialTester:
    """Runs sequences on the in-process engine (leader) and compares server processes with it."""

    def __init__(
        self, seed: int, followers: list[Follower], time_ms: Callable[[], int] = real_time_ms
    ) -> None:
        self.leader = Leader(seed, time_ms)
        self.followers = followers
        self.waiting: list[Argv] = [[] for _ in range(CLIENTS_MAX)]  # the blocking command
        self.queues: list[list[Argv]] = [[] for _ in range(CLIENTS_MAX)]
        self.explained: Counter[str] = Counter()
        self.commands = 0
        self.replaced = 0  # those of them for which ``STAND_IN`` was sent
        self.unequal = 0  # those whose reply differed, or was not read after such a reply
        self.checks = 0
        self.streams = True

    def reconnect(self) -> None:
        """Reopen all connections, whose state is unknown after a difference."""
        self.leader.connect()
        for follower in self.followers:
            follower.connect()

    def run(self, steps: list[Step], small: bool, streams: bool = True) -> None:
        """Run one sequence, starting from empty databases.

        ``small`` selects low encoding limits. With ``streams`` the propagated commands are compared
        too; otherwise the leader has no replication feed, like most servers. Raises Difference, or
        NoReplyError if a follower does not reply.
        """
        self.streams = streams
        is_dirty_after = any(survives_flush(argv) for step in steps for argv in step.commands)
        before = self._begin(SMALL if small else NORMAL, is_dirty_after)
        try:
            for client, group in groupby(steps, key=lambda step: step.client):
                self._turn(client, list(group))
            self._finish({step.client for step in steps})
            self._compare_state(before, steps)
        except _EndSequence:
            self.reconnect()
        if any(session.closing for session in self.leader.clients):
            self.reconnect()

    def _begin(self, limits: dict[str, str], is_dirty_after: bool) -> list[int]:
        """Undo the last sequence, and set the limits. Return the leader's counters."""
        leader = self.leader
        settings = limits | {"notify-keyspace-events": "KEAmnocSTIV"}
        for follower in self.followers:
            follower.begin(settings, is_dirty_after)
        if leader.is_dirty:  # FLUSHALL does not reset scripts, functions, users and settings
            *_, users = [leader.ask(argv) for argv in CLEANUP]
            for user in parse_all(users)[0]:
                leader.ask([b"ACL", b"DELUSER", user])
            settings = DEFAULTS | settings
        leader.is_dirty = is_dirty_after
        leader.engine.config.set(list(settings.items()))
        leader.feed(self.streams)
        leader.follow_time()
        leader.ask([b"FLUSHALL"])
        self.queues = [[] for _ in self.queues]
        self.waiting = [[b"?"] for _ in self.waiting]
        return leader.statistics()

    # One client's turn

    def _turn(self, client: int, steps: list[Step]) -> None:
        leader = self.leader
        session = leader.clients[client]
        part: list[Argv] = []
        for step in steps:
            if part and differences.is_login(step.commands[0]):
                self._run_client(client, part)
                part = []
            if session.blocked is not None or session.closing:
                return
            part += step.commands
            if part[-1][:2] == _SLEEP or "blocking" in _flags(leader, step.commands[0]):
                self._run_client(client, part)
                part = []
        if part and session.blocked is None and not session.closing:
            self._run_client(client, part)

    def _run_client(self, client: int, commands: list[Argv]) -> None:
        """Run one client's commands on all servers and compare the replies."""
        leader = self.leader
        now_ms = leader.clock.time_ms
        leader.follow_time()
        leader.clock.time_ms = max(leader.clock.time_ms, now_ms)
        session = leader.clients[client]
        chunks = leader.run(session, commands)
        self._check_consistency(client)
        commands = commands[: len(chunks)]
        self.commands += len(commands)
        self.replaced += sum(argv is STAND_IN for argv in commands)
        blocked = session.blocked is not None
        if blocked:
            self.waiting[client] = commands[-1]
        others = [
            (number, other, chunk)
            for number, other in enumerate(leader.clients)
            if number != client and (chunk := leader.take(other))
        ]
        wire_bytes = b"".join(map(encode_command, commands))
        answer = b"".join(chunks)
        for follower in self.followers:
            wire = follower.clients[client]
            wire.send_bytes(wire_bytes)
            self._expect(follower, wire, client, commands, chunks, answer)
            if not chunks[-1]:
                follower.barrier(wire)
            if blocked and not follower.await_blocked(wire):
                raise Difference(follower.name, client, commands[-1], "no wait", "wait")
            for number, _other, chunk in others:
                other = follower.clients[number]
                self._expect(follower, other, number, [self.waiting[number]], [chunk], chunk)
        self._follow_queue(client, commands, chunks)

    def _check_consistency(self, client: int) -> None:
        """Raise Difference if a reply of the in-process engine contradicted its own data."""
        contradictions, self.leader.contradictions = self.leader.contradictions, []
        for argv, reply in contradictions:
            raise Difference("the leader's data", client, argv, "(not so)", reply, "truth")

    def _expect(
        self,
        follower: Follower,
        wire: Wire,
        client: int,
        commands: list[Argv],
        chunks: list[bytes],
        answer: bytes,
    ) -> None:
        """Read a server's replies and compare them with the in-process engine's.

        Raises Difference.
        """
        try:
            if wire.match(answer):
                return
        except NoReplyError:
            pass  # the comparison below finds out which reply is missing
        queue = list(self.queues[client])
        for at, (argv, chunk) in enumerate(zip(commands, chunks, strict=True)):
            explained_before = self.explained.total()
            try:
                self._expect_replies(follower, wire, client, argv, chunk, queue)
            except Difference, _EndSequence:
                self.unequal += sum(each is not STAND_IN for each in commands[at:])
                raise
            self.unequal += self.explained.total() > explained_before
            _queue(queue, argv, chunk)

    def _expect_replies(
        self,
        follower: Follower,
        wire: Wire,
        client: int,
        argv: Argv,
        chunk: bytes,
        queue: list[Argv],
    ) -> None:
        """Read a server's replies to one command, and compare them with those in ``chunk``."""
        replies = parse_all(chunk)
        seen = []
        for got in replies:
            try:
                seen.append(wire.value())
            except NoReplyError as silence:
                raise Difference(follower.name, client, argv, f"(no {silence})", got) from None
        if seen != replies and len(seen) > 1:
            seen = undefined.in_order(argv, seen)
            replies = undefined.in_order(argv, replies)
        for expected, got in zip(seen, replies, strict=True):
            if expected != got:
                self._compare(follower, client, argv, expected, got, queue)

    def _compare(
        self,
        follower: Follower,
        client: int,
        argv: Argv,
        expected: Any,
        got: Any,
        queue: list[Argv],
    ) -> None:
        if (
            argv[0].upper() == b"EXEC"
            and type(expected) is list
            and type(got) is list
            and len(expected) == len(got) == len(queue)
        ):
            for queued, one, other in zip(queue, expected, got, strict=True):
                self._check_reply(follower, client, queued, one, other)
            return
        self._check_reply(follower, client, argv, expected, got)

    def _check_reply(
        self,
        follower: Follower,
        client: int,
        argv: Argv,
        expected: Any,
        got: Any,
        where: str = "reply",
        *,
        in_script: bool = False,
    ) -> None:
        if undefined.same(argv, expected, got):
            return
        row = None
        called, several = inside(argv)
        if several and type(expected) is type(got) is list and len(expected) == len(got):
            for each, one, other in zip(called, expected, got, strict=False):
                self._check_reply(follower, client, each, one, other, where, in_script=True)
            return
        if called and not several:
            one, other = (_without_script(called[0], each) for each in (expected, got))
            if undefined.same(called[0], one, other):
                return
            row = differences.explain(called[0], one, other, in_script=True)
        row = row or differences.explain(argv, expected, got, in_script=in_script)
        if follower.ours:
            row = None
        if row is None:
            raise Difference(follower.name, client, argv, expected, got, where)
        self.explained[row.title] += 1
        if row.ends:
            raise _EndSequence

    def _follow_queue(self, client: int, commands: list[Argv], chunks: list[bytes]) -> None:
        queue = self.queues[client]
        for argv, chunk in zip(commands, chunks, strict=True):
            _queue(queue, argv, chunk)

    # The end of a sequence

    def _finish(self, clients: set[int]) -> None:
        """Unblock and RESET all clients, so that any remaining output is compared."""
        leader = self.leader
        for number in sorted(clients):
            session = leader.clients[number]
            if session.closing:
                self._check_closed(number)
                continue
            if session.blocked is not None:
                self._unblock(number)
            chunk = leader.run(session, [RESET])[0]
            for follower in self.followers:
                wire = follower.clients[number]
                wire.send_argv(RESET)
                self._expect(follower, wire, number, [RESET], [chunk], chunk)

    def _check_closed(self, number: int) -> None:
        """Check that all servers have disconnected a client that the in-process engine has."""
        for follower in self.followers:
            if not follower.clients[number].is_closed():
                argv = self.waiting[number]
                raise Difference(follower.name, number, argv, "open", "closed", "connection")

    def _unblock(self, number: int) -> None:
        leader = self.leader
        session = leader.clients[number]
        unblock = [b"CLIENT", b"UNBLOCK", b"%d" % session.id]
        chunk = leader.ask(unblock)
        answer = leader.take(session)
        for follower in self.followers:
            wire = follower.clients[number]
            follower.control.send_argv([*unblock[:2], b"%d" % wire.id])
            self._expect(follower, follower.control, number, [unblock], [chunk], chunk)
            self._expect(follower, wire, number, [self.waiting[number]], [answer], answer)

    def _compare_state(self, before: list[int], steps: list[Step]) -> None:
        """Compare keyspace events, statistics, propagation, and all keys with their metadata."""
        leader = self.leader
        counts = [now - then for now, then in zip(leader.statistics(), before, strict=True)]
        commands = self._dump()
        chunks = leader.run(leader.control, commands)
        self._check_consistency(0)
        self.checks += len(commands)
        leader.ask(_END)  # after reading the data, which can expire keys
        events = leader.take(leader.listener)
        propagated = self._propagated() if self.streams else []
        data = b"".join(map(encode_command, [*commands, _END]))
        answer = b"".join(chunks)
        for follower in self.followers:
            follower.read_counts()
            wire = follower.control
            wire.send_bytes(data)
            try:
                same = follower.listener.match(events)
            except NoReplyError:
                same = False
            if not same:
                self._events(follower, parse_all(events))
            self._statistics(follower, counts, steps)
            if not wire.match(answer):
                self._dataset(follower, commands, chunks, _words(steps))
            wire.value()  # the reply to the PUBLISH of the end marker
            follower.read_propagated(_END)
            if self.streams and follower.has_stream:
                self._stream(follower, propagated, steps)

    def _propagated(self) -> list[propagation.Propagated]:
        """Return the commands that the in-process engine has propagated, without the end marker."""
        propagated = self.leader.tap.commands()
        assert propagated, "the mark was not propagated"
        assert propagated[-1].argv == _END, f"propagated after the mark: {propagated[-1]}"
        return propagated[:-1]

    def _stream(
        self, follower: Follower, got: list[propagation.Propagated], steps: list[Step]
    ) -> None:
        """Compare the commands that the servers have propagated to their replicas."""
        has_pops = b"SPOP" in _words(steps)
        more = _additional(follower, steps)
        found = propagation.difference(follower.propagated, got, has_pops, more)
        if found is not None:
            one, other = found
            argv = (other or one or got[0]).argv
            raise Difference(follower.name, 0, argv, str(one), str(other), "stream")

    def _events(self, follower: Follower, events: list[Any]) -> None:
        seen: list[Any] = []
        while not seen or seen[-1][2] != END_CHANNEL:
            seen.append(follower.listener.value())
        expected = [_event(message) for message in seen]
        got = [_event(message) for message in events]
        if undefined.same_events(expected, got):
            return
        for one, other in zip(expected, got, strict=False):
            if one != other:
                raise Difference(follower.name, 0, [_kind(other)], one, other, "event")

    def _statistics(self, follower: Follower, counts: list[int], steps: list[Step]) -> None:
        hits = all(undefined.hits_counted(argv) for step in steps for argv in step.commands)
        for name, expected, got in zip(STATISTICS, follower.counts, counts, strict=True):
            if "changes" in name and got > expected and b"XCLAIM" in _additional(follower, steps):
                continue  # Reading pending entries again is a change only in pyredis.
            if expected != got and (hits or "hits" not in name):
                raise Difference(follower.name, 0, [name.encode()], expected, got, "statistics")

    def _dump(self) -> list[Argv]:
        """Return the commands that read all of the in-process engine's data."""
        commands: list[Argv] = []
        for db in self.leader.engine.ks.dbs:
            if db.data or db.index == 0:
                commands += [[b"SELECT", b"%d" % db.index], [b"DBSIZE"]]
            for key in sorted(db.data):
                kind = type_of(db.data[key]).name
                content = _CONTENT[kind]
                commands += [
                    [b"TYPE", key],
                    [b"OBJECT", b"ENCODING", key],
                    [b"PEXPIRETIME", key],
                    [content[0], key, *content[1:]],
                ]
                # Redis visits every position of a sparse array, and would not finish.
                if kind != b"array" or db.data[key].length <= _DIGESTED_POSITIONS_MAX:
                    commands.append([b"DEBUG", b"DIGEST-VALUE", key])
        commands.append([b"SELECT", b"0"])
        return commands

    def _dataset(
        self, follower: Follower, commands: list[Argv], chunks: list[bytes], words: set[bytes]
    ) -> None:
        """Compare a server's data with the in-process engine's, one read command at a time."""
        encoding = None
        for argv, chunk in zip(commands, chunks, strict=True):
            got, expected = parse_all(chunk)[0], follower.control.value()
            word = argv[0]
            if word == b"OBJECT":
                encoding = expected
            if expected != got:
                if word in (b"HGETALL", b"SMEMBERS") and undefined.exact(encoding or b"", words):
                    raise Difference(follower.name, 0, argv, expected, got, "dataset")
                self._check_reply(follower, 0, argv, expected, got, "dataset")


def _requests(steps: list[Step]) -> list[Argv]:
    """Return the requests of a sequence, including those that its scripts call."""
    sent = [argv for step in steps for argv in step.commands]
    return sent + [each for argv in sent for each in inside(argv)[0]]


def _words(steps: list[Step]) -> set[bytes]:
    return {argv[0].upper() for argv in _requests(steps) if argv}


def _additional(follower: Follower, steps: list[Step]) -> set[bytes]:
    return set() if follower.ours else differences.propagated_in_addition(_requests(steps))


def _without_script(argv: Argv, reply: Any) -> Any:
    """Normalize a script's reply: strip the script name from an error, and sort maps."""
    if not is_error(reply):
        return undefined.unordered_maps(argv, reply)
    return "-", _SCRIPT_AT.sub(b"", reply[1])


def _queue(queue: list[Argv], argv: Argv, chunk: bytes) -> None:
    """Update the list of commands that EXEC would run, given a command and its reply."""
    if chunk == b"+QUEUED\r\n":
        queue.append(argv)
    elif queue and argv[0].upper() in (b"EXEC", b"DISCARD", b"RESET"):
        queue.clear()


def _event(message: Any) -> bytes:
    """Return the channel and payload of a keyspace notification as one string."""
    if message[:1] != [b"pmessage"]:
        return repr(message).encode()
    return b"%b %b" % (message[2], message[3])


def _kind(event: bytes) -> bytes:
    """Return the event name of a notification, without database and key."""
    head, _, tail = event.partition(b" ")
    return tail if head.startswith(b"__keyspace") else head.partition(b"__:")[2]


def _flags(leader: Leader, argv: Argv) -> frozenset[str]:
    if not argv:
        return frozenset()
    entry = leader.engine.table.find(argv)
    return entry.spec.flags if entry is not None else frozenset()

"""The replica's link state machine against scripted primaries: handshakes, link loss, timeouts."""

import itertools

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.base.interfaces.machine import (
    Address,
    Close,
    Connect,
    Connected,
    Hold,
    Log,
    Lost,
    Received,
    Resume,
    Send,
    Tick,
)
from pyredis.protocol.requests import RequestReader
from pyredis.replication.outcomes import (
    Continue,
    Failed,
    FailoverRefused,
    FullSync,
    OtherAnswer,
    Outcome,
    SnapshotData,
    SnapshotEnd,
    SnapshotStart,
    Stream,
)
from pyredis.replication.replica import HANDSHAKE, TRANSITIONS, Replica, State
from tests.replication.helpers import StubServer

REPLID = "a" * 39 + "1"
OTHER = "b" * 39 + "2"
START_MS = 1_000_000
PING = ("PING",)
CAPA = ("REPLCONF", "capa", "eof", "capa", "psync2")
VERSION = ("REPLCONF", "version", "10.0.0")
PORT = ("REPLCONF", "listening-port", "6380")
FRESH = ("PSYNC", "?", "-1")


class Harness:
    """A state machine with a manual clock, and the effects it has emitted since the last check."""

    def __init__(self, **facts: object) -> None:
        self.facts = StubServer(**facts)  # type: ignore[arg-type]
        self.machine = Replica(self.facts)
        self.now_ms = START_MS
        self.link = 0
        self.held = False  # reading from the link is paused
        self.logs: list[str] = []
        self.loads = True  # whether a received snapshot is loaded immediately
        self.out: list[object] = []

    def follow(self, failover: bool = False) -> Harness:
        self.record(self.machine.follow(self.now_ms, "primary", 6379, failover=failover))
        return self

    def open(self) -> Harness:
        self.follow()
        self.record(self.machine.step(self.now_ms, Connected(self.link)))
        self.take_effects()
        return self

    def deliver(self, *pieces: bytes) -> list[object]:
        """Deliver bytes from the primary and return the resulting effects."""
        for piece in pieces:
            self.record(self.machine.step(self.now_ms, Received(self.link, piece)))
        return self.take_effects()

    def lose(self, reason: str = "reset") -> list[object]:
        self.record(self.machine.step(self.now_ms, Lost(self.link, reason)))
        return self.take_effects()

    def wait(self, duration_ms: int) -> list[object]:
        """Advance the clock, delivering ticks when they are due, as a driver would."""
        end_ms = self.now_ms + duration_ms
        while (due_ms := self.machine.deadline()) is not None and due_ms <= end_ms:
            self.now_ms = max(self.now_ms, due_ms)
            self.record(self.machine.step(self.now_ms, Tick()))
        self.now_ms = end_ms
        return self.take_effects()

    def take_effects(self) -> list[object]:
        out, self.out = self.out, []
        return out

    def record(self, outcomes: list[Outcome]) -> None:
        """Record the state machine's outputs: commands as tuples, and data chunks joined
        together.
        """
        for each in outcomes:
            if isinstance(each, Log):
                self.logs.append(each.text)
            elif isinstance(each, Send):
                assert each.link == self.link
                reader = RequestReader()
                reader.receive(each.data)
                while argv := reader.next(1 << 20, authenticated=True):
                    self.out.append(tuple(word.decode() for word in argv))
                if each.data == b"\n":
                    self.out.append("newline")
            elif (
                isinstance(each, SnapshotData | Stream)
                and self.out
                and (type(last := self.out[-1]) is type(each))
            ):
                assert isinstance(last, SnapshotData | Stream)
                self.out[-1] = type(each)(last.data + each.data)
            elif isinstance(each, Hold | Resume):
                assert each.link == self.link
                assert self.held != isinstance(each, Hold)
                self.held = isinstance(each, Hold)
            else:
                self.out.append(each)
                if isinstance(each, Connect):
                    self.held = False
                    self.link = each.link
                if isinstance(each, SnapshotEnd) and self.loads:
                    self.record(self.machine.loaded(self.now_ms, ok=True))

    def to_psync(self) -> Harness:
        self.open()
        self.deliver(b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n")
        return self

    def to_stream(self, offset: int = 10) -> Harness:
        self.facts.request = (REPLID, offset + 1)
        self.facts.offset = offset
        self.to_psync()
        self.deliver(b"+CONTINUE\r\n")
        return self

    def to_transfer(self) -> Harness:
        self.to_psync()
        self.deliver(f"+FULLRESYNC {REPLID} 7\r\n$5\r\nab".encode())
        return self


# Handshakes


def test_full_sync_handshake_follows_the_protocol() -> None:
    harness = Harness()
    assert harness.follow().take_effects() == [Connect(1, "primary", 6379)]
    harness.record(
        harness.machine.step(START_MS, Connected(1, Address("primary:6379", "10.0.0.1:5")))
    )
    assert harness.take_effects() == [PING]
    assert harness.deliver(b"+PONG\r\n") == [PORT, CAPA, VERSION]
    assert harness.deliver(b"+OK\r\n+OK\r\n") == []
    assert harness.deliver(b"+OK\r\n") == [FRESH]
    assert harness.deliver(f"+FULLRESYNC {REPLID} 7\r\n".encode()) == [FullSync(REPLID, 7)]
    assert harness.machine.syncing
    assert harness.deliver(b"\n", b"\n") == []
    assert harness.deliver(b"$5\r\nab") == [SnapshotStart(5), SnapshotData(b"ab")]
    harness.facts.offset = 7
    assert harness.deliver(b"cdePING\r\n") == [
        SnapshotData(b"cde"),
        SnapshotEnd(),
        ("REPLCONF", "ACK", "7"),
        Stream(b"PING\r\n"),
    ]
    assert harness.machine.link_up
    assert harness.deliver(b"more") == [Stream(b"more")]
    assert harness.logs == [
        "Connecting to MASTER primary:6379",
        "MASTER <-> REPLICA sync started",
        "Non blocking connect for SYNC fired the event.",
        "Master replied to PING, replication can continue...",
        "Partial resynchronization not possible (no cached master)",
        f"Full resync from master: {REPLID}:7",
        "MASTER <-> REPLICA sync: receiving 5 bytes from master to disk",
        "MASTER <-> REPLICA sync: Finished with success",
    ]


def test_snapshot_with_an_eof_mark_is_accepted() -> None:
    harness = Harness(loads_directly=True).to_psync()
    mark = b"m" * 40
    assert harness.deliver(
        f"+FULLRESYNC {REPLID} 7\r\n".encode(), b"$EOF:%b\r\nab%b" % (mark, mark)
    ) == [
        FullSync(REPLID, 7),
        SnapshotStart(-1),
        SnapshotData(b"ab"),
        SnapshotEnd(),
        ("REPLCONF", "ACK", "0"),
    ]
    assert (
        "MASTER <-> REPLICA sync: receiving streamed RDB from master with EOF to parser"
        in harness.logs
    )


def test_partial_resync_continues_the_stream() -> None:
    harness = Harness(request=(REPLID, 11)).open()
    assert harness.deliver(b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n")[-1] == ("PSYNC", REPLID, "11")
    assert f"Trying a partial resynchronization (request {REPLID}:11)." in harness.logs
    assert harness.deliver(f"+CONTINUE {OTHER}\r\nSTREAM".encode()) == [
        Continue(OTHER),
        Stream(b"STREAM"),
    ]
    assert harness.machine.link_up


@pytest.mark.parametrize("word", [b"+CONTINUE\r\n", b"+CONTINUE short\r\n"])
def test_continue_without_a_replication_id_is_accepted(word: bytes) -> None:
    assert Harness(request=(REPLID, 11)).to_psync().deliver(word) == [Continue("")]


def test_handshake_sends_all_configured_options() -> None:
    facts = {"masteruser": "replica", "masterauth": "sécret", "replica_announce_ip": "192.0.2.9"}
    harness = Harness(**facts, replica_announce_port=7000).open()
    assert harness.deliver(b"+PONG\r\n") == [
        ("AUTH", "replica", "sécret"),
        ("REPLCONF", "listening-port", "7000"),
        ("REPLCONF", "ip-address", "192.0.2.9"),
        CAPA,
        VERSION,
    ]
    for _ in range(4):
        assert harness.deliver(b"+OK\r\n") == []
    assert harness.deliver(b"+OK\r\n") == [FRESH]


def test_auth_without_a_user_sends_only_the_password() -> None:
    assert Harness(masterauth="pw").open().deliver(b"+PONG\r\n")[0] == ("AUTH", "pw")
    assert Harness(masteruser="alone").open().deliver(b"+PONG\r\n")[0] == PORT


@pytest.mark.parametrize(
    "reply",
    [b"-NOAUTH Authentication required.", b"-NOPERM no", b"-ERR operation not permitted", b"+x"],
)
def test_acceptable_ping_replies_continue_the_handshake(reply: bytes) -> None:
    assert Harness().open().deliver(reply + b"\r\n") == [PORT, CAPA, VERSION]


@pytest.mark.parametrize("reply", [b"-LOADING wait", b"-ERR other", b"$4\r\nPONG", b":1"])
def test_other_ping_replies_abort_the_handshake(reply: bytes) -> None:
    harness = Harness().open()
    text = "Error reply to PING from master: '" + reply.split(b"\r")[0].decode() + "'"
    assert harness.deliver(reply + b"\r\n") == [Close(1), Failed(text)]
    assert harness.logs[-1] == text
    assert harness.wait(999) == []
    assert harness.wait(1) == [Connect(2, "primary", 6379)]


def test_rejected_auth_aborts_the_handshake_but_rejected_replconf_does_not() -> None:
    harness = Harness(masterauth="pw", replica_announce_ip="1.2.3.4").open()
    harness.deliver(b"+PONG\r\n")
    assert harness.deliver(b"-WRONGPASS no\r\n+OK\r\n+OK\r\n") == [
        Close(1),
        Failed("Unable to AUTH to MASTER: -WRONGPASS no"),
    ]
    harness = Harness(masterauth="pw", replica_announce_ip="1.2.3.4").open()
    harness.deliver(b"+PONG\r\n")
    assert harness.deliver(b"+OK\r\n-ERR a\r\n-ERR b\r\n-ERR c\r\n-ERR d\r\n") == [FRESH]
    assert harness.logs[-4:-1] == [
        "(Non critical) Master does not understand REPLCONF listening-port: -ERR a",
        "(Non critical) Master does not understand REPLCONF ip-address: -ERR b",
        "(Non critical) Master does not understand REPLCONF capa: -ERR c",
    ]


@pytest.mark.parametrize("reply", [b"-NOMASTERLINK Can't SYNC", b"-LOADING Redis is loading"])
def test_psync_is_retried_if_the_primary_cannot_sync_yet(reply: bytes) -> None:
    harness = Harness().to_psync()
    harness.now_ms += 300
    assert [type(each) for each in harness.deliver(reply + b"\r\n")] == [Close, Failed]
    assert "this replica will retry: " + reply.decode() in harness.logs[-1]
    assert harness.machine.deadline() == START_MS + 1000
    assert harness.wait(700) == [Connect(2, "primary", 6379)]


def test_a_primary_may_ask_for_our_snapshot_instead() -> None:
    harness = Harness().to_psync()
    assert harness.deliver(b"+GIVEBACK\r\n") == [OtherAnswer(b"+GIVEBACK")]
    harness.record(harness.machine.respond(b"REPLCONF", b"snapshot", b"piece"))
    assert harness.take_effects() == [("REPLCONF", "snapshot", "piece")]
    harness.lose()
    assert harness.machine.respond(b"late") == []


@pytest.mark.parametrize(
    "reply", [b"-ERR unknown command `PSYNC`", b"-NOPERM no permission", b"?what"]
)
def test_replica_falls_back_to_sync_without_psync(reply: bytes) -> None:
    harness = Harness().to_psync()
    assert harness.deliver(reply + b"\r\n") == [("SYNC",), FullSync("", -1)]
    assert harness.logs[-1] == "Retrying with SYNC..."
    assert harness.deliver(b"$2\r\nab") == [SnapshotStart(2), SnapshotData(b"ab"), SnapshotEnd()]
    assert harness.wait(5000) == []  # a primary without PSYNC does not accept ACKs


def test_attempt_fails_if_sync_is_rejected_too() -> None:
    harness = Harness().to_psync()
    harness.deliver(b"-NOPERM no\r\n")
    assert harness.deliver(b"-NOPERM no sync\r\n") == [
        Close(1),
        Failed("MASTER aborted replication with an error: NOPERM no sync"),
    ]


@pytest.mark.parametrize("line", ["+FULLRESYNC", f"+FULLRESYNC {REPLID}", "+FULLRESYNC x 1"])
def test_fullresync_without_a_replication_id_is_rejected(line: str) -> None:
    harness = Harness().to_psync()
    assert [type(each) for each in harness.deliver(line.encode() + b"\r\n")] == [Close, Failed]
    assert harness.logs[-1] == "Master replied with wrong +FULLRESYNC syntax."


def test_unterminated_reply_line_is_rejected() -> None:
    harness = Harness().open()
    out = harness.deliver(b"+" * 40_000, b"+" * 40_000)
    assert [type(each) for each in out] == [Close, Failed]


# Fragmentation


SCRIPTS = [
    f"+PONG\r\n\n+OK\r\n+OK\r\n+OK\r\n\n\n+FULLRESYNC {REPLID} 7\r\n\n\n".encode()
    + b"$9\r\nsnap\r\nhot*1\r\nPING",
    f"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n+FULLRESYNC {REPLID} 7\r\n\n$EOF:{'e' * 40}\r\nsn\n{'e' * 39}x"
    f"{'e' * 40}stream\n".encode(),
    f"-NOAUTH a\r\n-ERR\r\n-ERR x\r\n+CONTINUE {OTHER}\r\n\nstream".encode(),
    b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n-ERR unknown\r\n\n\n$3\r\nabc\nstream",
    b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n\n-NOMASTERLINK x\r\nrest",
    b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n-ERR unknown\r\n-ERR no\r\n",
]


@pytest.mark.parametrize("script", SCRIPTS)
@settings(max_examples=40)
@given(places=st.lists(st.integers(0, 200), max_size=8))
def test_effects_do_not_depend_on_fragmentation(script: bytes, places: list[int]) -> None:
    whole, cut, bytewise = Harness().open(), Harness().open(), Harness().open()
    expected = whole.deliver(script)
    bounds = [0, *sorted(place % len(script) for place in places), len(script)]
    pieces = [script[a:b] for a, b in itertools.pairwise(bounds) if a < b]
    assert cut.deliver(*pieces) == expected
    assert bytewise.deliver(*(script[at : at + 1] for at in range(len(script)))) == expected
    assert cut.logs == bytewise.logs == whole.logs
    assert cut.machine.state is whole.machine.state


# Time


def test_ack_is_sent_every_second() -> None:
    harness = Harness().to_stream(offset=10)
    assert harness.wait(999) == []
    assert harness.wait(1) == [("REPLCONF", "ACK", "10")]
    harness.facts.offset, harness.facts.fsynced = 25, 20
    assert harness.wait(2000) == [("REPLCONF", "ACK", "25", "FACK", "20")] * 2
    harness.now_ms += 500
    harness.record(harness.machine.ack(harness.now_ms))  # requested by GETACK
    assert harness.take_effects() == [("REPLCONF", "ACK", "25", "FACK", "20")]
    assert harness.wait(999) == []


def test_ack_without_a_link_sends_nothing() -> None:
    assert Harness().machine.ack(START_MS) == []
    assert Harness().to_transfer().machine.ack(START_MS) == []


def test_idle_primary_times_out() -> None:
    harness = Harness(repl_timeout=5).to_stream()
    assert [each for each in harness.wait(4999) if not isinstance(each, tuple)] == []
    harness.deliver(b"\n")
    out = harness.wait(5000)
    assert out[-3:] == [Close(1), Failed("timeout"), Connect(2, "primary", 6379)]
    assert harness.machine.down_since_ms == harness.now_ms
    assert "MASTER timeout: no data nor PING received..." in harness.logs
    assert harness.logs[-2] == "Reconnecting to MASTER primary:6379"


def test_connection_attempt_times_out() -> None:
    harness = Harness(repl_timeout=5).follow()
    harness.take_effects()
    assert harness.wait(4999) == []
    assert harness.wait(1) == [Close(1), Failed("timeout"), Connect(2, "primary", 6379)]
    assert "Timeout connecting to the MASTER..." in harness.logs


def test_handshake_and_transfer_time_out() -> None:
    for harness in (Harness(repl_timeout=5).open(), Harness(repl_timeout=5).to_psync()):
        assert harness.wait(5000)[:2] == [Close(1), Failed("timeout")]
    harness = Harness(repl_timeout=5).to_transfer()
    for _ in range(3):
        assert harness.wait(4000) == []
        harness.deliver(b"x")
    harness = Harness(repl_timeout=5).to_psync()
    harness.deliver(f"+FULLRESYNC {REPLID} 7\r\n".encode())
    for _ in range(5):
        assert harness.wait(4000) == []
        harness.deliver(b"\n")  # the primary is still creating the snapshot
    assert harness.wait(5000)[:2] == [Close(1), Failed("timeout")]
    assert any(text.startswith("Timeout receiving bulk data") for text in harness.logs)


def test_attempts_are_a_second_apart_however_fast_they_fail() -> None:
    harness = Harness().follow()
    harness.take_effects()
    for number in range(1, 4):
        harness.now_ms += 10
        assert harness.lose("Connection refused") == [Failed("Connection refused")]
        assert harness.logs[-1] == "Error condition on socket for SYNC: Connection refused"
        assert harness.wait(989) == []
        assert harness.wait(1) == [Connect(number + 1, "primary", 6379)]


def test_lost_stream_is_reconnected_immediately() -> None:
    harness = Harness().to_stream()
    harness.wait(1500)
    assert harness.lose() == [Failed("reset")]
    assert harness.machine.down_since_ms == harness.now_ms
    assert harness.wait(0) == [Connect(2, "primary", 6379)]


# While the snapshot is loading


def test_the_stream_is_held_back_while_a_snapshot_is_loaded() -> None:
    harness = Harness().to_transfer()
    harness.loads = False
    assert harness.deliver(b"cdeone") == [SnapshotData(b"cde"), SnapshotEnd()]
    assert harness.machine.state is State.LOADING
    assert harness.held, "reading is paused"
    assert harness.deliver(b"two") == []
    assert harness.wait(2500) == ["newline", "newline"]
    # No timeout while the replica itself has paused reading.
    assert harness.wait(100_000) != [Close(1)]
    harness.take_effects()
    harness.facts.offset = 7
    harness.record(harness.machine.loaded(harness.now_ms, ok=True))
    assert not harness.held
    assert harness.take_effects() == [("REPLCONF", "ACK", "7"), Stream(b"onetwo")]
    assert harness.wait(1000) == [("REPLCONF", "ACK", "7")]


def test_link_loss_while_loading_keeps_the_snapshot() -> None:
    harness = Harness().to_transfer()
    harness.loads = False
    harness.deliver(b"cdeone")
    assert harness.lose() == []
    assert harness.wait(3000) == []
    harness.facts.request = (REPLID, 8)
    harness.record(harness.machine.loaded(harness.now_ms, ok=True))
    reason = "the link was lost while the snapshot was loaded"
    assert harness.take_effects() == [Stream(b"one"), Failed(reason)]
    assert harness.wait(0) == [Connect(2, "primary", 6379)]


def test_unusable_snapshot_fails_the_attempt() -> None:
    harness = Harness().to_transfer()
    harness.now_ms += 2000
    harness.record(
        harness.machine.loaded(harness.now_ms, ok=False)
    )  # for example, the disk is full
    assert harness.take_effects() == [Close(1), Failed("the snapshot could not be used")]
    assert harness.wait(0) == [Connect(2, "primary", 6379)]
    assert harness.logs[-2] == "Reconnecting to MASTER primary:6379 after failure"


def test_unreadable_snapshot_stops_the_retries() -> None:
    harness = Harness().to_transfer()
    harness.record(harness.machine.suspend(harness.now_ms, "an array cannot be read"))
    assert harness.take_effects() == [Close(1), Failed("an array cannot be read")]
    assert harness.machine.deadline() is None
    assert harness.wait(1_000_000) == []
    harness.record(harness.machine.follow(harness.now_ms, "primary", 6379))
    assert harness.take_effects() == [Connect(2, "primary", 6379)]


def test_interrupted_transfer_fails_the_attempt() -> None:
    harness = Harness().to_transfer()
    assert harness.lose() == [Failed("reset")]
    assert harness.logs[-1] == "I/O error trying to sync with MASTER: connection lost"


def test_link_loss_in_the_handshake_fails_the_attempt() -> None:
    harness = Harness().open()
    assert harness.lose("") == [Failed("the link was lost")]
    assert harness.logs[-1] == "Master did not respond to command during SYNC handshake"
    harness = Harness().to_psync()
    harness.lose()
    assert harness.logs[-1] == "Master did not reply to PSYNC, will try later"


# External requests


def test_changing_the_primary_closes_the_link_and_reconnects() -> None:
    harness = Harness().to_stream()
    harness.record(harness.machine.follow(harness.now_ms, "other", 1))
    assert harness.take_effects() == [
        Close(1),
        Failed("another primary was chosen"),
        Connect(2, "other", 1),
    ]
    stale = harness.machine.step(harness.now_ms, Received(1, b"old stream"))
    stale += harness.machine.step(harness.now_ms, Connected(1))
    stale += harness.machine.step(harness.now_ms, Lost(1))
    assert stale == []
    assert harness.machine.state is State.CONNECTING


def test_removing_the_primary_closes_the_link() -> None:
    harness = Harness().to_transfer()
    harness.record(harness.machine.unfollow())
    assert harness.take_effects() == [Close(1), Failed("replication was stopped")]
    assert harness.machine.deadline() is None
    assert not harness.machine.due(harness.now_ms)
    assert harness.machine.step(harness.now_ms, Tick()) == harness.machine.unfollow() == []
    assert harness.machine.drop(harness.now_ms, "x") == []
    assert harness.follow().take_effects() == [Connect(2, "primary", 6379)]


def test_invalid_stream_drops_the_link() -> None:
    harness = Harness().to_stream()
    harness.record(harness.machine.drop(harness.now_ms, "Protocol error"))
    assert harness.take_effects() == [Close(1), Failed("Protocol error")]
    assert harness.machine.drop(harness.now_ms, "again") == []
    assert harness.wait(1000) == [Connect(2, "primary", 6379)]


def test_accepted_psync_failover_is_reported() -> None:
    harness = Harness(request=(REPLID, 11))
    harness.follow(failover=True)
    harness.lose()
    harness.wait(1000)  # the flag persists across attempts that fail before PSYNC
    harness.record(harness.machine.step(harness.now_ms, Connected(harness.link)))
    assert harness.deliver(b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n")[-1] == (
        "PSYNC",
        REPLID,
        "11",
        "FAILOVER",
    )
    assert harness.deliver(f"+CONTINUE {OTHER}\r\n".encode()) == [Continue(OTHER)]
    harness.lose()
    harness.wait(1000)
    harness.record(harness.machine.step(harness.now_ms, Connected(harness.link)))
    assert harness.deliver(b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n")[-1] == ("PSYNC", REPLID, "11")


@pytest.mark.parametrize("line", ["-ERR no such history", "-LOADING wait", "-NOPERM no"])
def test_rejected_psync_failover_is_reported(line: str) -> None:
    harness = Harness(request=(REPLID, 11))
    harness.follow(failover=True)
    harness.record(harness.machine.step(harness.now_ms, Connected(1)))
    harness.deliver(b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n")
    out = harness.deliver(line.encode() + b"\r\n")
    assert out[0] == FailoverRefused(line)
    assert [type(each) for each in out[1:]] == [Close, Failed]


# States


def test_transitions_match_the_state_table() -> None:
    assert set(TRANSITIONS) == set(State)
    reached, left = {State.NONE}, [State.NONE]
    while left:
        for state in TRANSITIONS[left.pop()]:
            if state not in reached:
                reached.add(state)
                left.append(state)
    assert reached == set(State)
    words = {state.value: state.role_name for state in State}
    assert {words.pop(state.value) for state in HANDSHAKE} == {"handshake"}
    assert (words.pop("transfer"), words.pop("loading")) == ("sync", "sync")
    assert all(name == word for name, word in words.items())


def test_transitions_outside_the_table_are_rejected() -> None:
    machine = Replica(StubServer())
    with pytest.raises(AssertionError):
        machine._set_state(State.CONNECTED)
    with pytest.raises(AssertionError):
        machine.loaded(START_MS, ok=True)


WORDS = [
    b"+PONG\r\n", b"+OK\r\n", b"\n", b"$3\r\nabc", f"+FULLRESYNC {REPLID} 1\r\n".encode(),
    b"+CONTINUE\r\n", b"-ERR\r\n", b"-LOADING\r\n", b"xyz", b"$9\r\nab",
]  # fmt: skip
EVENTS = ["open", "lost", "tick", "follow", "unfollow", "loaded", "spoiled", "ack", "drop"]
EVENTS += ["stale", "back", "on"]


@settings(max_examples=300)
@given(st.lists(st.sampled_from([*EVENTS, *WORDS]), max_size=40))
def test_invariants_hold_for_any_sequence_of_events(events: list[str | bytes]) -> None:
    """After any events, a replica has at most one link, uses no closed one, and is never stuck."""
    machine, now_ms = Replica(StubServer()), START_MS
    link: int | None = None
    is_open = held = False
    for what in events:
        out: list[Outcome] = []
        if what == "follow":
            out = machine.follow(now_ms, "h", 1)
        elif what == "unfollow":
            out = machine.unfollow()
        elif what == "loaded" and machine.state is State.LOADING:
            out = machine.loaded(now_ms, ok=True)
        elif what == "spoiled" and machine.syncing:
            out = machine.loaded(now_ms, ok=False)
        elif what == "ack":
            out = machine.ack(now_ms)
        elif what == "drop":
            out = machine.drop(now_ms, "x")
        elif what in ("back", "on"):
            now_ms += 700 if what == "on" else -5000
        elif what == "tick":
            out = machine.step(now_ms, Tick())
        elif what == "stale":
            out = machine.step(now_ms, Received(0, b"x")) + machine.step(now_ms, Lost(0))
            assert out == []
        elif what == "open" and link is not None and not is_open:
            is_open = True
            out = machine.step(now_ms, Connected(link))
        elif what == "lost" and link is not None:
            gone, link = link, None
            out = machine.step(now_ms, Lost(gone, "x"))
        elif isinstance(what, bytes) and is_open and not held and link is not None:
            out = machine.step(now_ms, Received(link, what))
        for each in out:
            if isinstance(each, Connect):
                assert link is None
                link, is_open, held = each.link, False, False
            elif isinstance(each, Hold | Resume):
                assert each.link == link
                held = isinstance(each, Hold)
            elif isinstance(each, Send):
                assert each.link == link
                assert is_open
            elif isinstance(each, Close):
                assert each.link == link
                link = None
        waits = machine.state is State.NONE or (machine.state is State.LOADING and link is None)
        assert (machine.deadline() is None) == waits
        if machine.link_up:
            assert link is not None
            assert not held


def test_link_down_time_starts_when_the_primary_is_changed() -> None:
    machine = Replica(StubServer())
    machine.follow(1000, "primary", 6379)
    assert machine.down_since_ms is None
    machine.state = State.CONNECTED
    machine.follow(5000, "another", 6379)
    assert machine.down_since_ms == 5000

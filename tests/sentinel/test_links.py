"""One link: opening, asking, silence, and what ends it."""

from __future__ import annotations

import itertools
from typing import Any

from pyredis.ports.machine import Address, Close, Connect, Send
from pyredis.protocol.resp import RequestReader
from pyredis.sentinel.model.actions import Outbox
from pyredis.sentinel.model.links import CONNECT_TIMEOUT_MS, Link
from pyredis.sentinel.model.names import Names
from pyredis.sentinel.model.settings import Periods

ENDS = Address("10.0.0.1:6379", "10.0.0.9:5000")


class Story:
    """A link to a server with data, and what it asks for."""

    def __init__(self, listens: bool = True, password: str = "") -> None:
        self.outbox = Outbox()
        self.heard: list[bytes] = []
        self.now_ms = 1_000_000
        self.renamed = {"CLIENT": "zz"}
        self.link = Link(
            self.now_ms,
            self.outbox,
            Names(self.outbox),
            Periods(),
            "10.0.0.1",
            6379,
            "sentinel-12345678",
            lambda: ("user" if password else "", password),
            self.renamed,
            (lambda now_ms, payload: self.heard.append(payload)) if listens else None,
        )

    def run_rules(self, after_ms: int = 0) -> list[Any]:
        self.now_ms += after_ms
        self.link.maintain(self.now_ms, 1000)
        return self.take()

    def take(self) -> list[Any]:
        found: list[Any] = []
        for action in self.outbox.take():
            if isinstance(action, Send):
                reader = RequestReader()
                reader.receive(action.data)
                while (argv := reader.next()) is not None:
                    found.append(b" ".join(argv).decode())
            else:
                found.append(type(action))
        return found

    def connect(self) -> list[Any]:
        connection = self.outbox.connections[max(self.outbox.connections)]
        self.link.connected(self.now_ms, connection, ENDS)
        return self.take()

    def answer(self, data: bytes) -> None:
        self.link.received(self.now_ms, self.link.commands, data)


def test_what_is_said_first() -> None:
    story = Story(password="pw")
    assert story.run_rules() == [Connect]
    assert story.connect() == ["AUTH user pw", "zz SETNAME sentinel-12345678-cmd", "PING"]
    assert story.run_rules() == [Connect]
    hello = "SUBSCRIBE __sentinel__:hello"
    assert story.connect() == ["AUTH user pw", "zz SETNAME sentinel-12345678-pubsub", hello]
    assert (story.link.ip, story.link.local_ip) == ("10.0.0.1", "10.0.0.9")


def test_a_refused_subscription_counts_as_disconnected_and_is_retried() -> None:
    story = Story()
    link = story.link
    assert link.messages is not None
    for _ in ("commands", "messages"):
        story.run_rules()
        story.connect()
    assert not link.is_disconnected
    link.received(story.now_ms, link.messages, b"-NOAUTH Authentication required.\r\n" * 2)
    assert story.take() == [Close]
    assert (link.is_open, link.is_disconnected) == (True, True)
    assert story.run_rules(Periods.ping_ms - 1) == []
    assert story.run_rules(1) == [Connect]


def test_silence_begins_with_the_first_ping_without_a_good_answer() -> None:
    story = Story()
    link = story.link
    assert link.ping_pending_since_ms == story.now_ms, "nobody has answered yet"
    story.run_rules()
    story.connect()
    for reply, is_good in (
        (b"+PONG\r\n", True),
        (b"-LOADING Redis is loading the dataset in memory\r\n", True),
        (b"-MASTERDOWN Link with MASTER is down\r\n", True),
        (b"-NOAUTH Authentication required.\r\n", False),
        (b"-MISCONF Redis is configured to save\r\n", False),
        (b"+OK\r\n", False),
        (b"$4\r\nPONG\r\n", False),
    ):
        link.commands.pending.clear()
        link.ping_pending_since_ms = None
        story.now_ms += 100
        asked_ms = story.now_ms
        link.ping(asked_ms)
        story.now_ms += 5
        story.answer(reply)
        assert link.ping_pending_since_ms == (None if is_good else asked_ms), reply


def test_why_a_server_counts_as_silent() -> None:
    """A wrong password says more than that none was accepted."""
    story = Story(listens=False, password="wrong")
    story.run_rules()
    story.connect()
    link = story.link
    story.answer(b"-WRONGPASS invalid\r\n-NOAUTH needed\r\n-NOAUTH needed\r\n")
    assert link.ping_error == "WRONGPASS invalid"
    link.ping(story.now_ms)
    story.answer(b"+PONG\r\n")
    assert link.ping_error == ""
    link.ping(story.now_ms)
    story.answer(b"-MISCONF no disk\r\n")
    assert link.ping_error == "MISCONF no disk"
    link.reconnect(story.now_ms)
    story.run_rules()
    assert link.ping_error == ""


def test_a_lost_link_is_opened_again_at_once_and_then_less_and_less_often() -> None:
    story = Story(listens=False)
    story.run_rules()
    story.connect()
    story.answer(b"+OK\r\n+PONG\r\n")
    story.now_ms += 5000
    lost_ms = story.now_ms
    tries = []
    while story.now_ms < lost_ms + 10_000:
        story.link.lost(story.now_ms, story.link.commands, "Connection refused")
        if Connect in story.run_rules():
            tries.append(story.now_ms - lost_ms)
        story.now_ms += 1
    assert tries[:5] == [0, 10, 20, 30, 45]
    assert max(later - one for one, later in itertools.pairwise(tries)) == 1000
    assert len(tries) < 30
    assert story.link.ping_pending_since_ms == lost_ms
    assert story.link.refused_connects > 20


def test_an_attempt_without_an_answer_is_given_up() -> None:
    """The name may stand for another address by now."""
    story = Story()
    assert story.run_rules() == [Connect]
    assert story.run_rules(CONNECT_TIMEOUT_MS - 1) == []
    assert story.run_rules(1) == [Close, Connect]


def test_a_link_that_brings_nothing_is_renewed() -> None:
    story = Story(listens=False)
    story.run_rules()
    story.connect()
    story.answer(b"+OK\r\n+PONG\r\n")
    story.link.ping(story.now_ms)
    silent_ms = story.now_ms
    assert story.take() == ["PING"]
    assert story.run_rules(14_999) == []
    assert story.run_rules(1) == [Close, Connect]
    assert story.link.ping_pending_since_ms == silent_ms, "a new link is no sign of life"


def test_nonsense_ends_the_connection() -> None:
    for data in (b"HTTP/1.1 400\r\n", b"*1\r\n" * 5000, b":x\r\n"):
        story = Story(listens=False)
        story.run_rules()
        story.connect()
        story.answer(data)
        assert not story.link.is_open
        assert story.take() == [Close]


def test_messages() -> None:
    story = Story()
    story.run_rules()
    story.connect()
    story.run_rules()
    story.connect()
    messages = story.link.messages
    assert messages is not None
    data = b"+OK\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"
    data += b"*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$2\r\nhi\r\n"
    for byte in data:
        story.link.received(story.now_ms, messages, bytes((byte,)))
    assert story.heard == [b"hi"]


def test_sends_are_joined_but_never_pass_another_action() -> None:
    outbox = Outbox()
    for number, data in ((1, b"a"), (2, b"b"), (1, b"c")):
        outbox.send(number, data)
    outbox.actions.append(Close(3))
    outbox.send(1, b"d")
    assert outbox.take() == [Send(1, b"ac"), Send(2, b"b"), Close(3), Send(1, b"d")]

"""One connection of a Sentinel: connecting, requests, timeouts and disconnection."""

import pytest

from pyredis.base.interfaces.machine import Address, Close, Connect, Send
from pyredis.sentinel.model.actions import Outbox
from pyredis.sentinel.model.settings import Periods
from tests.sentinel.links import LinkHarness
from tests.sentinel.solo import TICK_MS, Solo


def test_the_first_commands_on_a_connection() -> None:
    harness = LinkHarness(password="pw")
    assert harness.run_rules() == [Connect]
    assert harness.connect() == [
        "AUTH user pw",
        "zz SETNAME sentinel-12345678-cmd",
        "PING",
        Connect,
    ]
    hello = "SUBSCRIBE __sentinel__:hello"
    assert harness.connect() == ["AUTH user pw", "zz SETNAME sentinel-12345678-pubsub", hello]
    assert (harness.link.ip, harness.link.local_ip) == ("10.0.0.1", "10.0.0.9")


def test_a_refused_subscription_counts_as_disconnected_and_is_retried() -> None:
    harness = LinkHarness()
    link = harness.link
    assert link.messages is not None
    for _ in ("commands", "messages"):
        harness.run_rules()
        harness.connect()
    assert not link.is_disconnected
    link.received(harness.now_ms, link.messages, b"-NOAUTH Authentication required.\r\n" * 2)
    assert harness.take() == [Close]
    assert (link.is_open, link.is_disconnected) == (True, True)
    assert harness.run_rules(Periods.ping_ms - 1) == []
    assert harness.run_rules(1) == [Connect]


def test_an_attempt_to_subscribe_times_out() -> None:
    harness = LinkHarness()
    harness.run_rules()
    assert harness.connect()[-1] is Connect
    harness.link.received(harness.now_ms, harness.link.commands, b"+OK\r\n+PONG\r\n")
    assert harness.run_rules(Periods.link_age_ms - 1) == []
    assert harness.run_rules(1) == [Close, Connect]


def test_silence_begins_with_the_first_ping_without_a_valid_reply() -> None:
    harness = LinkHarness()
    link = harness.link
    assert link.ping_pending_since_ms == harness.now_ms, "there has been no reply yet"
    harness.run_rules()
    harness.connect()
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
        harness.now_ms += 100
        asked_ms = harness.now_ms
        link.ping(asked_ms)
        harness.now_ms += 5
        harness.answer(reply)
        assert link.ping_pending_since_ms == (None if is_good else asked_ms), reply


def test_the_error_of_an_invalid_reply_is_kept() -> None:
    """The error of AUTH is more specific than the NOAUTH that follows it."""
    harness = LinkHarness(subscribes=False, password="wrong")
    harness.run_rules()
    harness.connect()
    link = harness.link
    harness.answer(b"-WRONGPASS invalid\r\n-NOAUTH needed\r\n-NOAUTH needed\r\n")
    assert link.ping_error == "WRONGPASS invalid"
    link.ping(harness.now_ms)
    harness.answer(b"+PONG\r\n")
    assert link.ping_error == ""
    link.ping(harness.now_ms)
    harness.answer(b"-MISCONF no disk\r\n")
    assert link.ping_error == "MISCONF no disk"
    link.reconnect(harness.now_ms)
    harness.run_rules()
    assert link.ping_error == ""


def test_a_lost_link_is_reopened_once_a_second() -> None:
    harness = LinkHarness(subscribes=False)
    harness.run_rules()
    harness.connect()
    harness.answer(b"+OK\r\n+PONG\r\n")
    harness.now_ms += 5000
    lost_ms = harness.now_ms
    tries = []
    while harness.now_ms < lost_ms + 10_000:
        harness.link.lost(harness.now_ms, harness.link.commands)
        if Connect in harness.run_rules():
            tries.append(harness.now_ms - lost_ms)
        harness.now_ms += 1
    assert tries == list(range(0, 10_000, 1000))
    assert harness.link.ping_pending_since_ms == lost_ms


def test_a_connection_attempt_times_out() -> None:
    """A connection attempt is given up in time, as the host name may have a new address by then."""
    harness = LinkHarness()
    assert harness.run_rules() == [Connect]
    assert harness.run_rules(Periods.link_age_ms - 1) == []
    assert harness.run_rules(1) == [Close, Connect]


def test_the_addresses_of_a_name_are_tried_in_turn() -> None:
    harness = LinkHarness(host="name")
    harness.run_rules()
    harness.link.names.resolved(harness.now_ms, "name", ["10.0.0.1", "::1"])
    harness.run_rules()
    harness.link.lost(harness.now_ms, harness.link.commands)
    harness.run_rules(1000)
    harness.connect(Address("[::1]:6379", "[::2]:5000"))
    assert harness.link.ip == "::1"
    assert harness.link.local_ip == "::2"


def test_a_silent_connection_is_replaced() -> None:
    harness = LinkHarness(subscribes=False)
    harness.run_rules()
    harness.connect()
    harness.answer(b"+OK\r\n+PONG\r\n")
    harness.link.ping(harness.now_ms)
    silent_ms = harness.now_ms
    assert harness.take() == ["PING"]
    assert harness.run_rules(14_999) == []
    assert harness.run_rules(1) == [Close, Connect]
    assert harness.link.ping_pending_since_ms == silent_ms, (
        "a new connection does not end the silence"
    )


def test_a_protocol_error_closes_the_connection() -> None:
    for data in (b"HTTP/1.1 400\r\n", b"*1\r\n" * 5000, b":x\r\n"):
        harness = LinkHarness(subscribes=False)
        harness.run_rules()
        harness.connect()
        harness.answer(data)
        assert not harness.link.is_open
        assert harness.take() == [Close]


def test_a_new_connection_inherits_no_request_and_no_partial_reply() -> None:
    harness = LinkHarness(subscribes=False)
    harness.run_rules()
    harness.connect()
    old_replies, new_replies = [], []
    harness.link.request("INFO", on_reply=lambda _, reply: old_replies.append(reply))
    harness.answer(b"+OK\r\n+PONG\r\n$100\r\nrole")
    harness.link.lost(harness.now_ms, harness.link.commands)
    harness.run_rules(1000)
    harness.connect()
    harness.link.request("INFO", on_reply=lambda _, reply: new_replies.append(reply))
    harness.answer(b"+OK\r\n+PONG\r\n$3\r\nnew\r\n")
    assert old_replies == []
    assert new_replies == [b"new"]


def test_the_size_limit_applies_to_each_reply_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.sentinel.model.links.REPLY_MAX_BYTES", 10)
    harness = LinkHarness(subscribes=False)
    harness.run_rules()
    harness.connect()
    for data in (b"+OK\r\n", b"+PONG\r", b"\n"):
        harness.answer(data)
    assert harness.link.is_open


def test_a_peer_is_believed_again_when_it_has_its_address_back() -> None:
    solo = Solo(replicas=0, peers=1)
    [peer] = solo.peers
    for run_id, notification in (("a" * 40, "+sdown"), (peer.run_id, "-sdown")):
        peer.kill()
        peer.run_id = run_id
        peer.is_up = True
        solo.run(1000 + TICK_MS)
        assert solo.events.texts()[-1].startswith(f"{notification} sentinel")


def test_pubsub_messages_are_delivered() -> None:
    harness = LinkHarness()
    harness.run_rules()
    harness.connect()
    harness.run_rules()
    harness.connect()
    messages = harness.link.messages
    assert messages is not None
    data = b"+OK\r\n*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"
    data += b"*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$2\r\nhi\r\n"
    for byte in data:
        harness.link.received(harness.now_ms, messages, bytes((byte,)))
    assert harness.received == [b"hi"]


def test_sends_are_merged_but_never_overtake_another_action() -> None:
    outbox = Outbox()
    for number, data in ((1, b"a"), (2, b"b"), (1, b"c")):
        outbox.send(number, data)
    outbox.actions.append(Close(3))
    outbox.send(1, b"d")
    assert outbox.take() == [Send(1, b"ac"), Send(2, b"b"), Close(3), Send(1, b"d")]


@pytest.mark.parametrize("succeeds", [True, False])
def test_a_request_waits_for_a_connection_that_is_being_opened(succeeds: bool) -> None:
    harness = LinkHarness(password="pw")
    harness.run_rules()
    assert not harness.link.is_disconnected
    harness.link.request("INFO")
    assert harness.take() == []
    if not succeeds:
        harness.run_rules(Periods.link_age_ms)
    assert harness.connect()[2:] == ["PING", *["INFO"] * succeeds, Connect]

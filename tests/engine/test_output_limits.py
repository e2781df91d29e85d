"""Output buffer limits and their time limits. The tests simulate the sending of output."""

import pytest

from pyredis.engine.limits import check_output
from tests.support import EngineClient, new_client
from tests.support.lines import connect, pipeline, run
from tests.support.steps import at_most_lines

LIMIT = "pubsub 0 1000 10"


def subscriber() -> tuple[EngineClient, EngineClient]:
    client = new_client(client_output_buffer_limit=LIMIT)
    listener = client.another()
    listener("SUBSCRIBE", "news")
    return client, listener


def publish(client: EngineClient, listener: EngineClient, reads: bool) -> None:
    """Publish a message above the soft output limit, and let the subscriber read its output."""
    client("PUBLISH", "news", "x" * 2000)
    sent = len(listener.take())
    listener.session.unsent_bytes = 0 if reads else listener.session.unsent_bytes + sent


def test_client_that_reads_promptly_stays_connected() -> None:
    client, listener = subscriber()
    for _ in range(3):
        publish(client, listener, reads=True)
        client.tick(60_000)
    assert not listener.session.closing


def test_client_over_the_soft_limit_is_closed_after_the_grace_period() -> None:
    client, listener = subscriber()
    for _ in range(3):
        publish(client, listener, reads=False)
        assert not listener.session.closing
        client.tick(5000)
    publish(client, listener, reads=False)
    assert listener.session.closing == "now"


def test_soft_limit_timer_restarts_when_the_client_catches_up() -> None:
    client, listener = subscriber()
    publish(client, listener, reads=False)
    client.tick(9000)
    publish(client, listener, reads=True)
    client.tick(9000)
    publish(client, listener, reads=False)
    client.tick(9000)
    publish(client, listener, reads=False)
    assert not listener.session.closing
    client.tick(2000)
    publish(client, listener, reads=False)
    assert listener.session.closing == "now"


def is_closed_with(client: EngineClient, unsent_bytes: int) -> bool:
    """Return whether a client with so much unsent output is closed now."""
    client.session.unsent_bytes = unsent_bytes
    check_output(client.engine, client.session)
    is_closed = bool(client.session.closing)
    assert client.engine.stats.output_limit_disconnections == int(is_closed)
    return is_closed


def test_hard_limit_is_exact() -> None:
    client = new_client(client_output_buffer_limit="normal 100 0 0")
    assert not is_closed_with(client, 100)
    assert is_closed_with(client, 101)


def test_limit_before_authentication_is_exact() -> None:
    client = new_client(client_output_buffer_limit="normal 1mb 0 0", requirepass="x")
    assert not is_closed_with(client, 17 * 1024)
    assert is_closed_with(client, 17 * 1024 + 1)


@pytest.mark.parametrize(("unsent_bytes", "is_closed"), [(100, False), (101, True)])
def test_size_of_the_soft_limit_is_exact(unsent_bytes: int, is_closed: bool) -> None:
    client = new_client(client_output_buffer_limit="normal 0 100 0")
    assert not is_closed_with(client, unsent_bytes)
    client.tick(1)
    assert is_closed_with(client, unsent_bytes) == is_closed


def test_duration_of_the_soft_limit_is_exact() -> None:
    client = new_client(client_output_buffer_limit="normal 0 100 2")
    assert not is_closed_with(client, 101)
    client.tick(2000)
    assert not is_closed_with(client, 101)
    client.tick(1)
    assert is_closed_with(client, 101)


def test_soft_limit_timer_restarts_when_the_output_falls_below_the_limit() -> None:
    client = new_client(client_output_buffer_limit="normal 0 100 2")
    for unsent_bytes in (101, 100, 101):
        assert not is_closed_with(client, unsent_bytes)
        client.tick(1500)


@pytest.mark.parametrize("limited", ["normal", "pubsub"])
@pytest.mark.parametrize("prefix", ["", "P", "S"])
def test_a_client_has_the_limit_of_its_current_class(
    client: EngineClient, limited: str, prefix: str
) -> None:
    by_class = {
        "pubsub": connect(client, f"{prefix}SUBSCRIBE c"),
        "normal": connect(client, f"{prefix}SUBSCRIBE c", f"{prefix}UNSUBSCRIBE"),
    }
    run(client, "PING")  # Only the second use of a command can take the hot path.
    run(client, f"CONFIG SET client-output-buffer-limit '{limited} 100 0 0'")
    for each in by_class.values():
        each.send("PING", "x" * 200)
    assert client.engine.take_closing() == [by_class[limited].session]


def test_a_woken_client_is_closed_for_its_reply_and_its_waker_is_not() -> None:
    client = new_client(client_output_buffer_limit="normal 100 0 0")
    waiter = client.another()
    pipeline(waiter, "BLPOP k 0")
    assert client("RPUSH", "k", "x" * 200) == 1
    assert client.engine.take_closing() == [waiter.session]


def test_a_message_that_a_client_publishes_to_itself_counts_toward_its_limit() -> None:
    client = new_client(client_output_buffer_limit="pubsub 100 0 0")
    run(client, "HELLO 3", "SUBSCRIBE c")
    client.send("PUBLISH", "c", "x" * 200)
    assert client.engine.take_closing() == [client.session]


@pytest.mark.parametrize("size", [10, 200, 2000])
def test_a_burst_of_messages_exceeds_the_hard_limit_by_at_most_8_kb(size: int) -> None:
    client = new_client(client_output_buffer_limit="pubsub 20000 0 0")
    listener = client.another()
    listener("SUBSCRIBE", "news")
    while not listener.session.closing:
        assert listener.session.output_bytes() <= 20_000 + 8192
        client.engine.pubsub.publish(b"news", b"x" * size)


def test_a_message_of_a_burst_costs_each_subscriber_a_few_lines() -> None:
    client = new_client()
    for _ in range(50):
        client.another()("SUBSCRIBE", "news")
    with at_most_lines(50 * 100 * 13):
        for _ in range(100):
            client.engine.pubsub.publish(b"news", b"text")

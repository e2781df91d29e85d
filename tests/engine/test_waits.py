"""Waits that overlap or follow each other: blocking commands, their timeouts, and pauses."""

import pytest

from pyredis.protocol.client.info import parse_info
from tests.support import EngineClient, NullArray
from tests.support.lines import connect, encode, info, pipeline, run

OK = b"OK"
PONG = b"PONG"
POPPED = [b"k", b"v"]


def waiting(client: EngineClient, *lines: str) -> EngineClient:
    """Return another client, whose first command has yet to be answered."""
    other = client.another()
    assert pipeline(other, *lines) == []
    return other


def sleep_until_answered(client: EngineClient) -> int:
    """Run the batch that the engine asks its shell for, and return how long it slept, in ms.

    That batch must hand a reply for the client to the shell, and one a millisecond earlier none.
    """
    engine = client.engine
    deadline_ms = engine.deadline_ms()
    assert deadline_ms is not None
    sleep_ms = deadline_ms - client.clock.monotonic_ms
    client.tick(sleep_ms - 1)
    assert engine.take_output() == []
    client.tick(1)
    assert engine.take_output() == [client.session]
    return sleep_ms


@pytest.mark.parametrize(
    "command",
    [
        "BLPOP k 2",
        "BRPOP k 1.9991",
        "BLMOVE k j LEFT LEFT 2",
        "BRPOPLPUSH k j 2",
        "BLMPOP 2 1 k LEFT",
        "BZPOPMIN k 2",
        "BZPOPMAX k 2",
        "BZMPOP 2 1 k MIN",
        "XREAD BLOCK 2000 STREAMS k $",
        "XREADGROUP GROUP g me BLOCK 2000 STREAMS s >",
        "WAIT 1 2000",
        "WAITAOF 0 1 2000",
    ],
)
def test_each_wait_of_a_pipeline_gets_its_full_timeout(client: EngineClient, command: str) -> None:
    run(client, "XGROUP CREATE s g $ MKSTREAM")
    waiter = waiting(client, command, command)
    for _ in range(2):
        assert sleep_until_answered(waiter) == 2000
        assert len(waiter.replies()) == 1


@pytest.mark.parametrize("ending", ["RPUSH k v", "CLIENT UNBLOCK {}", "CLIENT UNBLOCK {} ERROR"])
def test_the_keys_and_timeout_of_one_wait_do_not_end_the_next(
    client: EngineClient, ending: str
) -> None:
    waiter = waiting(client, "BLPOP k j 1", "BLPOP other 3")
    run(client, ending.format(waiter.session.id), "RPUSH j v")
    assert len(waiter.replies()) == 1
    assert sleep_until_answered(waiter) == 3000


def test_a_client_that_is_woken_in_vain_keeps_its_deadline(client: EngineClient) -> None:
    run(client, "XGROUP CREATE s g $ MKSTREAM")
    read = "XREADGROUP GROUP g me BLOCK 1000 STREAMS s >"
    first, second = waiting(client, read), waiting(client, read)
    client.clock.advance(400)
    run(client, "XADD s * f v")
    assert len(first.replies()) == 1
    assert sleep_until_answered(second) == 600


def test_a_push_in_the_batch_of_the_timeout_is_the_only_reply(client: EngineClient) -> None:
    waiter = waiting(client, "BLPOP k 1")
    client.clock.advance(1000)
    run(client, "RPUSH k v")
    assert waiter.replies() == [POPPED]


def test_a_chain_of_woken_pipelines_ends_in_one_batch(client: EngineClient) -> None:
    last = waiting(client, "BLPOP k 0", "PING")
    waiting(client, "BLPOP j 0", "RPUSH k v")
    run(client, "RPUSH j v")
    assert last.replies() == [POPPED, PONG]


def test_a_request_that_arrives_during_a_wait_runs_after_it(client: EngineClient) -> None:
    waiter = waiting(client, "BLPOP k 0")
    assert pipeline(waiter, "PING") == []
    run(client, "RPUSH k v")
    assert waiter.replies() == [POPPED, PONG]


@pytest.mark.parametrize(("change", "code"), [("DEL s", b"NOGROUP"), ("SET s v", b"WRONGTYPE")])
def test_a_group_reader_behind_a_plain_reader_learns_that_the_stream_is_gone(
    client: EngineClient, change: str, code: bytes
) -> None:
    run(client, "XGROUP CREATE s g $ MKSTREAM")
    plain = waiting(client, "XREAD BLOCK 0 STREAMS s $")
    member = waiting(client, "XREADGROUP GROUP g me BLOCK 0 STREAMS s >")
    run(client, change)
    assert plain.replies() == []
    assert member.replies()[0].startswith(code)


def test_a_client_behind_one_that_waits_for_another_type_is_served(client: EngineClient) -> None:
    first, second = waiting(client, "BZPOPMIN k 0"), waiting(client, "BLPOP k 0")
    run(client, "RPUSH k v")
    assert (first.replies(), second.replies()) == ([], [POPPED])


def test_a_request_may_begin_during_a_wait_and_end_after_it(client: EngineClient) -> None:
    waiter, request = waiting(client, "BLPOP k 0"), encode("PING")
    assert waiter.raw(request[:9]) == b""
    run(client, "RPUSH k v")
    assert waiter.replies() == [POPPED]
    assert waiter.raw(request[9:]) == b"+PONG\r\n"


def test_a_woken_client_is_answered_in_its_own_protocol(client: EngineClient) -> None:
    modern = connect(client, "HELLO 3")
    pipeline(modern, "BZPOPMIN k 0")
    classic = waiting(client, "BZPOPMIN k 0")
    run(client, "ZADD k 1 a 2 b")
    assert modern.take().endswith(b"a\r\n,1\r\n")
    assert classic.take().endswith(b"b\r\n$1\r\n2\r\n")


@pytest.mark.parametrize(("ending", "failed"), [("TIMEOUT", 0), ("ERROR", 1)])
def test_a_wait_that_is_ended_twice_is_counted_once(
    client: EngineClient, ending: str, failed: int
) -> None:
    unblock = f"CLIENT UNBLOCK {waiting(client, 'BLPOP k 0').session.id} {ending}"
    assert pipeline(client, unblock, unblock) == [1, 0]
    counters = parse_info(run(client, "INFO commandstats"))["cmdstat_blpop"].split(",")
    assert {"calls=1", f"failed_calls={failed}"} <= set(counters)
    assert info(client, "stats", "total_error_replies") == failed


def test_the_reply_of_a_woken_client_has_the_shape_of_its_own_protocol(
    client: EngineClient,
) -> None:
    reader = connect(client, "HELLO 3")
    pipeline(reader, "XREAD BLOCK 0 STREAMS s $")
    run(client, "XADD s * f v")
    assert reader.take().startswith(b"%1\r\n")


def test_a_woken_client_gets_the_events_of_its_command_after_the_reply(
    client: EngineClient,
) -> None:
    run(client, "CONFIG SET notify-keyspace-events El")
    waiter = connect(client, "HELLO 3", "SUBSCRIBE __keyevent@0__:lpop")
    pipeline(waiter, "BLPOP k 0")
    run(client, "RPUSH k v")
    assert waiter.replies() == [POPPED, [b"message", b"__keyevent@0__:lpop", b"k"]]


def test_a_client_that_is_woken_in_vain_claims_the_entry_once_it_is_idle(
    client: EngineClient,
) -> None:
    run(client, "XGROUP CREATE s g $ MKSTREAM")
    waiting(client, "XREADGROUP GROUP g first BLOCK 0 STREAMS s >")
    second = waiting(client, "XREADGROUP GROUP g second BLOCK 0 CLAIM 500 STREAMS s >")
    run(client, "XADD s * f v")
    assert sleep_until_answered(second) == 500


# Pauses


def test_timeouts_and_the_end_of_a_pause_each_come_on_time(client: EngineClient) -> None:
    early, late = waiting(client, "BLPOP k 1"), waiting(client, "BLPOP k 3")
    run(client, "CLIENT PAUSE 2000 WRITE")
    writer = waiting(client, "SET j v")
    assert [sleep_until_answered(each) for each in (early, writer, late)] == [1000] * 3


def test_the_timeout_of_a_paused_command_begins_when_the_pause_ends(client: EngineClient) -> None:
    run(client, "CLIENT PAUSE 2000 WRITE")
    waiter = waiting(client, "BLPOP k 1")
    client.tick(2000)
    assert sleep_until_answered(waiter) == 1000
    assert isinstance(waiter.replies()[0], NullArray)


def test_a_pause_inherits_nothing_from_one_that_has_ended(client: EngineClient) -> None:
    run(client, "CLIENT PAUSE 100 ALL")
    client.tick(100)
    run(client, "CLIENT PAUSE 9000 WRITE", "CLIENT UNPAUSE", "CLIENT PAUSE 50 WRITE", "GET k")
    assert sleep_until_answered(waiting(client, "SET k v")) == 50


@pytest.mark.parametrize("terms", [("100 ALL", "300 WRITE"), ("300 WRITE", "100 ALL")])
def test_overlapping_pauses_have_the_later_end_and_the_stricter_mode(
    client: EngineClient, terms: tuple[str, str]
) -> None:
    run(client, "MULTI", *(f"CLIENT PAUSE {each}" for each in terms), "EXEC")
    assert sleep_until_answered(waiting(client, "GET k")) == 300


def test_paused_commands_keep_their_order_through_a_second_pause(client: EngineClient) -> None:
    run(client, "CLIENT PAUSE 100 WRITE")
    writers = [waiting(client, "INCR n") for _ in range(3)]
    pipeline(client, "CLIENT UNPAUSE", "CLIENT PAUSE 100 WRITE")
    assert run(client, "GET n") is None
    client.tick(100)
    assert [each.replies() for each in writers] == [[1], [2], [3]]


def test_client_unblock_does_not_end_the_wait_for_a_pause(client: EngineClient) -> None:
    run(client, "CLIENT PAUSE 100 WRITE")
    writer = waiting(client, "SET k v")
    assert run(client, f"CLIENT UNBLOCK {writer.session.id}") == 0
    client.tick(100)
    assert writer.replies() == [OK]


def test_expiry_resumes_when_a_pause_runs_out_with_nobody_waiting(client: EngineClient) -> None:
    run(client, "SET k v PX 1", "CLIENT PAUSE 100 WRITE")
    client.tick(100)
    assert run(client, "GET k", "DBSIZE") == 0


def test_a_replica_expires_nothing_after_a_pause_either(client: EngineClient) -> None:
    run(client, "SET k v PX 1", "REPLICAOF 10.0.0.1 1", "CLIENT PAUSE 100 WRITE")
    client.tick(100)
    assert run(client, "GET k", "DBSIZE") == 1

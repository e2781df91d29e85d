"""A command sees the present time, however long the earlier commands of its batch have taken."""

from typing import Any

import pytest

from pyredis.protocol.resp import encode_command
from tests.support import EngineClient, new_client


@pytest.fixture(params=["hot path", "general path"])
def client(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> EngineClient:
    """A client whose ECHO takes as many milliseconds as its argument says."""
    client = new_client()
    for line in ("ECHO 0", "SET k v", "GET k", "PEXPIRETIME k"):
        client(*line.split())  # The first use of a command takes the general path.
    entry = client.engine.table.entries["ECHO"]
    monkeypatch.setattr(entry, "handler", lambda ctx, word: client.clock.advance(int(word)))
    if request.param == "general path":
        client.another()("MONITOR")
    return client


def in_one_batch(client: EngineClient, *lines: str) -> list[Any]:
    requests = [encode_command(line.encode().split()) for line in lines]
    client.engine.begin_batch()
    client.engine.feed(client.session, b"".join(requests))
    client.engine.end_batch()
    return client.replies()


@pytest.mark.parametrize("delays", [["ECHO 400"], ["ECHO 2"] * 11])
def test_ttls_and_stream_ids_follow_the_clock(client: EngineClient, delays: list[str]) -> None:
    *_, old, _, deadline_ms, entry_id = in_one_batch(
        client, "SET k v PX 10", *delays, "GET k", "SET k v PX 300", "PEXPIRETIME k", "XADD s * f v"
    )
    now_ms = client.clock.now_ms()
    assert old is None
    assert now_ms - 5 <= deadline_ms - 300 <= now_ms
    assert now_ms - 5 <= int(entry_id.split(b"-")[0]) <= now_ms


@pytest.mark.parametrize("line", ["BLPOP l 1", "XREAD BLOCK 1000 STREAMS s $", "WAIT 1 1000"])
def test_a_timeout_counts_from_its_command(client: EngineClient, line: str) -> None:
    in_one_batch(client, "ECHO 400", line)
    client.tick(999)
    assert client.session.blocked
    client.tick(1)
    assert not client.session.blocked


def test_time_stands_still_in_a_transaction_and_in_a_script(client: EngineClient) -> None:
    script = "redis.call('ECHO',400);return(redis.call('GET','k'))"
    *_, inside, after = in_one_batch(client, "SET k v PX 10", f"EVAL {script} 0", "GET k")
    assert (inside, after) == (b"v", None)
    lines = "SET k v PX 10", "MULTI", "ECHO 400", "GET k", "EXEC", "GET k"
    *_, (_, inside), after = in_one_batch(client, *lines)
    assert (inside, after) == (b"v", None)


def test_timers_keep_the_time_at_which_the_input_was_collected(client: EngineClient) -> None:
    woken, waiting = client.another(), client.another()
    woken.send("BLPOP", "a", 0)
    waiting.send("BLPOP", "b", 0.1)
    in_one_batch(client, "ECHO 400", "RPUSH a v")
    in_one_batch(client, "RPUSH b v")  # This may have arrived early in the first batch.
    assert waiting.replies() == [[b"b", b"v"]]

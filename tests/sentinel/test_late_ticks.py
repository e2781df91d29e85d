"""A Sentinel that was kept waiting serves the input that has arrived before its overdue tick."""

from pyredis.base.interfaces.machine import Received
from pyredis.protocol.resp import encode_command
from tests.sentinel.solo import ASK, DOWN_AFTER_MS, TICK_MS, Solo


def test_a_late_voter_does_not_become_a_rival() -> None:
    solo = Solo(peers=2, quorum=2)
    candidate = solo.peers[0]
    solo.primary.kill()
    solo.wait_for("+sdown")  # The next tick would find ODOWN, and start an election.
    solo.clock.advance(3 * TICK_MS)
    solo.deliver_with_request(
        Received(solo.replicas[0].subscriber, encode_command([b"pong"])),
        f"{ASK} {solo.primary.address} 1 {candidate.run_id}",
    )
    assert solo.events.texts("+odown")
    assert solo.events.texts("+vote-for-leader") == [f"+vote-for-leader {candidate.run_id} 1"]
    assert solo.events.texts("+try-failover") == []


def test_a_reply_that_waits_behind_another_one_prevents_sdown() -> None:
    solo = Solo()
    servers = solo.primary, *solo.replicas
    for server in servers:
        server.is_silent = True
    solo.wait_for("PING", solo.primary)
    solo.clock.advance(2 * DOWN_AFTER_MS)
    solo.inbox += [Received(server.links[0], b"+PONG\r\n") for server in servers]
    solo.deliver(solo.inbox.pop())
    assert solo.events.texts("+sdown") == []


def test_a_stall_counts_as_silence_of_a_server_that_has_not_replied() -> None:
    solo = Solo()
    solo.primary.is_silent = True
    solo.wait_for("PING", solo.primary)
    solo.stall(DOWN_AFTER_MS)
    assert solo.events.texts("+sdown master")

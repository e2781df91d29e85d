"""What a replica has on its disk when it acknowledges, and a primary when it sends."""

import pytest

from pyredis.replication.divergence import MARKER
from tests.durability.helpers import (
    ALWAYS,
    EVERYSEC,
    FORKS,
    SECOND_MS,
    aof_outcomes,
    end_of_child,
    rdb_outcomes,
)
from tests.support import free_port
from tests.support.recorded import Moment, RecordedServer

pytestmark = FORKS

ACK = b"\r\nACK\r\n"
PATIENT = ("--repl-timeout", 1_000_000)  # The clock of the replica runs ahead of the primary.


@pytest.fixture
def primary(shared: RecordedServer) -> RecordedServer:
    """A primary with the key "a"."""
    end_of_child(shared.reuse("--repl-diskless-sync-delay", 0))
    shared("SET", "a", 1)
    return shared


def wait_for_link(replica: RecordedServer) -> None:
    """Wait until a replica has loaded its primary's snapshot."""
    replica.until(lambda: replica("ROLE")[3] == b"connected")


def follow(replica: RecordedServer, primary: RecordedServer) -> None:
    """Make one server the replica of another, and wait until both have finished the full sync."""
    replica("REPLICAOF", "127.0.0.1", primary.port)
    wait_for_link(replica)
    end_of_child(primary)
    end_of_child(replica)


def attach_replica(primary: RecordedServer) -> None:
    """Let a plain connection take a snapshot, and so become a replica."""
    replica = primary.connect()
    replica("REPLCONF", "listening-port", free_port())
    replica("PSYNC", "?", -1)
    list(replica.read_snapshot())


def first_fack(replica: RecordedServer, primary: RecordedServer) -> Moment:
    """Let time pass until the replica says that it has synced all that the primary has written."""
    offset = int(primary.info("replication")["master_repl_offset"])

    def facks() -> list[Moment]:
        replica("PING")
        sends = replica.find("send", b"FACK")
        return [each for each in sends if int(each.sent.split()[-1]) >= offset]

    replica.until(facks, step_ms=SECOND_MS)
    return facks()[0]


def test_a_received_snapshot_is_durable_before_it_is_acknowledged(
    server: RecordedServer, primary: RecordedServer
) -> None:
    server.start()
    server("SET", "old", 1)
    server("SAVE")
    server.forget()
    follow(server, primary)
    assert rdb_outcomes(server.first("send", ACK)) == {"a"}
    assert rdb_outcomes(*server.moments) == {"old", "a"}


@pytest.mark.parametrize("call", ["sync temp-*", "sync ."])
def test_a_snapshot_that_cannot_be_synced_is_not_acknowledged(
    server: RecordedServer, primary: RecordedServer, call: str
) -> None:
    with server.failing(call):
        server.start("--replicaof", "127.0.0.1", primary.port)
        server.first(f"failed {call}")
        server.until(lambda: server("ROLE")[3] != b"sync")
        assert server("DBSIZE") == 0
        assert not server.find("send", ACK)


@pytest.mark.parametrize("policy", [ALWAYS, EVERYSEC], ids=["always", "everysec"])
def test_a_replica_syncs_a_write_before_its_fack(
    server: RecordedServer, primary: RecordedServer, policy: tuple[str, ...]
) -> None:
    follow(server.start(*policy, *PATIENT), primary)
    primary("SET", "b", 1)
    assert aof_outcomes(first_fack(server, primary)) == {"a b"}


def test_a_replica_sends_no_fack_before_its_aof_has_the_snapshot(
    server: RecordedServer, primary: RecordedServer
) -> None:
    server.start(*ALWAYS, *PATIENT)
    server("SET", "old", 1)
    server.forget()
    with server.holding("sync *temp-rewriteaof-bg-*"):
        server("REPLICAOF", "127.0.0.1", primary.port)
        wait_for_link(server)
        primary("SET", "b", 1)
        server.until(lambda: server("EXISTS", "b"), step_ms=SECOND_MS)
        assert primary("WAIT", 1, 0) == 1
    assert aof_outcomes(first_fack(server, primary)) == {"a b"}
    assert aof_outcomes(*server.moments) == {"old", "a b"}


def test_with_always_a_primary_syncs_a_write_before_it_streams_it(server: RecordedServer) -> None:
    attach_replica(server.start(*ALWAYS))
    server("SET", "streamed", 1)
    assert aof_outcomes(server.first("send", b"streamed")) == {"streamed"}


def test_the_startup_guard_durably_remembers_a_replica(server: RecordedServer) -> None:
    attach_replica(server.start("--startup-guard", "yes"))
    assert server.first("send", b"+FULLRESYNC").durable(f"replication-{server.port}.json.rdb")


def test_a_promotion_durably_ends_a_divergence(server: RecordedServer) -> None:
    server.install({MARKER.name: MARKER.text})
    server.start("--replicaof", "127.0.0.1", free_port())
    assert server.ask("REPLICAOF", "NO", "ONE").versions(MARKER.name) == {None}

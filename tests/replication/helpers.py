"""Helpers for the replication tests: groups in a known state, and sample data."""

from dataclasses import dataclass

import pytest

from pyredis.replication.attached_replica import Phase
from tests.support.group import Client, Group, Member

LIMIT = {"client_output_buffer_limit": "replica 64kb 0 0"}
DISK = {"repl_diskless_sync": "no"}
KINDS = [pytest.param({}, id="diskless"), pytest.param(DISK, id="disk")]
INSIDE_SNAPSHOT_BYTES = 250  # more than the handshake, and less than the snapshot
READONLY = b"READONLY You can't write against a read only replica."


def fill(member: Member, count: int = 50) -> None:
    """Write keys of every type to several databases."""
    for number in range(count):
        member.client.pipeline(
            f"SET string:{number} {number * 7919}",
            f"RPUSH list a{number} b c",
            f"SADD set {number} x{number}",
            f"HSET hash f{number} {number}",
            f"ZADD zset {number}.5 m{number}",
            f"XADD stream {number + 1}-1 f {number}",
            f"SELECT {number % 4}",
        )
    member("SELECT", 0)


def stalled_pair(group: Group, **settings: object) -> tuple[Member, Member]:
    """Return a primary and a replica whose full sync is stalled in the child process."""
    primary, replica = group.add("primary", **settings), group.add("replica")
    fill(primary)
    primary.children.auto = False
    primary.children.room = 100
    replica.follow(primary)
    group.wait(1000)
    assert primary.info()["slave0"].split(",")[2] == "state=wait_bgsave"
    return primary, replica


def finish_sync(group: Group, primary: Member) -> None:
    """Let the stalled child process finish."""
    primary.children.room = None
    primary.children.auto = True
    group.settle()


def downstream_phases(primary: Member) -> list[Phase]:
    return [each.phase for each in primary.replication.primary.replicas.values()]


def syncs(*members: Member) -> tuple[int, int]:
    """Return the numbers of full and partial syncs that these nodes have served."""
    return (
        sum(each.replication.primary.full_syncs for each in members),
        sum(each.replication.primary.partial_syncs for each in members),
    )


def trio(group: Group) -> tuple[Member, Member, Member]:
    """Return a primary and two synchronized replicas."""
    primary, first = group.pair()
    second = group.add("second")
    second.follow(primary)
    fill(primary, 10)
    group.wait_for_links()
    return primary, first, second


def chain(group: Group) -> tuple[Member, Member, Member]:
    top, middle, bottom = group.add("top"), group.add("middle"), group.add("bottom")
    middle.follow(top)
    group.wait_for_links()
    bottom.follow(middle)
    group.wait_for_links()
    return top, middle, bottom


def jump(member: Member, duration_ms: int) -> None:
    """Advance the clock of one server in a single step, and run its periodic tasks."""
    member.clock.advance(duration_ms)
    member.batch(member.engine.cron)
    member.group.settle()


def offset_of(member: Member) -> int:
    return int(member.info()["master_repl_offset"])


def request_sync(primary: Member, port: int, capability: str = "eof") -> Client:
    """Return a connection on which the test plays a replica that has asked for a full sync."""
    peer = primary.connect()
    peer("REPLCONF", "listening-port", port, "capa", capability)
    peer.send("PSYNC", "?", -1)
    return peer


def acknowledge(peer: Client, missing: int = 0) -> None:
    """Report the whole stream as applied and synced, except for its last ``missing`` bytes."""
    offset = offset_of(peer.member) - missing
    peer.send("REPLCONF", "ACK", offset, "FACK", offset)


def online_peer(primary: Member, port: int) -> Client:
    """Return a played replica that has read its snapshot and acknowledged it. No time passes."""
    peer = request_sync(primary, port)
    jump(primary, 0)
    acknowledge(peer)
    peer.raw()
    return peer


@dataclass
class StubServer:
    """A stub of the server that the state machine queries."""

    masteruser: str = ""
    masterauth: str = ""
    replica_announce_ip: str = ""
    replica_announce_port: int = 0
    port: int = 6380
    tls_replication: bool = False
    repl_timeout: int = 60
    loads_directly: bool = False
    request: tuple[str, int] = ("?", -1)
    offset: int = 0
    fsynced: int | None = None

    def capabilities(self) -> list[str]:
        return ["eof", "psync2"]

    def psync_request(self) -> tuple[str, int]:
        return self.request

    def ack_offset(self) -> int:
        return self.offset

    def fsynced_offset(self) -> int | None:
        return self.fsynced

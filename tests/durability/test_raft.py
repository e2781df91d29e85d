"""What a Raft member would restart with, whenever it has voted, acknowledged or replied."""

from collections.abc import Iterator

import pytest

from pyredis.protocol.resp import encode_command
from pyredis.raft.messages import (
    REPLY_TYPES,
    AppendEntries,
    Entry,
    InstallSnapshot,
    Reply,
    Request,
    RequestVote,
)
from pyredis.raft.server.bootstrap import write_member
from pyredis.raft.server.links import message_of, words_of
from pyredis.raft.server.storage import Storage
from tests.durability.helpers import (
    FORKS,
    SECOND_MS,
    disk_with,
    keys_in,
)
from tests.support import WireClient, free_port, parse_reply
from tests.support.recorded import Moment, RecordedServer
from tests.support.saving import Server

pytestmark = FORKS

GROUP_ID = "f" * 40
FIRST = 2  # the last index of the snapshot with which a member starts
DATABASES = 16
TICK_MS = 100
SET_A = encode_command((b"SET", b"a", b"1"))
SET_B = encode_command((b"SET", b"b", b"1"))


def snapshot_with(key: str) -> bytes:
    source = Server()
    source("SET", key, 1)
    source("SAVE")
    return source.disk.files()["dump.rdb"]


def address(port: int) -> str:
    return f"127.0.0.1:{port}"


def start(member: RecordedServer, *ports: int) -> tuple[str, ...]:
    """Start a member in term 1, with the key "old". Return the group's addresses."""
    members = tuple(sorted(map(address, ports)))
    disk = disk_with({})
    disk.make_folder("raft")
    write_member(disk.sub("raft"), address(member.port), members, GROUP_ID, [snapshot_with("old")])
    member.install(disk.files())
    member.start("--raft-nodes", *members)
    return members


def restarts(*moments: Moment) -> Iterator[Storage]:
    """Yield the state that the member reads after each possible power cut."""
    for moment in moments:
        for files in moment.power_cuts():
            yield Storage.of_any_member(disk_with(files).sub("raft"))


def votes(moment: Moment) -> set[tuple[int, str | None]]:
    return {(state.current_term, state.voted_for) for state in restarts(moment)}


def logs(moment: Moment) -> set[tuple[Entry, ...]]:
    """Return the entries after the first snapshot that a power cut can leave."""
    return {state.log.entries_from(FIRST + 1, max_bytes=1 << 20) for state in restarts(moment)}


def snapshots(*moments: Moment) -> set[tuple[int, str]]:
    """Return the last index and the keys of each snapshot with which the log can begin."""
    found = set()
    for state in restarts(*moments):
        file = state.open_snapshot()
        found.add((state.log.snapshot_index, keys_in({"dump.rdb": file.read(file.size)}, "no")))
    return found


def command_of(request: Request) -> list[object]:
    return ["RAFT", "CALL", GROUP_ID, type(request).__name__, *words_of(request)]


class Caller:
    """The test in the role of another member, which sends requests to a recorded follower."""

    def __init__(self, follower: RecordedServer) -> None:
        port = free_port()
        self.id = address(port)
        self._follower = follower
        self._members = start(follower, follower.port, port, free_port())

    def connect(self) -> WireClient:
        """Return a new connection on which the follower accepts requests."""
        link = self._follower.connect()
        link("RAFT", "HELLO", self.id, address(self._follower.port), DATABASES, *self._members)
        return link

    def __call__(self, request: Request) -> tuple[Reply, Moment]:
        """Return the reply to a request, and the moment at which it was sent."""
        link = self.connect()
        words = link(*command_of(request))
        return message_of(REPLY_TYPES[type(request)], words), self._follower.last_send_to(link)


def test_a_new_member_syncs_the_name_of_its_folder_before_it_answers(
    server: RecordedServer,
) -> None:
    server.start("--raft-nodes", *map(address, (server.port, free_port(), free_port())))
    calls = [moment.call for moment in server.moments]
    assert "sync ." in calls[: calls.index("send")]


def test_each_vote_is_durable_before_it_is_revealed(server: RecordedServer) -> None:
    call = Caller(server)
    for term in 1, 2:
        reply, moment = call(RequestVote(term, call.id, FIRST, 1))
        assert reply.vote_granted
        assert votes(moment) == {(term, call.id)}


def test_a_vote_in_the_batch_of_a_shutdown_is_durable_too(server: RecordedServer) -> None:
    call = Caller(server)
    link = call.connect()
    # The second request and the SHUTDOWN both arrive while the first vote is being synced.
    with server.holding("sync raft/log"):
        link.send(*command_of(RequestVote(2, call.id, FIRST, 1)))
        server.first("begin sync raft/log")
        link.send(*command_of(RequestVote(3, call.id, FIRST, 1)))
        server.client.send("SHUTDOWN", "NOSAVE", "NOW")
    server.first("exit")
    last_vote = server.last_send_to(link)
    (term, _), _ = parse_reply(last_vote.sent)
    assert votes(last_vote) == {(int(term), call.id)}


def test_an_entry_and_its_replacement_are_durable_when_acknowledged(server: RecordedServer) -> None:
    call = Caller(server)
    for entry in Entry(2, SET_A), Entry(3, SET_B):
        reply, moment = call(AppendEntries(entry.term, call.id, FIRST, 1, (entry,), FIRST))
        assert reply.success
        assert logs(moment) == {(entry,)}


def test_an_entry_whose_sync_fails_is_acknowledged_only_later(server: RecordedServer) -> None:
    call = Caller(server)
    first, second = Entry(2, SET_A), Entry(2, SET_B)
    with server.failing("sync raft/log"), pytest.raises(ConnectionError):
        call(AppendEntries(2, call.id, FIRST, 1, (first,), FIRST))
    server.advance(SECOND_MS)
    reply, moment = call(AppendEntries(2, call.id, FIRST, 1, (first, second), FIRST))
    assert reply.success
    assert logs(moment) == {(first, second)}


def test_a_received_snapshot_replaces_the_old_one_in_one_step(server: RecordedServer) -> None:
    call = Caller(server)
    data = snapshot_with("new")
    half = len(data) // 2
    call(InstallSnapshot(2, call.id, 9, 2, 0, data[:half], done=False))
    reply, moment = call(InstallSnapshot(2, call.id, 9, 2, half, data[half:], done=True))
    assert reply.is_installed
    assert snapshots(moment) == {(9, "new")}
    assert snapshots(*server.moments) == {(FIRST, "old"), (9, "new")}


def test_an_own_snapshot_is_durable_before_the_log_is_shortened(server: RecordedServer) -> None:
    call = Caller(server)
    call(AppendEntries(2, call.id, FIRST, 1, (Entry(2, SET_A),), FIRST + 1))
    server.forget()
    server.ask("BGREWRITEAOF")
    assert snapshots(server.first("unlink raft/snapshot-*")) == {(FIRST + 1, "a old")}
    assert snapshots(*server.moments) == {(FIRST, "old"), (FIRST + 1, "a old")}
    assert {state.log.last_index for state in restarts(*server.moments)} == {FIRST + 1}


def test_a_leader_has_synced_its_vote_before_it_leads_and_a_write_before_it_replies(
    server: RecordedServer, peer: RecordedServer
) -> None:
    ports = server.port, peer.port, free_port()
    start(peer, *ports)
    start(server, *ports)
    server.until(
        lambda: peer("PING") and server("PING") and server.find("send", b"AppendEntries"), TICK_MS
    )
    ((_, voted_for),) = votes(server.first("send", b"AppendEntries"))
    assert voted_for == address(server.port)
    for moment in server.ask("SET", "a", 1), peer.now():
        assert all(SET_A in log[-1].command for log in logs(moment))

    # Output can also leave in the middle of a batch, while a script is busy.
    server.ask("CONFIG", "SET", "busy-reply-threshold", 1)
    server.connect()("SUBSCRIBE", "news")
    server.forget()
    server.client.socket.sendall(SET_B + b"PUBLISH news set\r\nEVAL 'while true do end' 0\r\n")
    server.until(lambda: server.find("sync raft/log") or server.find("send", b"news"), step_ms=1)
    server.kill()
    for moment in server.now(), *server.find("send", b"news"):
        assert all(SET_B in log[-1].command for log in logs(moment))

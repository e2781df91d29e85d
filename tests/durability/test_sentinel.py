"""What a Sentinel's file holds when it reveals its ID, a vote, a setting or a new primary."""

from tests.durability.helpers import (
    FORKS,
)
from tests.support import ReplyError, free_port
from tests.support.recorded import Moment, RecordedServer

pytestmark = FORKS

CONFIG = "etc/sentinel.conf"
HOST = "127.0.0.1"
OTHER_ID = "b" * 40


def start(sentinel: RecordedServer, primary_port: int, *more: str) -> None:
    lines = [f"monitor group {HOST} {primary_port} 1", *more]
    sentinel.install({CONFIG: "".join(f"sentinel {line}\n" for line in lines).encode()})
    # A peer's uptime follows another clock, so a wait for data could outlast the first election.
    sentinel.start(CONFIG, "--sentinel", "--ha-data-wait", "0")


def saved(moment: Moment) -> set[str]:
    """Return the lines that the file has after any power cut, without the word "sentinel"."""
    versions = [set(text.decode().splitlines()) for text in moment.versions(CONFIG)]
    return {line.removeprefix("sentinel ") for line in set.intersection(*versions)}


def test_a_new_id_is_durable_before_it_is_revealed(server: RecordedServer) -> None:
    start(server, free_port())
    own_id = server("SENTINEL", "MYID")
    assert f"myid {own_id.decode()}" in saved(server.first("send", own_id))


def test_each_vote_is_durable_before_it_is_revealed(server: RecordedServer) -> None:
    """The first vote is in the current epoch, so nothing else makes the Sentinel save."""
    port = free_port()
    start(server, port, "current-epoch 7")
    for epoch in 7, 8:
        vote = server.ask("SENTINEL", "IS-MASTER-DOWN-BY-ADDR", HOST, port, epoch, OTHER_ID)
        assert OTHER_ID.encode() in vote.sent
        assert {f"current-epoch {epoch}", f"leader-epoch group {epoch}"} <= saved(vote)
    assert all(f"monitor group {HOST} {port} 1" in saved(each) for each in server.moments)


def test_a_vote_in_the_batch_of_a_shutdown_is_durable_too(server: RecordedServer) -> None:
    port = free_port()
    start(server, port)
    request = f"SENTINEL IS-MASTER-DOWN-BY-ADDR {HOST} {port} 1 {OTHER_ID}"
    server.client.socket.sendall(f"{request}\r\nSHUTDOWN\r\n".encode())
    for moment in [server.first("exit"), *server.find("send", OTHER_ID.encode())]:
        assert "leader-epoch group 1" in saved(moment)


def test_each_change_by_an_operator_is_durable_before_its_reply(server: RecordedServer) -> None:
    port = free_port()
    replica = f"known-replica group {HOST} {free_port()}"
    start(server, port, replica)
    second_group = f"monitor second {HOST} {port} 2"
    for command, added in (
        (second_group, second_group),
        ("SET group parallel-syncs 3", "parallel-syncs group 3"),
        ("CONFIG SET announce-port 1234", "announce-port 1234"),
    ):
        assert added in saved(server.ask("SENTINEL", *command.split()))
    for command, removed in ("REMOVE second", second_group), ("RESET group", replica):
        assert removed in saved(server.now())
        (text,) = server.ask("SENTINEL", *command.split()).versions(CONFIG)
        assert removed not in text.decode()


def test_flushconfig_reports_each_failed_sync(server: RecordedServer) -> None:
    start(server, free_port())
    for call in f"sync {CONFIG}*", "sync etc":
        with server.failing(call):
            assert isinstance(server("SENTINEL", "FLUSHCONFIG"), ReplyError)


def test_what_a_hello_teaches_is_durable_before_the_next_reply(server: RecordedServer) -> None:
    old_port, new_port, peer_port = free_port(), free_port(), free_port()
    start(server, old_port, f"known-sentinel group {HOST} {peer_port} {OTHER_ID}")
    server.connect()("SUBSCRIBE", "+switch-master")
    server.forget()

    def hello(port: int, config_epoch: int) -> Moment:
        text = f"{HOST},{peer_port},{OTHER_ID},9,group,{HOST},{port},{config_epoch}"
        return server.ask("PUBLISH", "__sentinel__:hello", text)

    assert "current-epoch 9" in saved(hello(old_port, 0))
    assert "config-epoch group 1" in saved(hello(old_port, 1))
    for moment in hello(new_port, 2), server.first("send", b"+switch-master"):
        assert {f"monitor group {HOST} {new_port} 1", "config-epoch group 2"} <= saved(moment)


def test_a_candidate_requests_votes_before_it_saves_its_own_and_reveals_that_only_after(
    server: RecordedServer, peer: RecordedServer
) -> None:
    dead_port = free_port()
    start(peer, dead_port, f"myid {OTHER_ID}")
    voter = f"known-sentinel group {HOST} {peer.port} {OTHER_ID}"
    start(server, dead_port, voter, "down-after-milliseconds group 200")
    own_id = server("SENTINEL", "MYID")
    server.connect()("SUBSCRIBE", "+vote-for-leader")
    server.until(lambda: server.find("send", b"__sentinel__:hello"), step_ms=1)  # It is connected.
    server.until(lambda: server.find("send", b"+vote-for-leader\r\n$42"), step_ms=20)
    request = server.first("send", b"\r\n1\r\n$40\r\n" + own_id)
    assert "leader-epoch group 0" in saved(request)
    assert "leader-epoch group 1" in saved(server.first("send", b"+vote-for-leader\r\n$42"))


def test_a_leader_saves_its_vote_before_it_promotes_and_the_result_before_it_announces(
    server: RecordedServer, peer: RecordedServer
) -> None:
    dead_port = free_port()
    replica = peer.start("--replicaof", HOST, dead_port)
    known_replica = f"known-replica group {HOST} {replica.port}"
    start(server, dead_port, known_replica, "down-after-milliseconds group 200")
    server.connect()("SUBSCRIBE", "+elected-leader", "+promoted-slave")
    server.forget()

    def has_all_replies() -> bool:
        (fields,) = server("SENTINEL", "REPLICAS", "group")
        return fields[fields.index(b"link-pending-commands") + 1] == b"0"

    def has_published(event: bytes) -> bool:
        server.until(has_all_replies)  # No time must pass while the replica gets no CPU.
        return bool(server.find("send", event))

    server.until(lambda: has_published(b"+elected-leader"), step_ms=20)
    server.until(lambda: has_published(b"+promoted-slave"), step_ms=100)
    for text in b"+elected-leader", b"\r\nONE\r\n":
        assert "leader-epoch group 1" in saved(server.first("send", text))
    result = {f"monitor group {HOST} {replica.port} 1", "config-epoch group 1"}
    assert result <= saved(server.first("send", b"+promoted-slave"))

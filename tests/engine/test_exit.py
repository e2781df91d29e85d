"""After a server has decided to exit, it does no more work, whatever the cause of the exit."""

import asyncio
import errno
import socket
from collections.abc import Callable

import pytest

from pyredis.base.interfaces.machine import Address, Received
from pyredis.node.shutdown import ShutdownOptions
from pyredis.persistence.loading import LoadError
from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.net.connection import Connection
from pyredis.server.net.poller import READABLE
from pyredis.server.net.server import Server
from pyredis.server.net.startup import load_data
from tests.support.group import Group, Member
from tests.support.simserver import SimServer


def by_command(server: SimServer) -> None:
    server.connect().send("SHUTDOWN")


def by_restart(server: SimServer) -> None:
    server.engine.host.restart = lambda delay_ms, orderly: None  # type: ignore[method-assign]
    server.connect().raw(
        b"".join(
            encode_command(words)
            for words in ([b"MULTI"], [b"DEBUG", b"RESTART"], [b"SET", b"k", b"late"], [b"EXEC"])
        )
    )


def by_signal(server: SimServer) -> None:
    server.engine.run(server.node.shutdown.request_by_signal, ShutdownOptions())


def by_the_cron(server: SimServer) -> None:
    server.engine.switches.cron_paused = True
    by_signal(server)
    server.engine.switches.cron_paused = False
    server.tick()


def by_a_log_that_cannot_be_written(server: SimServer) -> None:
    server.disk.faults["sync"] = errno.EIO
    server.connect().send("SET", "other", "1")


def by_a_log_that_fails_unexpectedly(server: SimServer) -> None:
    server.node.aof.feed.flush = None  # type: ignore[assignment, method-assign]
    server.connect().send("SET", "other", "1")


def by_a_load_that_failed(server: SimServer) -> None:
    server.engine.jobs.end(1)


@pytest.mark.parametrize(
    "way",
    [
        by_command,
        by_restart,
        by_signal,
        by_the_cron,
        by_a_log_that_cannot_be_written,
        pytest.param(by_a_log_that_fails_unexpectedly, marks=pytest.mark.plants_defect),
        by_a_load_that_failed,
    ],
)
def test_no_client_is_served_after_exit(way: Callable[[SimServer], None]) -> None:
    server = SimServer(SimDisk(), appendfsync="always", enable_debug_command="yes")
    engine = server.engine
    server("SET", "k", "before")
    waits = [server.connect() for _ in range(4)]
    waits[0].send("BLPOP", "list", 0.2)
    waits[1].send("WAIT", 1, 200)
    server("CLIENT", "PAUSE", 200, "WRITE")
    waits[2].send("SET", "k", "late")
    waits[3].raw(b"INCR k\r\nPING\r\n")
    engine.pause.reasons.clear()  # the pause is over, but this has not been noticed yet
    engine.refresh_all()
    way(server)
    assert engine.exit_status is not None
    ran: list[str] = []
    engine.cron_jobs.append(lambda: ran.append("cron"))
    late = server.connect()
    for client in (late, server.client, *waits):
        assert client.raw(b"SET k late\r\nRPUSH list x\r\nPING\r\n") == b""
    engine.unblocker.pause_lifted = True
    for _ in range(3):
        server.tick(1000)
    engine.run(server.node.replication.deliver, Received(1, b"SET k late\r\n"))
    assert [client.take() for client in (late, *waits)] == [b""] * 5
    assert engine.ks.dbs[0].data[b"k"] == b"before"
    assert b"list" not in engine.ks.dbs[0].data
    assert not ran


def test_pending_replies_are_sent_on_a_graceful_exit() -> None:
    server = SimServer(SimDisk())
    engine, other = server.engine, server.connect()
    engine.begin_batch()
    engine.feed(server.client.session, b"SET a 1\r\n")
    engine.feed(other.session, b"SET b 1\r\nSHUTDOWN\r\nSET c 1\r\n")
    engine.end_batch()
    assert engine.exit_status == 0
    assert set(engine.take_output()) == {server.client.session, other.session}
    assert server.client.take() == other.take() == b"+OK\r\n"
    again = SimServer(server.disk)
    assert again("EXISTS", "a", "b", "c") == 2


def test_first_exit_status_wins() -> None:
    server = SimServer(SimDisk())
    server.engine.jobs.end(1, send_replies=False)
    server.engine.jobs.end(0)
    assert server.engine.exit_status == 1


def test_second_signal_does_not_save_again() -> None:
    server = SimServer(SimDisk(), appendonly="no", save="1 1")
    by_signal(server)
    by_signal(server)
    assert server.log.count("DB saved on disk") == 1


def replicas() -> tuple[Group, Member, Member]:
    group = Group()
    primary, replica = group.pair()
    primary("SET", "a", "1")
    group.wait(1100)
    return group, primary, replica


@pytest.mark.parametrize("how", ["command", "signal", "error"])
def test_replica_sends_no_ack_after_exit(how: str) -> None:
    group, primary, replica = replicas()
    position = replica.position
    wire = group.wire(replica, primary)
    wire.held = True
    primary("SET", "a", "2")
    sent = wire.sent_up
    if how == "command":
        replica.client.send("SHUTDOWN", "NOSAVE")
    else:
        replica.batch(
            lambda: replica.engine.jobs.end(int(how == "error"), send_replies=how == "signal")
        )
    replica.deliver(Received(wire.link, encode_command([b"SET", b"a", b"2"])))
    replica.clock.advance(2000)
    replica.batch(replica.engine.cron)
    assert replica.position == position
    assert replica.engine.ks.dbs[0].data[b"a"] == b"1"
    assert wire.sent_up == sent
    primary.client.send("WAIT", 1, 10)
    group.wait(100)
    assert primary.client.replies() == [0]


def test_clients_never_see_an_empty_dataset_when_loading_fails() -> None:
    """Requests that are read in the loop iteration in which loading fails see no empty dataset."""
    server = SimServer(SimDisk())
    engine = server.engine
    loop = asyncio.SelectorEventLoop()
    statuses: list[int] = []

    def leave(status: int) -> None:
        statuses.append(status)
        loop.stop()

    shell = Server(server.node, engine.config, loop, lambda level, text: None, leave)
    ours, theirs = socket.socketpair()
    ours.setblocking(False)
    connection = Connection(ours, engine.connect(Address("a", "b")))
    connection.session.connection = connection
    shell.connections[connection.fd] = connection
    shell._poller.add(connection.fd)

    def fail() -> None:
        server.node.loader.set_loading(None)
        raise LoadError("damaged")

    server.node.loader.begin_loading = fail  # type: ignore[assignment, method-assign]
    theirs.sendall(encode_command([b"SET", b"lock", b"mine", b"NX"]))
    loop.call_soon(
        load_data, loop, shell, server.node, lambda level, text: None, lambda: statuses.append(-1)
    )
    loop.call_soon(shell._poller._mark, connection.fd, READABLE)
    loop.call_soon(shell._run_batch)
    loop.run_forever()
    assert statuses
    assert set(statuses) == {1}
    shell.close()
    assert theirs.recv(100) == b""
    theirs.close()
    loop.close()

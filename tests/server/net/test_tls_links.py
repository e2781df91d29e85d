"""TLS between nodes, with one driver at both ends: whom it admits, and what it carries."""

import socket
import ssl
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import trustme

from pyredis.base.interfaces.machine import (
    Accepted,
    Close,
    Connect,
    Hold,
    Lost,
    Received,
    Resume,
    Send,
)
from pyredis.server.net.listeners import listen_tcp
from pyredis.server.net.tls import TLSError
from tests.server.net.helpers import LOOPS, Bench
from tests.server.net.rig import HOST

OUTBOUND = 1
INBOUND = -1
BOTH_DIRECTIONS = pytest.mark.parametrize(
    ("sender", "receiver"), [(OUTBOUND, INBOUND), (INBOUND, OUTBOUND)]
)


@pytest.fixture
def bus(tls_files: dict[str, Path]) -> Iterator[Bench]:
    """A driver with the TLS settings of a cluster node whose clients need no certificate."""
    with closing(Bench(LOOPS["asyncio"](), tls_auth_clients="no", **tls_files)) as bench:
        bench.config.cluster_enabled = bench.config.tls_cluster = True
        bench.config.tls_port = bench.port
        bench.driver.tls.load()
        yield bench


def is_admitted(bus: Bench) -> bool:
    """Connect the driver to itself, and return whether it accepts the link."""
    [listener] = listen_tcp((HOST,), 0, backlog=1, tls=True)
    bus.driver.listen([listener])
    bus.driver.perform([Connect(OUTBOUND, *listener.sock.getsockname(), tls=True)])
    bus.run(lambda: any(event.link == INBOUND for event in bus.events))
    return any(isinstance(event, Accepted) for event in bus.events)


def received(bus: Bench, link: int) -> bytes:
    return b"".join(
        event.data for event in bus.events if isinstance(event, Received) and event.link == link
    )


def test_the_bus_demands_a_certificate_although_clients_need_none(
    bus: Bench, tls_files: dict[str, Path]
) -> None:
    anonymous = ssl.create_default_context(cafile=tls_files["tls_ca_cert_file"])
    anonymous.check_hostname = False
    bus.driver.tls.outgoing = anonymous
    assert not is_admitted(bus)


@pytest.mark.parametrize("is_trusted", [False, True])
def test_a_node_is_judged_by_the_client_certificate_that_it_loaded_last(
    bus: Bench, authority: trustme.CA, tmp_path: Path, is_trusted: bool
) -> None:
    signer = authority if is_trusted else trustme.CA()
    path = str(tmp_path / "client.pem")
    signer.issue_cert(HOST).private_key_and_cert_chain_pem.write_to_path(path)
    bus.config.set([("tls-client-cert-file", path), ("tls-client-key-file", path)])
    bus.driver.tls.load()
    assert is_admitted(bus) == is_trusted


@pytest.mark.parametrize("setting", ["tls-cert-file", "tls-client-cert-file", "tls-protocols"])
def test_a_failed_load_replaces_no_context(bus: Bench, setting: str) -> None:
    tls = bus.driver.tls
    before = (tls.for_clients, tls.for_bus, tls.outgoing)
    bus.config.set([(setting, "missing")])
    with pytest.raises(TLSError, match="missing"):
        tls.load()
    assert (tls.for_clients, tls.for_bus, tls.outgoing) == before


def test_tls_protocols_also_restricts_outgoing_links(bus: Bench) -> None:
    tls = bus.driver.tls
    bus.config.set([("tls-protocols", "TLSv1.2")])
    tls.load()
    older = tls.outgoing
    bus.config.set([("tls-protocols", "TLSv1.3")])
    tls.load()
    tls.outgoing = older
    assert not is_admitted(bus)


@pytest.mark.unix("Windows accepts a large write as a whole")
@BOTH_DIRECTIONS
def test_output_waits_each_time_that_the_receiver_holds_the_link(
    bus: Bench, sender: int, receiver: int
) -> None:
    assert is_admitted(bus)
    for fd in bus.driver.sockets():
        with socket.socket(fileno=socket.dup(fd)) as sock:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 17)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
    data = bytes(range(251)) * 4000
    for _ in range(2):
        bus.events.clear()
        bus.driver.perform([Hold(receiver), Send(sender, data), Send(sender, b"end")])
        bus.turns()
        assert not bus.events
        assert bus.driver.unsent_bytes(sender) > 1000
        bus.driver.perform([Resume(receiver)])
        bus.run(lambda: bus.events and bus.events[-1].data.endswith(b"end"))
        is_intact = received(bus, receiver) == data + b"end"
        assert is_intact
        assert bus.driver.unsent_bytes(sender) == 0


@BOTH_DIRECTIONS
def test_the_last_bytes_arrive_before_the_end_of_the_link(
    bus: Bench, sender: int, receiver: int
) -> None:
    assert is_admitted(bus)
    # This makes the sender read the rest of the handshake, so that closing causes no reset.
    bus.driver.perform([Send(receiver, b"hello")])
    bus.run(lambda: received(bus, sender))
    bus.driver.perform([Send(sender, b"farewell"), Close(sender)])
    bus.run(lambda: isinstance(bus.events[-1], Lost))
    assert received(bus, receiver) == b"farewell"


def test_an_aborted_link_is_lost_at_both_ends(bus: Bench) -> None:
    assert is_admitted(bus)
    bus.driver.abort_link(INBOUND, "too slow")
    assert bus.until(3) == Lost(INBOUND, "too slow")
    assert isinstance(bus.until(4), Lost)

"""Opening listening sockets: which failures are fatal, and what they leave behind."""

import socket
import stat

import pytest

from pyredis.server.net.listeners import ListenError, listen_tcp, listen_unix
from tests.server.net.rig import HOST, PATIENCE_S
from tests.support import free_port

FOREIGN_HOST = "192.0.2.1"
BACKLOG = 8


@pytest.mark.parametrize("tls", [False, True])
def test_an_optional_address_that_the_host_lacks_is_skipped(tls: bool) -> None:
    skipped: list[str] = []
    hosts = (f"-{FOREIGN_HOST}", HOST)
    [listener] = listen_tcp(hosts, 0, BACKLOG, tls=tls, on_skipped=skipped.append)
    with listener.sock as sock:
        assert (sock.getsockname()[0], sock.getblocking(), listener.tls) == (HOST, False, tls)
    [reason] = skipped
    assert FOREIGN_HOST in reason


@pytest.mark.parametrize("second_host", [FOREIGN_HOST, f"-{HOST}"], ids=["missing", "in use"])
def test_any_other_failure_is_fatal_and_frees_the_earlier_addresses(second_host: str) -> None:
    port = free_port()
    with pytest.raises(ListenError) as caught:
        listen_tcp((HOST, second_host), port, BACKLOG)
    socket.create_server((HOST, port)).close()
    assert caught.value.port == f"{port} (tcp)"


@pytest.mark.unix("SO_REUSEADDR has another meaning on Windows")
def test_a_port_can_be_opened_again_while_its_connections_linger() -> None:
    port = free_port()
    for _ in range(2):
        [listener] = listen_tcp((HOST,), port, BACKLOG)
        with listener.sock as sock, socket.create_connection((HOST, port), PATIENCE_S) as client:
            sock.settimeout(PATIENCE_S)
            sock.accept()[0].close()
            assert client.recv(1) == b""


@pytest.mark.unix("uses a Unix socket")
def test_a_unix_socket_replaces_its_predecessor_and_gets_its_own_mode(
    tmp_path_factory: pytest.TempPathFactory,
) -> None:
    path = tmp_path_factory.mktemp("s") / "s"
    for mode in (0o770, 0o600):
        with listen_unix(str(path), mode, BACKLOG).sock as sock:
            assert (stat.S_IMODE(path.stat().st_mode), sock.getblocking()) == (mode, False)

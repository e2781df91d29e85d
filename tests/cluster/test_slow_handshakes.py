"""A node whose TLS handshakes on the bus take more than half the node timeout still rejoins."""

import contextlib
import select
import socket
import socketserver
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme

from pyredis.local import HOST, free_cluster_port, wait_until
from pyredis.protocol.nodes import BUS_PORT_OFFSET, divide_slots, read_line
from tests.cluster.groups import nodes, settle
from tests.sentinel.groups import OURS, Process

NODE_TIMEOUT_MS = 4000
HANDSHAKE_S = 2.4


@contextlib.contextmanager
def relay(port: int, is_slow: threading.Event) -> Iterator[int]:
    """Yield a port that leads to ``port``. While ``is_slow`` is set, new connections start late."""

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            if is_slow.is_set():
                time.sleep(HANDSHAKE_S)
            with contextlib.suppress(OSError), socket.create_connection((HOST, port)) as target:
                other_end = {self.request: target, target: self.request}
                while True:
                    (source, *_), _, _ = select.select(list(other_end), [], [])
                    data = source.recv(65536)
                    if not data:
                        return
                    other_end[source].sendall(data)

    with socketserver.ThreadingTCPServer((HOST, 0), Handler) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def has_pongs(node: Process) -> bool:
    """Return whether a node has received a PONG since its start, and suspects no other node."""
    lines = map(read_line, node.call("CLUSTER", "NODES").decode().splitlines())
    is_healthy = all(line.is_linked and not line.flags & {"fail", "fail?"} for line in lines)
    return is_healthy and b"pong_received" in node.call("CLUSTER", "INFO")


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["", "ha-extensions all"])
def test_a_restarted_node_serves_although_handshakes_are_slow(tmp_path: Path, setting: str) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    authority.issue_cert(HOST).private_key_and_cert_chain_pem.write_to_path(tmp_path / "node.pem")
    lines = [
        setting,
        f"cluster-node-timeout {NODE_TIMEOUT_MS}",
        "tls-cluster yes",
        f"tls-ca-cert-file {tmp_path}/ca.pem",
        f"tls-cert-file {tmp_path}/node.pem",
        f"tls-key-file {tmp_path}/node.pem",
    ]
    is_slow = threading.Event()
    group: list[Process] = []
    with contextlib.ExitStack() as stack:
        for slots in divide_slots(3):
            port = free_cluster_port()
            bus_port = stack.enter_context(relay(port + BUS_PORT_OFFSET, is_slow))
            own = f"tls-port {port}", f"cluster-announce-bus-port {bus_port}"
            (node,) = stack.enter_context(nodes(tmp_path / str(port), [OURS], *lines, *own))
            node.call("CLUSTER", "ADDSLOTSRANGE", *slots)
            for other in group:
                other.call("CLUSTER", "MEET", HOST, port, bus_port)
            group.append(node)
        settle(group)

        first = group[0]
        first.stop()
        is_slow.set()
        first.start()
        wait_until(lambda: has_pongs(first), 30, "the links of the bus are open")
        wait_until(lambda: first("SET", "b", 1) == b"OK", 30, "the node accepts writes")

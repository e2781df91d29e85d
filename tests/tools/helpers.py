"""Helpers for the tests of the tools: empty cluster nodes, and the state of a healthy server."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import trustme

from pyredis import local
from pyredis.protocol.client.blocking import Target


@contextmanager
def nodes(
    program: local.Program, count: int, tls: Path | None = None
) -> Iterator[list[local.Member]]:
    """Start empty cluster nodes with a password; with TLS, valid only for the name localhost."""
    lines = ["cluster-enabled yes", "requirepass secret", "masterauth secret", 'save ""']
    lines += ["repl-diskless-sync-delay 0", "cluster-node-timeout 5000"]
    if program is local.PYREDIS:
        lines.append("startup-guard yes")  # it must not refuse the replicas of a new cluster
    login = Target(password="secret")
    if tls is not None:
        authority = trustme.CA()
        authority.cert_pem.write_to_path(tls / "ca.crt")
        authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(tls / "pem")
        lines += [f"tls-cert-file {tls}/pem", f"tls-key-file {tls}/pem", "tls-auth-clients no"]
        lines += [f"tls-ca-cert-file {tls}/ca.crt", "tls-cluster yes", "tls-replication yes"]
        lines += ["cluster-announce-hostname localhost", "port 0"]
        login = login._replace(tls=True, insecure=True)
    with ExitStack() as stack:
        found = []
        for _ in range(count):
            port = local.free_cluster_port()
            own = (*lines, f"tls-port {port}") if tls else tuple(lines)
            node = local.NodeSpec(program, port, directives=own, login=login)
            found.append(stack.enter_context(local.Member(node)))
        yield found


GB = 1 << 30
SOUND = {
    "appendonly": "yes",
    "save": "",
    "min-replicas-to-write": "1",
    "min-replicas-max-lag": "10",
    "tcp-keepalive": "60",
    "timeout": "0",
    "bind": "*",
    "protected-mode": "no",
    "cluster-require-full-coverage": "yes",
}
HEALTHY = {
    "maxmemory": 3 * GB,
    "maxmemory_policy": "noeviction",
    "total_system_memory": 4 * GB,
    "used_memory": GB,
    "used_memory_rss": GB,
    "maxclients": 1000,
    "connected_clients": 100,
}

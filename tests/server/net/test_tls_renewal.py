"""New TLS files affect no connection of a process, incoming or outgoing, until they are loaded."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme

from pyredis import local
from pyredis.local.ports import free_cluster_port
from pyredis.protocol.client.blocking import ClientError

pytestmark = pytest.mark.slow

EXTENSIONS = pytest.mark.parametrize("extensions", ["none", "all"])


def issue(folder: Path) -> None:
    """Write the certificate of a new CA, and a certificate that it has signed."""
    authority = trustme.CA()
    authority.cert_pem.write_to_path(folder / "ca")
    authority.issue_cert(local.HOST).private_key_and_cert_chain_pem.write_to_path(folder / "own")


def tls_directives(folder: Path) -> list[str]:
    return [
        f"tls-cert-file {folder}/own",
        f"tls-key-file {folder}/own",
        f"tls-ca-cert-file {folder}/ca",
        "tls-replication yes",
    ]


@contextlib.contextmanager
def server(
    folder: Path, *directives: str, program: local.Program = local.PYREDIS
) -> Iterator[local.LocalServer]:
    """Run a server with a TLS port for its peers, and a plain one for the test."""
    lines = [*tls_directives(folder), f"tls-port {free_cluster_port()}", *directives]
    options = [word for line in lines for word in f"--{line}".split()]
    with local.LocalServer(*options, "--repl-diskless-sync-delay", "0", program=program) as process:
        yield process


def tls_port(process: local.Process) -> int:
    return int(process.call("CONFIG", "GET", "tls-port")[1])


def reconnect(primary: local.Process, replica: local.Process) -> None:
    """Break the link, and wait until a write has crossed a new one."""
    primary.call("CLIENT", "KILL", "TYPE", "replica")
    count = b"%d" % primary.call("INCR", "count")
    local.wait_until(lambda: replica.is_ready() and replica.call("GET", "count") == count)


def renew_in_a_pair(folder: Path, *directives: str, program: local.Program = local.PYREDIS) -> None:
    issue(folder)
    with (
        server(folder, *directives, program=program) as primary,
        server(folder, *directives, program=program) as replica,
    ):
        replica.call("REPLICAOF", local.HOST, tls_port(primary))
        local.wait_until(lambda: replica.info()["master_link_status"] == "up")
        issue(folder)
        reconnect(primary, replica)

        replica.call("CONFIG", "SET", "tls-auth-clients", "no", "tls-port", local.free_port())
        reconnect(primary, replica)

        primary.call("CONFIG", "SET", "tls-cert-file", folder / "own")
        primary.call("CLIENT", "KILL", "TYPE", "replica")
        local.wait_until(lambda: "certificate" in replica.read_log())
        replica.call("CONFIG", "SET", "tls-cert-file", folder / "own")
        reconnect(primary, replica)


@EXTENSIONS
def test_a_replica_reconnects(tmp_path: Path, extensions: str) -> None:
    renew_in_a_pair(tmp_path, f"ha-extensions {extensions}")


@pytest.mark.needs("redis-server")
def test_a_replica_of_redis_does_the_same(tmp_path: Path) -> None:
    renew_in_a_pair(tmp_path, program=local.REDIS)


@EXTENSIONS
def test_cluster_nodes_meet_and_migrate(tmp_path: Path, extensions: str) -> None:
    issue(tmp_path)
    directives = "cluster-enabled yes", "tls-cluster yes", f"ha-extensions {extensions}"
    with server(tmp_path, *directives) as source, server(tmp_path, *directives) as target:
        (tmp_path / "ca").unlink()
        source.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        source.call("CLUSTER", "MEET", local.HOST, tls_port(target))
        local.wait_until(
            lambda: all(b"state:ok" in each.call("CLUSTER", "INFO") for each in (source, target))
        )
        source.call("SET", "key", 1)
        slot = source.call("CLUSTER", "KEYSLOT", "key")
        target.call("CLUSTER", "SETSLOT", slot, "IMPORTING", source.call("CLUSTER", "MYID"))
        source.call("MIGRATE", local.HOST, tls_port(target), "key", 0, 20_000)
        assert target.call("DBSIZE") == 1


@EXTENSIONS
def test_a_raft_group_keeps_serving(tmp_path: Path, extensions: str) -> None:
    def is_written(member: local.Process) -> bool:
        with contextlib.suppress(ClientError):
            return bool(member.call("INCR", "count"))
        return False

    issue(tmp_path)
    ports = [local.free_port() for _ in range(3)]
    shared = (
        "raft-nodes " + " ".join(f"{local.HOST}:{port}" for port in ports),
        f"ha-extensions {extensions}",
    )
    with contextlib.ExitStack() as stack:
        members = [
            stack.enter_context(server(tmp_path, *shared, f"tls-port {port}")) for port in ports
        ]
        local.wait_until(lambda: any(map(is_written, members)), 60)
        issue(tmp_path)
        for member, port in zip(members, ports, strict=True):
            member.call("CLIENT", "KILL", "LADDR", f"{local.HOST}:{port}")
        local.wait_until(lambda: any(map(is_written, members)), 60)

"""A Sentinel group and a cluster of real processes, under any combination of settings.

Both offer the same operations. Failure detection is slow except during ``failover``, so a busy
machine cannot cause a failover that the test did not ask for. They do not use the layouts of
``pyredis.local``, which list all members in advance: discovery must work under each setting, too.
"""

import contextlib
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final

import redis
import trustme

from pyredis import local
from pyredis.local import (
    HOST,
    PYREDIS,
    PYREDIS_SENTINEL,
    NodeSpec,
    Program,
    free_cluster_port,
    free_port,
)
from pyredis.local.cluster import is_served
from pyredis.protocol.client.blocking import Target
from pyredis.protocol.nodes import divide_slots
from tests.cluster.groups import settle
from tests.sentinel.groups import NAME, Process, until
from tests.support import ROOT, ReplyError

SECRET: Final = "s3cret"
PATIENT_MS: Final = 60_000
HASTY_MS: Final = 1000
LIMIT_S: Final = 60

# The permissions that Redis' ACL documentation lists, and three more for a planned switch.
REPLICA_RIGHTS: Final = "+psync +replconf +ping"
SENTINEL_RIGHTS: Final = (
    "allchannels +multi +slaveof +ping +exec +subscribe +config|rewrite +role +publish +info "
    "+client|setname +client|kill +script|kill +failover +client|pause +client|unpause"
)
APPLICATION_RIGHTS: Final = "~app:* +@read +@write +@connection +cluster|slots +cluster|shards"


class Settings:
    """The directives and client options that enable a combination of features under test."""

    def __init__(self, names: Iterable[str], folder: Path) -> None:
        self.names = frozenset(names)
        self.host = "localhost" if "host names" in self else HOST
        self.password = SECRET if "password" in self or "ACL" in self else ""
        self.ca, self.cert = str(folder / "ca.pem"), str(folder / "cert.pem")
        if "TLS" in self:
            authority = trustme.CA()
            authority.cert_pem.write_to_path(self.ca)
            leaf = authority.issue_cert("localhost", HOST)
            leaf.private_key_and_cert_chain_pem.write_to_path(self.cert)

    def __contains__(self, name: str) -> bool:
        return name in self.names

    def listener(self, port: int) -> Iterator[str]:
        """The configuration directives that apply to every kind of server."""
        if self.password:
            yield f"requirepass {SECRET}"
        if "TLS" in self:
            yield from ("port 0", f"tls-port {port}", "tls-replication yes")
            yield from (f"tls-cert-file {self.cert}", f"tls-key-file {self.cert}")
            yield f"tls-ca-cert-file {self.ca}"

    def data_node(self, port: int) -> Iterator[str]:
        """Directives for a node with data."""
        yield from self.listener(port)
        yield from ("repl-diskless-sync-delay 0", "enable-debug-command yes")
        yield from ("appendonly yes", 'save ""') if "AOF" in self else ("save 3600 1",)
        if "maxmemory" in self:
            yield from ("maxmemory 200mb", "maxmemory-policy allkeys-lru")
        if "ACL" in self:
            yield f"user replica on >{SECRET}-r {REPLICA_RIGHTS}"
            yield f"user sentinel on >{SECRET}-s {SENTINEL_RIGHTS}"
            yield f"user app on >{SECRET}-a {APPLICATION_RIGHTS}"
            yield from ("masteruser replica", f"masterauth {SECRET}-r")
        elif self.password:
            yield f"masterauth {SECRET}"

    def operator(self, port: int) -> Target:
        """Connection options of an operator with all permissions."""
        files = (self.ca, self.cert, self.cert) if "TLS" in self else ("", "", "")
        return Target(HOST, port, "", "", self.password, "TLS" in self, *files)

    def node(self, program: Program, port: int, lines: Iterable[str]) -> NodeSpec:
        """Describe a process with these directives, to be reached as the operator."""
        return NodeSpec(program, port, HOST, tuple(lines), self.operator(port))

    def client_options(self, *, application: bool = True) -> dict[str, Any]:
        """Keyword arguments for redis-py."""
        options: dict[str, Any] = {"password": self.password or None, "socket_timeout": LIMIT_S}
        if application and "ACL" in self:
            options |= {"username": "app", "password": f"{SECRET}-a"}
        if "TLS" in self:
            options |= {"ssl": True, "ssl_ca_certs": self.ca, "ssl_certfile": self.cert}
        return options


class Server(Process):
    """A process that is reached with the operator's credentials."""

    def ok(self, *argv: Any) -> Any:
        """Return the reply to a command that must succeed."""
        reply = self(*argv)
        assert not isinstance(reply, ReplyError), (self, argv, reply)
        return reply

    @property
    def is_primary(self) -> bool:
        return self.can_answer and self("ROLE")[0] == b"master"


class Deployment(local.LocalGroup):
    """Operations on one primary and its replica; subclasses add what supervises them."""

    member_type = Server

    def __init__(self, settings: Settings, nodes: Iterable[NodeSpec], folder: Path) -> None:
        """Prepare the processes. The first and the last data node are the pair."""
        super().__init__(nodes, folder)
        self.settings, self.pair = settings, (self.servers[0], self.servers[-1])

    def start(self) -> None:
        for each in self.members:
            each.launch()
        for each in self.members:
            each.wait_until_ready()
        self.form()
        self.wait_until_stable()

    def form(self) -> None:
        """Introduce the servers to each other, unless their configuration files do."""

    def client(self) -> Any:
        """Return a new redis-py client with the application's credentials."""
        raise NotImplementedError

    def detect_failures_after(self, timeout_ms: int) -> None:
        """Set the failure detector's timeout on all running servers."""
        raise NotImplementedError

    def request_switch(self, replica: Server) -> None:
        """Ask for a planned switch to ``replica``."""
        raise NotImplementedError

    def roles(self) -> tuple[Server, Server]:
        """Return the primary and the replica of the pair."""
        one, other = self.pair
        return (one, other) if one.is_primary else (other, one)

    def wait_until_stable(self) -> None:
        """Return when the replica has the same data as the primary."""

        def the_replica_is_in_sync() -> bool:
            primary, replica = self.roles()
            offset = primary("ROLE")[1]
            role = replica("ROLE")
            return role[0] == b"slave" and role[3] == b"connected" and role[4] >= offset

        until(the_replica_is_in_sync, LIMIT_S)
        assert len({each.ok("DEBUG", "DIGEST") for each in self.pair}) == 1

    # Operations

    def failover(self) -> None:
        primary, replica = self.roles()
        primary.kill()
        self.detect_failures_after(HASTY_MS)
        until(lambda: replica.is_primary, LIMIT_S, "the replica is promoted")
        self.detect_failures_after(PATIENT_MS)
        primary.start()

    def planned_switch(self) -> None:
        primary, replica = self.roles()
        self.request_switch(replica)
        until(lambda: replica.is_primary and not primary.is_primary, LIMIT_S, "the roles swap")

    def restart(self) -> None:
        """Stop both nodes and start them again: the data have to come from the files."""
        primary, replica = self.roles()
        assert (replica.stop(), primary.stop()) == (0, 0)
        replica.launch()
        primary.start()
        replica.wait_until_ready()

    def full_sync(self) -> None:
        primary = self.roles()[0]
        before = int(primary.info("stats")["sync_full"])
        primary.ok("DEBUG", "CHANGE-REPL-ID")
        primary.ok("CLIENT", "KILL", "TYPE", "replica")
        until(lambda: int(primary.info("stats")["sync_full"]) > before, LIMIT_S, "a full sync")

    def backup(self) -> None:
        """Back the primary up, restore the backup into a new node, and compare the data."""
        snapshot = self._create_backup() / "dump.rdb"
        assert self._restored_digest(snapshot) == self.roles()[0].ok("DEBUG", "DIGEST")

    def _restored_digest(self, snapshot: Path) -> bytes:
        settings, port = self.settings, free_port()
        restored = Server(settings.node(PYREDIS, port, settings.data_node(port)))
        with contextlib.closing(restored):
            name = "appendonly.aof" if "AOF" in settings else "dump.rdb"
            shutil.copy(snapshot, restored.folder / name)
            restored.start()
            return restored.ok("DEBUG", "DIGEST")

    def _create_backup(self) -> Path:
        backup, host, port = self.folder / "backup", self.settings.host, self.roles()[0].port
        _backup_tool(backup, "--host", host, "--port", port, *self._login())
        return backup

    def _login(self) -> list[object]:
        settings = self.settings
        login: list[object] = ["--pass", SECRET] if settings.password else []
        if "TLS" in settings:
            login += ["--tls", "--cacert", settings.ca, "--cert", settings.cert]
        return login


def _backup_tool(*arguments: object) -> None:
    command = [sys.executable, "-c", "from pyredis.tools.cli import main; raise SystemExit(main())"]
    command += ["backup", *map(str, arguments)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=LIMIT_S, cwd=ROOT)
    assert done.returncode == 0, done.stdout + done.stderr


class SentinelGroup(Deployment):
    """A primary, a replica, and two Sentinels that both have to vote."""

    def __init__(self, settings: Settings, folder: Path) -> None:
        first, second = free_port(), free_port()
        named = [f"replica-announce-ip {settings.host}"] if "host names" in settings else []
        nodes = [
            settings.node(PYREDIS, port, [*settings.data_node(port), *named, *lines])
            for port, lines in ((first, []), (second, [f"replicaof {settings.host} {first}"]))
        ]
        for port in (free_port(), free_port()):
            lines = self._sentinel(settings, port, first, second)
            nodes.append(settings.node(PYREDIS_SENTINEL, port, lines)._replace(is_sentinel=True))
        super().__init__(settings, nodes, folder)

    @staticmethod
    def _sentinel(
        settings: Settings, port: int, primary_port: int, replica_port: int
    ) -> Iterator[str]:
        yield from settings.listener(port)
        if "host names" in settings:
            yield from ("sentinel resolve-hostnames yes", "sentinel announce-hostnames yes")
            yield f"sentinel announce-ip {settings.host}"
        yield f"sentinel monitor {NAME} {settings.host} {primary_port} 2"
        yield f"sentinel known-replica {NAME} {settings.host} {replica_port}"
        yield f"sentinel down-after-milliseconds {NAME} {PATIENT_MS}"
        yield f"sentinel failover-timeout {NAME} 5000"  # A split vote costs twice this time.
        if "ACL" in settings:
            yield f"sentinel auth-user {NAME} sentinel"
            yield f"sentinel auth-pass {NAME} {SECRET}-s"
        elif settings.password:
            yield f"sentinel auth-pass {NAME} {SECRET}"

    def form(self) -> None:
        for each in self.sentinels:
            each.ok("SENTINEL", "DEBUG", "INFO-PERIOD", 100, "PUBLISH-PERIOD", 100)

    def client(self) -> Any:
        sentinel = redis.Sentinel(
            [(self.settings.host, each.port) for each in self.sentinels],
            sentinel_kwargs=self.settings.client_options(application=False),
        )
        return sentinel.master_for(NAME, **self.settings.client_options())

    def detect_failures_after(self, timeout_ms: int) -> None:
        for each in self.sentinels:
            each.ok("SENTINEL", "SET", NAME, "down-after-milliseconds", timeout_ms)

    def request_switch(self, replica: Server) -> None:
        # With our short INFO period, a replica that was busy for 0.3 s is briefly not eligible.
        def the_sentinel_accepts() -> bool:
            reply = self.sentinels[0]("SENTINEL", "FAILOVER", NAME, "COORDINATED")
            assert reply == b"OK" or reply.startswith(b"NOGOODSLAVE"), reply
            return reply == b"OK"

        until(the_sentinel_accepts, LIMIT_S)

    def wait_until_stable(self) -> None:
        super().wait_until_stable()

        def sees_all(sentinel: Server) -> bool:
            (primary,), replicas, peers = (
                [dict(zip(each[::2], each[1::2], strict=True)) for each in sentinel.ok(*request)]
                for request in (
                    ("SENTINEL", "MASTERS"),
                    ("SENTINEL", "REPLICAS", NAME),
                    ("SENTINEL", "SENTINELS", NAME),
                )
            )
            flags = [each[b"flags"] for each in (primary, *replicas, *peers)]
            return (
                flags == [b"master", b"slave", b"sentinel"]
                and int(primary[b"port"]) == self.roles()[0].port
                and replicas[0][b"master-link-status"] == b"ok"
            )

        until(lambda: all(map(sees_all, self.sentinels)), LIMIT_S, "the Sentinels see all")


class Cluster(Deployment):
    """A cluster of three primaries. The first has a replica, and takes part in every migration."""

    def __init__(self, settings: Settings, folder: Path) -> None:
        lines = ["cluster-enabled yes", f"cluster-node-timeout {PATIENT_MS}"]
        if "TLS" in settings:
            lines.append("tls-cluster yes")
        if "host names" in settings:
            lines.append(f"cluster-announce-hostname {settings.host}")
            lines.append("cluster-preferred-endpoint-type hostname")
        ports = [free_cluster_port() for _ in range(4)]
        nodes = [
            settings.node(PYREDIS, port, [*settings.data_node(port), *lines]) for port in ports
        ]
        super().__init__(settings, nodes, folder)
        self.other = self.servers[1]

    def form(self) -> None:
        for epoch, (node, slots) in enumerate(zip(self.servers, divide_slots(3), strict=False), 1):
            node.ok("CLUSTER", "ADDSLOTSRANGE", *slots)
            node.ok("CLUSTER", "SET-CONFIG-EPOCH", epoch)
        for at, node in enumerate(self.servers):
            for other in self.servers[:at]:
                node.ok("CLUSTER", "MEET", HOST, other.port)
        settle(self.servers)
        self.pair[1].ok("CLUSTER", "REPLICATE", self.pair[0].ok("CLUSTER", "MYID"))

    def client(self) -> Any:
        options = self.settings.client_options()
        return redis.RedisCluster(self.settings.host, self.other.port, **options)

    def detect_failures_after(self, timeout_ms: int) -> None:
        for each in self.servers:
            if each.can_answer:
                each.ok("CONFIG", "SET", "cluster-node-timeout", timeout_ms)

    def request_switch(self, replica: Server) -> None:
        replica.ok("CLUSTER", "FAILOVER")

    def failover(self) -> None:
        super().failover()
        # For two node timeouts, a voter refuses to replace the same primary again. That would
        # prevent the next planned switch, but a restart makes the voter forget it.
        for voter in self.servers[1:-1]:
            assert voter.stop() == 0
            voter.start()

    def wait_until_stable(self) -> None:
        settle(self.servers)
        super().wait_until_stable()
        assert all(map(is_served, self.servers))

    def backup(self) -> None:
        """Back all shards up, restore each into a new node, and compare the data."""
        snapshots = self._create_backup().glob("*.rdb")
        digests = {each.ok("DEBUG", "DIGEST") for each in self.servers}
        assert {*map(self._restored_digest, snapshots)} == digests

    def reshard(self) -> None:
        """Move the slot of the large values key by key, with the commands of redis-cli."""
        primary = self.roles()[0]
        slot = primary.ok("CLUSTER", "KEYSLOT", "{b}")
        keys = primary.ok("CLUSTER", "COUNTKEYSINSLOT", slot)
        assert keys
        for source, target in ((primary, self.other), (self.other, primary)):
            self._move_by_keys(slot, source, target)
            self.wait_until_stable()
            assert target.ok("CLUSTER", "COUNTKEYSINSLOT", slot) == keys
            assert b"MOVED" in source("GET", "{b}")

    def _move_by_keys(self, slot: int, source: Server, target: Server) -> None:
        source_id, target_id = source.ok("CLUSTER", "MYID"), target.ok("CLUSTER", "MYID")
        target.ok("CLUSTER", "SETSLOT", slot, "IMPORTING", source_id)
        source.ok("CLUSTER", "SETSLOT", slot, "MIGRATING", target_id)
        login = ("AUTH", SECRET) if self.settings.password else ()
        destination = (self.settings.host, target.port, "", 0, PATIENT_MS)
        while keys := source.ok("CLUSTER", "GETKEYSINSLOT", slot, 10):
            source.ok("MIGRATE", *destination, *login, "KEYS", *keys)
        for node in (target, source):
            node.ok("CLUSTER", "SETSLOT", slot, "NODE", target_id)

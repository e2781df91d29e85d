"""Real Redis as a site: a proxy breaks connections, and signals stop and kill processes.

Nothing here uses ``pyredis.testing``.
"""

import contextlib
import socket
import threading
import time
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from compat.bugs.program import Site
from compat.environments import new_server, redis_server
from pyredis import local
from pyredis.protocol.requests import RequestReader

_READ_BYTES: Final = 1 << 16
_MORE: Final = getattr(socket, "MSG_MORE", 0)  # only on Linux
_ENDS_OF_MULTI: Final = (b"EXEC", b"DISCARD")
_RESTARTS: Final = (["restart"], ["empty-restart"])


class PlannedFault(NamedTuple):
    """A fault, by its name in the fault search, at the ``nth`` command of a name."""

    fault: str
    command: str
    nth: int = 1


class _Proxy:
    """A TCP proxy that applies one fault. To it, a transaction is one command, EXEC.

    For a lost write, the server crashes after a reply, and returns with the
    data that it had before the request or the pipeline. In its outage, it closes each connection
    that sends anything, until ``is_reachable`` is set again.
    """

    def __init__(self, site: RedisServer) -> None:
        self.socket = socket.create_server((local.HOST, 0))
        self.planned_fault: PlannedFault | None = None  # until the fault fires
        self.commands: list[str] = []  # the names of those that it has seen
        self.missed_scripts: set[bytes] = set()  # the digests that have got NOSCRIPT
        self.is_reachable = True
        self._is_bypassed = False
        self._site = site
        self._lock = threading.Lock()
        threading.Thread(target=self._accept, daemon=True).start()

    @contextlib.contextmanager
    def bypassed(self) -> Iterator[None]:
        """Neither count nor disturb the commands of a ``with`` block."""
        self.is_reachable = True
        self._is_bypassed = True
        try:
            yield
        finally:
            self._is_bypassed = False

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client = self.socket.accept()[0]
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        faults: list[str] = []
        reader = RequestReader()
        is_queued = False
        with (
            contextlib.suppress(OSError),
            client,
            socket.create_connection(self._site.server.address) as server,
        ):
            for each in (client, server):
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._reply, args=(server, client, faults), daemon=True).start()
            while (data := client.recv(_READ_BYTES)) and self.is_reachable:
                reader.receive(data)
                end = 0  # of the previous command in ``data``
                for argv in iter(reader.next, None):
                    name = argv[0].upper()
                    is_queued = name == b"MULTI" or (is_queued and name not in _ENDS_OF_MULTI)
                    if not is_queued and (fault := self._fault_for(argv)):
                        self._prepare(fault, argv)
                        faults.append(fault)
                    if faults in (["dropped-connection"], ["outage"]):
                        server.sendall(data[:end])  # the start of a pipeline has arrived
                        server.shutdown(socket.SHUT_RDWR)
                        return
                    end = len(data) - reader.unfinished_bytes
                    if faults in _RESTARTS:
                        # The server restarts before the rest of a pipeline arrives.
                        data = data[:end]
                        break
                server.sendall(data)
            server.shutdown(socket.SHUT_RDWR)

    def _prepare(self, fault: str, argv: list[bytes]) -> None:
        """Do what a fault needs before its command is passed on."""
        if fault == "lost-write":
            self._site.server.call("SAVE")
        elif fault == "outage":
            self.is_reachable = False
        # To lose a script again that the client has just had to load would be a second fault.
        elif fault == "script-flush" and argv[1] not in self.missed_scripts:
            self._site.server.call("SCRIPT", "FLUSH")

    def _reply(self, server: socket.socket, client: socket.socket, faults: list[str]) -> None:
        process = self._site.server.popen
        with contextlib.suppress(OSError):
            while (data := server.recv(_READ_BYTES)) and faults != ["lost-reply"]:
                if faults == ["empty-restart"]:
                    self._site.server.call("FLUSHALL")
                if faults in _RESTARTS:
                    self._site.restart()
                if faults == ["lost-write"]:
                    faults.clear()
                    self._site.lose_unsaved_writes()
                if faults != ["late-reply"]:
                    # After a crash, the reply and the end of the connection go in one packet.
                    # Otherwise chance would decide whether the client's pool notices the end.
                    has_crashed = process.returncode is not None
                    client.sendall(data, _MORE if has_crashed else 0)
        with contextlib.suppress(OSError):
            client.shutdown(socket.SHUT_RDWR)

    def _fault_for(self, argv: list[bytes]) -> str | None:
        with self._lock:
            if self._is_bypassed:
                return None
            name = argv[0].decode().upper()
            if name == "EVALSHA" and self._site.server.call("SCRIPT", "EXISTS", argv[1]) == [0]:
                self.missed_scripts.add(argv[1])
                return None
            self.commands.append(name)
            if self.planned_fault is None or name != self.planned_fault.command:
                return None
            fault, command, nth = self.planned_fault
            self.planned_fault = PlannedFault(fault, command, nth - 1) if nth > 1 else None
            return None if self.planned_fault else fault


class RedisServer(Site):
    """One Redis behind the proxy."""

    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        self.server = cleanup.enter_context(new_server((redis_server(),)))
        self.proxy = _Proxy(self)
        cleanup.enter_context(self.proxy.socket)
        super().__init__(f"redis://{local.HOST}:{self.proxy.socket.getsockname()[1]}")

    @contextlib.contextmanager
    def fresh(self) -> Iterator[Site]:
        """Yield the site without data or scripts. Raises RuntimeError if a fault never fires."""
        self.server.call("FLUSHALL")
        self.server.call("SCRIPT", "FLUSH")
        self.proxy.commands.clear()
        self.proxy.missed_scripts.clear()
        yield self
        if self.proxy.planned_fault is not None:
            raise RuntimeError(f"the proxy has missed {self.proxy.planned_fault}")

    def lose_reply(self, command: str) -> None:
        self.proxy.planned_fault = PlannedFault("lost-reply", command)

    def drop_before(self, command: str) -> None:
        self.proxy.planned_fault = PlannedFault("dropped-connection", command)

    def restart(self) -> None:
        self.server.call("SAVE")
        self.server.kill()
        self.server.start()

    def lose_unsaved_writes(self) -> None:
        """Crash and start again, if the data has changed since the last SAVE."""
        if b"rdb_changes_since_last_save:0" not in self.server.call("INFO", "persistence"):
            self.server.kill()
            self.server.start()

    def hang(self) -> contextlib.AbstractContextManager[object]:
        return self.server.paused()

    def stall(self, seconds: float) -> None:
        time.sleep(seconds)


class RedisSentinels(Site):
    """A primary, two replicas and three Sentinels of Redis."""

    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        path = redis_server()
        group = local.LocalSentinelGroup([(path,)] * 3, [(path,)] * 3, down_after_ms=2000)
        for each in group.sentinels:
            each.command = [*each.command, "--sentinel"]
        self._group = cleanup.enter_context(group)
        super().__init__("sentinel://" + ",".join(each.node.endpoint for each in group.sentinels))

    @contextlib.contextmanager
    def fresh(self) -> Iterator[Site]:
        """Yield the site without data, and repair the group afterwards."""
        group = self._group
        group.primary().call("FLUSHALL")
        local.wait_until(
            lambda: not any(each.call("DBSIZE") for each in group.servers), 30, "all are empty"
        )
        yield self
        self._set_password("")
        for each in group.servers:
            if not each.is_up:
                each.start()
                each.call("REPLICAOF", *group.primary().address)
        group.wait_until_stable()

    def _set_password(self, password: str) -> None:
        for each in self._group.servers:
            if each.is_up:
                each.call("CONFIG", "SET", "masterauth", password)

    def stop_replication(self) -> None:
        # A stopped replica would find the writes in its socket. These cannot log in again.
        self._set_password("wrong")
        self._group.primary().call("CLIENT", "KILL", "TYPE", "replica")

    def fail_over(self) -> None:
        old = self._group.primary()
        old.kill()
        self._set_password("")
        self._group.wait_for_failover(old)


class RedisCluster(Site):
    """Three primaries of Redis."""

    def __init__(self, cleanup: contextlib.ExitStack) -> None:
        self._cluster = cleanup.enter_context(local.LocalCluster([[(redis_server(),)]] * 3))
        super().__init__(f"cluster://{self._cluster.members[0].node.endpoint}")

    @contextlib.contextmanager
    def fresh(self) -> Iterator[Site]:
        """Yield the site without data."""
        for each in self._cluster.members:
            each.call("FLUSHALL")
        yield self
        self._cluster.wait_until_stable()

    def move_slot(self, key: str) -> None:
        nodes: list[Any] = self._cluster.members
        slot = nodes[0].call("CLUSTER", "KEYSLOT", key)
        source = next(each for each in nodes if each.call("CLUSTER", "COUNTKEYSINSLOT", slot))
        target = next(each for each in nodes if each is not source)
        source_id, target_id = (each.call("CLUSTER", "MYID") for each in (source, target))
        target.call("CLUSTER", "SETSLOT", slot, "IMPORTING", source_id)
        source.call("CLUSTER", "SETSLOT", slot, "MIGRATING", target_id)
        source.call("MIGRATE", *target.address, key, 0, 5000)
        for each in (target, source):
            each.call("CLUSTER", "SETSLOT", slot, "NODE", target_id)

"""The process of a data node: loading in slices, log role, OOM score and garbage collector."""

import gc
from typing import ClassVar

from pyredis.config.config import Config, ConfigError
from pyredis.node.node import DataNode
from pyredis.server.assembly import DataKind, NodeKind
from pyredis.server.net.startup import load_data
from pyredis.server.process.locks import DataLocks
from pyredis.server.process.log import Log
from pyredis.server.process.process import OomScore, Supervisor
from pyredis.server.program import Program


class DataServer(Program):
    """The server process that holds a dataset, as a primary or a replica."""

    kind: ClassVar[type[NodeKind[DataNode]]] = DataKind

    node: DataNode

    def __init__(
        self, config: Config, path: str | None, log: Log, supervisor: Supervisor, home: str
    ) -> None:
        self._locks = DataLocks(config)
        super().__init__(config, path, log, supervisor, home)
        self.node.saver.locks = self._locks
        # A client may start the next server as soon as it sees its connection close.
        self.engine.jobs.on_exit.append(self._locks.finish)

    @classmethod
    def letter(cls, config: Config) -> str:
        """Return the role letter for log lines: M for a primary, S for a replica."""
        return "M" if config.replicaof is None else "S"

    def prepare(self) -> None:
        """Follow the node's role in the log and the OOM score, and tune the garbage collector."""
        node = self.node
        self.log("notice", "Server initialized")
        node.replication.on_role_change.append(self._on_role)
        node.aof.errors.on_writes_stuck = self._withhold_replies
        if self.engine.role != "master":
            self._on_role()
        _tame_garbage_collector()
        node.memory.begin()

    def begin(self) -> None:
        """Start loading the dataset; ``ready`` is called when that is done."""
        load_data(self.loop, self.server, self.node, self.log, self.ready)

    def ready(self) -> None:
        """Announce readiness and start the node, once the dataset is loaded."""
        for kind in self.server.ports.kinds():
            self.log("notice", f"Ready to accept connections {kind}")
        if self.node.acl.open:
            self.log("warning", _warning_without_password(self.config))
        super().ready()
        self.server.batch(self.node.start)

    def drop_temporary(self) -> None:
        """Remove the temporary file of a snapshot that is being written."""
        self.node.saver.drop_temporary()

    def _open(self) -> bool:
        """Open the ports, and lock the data files. Log and return False on failure."""
        if not super()._open():
            return False
        try:
            self._locks.choose_names(self.log)
            self._locks.follow()
        except ConfigError as error:
            self.log("warning", str(error))
            return False
        return True

    def _on_child(self, title: str) -> None:
        self._locks.release()
        super()._on_child(title)

    def _withhold_replies(self) -> None:
        """Disconnect the clients of this batch, whose writes the AOF could not take."""
        engine = self.engine
        for session in filter(None, [*engine.with_output, engine.running]):
            if session.out and not session.is_node:
                engine.close(session, "now")

    def _is_primary(self) -> bool:
        return self.engine.role == "master"

    def _on_role(self) -> None:
        is_primary = self._is_primary()
        self.log.role = "M" if is_primary else "S"
        self.oom_score.apply(OomScore.PRIMARY if is_primary else OomScore.REPLICA)


def _warning_without_password(config: Config) -> str:
    """Return Redis' warning about who may connect to a server that needs no password."""
    warning = "WARNING: Redis does not require authentication"
    if config.protected_mode:
        clients = "any local client"
    elif any(address.lstrip("-") in ("*", "0.0.0.0", "::", "::*") for address in config.bind):
        warning += " and is not protected by network restrictions"
        clients = "any IP address on any network interface"
    else:
        clients = "any IP address on the configured network interface"
    return f"{warning}. Redis will accept connections from {clients}."


def _tame_garbage_collector() -> None:
    """Tune the cyclic garbage collector so that it does not stall clients.

    Values contain no reference cycles, so reference counting frees them. A full collection would
    walk every container in the dataset. Objects created at startup are therefore frozen, and the
    oldest generation is practically never collected. The other generations are kept small, because
    clients and each fork wait for their collection.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(5_000, 2, 1 << 30)

"""The process of a data node (a primary or replica): its composition root.

This module creates the components, wires them together and attaches them to the event loop. The
process exits when the loop ends.
"""

from __future__ import annotations

import gc
import os
from collections.abc import Callable, Iterable

from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.config.file import DiskFiles, rewrite_file
from pyredis.net.startup import load_data
from pyredis.node.node import DataNode
from pyredis.process import title as proctitle
from pyredis.process.children import ForkedChildren
from pyredis.process.disk import WorkingDirectory
from pyredis.process.process import OomScore
from pyredis.programs.program import Program
from pyredis.specs.registry import Table


class DataServer(Program):
    """The server process that holds a dataset, as a primary or a replica."""

    node: DataNode

    @classmethod
    def letter(cls, config: Config) -> str:
        """Return the role letter for log lines: M for a primary, S for a replica."""
        return "M" if config.replicaof is None else "S"

    @staticmethod
    def table(renamed: Iterable[tuple[str, str]] = ()) -> Table:
        """Return the command table of a data node, with ``rename-command`` applied."""
        return command_table(renamed)

    def make_node(self) -> DataNode:
        """Create the data node's components around the engine."""
        return DataNode(self.engine)

    def use_config_file(self, path: str) -> None:
        """Let CONFIG REWRITE write this file."""
        self.engine.config_path = path
        self.engine.rewrite_config = lambda everything=False: rewrite_file(
            path,
            self.config,
            DiskFiles(),
            users=self.node.acl.config_lines,
            everything=everything,
        )

    def connect(self) -> None:
        """Connect the node to the file system and to ``fork``, and set its initial role."""
        node, config = self.node, self.config
        self.log("notice", "Server initialized")
        node.child.connect(
            ForkedChildren(
                self.log, self._on_child, self._watch, lambda: config.hide_user_data_from_log
            )
        )
        node.saver.connect(WorkingDirectory())
        node.aof.connect(WorkingDirectory())
        node.replication.on_role = self._on_role
        if config.replicaof is not None:
            node.replication.begin_as_replica(*config.replicaof)
        _tame_garbage_collector()
        node.memory.begin()

    def begin(self) -> None:
        """Start loading the dataset; ``ready`` is called when that is done."""
        load_data(self.loop, self.server, self.node, self.log, self.ready)

    def ready(self) -> None:
        """Announce readiness and start replication, once the dataset is loaded."""
        for kind in self.server.listens_by():
            self.log("notice", f"Ready to accept connections {kind}")
        super().ready()
        self.node.replication.begin()
        self.server.wake()

    def drop_temporary(self) -> None:
        """Remove the temporary file of a snapshot that is being written."""
        self.node.saver.drop_temporary()

    def _watch(self, fd: int, on_readable: Callable[[], None] | None) -> None:
        if on_readable is None:
            self.loop.remove_reader(fd)
        else:
            self.loop.add_reader(fd, self.server.batch, on_readable)

    def _on_child(self, title: str) -> None:
        """Set up a forked child: close inherited sockets; set its log role, title and OOM score."""
        for fd in self.server.sockets():
            os.close(fd)
        self.log.role = "C"
        proctitle.show(title)
        self.oom_score.apply(OomScore.CHILD)

    def _on_role(self) -> None:
        is_primary = self.engine.role == "master"
        self.log.role = "M" if is_primary else "S"
        self.oom_score.apply(OomScore.PRIMARY if is_primary else OomScore.REPLICA)


def _tame_garbage_collector() -> None:
    """Tune the cyclic garbage collector so that it does not stall clients.

    Values contain no reference cycles, so reference counting frees them. A full collection would
    walk every container in the dataset. Objects created at startup are therefore frozen, and the
    oldest generation is practically never collected. The middle generation is kept small, because
    clients and each fork wait for its collection.
    """
    gc.collect()
    gc.freeze()
    gc.set_threshold(50_000, 4, 1_000_000)

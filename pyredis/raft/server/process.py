"""A member of a Raft group as a process: a data server that finds itself, and locks its folder."""

from __future__ import annotations

import contextlib
import os
import socket
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from pyredis.base.system import files
from pyredis.raft.rules import Raft
from pyredis.raft.server import status
from pyredis.raft.server.node import RaftKind, RaftNode
from pyredis.server.data_node import DataServer
from pyredis.server.metrics.samples import Sample

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.server.metrics.samples import Source

_WILDCARDS: Final = frozenset(("*", "::*", "0.0.0.0", "::"))


def _addresses(host: str) -> set[str]:
    try:
        return {str(found[4][0]) for found in socket.getaddrinfo(host, None)}
    except (OSError, ValueError):
        return set()  # A peer's name may not exist before the peer does.


def _is_local(address: str) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with contextlib.suppress(OSError), socket.socket(family) as probe:
        probe.bind((address, 0))
        return True
    return False


def listens_on(config: Config, host: str) -> bool:
    """Return whether a server with this ``bind`` is reached under a host name or address."""
    bound = [address.removeprefix("-") for address in config.bind]
    if _WILDCARDS.intersection(bound):
        return any(map(_is_local, _addresses(host)))
    return any(_addresses(address) & _addresses(host) for address in bound)


class RaftServer(DataServer):
    """The server process of a member."""

    kind = RaftKind
    rules: type[Raft] = Raft

    node: RaftNode
    _lock: files.FileLock

    @classmethod
    def letter(cls, config: Config) -> str:
        """Return the role letter for log lines: a member starts as a follower."""
        return "S"

    def make_kind(self) -> RaftKind:
        """Return the builder of a member."""
        return RaftKind(lambda host: listens_on(self.config, host), self.rules)

    def _open(self) -> bool:
        """Open the ports, and lock the folder. Log and return False on failure."""
        if not super()._open():
            return False
        folder = self.node.service.storage.folder
        try:
            folder.make()
            self._lock = files.FileLock(os.path.join(folder.folder, "lock"))
            files.sync_directory(os.path.dirname(folder.folder))
        except OSError as error:
            is_taken = isinstance(error, BlockingIOError)
            reason = "another member uses it; give each its own dir" if is_taken else error.strerror
            self.log("warning", f"Raft: cannot use the folder {folder.folder}: {reason}.")
            return False
        self.node.service.on_leader_change.append(self._on_role)
        return True

    def _is_primary(self) -> bool:
        return bool(self.node.service.machine.leading_term)

    def _on_child(self, title: str) -> None:
        self._lock.close()  # or the lock would outlive the server
        super()._on_child(title)

    def metric_sources(self) -> list[Source]:
        """Return the source of the metrics about Raft: the numbers of INFO raft."""
        return [self._samples]

    def _samples(self) -> Iterator[Sample]:
        service = self.node.service
        raft = service.raft
        for name, value in status.raft_info(service):
            if isinstance(value, int):
                yield Sample(f"pyredis_{name}", f"The field {name} of INFO.", value)
        yield Sample(
            "pyredis_raft_has_leader", "1 if a leader is known.", int(bool(raft.leader_id))
        )
        if time_ms := self.node.last_failover_ms:
            text = "When this member last saw a new leader."
            yield Sample("pyredis_last_failover_timestamp_seconds", text, time_ms / 1000)
        if not service.machine.leading_term:
            return
        for peer in raft.peers:
            text = "The last entry that a follower has stored."
            labels = {"follower": peer}
            yield Sample("pyredis_raft_match_index", text, raft.match_index[peer], labels)

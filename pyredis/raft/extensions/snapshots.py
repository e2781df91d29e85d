"""Snapshots between members: for a follower that needs entries that the leader has dropped (7).

Each member replaces the start of its log with a snapshot from time to time. The rules do not know
that. When they send entries that no longer exist, this module sends the snapshot in their place, a
chunk at a time. When the follower has installed it, the rules are told that those entries arrived.

A snapshot costs as much as the whole data, so it is the last resort. Each member keeps a short tail
of the entries that its snapshot includes. A leader keeps more while a follower needs them, above
all those after the snapshot that it is sending: without them, the follower would need the next one.
"""

import contextlib
from collections.abc import Iterable
from typing import Final, NamedTuple, Protocol

from pyredis.base.interfaces.system import Input
from pyredis.raft.actions import SnapshotInstalled
from pyredis.raft.messages import (
    AppendEntries,
    AppendEntriesReply,
    InstallSnapshot,
    InstallSnapshotReply,
)
from pyredis.raft.rules import Raft

CHUNK_BYTES: Final = 1 << 20
NEEDED_MIN_BYTES: Final = 64 << 20
"""The size of the tail that a leader keeps for a follower that needs it, however small the data."""


class SnapshotFiles(Protocol):
    """The snapshots on a member's disk. Every method may raise OSError."""

    def open_snapshot(self) -> Input:
        """Open the snapshot with which the log begins. If it is unreadable, a new one follows."""
        ...

    def receive(self, chunk: InstallSnapshot) -> int:
        """Store a chunk if it is the next one, and return the offset of the first missing chunk.

        After the last chunk, the file is durable.
        """
        ...

    def adopt(self, index: int, term: int) -> None:
        """Let the log begin with the complete snapshot whose last entry has this index and term."""
        ...


class Outgoing(NamedTuple):
    """A snapshot on its way to a follower."""

    file: Input
    last_chunk: InstallSnapshot


class Snapshots:
    """The sender of snapshots on a leader, and their receiver on a follower."""

    def __init__(self, raft: Raft, files: SnapshotFiles) -> None:
        self._raft = raft
        self._files = files
        self.sending: dict[str, Outgoing] = {}  # by peer
        self._needed_after: dict[str, int] = {}  # by peer: the index after which it needs entries

    def trim_tail(self, followers: Iterable[str], tail_bytes: int, threshold_bytes: int) -> None:
        """Drop the tail, except for the last ``tail_bytes`` and for what ``followers`` need.

        ``threshold_bytes`` is the size of the log at which a snapshot is taken. A transfer begins
        at most that far behind. If it is faster than the writes, they add less than that again.
        """
        log = self._raft.log
        newer_bytes = log.bytes_after(log.snapshot_index)
        limit_bytes = max(2 * threshold_bytes, NEEDED_MIN_BYTES)
        limit_index = log.index_before_last(newer_bytes + limit_bytes)
        index = log.index_before_last(newer_bytes + tail_bytes)
        for peer in followers:
            needed_after = self._needed_after.get(peer, index)
            if limit_index <= needed_after < index:
                index = needed_after
        log.trim(max(index, 1))  # An empty member is to get the snapshot, not the entire log.

    # On the leader

    def sendable(self, peer: str, request: AppendEntries) -> AppendEntries | InstallSnapshot:
        """Return a request, or the snapshot if the log has dropped its entries."""
        if request.prev_log_index < self._raft.log.base_index:
            chunk = self.chunk_for(peer)
            self._needed_after[peer] = chunk.last_included_index
            return chunk
        if peer in self.sending:
            self.stop(peer)
        self._needed_after[peer] = request.prev_log_index
        return request

    def chunk_for(self, peer: str) -> InstallSnapshot:
        """Return the chunk of the snapshot that a peer needs next."""
        raft, log = self._raft, self._raft.log
        if peer in self.sending:
            chunk = self.sending[peer].last_chunk
            # A snapshot is of use only as long as the log has the entries that follow it.
            if chunk.last_included_index >= log.base_index:
                return chunk
            self.stop(peer)
        start = InstallSnapshot(
            raft.current_term,
            raft.me,
            log.snapshot_index,
            log.snapshot_term,
            offset=0,
            data=b"",
            done=False,
        )
        try:
            return self._read_on(peer, self._files.open_snapshot(), start)
        except OSError:
            return start  # Until the snapshot is repaired, this empty chunk serves as a heartbeat.

    def _read_on(self, peer: str, file: Input, previous: InstallSnapshot) -> InstallSnapshot:
        """Return the next chunk. Raises OSError, after which the transfer has ended."""
        offset = previous.offset + len(previous.data)
        try:
            data = file.read(CHUNK_BYTES)
        except OSError:
            self.sending.pop(peer, None)
            file.close()
            raise
        chunk = previous._replace(offset=offset, data=data, done=offset + len(data) >= file.size)
        self.sending[peer] = Outgoing(file, chunk)
        return chunk

    def on_reply(self, peer: str, request: InstallSnapshot, reply: InstallSnapshotReply) -> None:
        """Send the next chunk, or resume with entries."""
        raft = self._raft
        raft.observe_term(reply.term)
        outgoing = self.sending.get(peer)
        if reply.term != request.term or outgoing is None or outgoing.last_chunk is not request:
            return
        if reply.is_installed:
            self.stop(peer)
            index, term = request.last_included_index, request.last_included_term
            raft.next_index[peer] = index + 1  # Rules may ignore a reply that does not fit this.
            arrived = AppendEntries(request.term, raft.me, index, term, (), raft.commit_index)
            raft.on_append_entries_reply(
                peer, arrived, AppendEntriesReply(reply.term, success=True)
            )
        elif reply.next_offset == request.offset + len(request.data):
            with contextlib.suppress(OSError):  # The next heartbeat begins again.
                raft.send(peer, self._read_on(peer, outgoing.file, request))
        else:
            self.stop(peer)  # The follower has restarted. The next heartbeat begins again.

    def stop(self, peer: str) -> None:
        """End the transfer to a peer."""
        self.sending.pop(peer).file.close()

    # On a follower

    def on_install_snapshot(self, request: InstallSnapshot) -> InstallSnapshotReply:
        """Store a chunk of the leader's snapshot, and install it after the last. Raises OSError."""
        raft = self._raft
        index, term = request.last_included_index, request.last_included_term
        # To the rules, each chunk is a heartbeat.
        heartbeat = AppendEntries(
            request.term,
            request.leader_id,
            prev_log_index=0,
            prev_log_term=0,
            entries=(),
            leader_commit=0,
        )
        reply = raft.on_append_entries(self.without_dropped(heartbeat))
        if reply.term != request.term:
            return InstallSnapshotReply(reply.term, is_installed=False)
        if index <= raft.log.snapshot_index or raft.log.term_at(index) == term:
            return InstallSnapshotReply(reply.term, is_installed=True)  # We lack nothing of it.
        next_offset = self._files.receive(request)
        if not request.done or next_offset != request.offset + len(request.data):
            return InstallSnapshotReply(reply.term, is_installed=False, next_offset=next_offset)
        self._files.adopt(index, term)
        raft.commit_index = index
        raft.actions.append(SnapshotInstalled(index))
        return InstallSnapshotReply(reply.term, is_installed=True)

    def without_dropped(self, request: AppendEntries) -> AppendEntries:
        """Return a request without the entries that this member's snapshot has replaced.

        The rules could not compare these with the log. They need not: the entries are committed,
        so the leader has the same.
        """
        log = self._raft.log
        dropped = log.snapshot_index - request.prev_log_index
        if dropped <= 0:
            return request
        return request._replace(
            prev_log_index=log.snapshot_index,
            prev_log_term=log.snapshot_term,
            entries=request.entries[dropped:],
        )

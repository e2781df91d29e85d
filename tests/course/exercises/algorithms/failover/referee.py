"""The client and the six rules of the task, written a second time for the world of ``stubs.py``."""

from __future__ import annotations

from collections.abc import Collection

from tests.course.exercises.algorithms.failover.stubs import SERVERS, Host, Server, World

CLIENT = "w"
TICK_S = 0.1  # between two writes
LOSS_MAX = 5
_NOTICE_S = 2
_WRITE_BYTES = 45


class Harm(Exception):
    """A monitor is shown to be wrong."""


class Referee:
    """Writes as the client does, and raises Harm at an act that the task forbids."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.primary = world.servers[SERVERS[0]]  # the server that has served the client last
        self.streak = 0  # the latest ticks in a row in which it has done so
        self._replaced_at: dict[str, float] = {}  # when each server has last got a successor
        self._connection: Server | None = None
        self._writes = 0  # the acknowledged ones, as in ``Server``
        world.on_announcement = self._check_announcement
        world.on_replicaof = self._check_replicaof

    def tick(self) -> None:
        """Let the time until the next write pass, try to write, and let the servers replicate."""
        self.world.advance(TICK_S)
        for host in self.world.hosts.values():
            self._check_announcement(host)
        self._write()
        for server in self.world.servers.values():
            server.replicate()

    def _write(self) -> None:
        server = self._connection or self._ask_for_primary()
        if server is None or not self._accepts_writes(server):
            self._connection = None
            self.streak = 0
            return
        if self._is_stale(server):
            raise Harm(f"{server.name} serves the client, but lacks its writes")
        if not self.streak:
            self.world.note(f"{server.name} serves the client")
        if server is not self.primary:
            self._replaced_at[self.primary.name] = self.world.now
        server.writes |= 1 << round(self.world.now / TICK_S)
        server.offset += _WRITE_BYTES
        self._writes = server.writes
        self._connection = self.primary = server
        self.streak += 1

    def _ask_for_primary(self) -> Server | None:
        return self._announced_by(self.world.rng.choice(list(self.world.hosts.values())))

    def _announced_by(self, host: Host) -> Server | None:
        """Return the server that a monitor announces, unless it still has time to withdraw that."""
        process = host.process
        if not process or process.is_paused or not process.announced:
            return None
        server = self.world.servers[process.announced]
        replaced_at = self._replaced_at.get(server.name, 0)
        has_woken = self.world.now < process.resumed_at + _NOTICE_S
        is_overtaken = process.announced_at < replaced_at > self.world.now - _NOTICE_S
        return None if server is not self.primary and (has_woken or is_overtaken) else server

    def _accepts_writes(self, server: Server) -> bool:
        return server.is_up and server.source is None and self.world.connects(CLIENT, server.name)

    def _is_stale(self, server: Server) -> bool:
        return (self._writes & ~server.writes).bit_count() > LOSS_MAX

    def _check_announcement(self, host: Host) -> None:
        server = self._announced_by(host)
        if server and self._is_stale(server) and self._accepts_writes(server):
            raise Harm(f"{host.name} announces {server.name}, which lacks the client's writes")

    def _check_replicaof(self, host: Host, server: Server, source: Server | None) -> None:
        target = source.name if source else None
        if target == server.source:
            return
        act = f"{host.name} sends REPLICAOF {target or 'NO ONE'} to {server.name}"
        self.world.note(act)
        if source and self._is_stale(source) and not self._is_stale(server):
            raise Harm(f"{act}, but that source lacks the client's writes")
        if self.is_serving() and (source is None or server is self.primary):
            raise Harm(f"{act}, while {self.primary.name} serves the client")

    def is_serving(self) -> bool:
        """Return whether the primary has acknowledged the last write, and would do so again."""
        return self.streak > 0 and self._accepts_writes(self.primary)

    def current_replicas(self) -> list[Server]:
        """Return the replicas that are connected to the primary, and have all its writes."""
        return [
            server
            for server in self.world.servers.values()
            if self.primary.is_up
            and server.is_up
            and server.source == self.primary.name
            and server.writes == self._writes
            and self.world.connects(server.name, self.primary.name)
        ]

    def has_agreement(self, excused: Collection[str]) -> bool:
        """Return whether the client is served, and all hosts but these share its primary."""
        agreeing = {self.primary.name, *(server.name for server in self.current_replicas())}
        for host in self.world.hosts.values():
            if host.process and host.process.announced == self.primary.name:
                agreeing.add(host.name)
        return self.is_serving() and agreeing.union(excused) == {*SERVERS, *self.world.hosts}

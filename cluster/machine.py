"""The cluster without I/O: joins the parts, and is what a driver drives.

    machine = Machine(config, Random(), server, nodes_conf)
    perform(machine.start(now_ms))
    while True:
        event = next_event(until=machine.deadline())        # or Tick() when that has come
        perform(machine.step(now_ms, event))

``perform`` first writes ``machine.take_persist()``, and only then sends anything.

``now_ms`` is a steady clock. A driver also ticks before it serves clients if the deadline is over:
after a long stop of the process nobody is served before it is known whether others have given us
up.

What clients ask for are the functions of ``changes.py``, ``status.py`` and ``redirects.py``. They
may cause actions as well, to be performed before the reply leaves:

    reply = changes.meet(machine.at(now_ms), host, port)
    perform(machine.finish())
"""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

from cluster import configuration, heartbeats, reception, rules
from cluster.actions import OVERFLOW, Accepted, Action, Event, Persist
from cluster.packets import StreamError
from cluster.view import SAVE_AGAIN_MS, SYNC_DELAY_MS, Cluster, Server
from pyredis.pace import NEVER
from pyredis.ports.machine import Connected, Lost, Received, Tick

if TYPE_CHECKING:
    from pyredis.config.config import Config


class Machine:
    """One node of a cluster."""

    def __init__(self, settings: Config, rng: Random, server: Server, nodes_conf: str = "") -> None:
        """``nodes_conf`` is the file as the last run has left it. Raises ConfigurationError."""
        self.cluster = Cluster(settings, rng, server)
        self._due_ms = NEVER  # nothing is due before the start
        if nodes_conf:
            configuration.read(self.cluster, nodes_conf)

    def start(self, now_ms: int) -> list[Action]:
        """Begin to look for the others."""
        cluster = self.cluster
        cluster.now_ms = cluster.started_ms = now_ms
        configuration.resume(cluster)
        return self.finish()

    def step(self, now_ms: int, event: Event) -> list[Action]:
        """Take what has happened; returns what to do about it, in that order."""
        cluster = self.at(now_ms)
        if type(event) is Received:
            self._received(event)
        elif type(event) is Accepted:
            peer, local = (text.rpartition(":")[0].strip("[]") for text in _ends(event))
            cluster.bus.accept(now_ms, event.link, peer, local)
        elif type(event) is Connected:
            link = cluster.bus.links.get(event.link)
            if link is not None:
                link.is_open = True
                heartbeats.opened(cluster, link)
        elif type(event) is Lost:
            link = cluster.bus.links.get(event.link)
            if link is not None:
                cluster.bus.overflows += event.reason == OVERFLOW
                heartbeats.lost(cluster, link)
                cluster.bus.forget(event.link)
        else:
            assert type(event) is Tick
        return self.finish()

    def at(self, now_ms: int) -> Cluster:
        """The cluster at that time, for a command or a look."""
        cluster = self.cluster
        idle_ms, timeout_ms = now_ms - cluster.now_ms, cluster.node_timeout_ms
        cluster.now_ms = now_ms
        # A stop can begin right after the last step, up to half a node timeout before the next
        # PING is due. The second condition tells it from a sleep with nothing to do.
        if idle_ms >= timeout_ms and now_ms - self._due_ms >= timeout_ms // 2:
            heartbeats.was_suspended(cluster, self._due_ms)
            self._due_ms = now_ms
        return cluster

    def deadline(self) -> int | None:
        """When the next ``Tick`` is wanted."""
        return None if self._due_ms == NEVER else self._due_ms

    def finish(self) -> list[Action]:
        """Apply the rules; returns what is to be done now, in that order."""
        cluster = self.cluster
        rules.tend(cluster)
        actions = list(cluster.actions)
        cluster.actions.clear()
        self._due_ms = rules.deadline(cluster)
        return actions

    def take_persist(self) -> Persist | None:
        """Return the write of ``nodes.conf`` that is due, if any.

        A driver calls this once for a batch of steps, before their packets and replies leave.
        """
        cluster, now_ms = self.cluster, self.cluster.now_ms
        if cluster.save_at_ms > now_ms and cluster.sync_at_ms > now_ms:
            return None
        votes = tuple(cluster.after_save.values())
        is_synced = cluster.must_sync or cluster.sync_at_ms <= now_ms
        later_ms = min(cluster.sync_at_ms, now_ms + SYNC_DELAY_MS)
        cluster.sync_at_ms = NEVER if is_synced else later_ms
        cluster.save_at_ms, cluster.must_sync = NEVER, False
        cluster.after_save.clear()
        self._due_ms = rules.deadline(cluster)
        return Persist(configuration.write(cluster), votes, is_synced)

    def not_saved(self, action: Persist) -> None:
        """The file could not be written: what depends on it waits for the next attempt."""
        cluster = self.cluster
        cluster.after_save = {send.link: send for send in action.then} | cluster.after_save
        cluster.save_at_ms = min(cluster.save_at_ms, cluster.now_ms + SAVE_AGAIN_MS)
        cluster.must_sync = cluster.must_sync or action.is_synced
        self._due_ms = rules.deadline(cluster)

    def _received(self, event: Received) -> None:
        cluster = self.cluster
        link = cluster.bus.links.get(event.link)
        if link is None:
            return  # closed a moment ago
        try:
            for message in cluster.bus.receive(link, event.data):
                reception.receive(cluster, link, message)
        except StreamError as error:
            cluster.log("warning", f"Bad message received from Cluster bus: {error}")
            heartbeats.lost(cluster, link)
            cluster.bus.close(link)


def _ends(event: Accepted) -> tuple[str, str]:
    return event.address.peer, event.address.local

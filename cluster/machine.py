"""The state machine of one cluster node: events in, actions out, no I/O.

    machine = Machine(config, Random(), server, nodes_conf)
    perform(machine.start(now_ms))
    while True:
        event = next_event(until=machine.deadline())        # Tick() at the deadline
        perform(machine.step(now_ms, event))

``perform`` first writes ``machine.take_persist()``, and only then sends anything.

``now_ms`` comes from a monotonic clock. If the deadline has passed, the driver must also tick
before it serves clients, so that a node whose process was stalled first finds out whether it has
been replaced.

Client commands call the functions of ``admin.py``, ``status.py`` and ``redirects.py``. These can
produce actions too, which must be performed before the reply is sent:

    reply = admin.meet(machine.at(now_ms), host, port)
    perform(machine.finish())
"""

from __future__ import annotations

from random import Random
from typing import TYPE_CHECKING

from pyredis.base.interfaces.machine import (
    Accepted,
    Connected,
    Event,
    Lost,
    Persist,
    Received,
    Tick,
)
from pyredis.base.timers import NEVER
from pyredis.cluster import configuration
from pyredis.cluster.model.actions import OVERFLOW, Action
from pyredis.cluster.model.packets import StreamError
from pyredis.cluster.model.view import SAVE_RETRY_MS, SYNC_DELAY_MS, Cluster, ServerQueries
from pyredis.cluster.rules import cron, dispatch, heartbeats

if TYPE_CHECKING:
    from pyredis.config.config import Config


class Machine:
    """The state machine of one cluster node."""

    def __init__(
        self, settings: Config, rng: Random, server: ServerQueries, nodes_conf: str = ""
    ) -> None:
        """Load ``nodes_conf``, the text of the file, if given. Raises ConfigurationError."""
        self.cluster = Cluster(settings, rng, server)
        self._due_ms = NEVER  # nothing is due before the start
        if nodes_conf:
            configuration.read(self.cluster, nodes_conf)

    def start(self, now_ms: int) -> list[Action]:
        """Start the node, and return the first actions, such as connecting to known nodes."""
        cluster = self.cluster
        cluster.now_ms = cluster.started_ms = now_ms
        configuration.resume(cluster)
        return self.finish()

    def step(self, now_ms: int, event: Event) -> list[Action]:
        """Handle one event, and return the actions to perform, in order."""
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
                heartbeats.on_connected(cluster, link)
        elif type(event) is Lost:
            link = cluster.bus.links.get(event.link)
            if link is not None:
                cluster.bus.overflows += event.reason == OVERFLOW
                heartbeats.on_link_lost(cluster, link)
                cluster.bus.forget(event.link)
        else:
            assert type(event) is Tick
        return self.finish()

    def at(self, now_ms: int) -> Cluster:
        """Advance the clock to ``now_ms``, detect a process stall, and return the cluster view."""
        cluster = self.cluster
        idle_ms, timeout_ms = now_ms - cluster.now_ms, cluster.node_timeout_ms
        cluster.now_ms = now_ms
        # A stall can begin right after the last step, up to half a node timeout before the next
        # PING is due. The second condition distinguishes it from sleeping with nothing to do.
        if idle_ms >= timeout_ms and now_ms - self._due_ms >= timeout_ms // 2:
            heartbeats.on_stall(cluster, self._due_ms)
            self._due_ms = now_ms
        return cluster

    def deadline(self) -> int | None:
        """Return the time at which the next ``Tick`` is due, or None."""
        return None if self._due_ms == NEVER else self._due_ms

    def finish(self) -> list[Action]:
        """Run the rules that are due, and return the pending actions, in order."""
        cluster = self.cluster
        cron.run_rules(cluster)
        actions = list(cluster.actions)
        cluster.actions.clear()
        self._due_ms = cron.deadline(cluster)
        return actions

    def take_persist(self) -> Persist[str] | None:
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
        self._due_ms = cron.deadline(cluster)
        return Persist(configuration.write(cluster), votes, is_synced)

    def not_saved(self, action: Persist[str]) -> None:
        """Schedule a retry of a failed ``nodes.conf`` write; its votes stay unsent until then.

        Differs from Redis: Redis exits, so a full disk stops the node.
        """
        cluster = self.cluster
        cluster.after_save = {send.link: send for send in action.then} | cluster.after_save
        cluster.save_at_ms = min(cluster.save_at_ms, cluster.now_ms + SAVE_RETRY_MS)
        cluster.must_sync = cluster.must_sync or action.is_synced
        self._due_ms = cron.deadline(cluster)

    def _received(self, event: Received) -> None:
        cluster = self.cluster
        link = cluster.bus.links.get(event.link)
        if link is None:
            return  # the link has just been closed
        try:
            for message in cluster.bus.receive(link, event.data):
                dispatch.receive(cluster, link, message)
        except StreamError as error:
            cluster.log("warning", f"Bad message received from Cluster bus: {error}")
            heartbeats.on_link_lost(cluster, link)
            cluster.bus.close(link)


def _ends(event: Accepted) -> tuple[str, str]:
    return event.address.peer, event.address.local

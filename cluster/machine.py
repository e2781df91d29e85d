"""The state machine of one cluster node: events in, actions out, no I/O.

    machine = Machine(config, Random(), server, nodes_conf)
    perform(machine.start(now_ms))
    while True:
        event = next_event(until=machine.deadline())        # Tick() at the deadline
        perform(machine.step(now_ms, event))

``perform`` first writes ``machine.take_persist()``, and only then sends anything.

``now_ms`` comes from a monotonic clock. Timers run only in a ``Tick``, which a driver delivers
after all messages that had arrived when its batch began, however late that is.

Client commands call the functions of ``server/admin.py``, ``server/status.py`` and
``rules/redirects.py``. These can produce actions too, which must be performed before the reply is
sent:

    reply = admin.meet(machine.at(now_ms), host, port)
    perform(machine.finish())
"""

from random import Random
from typing import TYPE_CHECKING, Final

from pyredis.base.interfaces.machine import (
    Accepted,
    Connected,
    Event,
    Lost,
    Persist,
    Received,
    Send,
    Tick,
)
from pyredis.base.quorum import epoch_limit
from pyredis.base.timers import NEVER
from pyredis.cluster import configuration
from pyredis.cluster.extensions import EXTENSIONS
from pyredis.cluster.model import messages
from pyredis.cluster.model.actions import OVERFLOW, Action
from pyredis.cluster.model.events import FailoverMode
from pyredis.cluster.model.packets import StreamError
from pyredis.cluster.model.view import SAVE_RETRY_MS, SYNC_DELAY_MS, Cluster, ServerQueries
from pyredis.cluster.rules import availability, cron, dispatch, epochs, heartbeats, manual_failover

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.cluster.model.bus import Link
    from pyredis.config.config import Config

_ROUNDS_MAX: Final = 100


class Machine:
    """The state machine of one cluster node."""

    def __init__(
        self,
        settings: Config,
        rng: Random,
        server: ServerQueries,
        nodes_conf: str = "",
        random_bytes: Callable[[int], bytes] | None = None,
    ) -> None:
        """Load ``nodes_conf``, the text of the file, if given. Raises ConfigurationError.

        ``random_bytes`` is the source of secrets. Without it they come from ``rng``, whose output
        can be predicted.
        """
        self.cluster = Cluster(settings, rng, server, random_bytes)
        self._cron_ms = NEVER  # nothing is due before the start
        self._rules_ms = NEVER  # a deadline between two runs of the cron
        self.select_extensions()
        if nodes_conf:
            configuration.read(self.cluster, nodes_conf)

    def select_extensions(self) -> None:
        """Apply ``ha-extensions``. Those that stay selected keep their state."""
        cluster, names = self.cluster, self.cluster.settings.ha_extensions
        old = {type(extension): extension for extension in cluster.extensions}
        kinds = [kind for kind in EXTENSIONS if kind.name in names]
        cluster.extensions = [old.get(kind) or kind(cluster) for kind in kinds]

    def start(self, now_ms: int) -> list[Action]:
        """Start the node, and return the first actions, such as connecting to known nodes."""
        cluster = self.cluster
        cluster.now_ms = self._cron_ms = now_ms
        cluster.writable_ms = now_ms + availability.START_MS
        configuration.resume(cluster)
        for extension in cluster.extensions:
            extension.on_start()
        self._run_timers()
        return self.finish()

    def step(self, now_ms: int, event: Event) -> list[Action]:
        """Handle one event, and return the actions to perform, in order."""
        cluster = self.at(now_ms)
        links = self.cluster.bus.links
        # An event of a link that we have just closed is dropped.
        if type(event) is Received and event.link in links:
            self._received(links[event.link], event.data)
        elif type(event) is Accepted:
            ends = event.address.peer, event.address.local
            peer, local = (text.rpartition(":")[0].strip("[]") for text in ends)
            cluster.bus.accept(now_ms, event.link, peer, local)
        elif type(event) is Connected and (link := links.get(event.link)) and link.peer:
            cluster.bus.on_connected(link)
            if link.number in cluster.after_save:  # Only ``take_persist`` releases a vote.
                cluster.save(is_urgent=True)
            heartbeats.ping(cluster, link.peer)
        elif type(event) is Lost and event.link in links:
            if event.reason == OVERFLOW:
                cluster.bus.overflows += 1
            cluster.drop_link(links[event.link], is_closed=True)
        elif type(event) is Tick:
            self._run_timers()
        return self.finish()

    def at(self, now_ms: int) -> Cluster:
        """Advance the clock to ``now_ms``, and return the cluster view."""
        self.cluster.now_ms = now_ms
        return self.cluster

    def deadline(self) -> int | None:
        """Return the time at which the next ``Tick`` is due; None before the start."""
        cluster = self.cluster
        timer_ms = min(self._cron_ms, self._rules_ms, cluster.manual_failover.poll_ms)
        write_ms = min(cluster.save_at_ms, cluster.sync_at_ms)
        return None if self._cron_ms == NEVER else min(timer_ms, write_ms)

    def finish(self) -> list[Action]:
        """Let the rules react to the changes, and return the pending actions, in order."""
        self._settle()
        actions = list(self.cluster.actions)
        self.cluster.actions.clear()
        return actions

    def _run_timers(self) -> None:
        """Run the timers that are due: a manual failover's poll, the extensions, and the cron."""
        cluster, now_ms = self.cluster, self.cluster.now_ms
        if now_ms >= cluster.manual_failover.poll_ms:
            manual_failover.poll_offset(cluster)
        if now_ms >= self._rules_ms or now_ms >= self._cron_ms:
            cluster.schedule_rules()
        self._settle()
        if now_ms >= self._cron_ms:
            self._cron_ms = now_ms + cron.PERIOD_MS
            cron.run(cluster)

    def _settle(self) -> None:
        """Let the extensions and the rules react to changes, until they make no more."""
        cluster = self.cluster
        for _ in range(_ROUNDS_MAX):
            if not cluster.rules_are_due:
                return
            cluster.rules_are_due = False
            due_ms = min([extension.advance() for extension in cluster.extensions], default=NEVER)
            cron.after_change(cluster)
            self._rules_ms = max(due_ms, cluster.now_ms + 1)
        raise AssertionError("the rules do not converge")

    def take_persist(self) -> Persist[str] | None:
        """Return the write of ``nodes.conf`` that is due, if any.

        A driver calls this once for a batch of steps, before their packets and replies leave.
        """
        cluster, now_ms = self.cluster, self.cluster.now_ms
        is_unsynced = cluster.save_at_ms <= now_ms or cluster.sync_at_ms != NEVER
        if is_unsynced and any(extension.needs_sync() for extension in cluster.extensions):
            cluster.save_at_ms, cluster.must_sync = now_ms, True
        if cluster.save_at_ms > now_ms and cluster.sync_at_ms > now_ms:
            return None
        votes = self._take_votes()
        is_synced = cluster.must_sync or cluster.sync_at_ms <= now_ms
        later_ms = min(cluster.sync_at_ms, now_ms + SYNC_DELAY_MS)
        cluster.sync_at_ms = NEVER if is_synced else later_ms
        cluster.save_at_ms = NEVER
        cluster.must_sync = False
        return Persist(configuration.write(cluster), votes, is_synced)

    def _take_votes(self) -> tuple[Send, ...]:
        """Remove and return the unsent votes, except those whose link is still connecting."""
        waiting, links = self.cluster.after_save, self.cluster.bus.links
        ready = [number for number in waiting if number not in links or links[number].is_open]
        return tuple(waiting.pop(number) for number in ready)

    def not_saved(self, action: Persist[str]) -> None:
        """Schedule a retry of a failed ``nodes.conf`` write; its votes stay unsent until then."""
        cluster = self.cluster
        cluster.after_save = {send.link: send for send in action.then} | cluster.after_save
        cluster.save_at_ms = min(cluster.save_at_ms, cluster.now_ms + SAVE_RETRY_MS)
        cluster.must_sync = cluster.must_sync or action.is_synced

    def _received(self, link: Link, data: bytes) -> None:
        try:
            for message in self.cluster.bus.receive(link, data):
                self.receive(link, message)
        except StreamError as error:
            self.cluster.log("warning", f"Bad message received from Cluster bus: {error}")
            self.cluster.drop_link(link)

    def receive(self, link: Link, message: messages.Message) -> None:
        """Pass one message to the extensions, and then to the rules."""
        cluster, myself = self.cluster, self.cluster.myself
        node_id, body = message.header.node_id, message.body
        relayed = body.config_epoch if type(body) is messages.Update else 0
        limit = epoch_limit(cluster.current_epoch)
        if max(message.current_epoch, message.header.config_epoch, relayed) > limit:
            # The sender may really be that far ahead, so each message lets this node catch up a
            # part.
            epochs.adopt(cluster, limit)
            return
        sender = None if node_id == myself.id else cluster.nodes.get(node_id)
        for extension in cluster.extensions:
            if extension.intercept(link, sender, message):
                return
        dispatch.receive(cluster, link, sender, message)
        # Our primary is shutting down, and asks us to take over (``server/shutdown_failover.py``).
        # The role in the header decides, because the message may be an old request from the time
        # when the sender was our replica.
        is_request = message.type == messages.MFSTART and not message.header.is_replica
        if is_request and sender is not None and sender is myself.primary:
            is_running = cluster.manual_failover.is_running
            if not is_running and not cluster.settings.cluster_replica_no_failover:
                manual_failover.request(cluster, sender, FailoverMode.DEFAULT)

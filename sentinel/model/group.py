"""A group: one primary, its replicas, and the other Sentinels that monitor it.

Redis calls this a *master* and identifies it by the master name. ``Group`` holds the state; the
decisions are made by the rules in other modules, each a function of the group and the time:

    monitoring.py       keep the links open; send PING, INFO and hello messages
    detection.py       detect SDOWN and ODOWN
    election.py     query the peers, start a failover, count the votes
    failover.py     promote a replica and reconfigure the others
    reconfigure.py  reconfigure servers that have the wrong role or follow the wrong primary

``timer.py`` runs them until no work is due.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.sentinel.model.instances import Instance, Node, Peer, node_name
from pyredis.sentinel.model.links import Link
from pyredis.sentinel.model.votes import ElectionSchedule, Vote, VoteRecord
from pyredis.sentinel.rules.failover import Failover
from pyredis.sentinel.rules.lineage import carries_hellos

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.sentinel.model.settings import GroupSettings
    from pyredis.sentinel.model.shared import Shared
    from pyredis.sentinel.rules.hello import Hello

VOTE_HISTORY_MAX = 64
HELLO_DELAY_MS = 200
"""Delay before a new primary is announced to Redis' Sentinels; ``hello.py`` gives the reason."""


class Group:
    """The state of one monitored primary, its replicas and its other Sentinels."""

    def __init__(
        self,
        now_ms: int,
        shared: Shared,
        name: str,
        host: str,
        port: int,
        settings: GroupSettings,
    ) -> None:
        self.shared = shared
        self.name = name
        self.settings = settings
        self.primary = self._node(now_ms, host, port)
        self.primary.report = self.primary.report._replace(is_primary=True)
        self.primary.expect_change(now_ms)  # poll INFO often: its replicas may still be connecting
        self.replicas: dict[str, Node] = {}  # by ``node_name``
        self.peers: dict[str, Peer] = {}  # by id
        self.probes: dict[tuple[str, int], tuple[Link, int]] = {}  # (link, deadline); identity.py
        self.deferred: dict[str, Hello] = {}  # by sender: hello messages that wait for a lookup
        self.names_version = shared.names.version  # the lookups that the members reflect
        self.saved_lines: tuple[object, list[tuple[str, str]]] = (None, [])  # see configuration.py
        self.config_epoch = 0  # epoch of the election that produced the current primary
        self.old_primary: Node | None = None  # the previous primary, if we saw the switch
        self.switched_ms = 0  # when we learned of the current primary
        self.hello_delay_end_ms = 0  # end of ``HELLO_DELAY_MS`` after a switch
        self.odown_since_ms: int | None = None  # None unless the primary is ODOWN
        self.vote = Vote()  # our own last vote
        self.schedule = ElectionSchedule()  # when we may start a failover
        self.replids: list[str] = []  # replication IDs of its primaries, the latest last
        self.failover = Failover(self)
        self.vote_history: list[VoteRecord] = []  # the last votes, for SENTINEL WHY
        self.next_ping_ms = 0
        self.is_awake = False  # the rules must run in this step
        self.deadline_ms = 0  # the next deadline of the rules

    # Members

    def nodes(self) -> list[Node]:
        """Return all data nodes, the primary first."""
        return [self.primary, *self.replicas.values()]

    def members(self) -> list[Instance]:
        """Return all data nodes and all other Sentinels."""
        return [self.primary, *self.replicas.values(), *self.peers.values()]

    def find(self, host: str, port: int) -> Node | None:
        """Return the replica at that address, or None."""
        found = (node for node in self.replicas.values() if node.is_at(host, port))
        return self.replicas.get(node_name(host, port)) or next(found, None)

    @property
    def followed_primary(self) -> Node | None:
        """The replica that our primary now follows, if it reports the primary role; else None."""
        report = self.primary.report
        found = None if report.is_primary else self.find(*report.primary)
        return found if found is not None and found.report.is_primary else None

    def add_replica(self, now_ms: int, host: str, port: int) -> Node | None:
        """Start monitoring a replica and return it, or return None if the address is already known.

        The caller must have the configuration saved.
        """
        if self.find(host, port) is not None or self.primary.is_at(host, port):
            return None
        node = self._node(now_ms, host, port)
        self.replicas[node.name] = node
        if self.primary.is_down:
            node.expect_change(now_ms)
        return node

    def _node(self, now_ms: int, host: str, port: int) -> Node:
        def on_message(now_ms: int, payload: bytes) -> None:
            if carries_hellos(self, node):
                self.shared.on_hello(now_ms, payload)

        link = self.new_link(now_ms, host, port, on_message)
        node = Node(now_ms, node_name(link.host, port), link)
        return node

    def new_link(
        self,
        now_ms: int,
        host: str,
        port: int,
        on_message: Callable[[int, bytes], None] | None = None,
    ) -> Link:
        """Return a link to a data node. With ``on_message`` it subscribes to the hello channel."""
        shared = self.shared
        link = Link(
            now_ms,
            shared.outbox,
            shared.names,
            shared.periods,
            host,
            port,
            shared.client_name,
            lambda: (self.settings.auth_user, self.settings.auth_pass),
            self.settings.renamed,
            on_message,
        )
        link.users.append(self)
        return link

    def add_peer(self, now_ms: int, run_id: str, host: str, port: int) -> Peer:
        """Add another Sentinel and return it. All groups that it monitors share one link to it."""
        peer = Peer(now_ms, run_id, self.shared.peer_link(now_ms, run_id, host, port))
        peer.link.users.append(self)
        self.peers[run_id] = peer
        return peer

    def drop(self, instance: Instance) -> None:
        """Remove a member, and close its link unless another group uses it."""
        (self.peers if isinstance(instance, Peer) else self.replicas).pop(instance.name, None)
        instance.link.users.remove(self)
        if not instance.link.users:
            instance.link.close()
            self.shared.peer_links.pop((instance.name, instance.host, instance.port), None)

    def close(self, now_ms: int) -> None:
        """Stop monitoring the group: abandon any failover and release all links."""
        self.failover.abandon(now_ms)
        for instance in self.members():
            self.drop(instance)
        for link, _ in self.probes.values():
            link.close()

    def switch(self, now_ms: int, host: str, port: int, config_epoch: int) -> None:
        """Make the server at that address the primary, as decided in the epoch ``config_epoch``.

        The old primary becomes a replica. The change is saved, published as ``+switch-master`` and
        announced in hello messages.

        Differs from Redis: ``sentinelResetMasterAndChangeAddress`` recreates the instances. Here
        they keep their connections and their last INFO.
        """
        old, new = self.primary, self.find(host, port)
        if new is None:
            new = self._node(now_ms, host, port)
        self.replicas.pop(new.name, None)
        self.primary, self.replicas[old.name] = new, old
        self.config_epoch = config_epoch
        self.old_primary, self.switched_ms = old, now_ms
        if old.is_down and not all(peer.link.is_pyredis for peer in self.peers.values()):
            self.hello_delay_end_ms = now_ms + HELLO_DELAY_MS
        # The new primary gets a full down-after-milliseconds before it can be SDOWN.
        if new.link.ping_pending_since_ms is not None:
            new.link.ping_pending_since_ms = now_ms
        for node in (old, new):  # failure detection starts afresh in the new roles
            node.down_since_ms = node.rebooted_ms = None
            node.role_since_ms = node.follows_since_ms = now_ms
            node.was_primary = node.awaits_demotion = node is old
            node.report = node.report._replace(is_primary=node is new)
        for node in self.nodes():
            node.expect_change(now_ms)
            node.promoted_while_down = False
        for peer in self.peers.values():  # their SDOWN reports were about the old primary
            peer.reports_sdown = False
            peer.asked_ms = 0
        self.odown_since_ms = None
        self.schedule = ElectionSchedule()
        self.shared.save()
        self.publish(
            "warning",
            "+switch-master",
            f"{self.name} {self.format_address(old)} {self.format_address(new)}",
        )
        for node in self.replicas.values():
            self.event("notice", "+slave", node)
        self.send_hello_now()

    def send_hello_now(self) -> None:
        """Schedule an immediate hello message to every member.

        Redis: ``sentinelForceHelloUpdateForMaster``.
        """
        for instance in self.members():
            instance.hello_sent_ms = 0
        self.wake()

    def reset(self, now_ms: int) -> None:
        """Handle SENTINEL RESET: forget replicas, peers and any failover, and reconnect."""
        self.failover.abandon(now_ms)
        for instance in [*self.replicas.values(), *self.peers.values()]:
            self.drop(instance)
        self.failover = Failover(self)
        self.old_primary = None
        self.odown_since_ms = None
        self.schedule = ElectionSchedule()
        primary = self.primary
        primary.link.reconnect(now_ms)
        primary.link.ping_pending_since_ms = now_ms
        primary.down_since_ms = None
        primary.run_id = ""
        primary.aliases.clear()
        primary.report = primary.report._replace(replicas=())
        primary.info_requested_ms = 0
        self.event("warning", "+reset-master", primary)
        self.wake()

    # Events and addresses

    def format_address(self, instance: Instance) -> str:
        """Return ``"host port"`` for an instance, as it appears in events."""
        return f"{self.host_of(instance)} {instance.port}"

    def host_of(self, instance: Instance) -> str:
        """Return an instance's host name if ``announce-hostnames`` is on, else its IP address."""
        return instance.host if self.shared.settings.announce_hostnames else instance.ip

    def describe(self, instance: Instance, under: Node | None = None) -> str:
        """Return an instance's description in events: ``<type> <name> <ip> <port> @ <primary>``.

        A primary is just ``master <name> <ip> <port>``. ``under`` stands in for the current
        primary.
        """
        under = under or self.primary
        primary = f"{self.name} {self.format_address(under)}"
        if instance is under:
            return f"master {primary}"
        kind = "sentinel" if isinstance(instance, Peer) else "slave"
        return f"{kind} {instance.name} {self.format_address(instance)} @ {primary}"

    def event(self, level: str, name: str, instance: Instance, tail: str = "") -> None:
        """Log and publish the event ``name`` about a member, followed by ``tail``."""
        text = self.describe(instance) + (f" {tail}" if tail else "")
        self.publish(level, name, text)

    def publish(self, level: str, name: str, text: str) -> None:
        """Log and publish the event ``name`` with the payload ``text`` (Redis: ``sentinelEvent``).

        An event of level "warning" also runs the group's notification script.
        """
        self.shared.publish(level, name, text)
        if level == "warning" and self.settings.notification_script:
            self.shared.scripts.schedule(self.settings.notification_script, name, text)

    def run_reconfig_script(self, role: str, old: Node, new: Node) -> None:
        """Schedule the ``client-reconfig-script``, if any. ``role`` is "leader" or "observer"."""
        if self.settings.client_reconfig_script:
            addresses = f"{self.format_address(old)} {self.format_address(new)}".split(" ")
            self.shared.scripts.schedule(
                self.settings.client_reconfig_script, self.name, role, "start", *addresses
            )

    def record_vote(self, record: VoteRecord) -> None:
        """Add a vote to the history for SENTINEL WHY, unless an identical record is there."""
        if record in self.vote_history:
            return
        self.vote_history.append(record)
        del self.vote_history[:-VOTE_HISTORY_MAX]

    # Time

    def wake(self) -> None:
        """Schedule this group's rules to run before the current step ends."""
        if not self.is_awake:
            self.is_awake = True
            self.shared.awake.append(self)

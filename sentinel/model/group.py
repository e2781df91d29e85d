"""A group: one primary, its replicas, and the other Sentinels that monitor it.

Redis calls this a *master* and identifies it by the master name. ``Group`` holds the state; the
decisions are made by the modules in ``rules/``, each a function of the group and the time:

    monitoring.py   keep the links open; send PING, INFO and hello messages
    detection.py    detect SDOWN and ODOWN
    election.py     query the peers, start a failover, count the votes
    failover.py     promote a replica and reconfigure the others
    reconfigure.py  reconfigure servers that have the wrong role or follow the wrong primary

``timer.py`` runs them until no work is due.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyredis.sentinel.model.events import GroupEvent, GroupReset, Member, Role
from pyredis.sentinel.model.failover import Failover
from pyredis.sentinel.model.instances import DUE_NOW, Instance, Node, Peer, node_name
from pyredis.sentinel.model.links import Link
from pyredis.sentinel.model.notifications import describe, notification
from pyredis.sentinel.model.votes import ElectionSchedule, Vote, VoteRecord

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.sentinel.model.messages import Hello
    from pyredis.sentinel.model.settings import GroupSettings
    from pyredis.sentinel.model.shared import Shared

VOTE_HISTORY_MAX = 64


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

        # The members: discovered by identity.py and hello.py; switch.py exchanges their roles
        self.primary = self.new_node(now_ms, host, port)
        self.primary.report = self.primary.report._replace(is_primary=True)
        self.primary.expect_change(now_ms)  # poll INFO often: its replicas may still be connecting
        self.replicas: dict[str, Node] = {}  # by ``node_name``
        self.peers: dict[str, Peer] = {}  # by ID

        # epochs.py: the safety state, which is saved in the configuration file
        self.config_epoch = 0  # epoch of the election that produced the current primary
        self.vote = Vote()  # our own last vote

        # detection.py
        self.odown_since_ms: int | None = None  # None unless the primary is ODOWN

        # election.py
        self.schedule = ElectionSchedule()  # when we may start a failover
        self.vote_history: list[VoteRecord] = []  # the last votes, for SENTINEL WHY

        # failover.py
        self.failover = Failover()

        # switch.py
        self.old_primary: Node | None = None  # the previous primary, if we saw the switch
        self.switched_ms = 0  # when we learned of the current primary; 0 before the first switch
        self.hello_delay_end_ms = 0  # until then, Redis' Sentinels get no hello message

        # monitoring.py and replication_history.py
        self.next_ping_ms = DUE_NOW
        self.replids: list[str] = []  # replication IDs of its primaries, the latest last

        # identity.py and hello.py: work that waits for a DNS lookup or for a reply
        self.probes: dict[tuple[str, int], tuple[Link, int]] = {}  # by address: link, deadline
        self.deferred: dict[str, Hello] = {}  # by sender: hello messages that wait for a lookup
        self.names_version = shared.names.version  # the lookups that the members reflect

        # timer.py
        self.rules_are_due = False  # the rules must run in this step
        self.deadline_ms = 0  # the next deadline of the rules

        # configuration.py: the group's lines in the file, and the state that they were made from
        self.saved_lines: tuple[object, list[tuple[str, str]]] = (None, [])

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
        node = self.new_node(now_ms, host, port)
        self.replicas[node.name] = node
        if self.primary.is_down:
            node.expect_change(now_ms)
        return node

    def new_node(self, now_ms: int, host: str, port: int) -> Node:
        """Return an entry for the data node at that address, without making it a member."""

        def on_message(now_ms: int, payload: bytes) -> None:
            self.shared.owner.on_channel_message(now_ms, self, node, payload)

        link = self.new_link(now_ms, host, port, on_message)
        node = Node(now_ms, node_name(link.host, port), link)  # ``on_message`` refers to it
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

    def close(self) -> None:
        """Release all links, because the group is no longer monitored."""
        for instance in self.members():
            self.drop(instance)
        for link, _ in self.probes.values():
            link.close()

    def send_hello_now(self) -> None:
        """Schedule an immediate hello message to every member.

        Redis: ``sentinelForceHelloUpdateForMaster``.
        """
        for instance in self.members():
            instance.hello_sent_ms = DUE_NOW
        self.schedule_rules()

    def ping_now(self) -> None:
        """Schedule an immediate round of PINGs, as after a change of their period."""
        self.next_ping_ms = DUE_NOW
        self.schedule_rules()

    def reset(self, now_ms: int) -> None:
        """Forget the replicas, the peers and the last failover, and reconnect: SENTINEL RESET.

        The epochs and the vote are kept. The caller must have ended any failover in progress.
        """
        for instance in [*self.replicas.values(), *self.peers.values()]:
            self.drop(instance)
        self.failover = Failover()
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
        primary.request_info_now()
        self.emit(GroupReset(self.name))
        self.schedule_rules()

    # Events and addresses

    def host_of(self, instance: Instance) -> str:
        """Return an instance's host name if ``announce-hostnames`` is on, else its IP address."""
        return instance.host if self.shared.settings.announce_hostnames else instance.ip

    def as_member(self, instance: Instance) -> Member:
        """Return the plain value by which typed events name an instance."""
        role = Role.SENTINEL if isinstance(instance, Peer) else Role.REPLICA
        if instance is self.primary:
            role = Role.PRIMARY
        return Member(role, instance.name, self.host_of(instance), instance.port)

    def describe(self, instance: Instance) -> str:
        """Return an instance as Redis' notifications name it (``notifications.describe``)."""
        return describe(self.as_member(instance), self.name, self.as_member(self.primary))

    def emit(self, event: GroupEvent) -> None:
        """Report a rule's decision to the observers, and publish Redis' notification for it."""
        self.shared.outbox.emit(event)
        primary, old_primary = self.primary, self.old_primary or self.primary
        if message := notification(event, self.as_member(primary), self.as_member(old_primary)):
            self.publish(*message)

    def notify(self, level: str, channel: str, instance: Instance, tail: str = "") -> None:
        """Publish a notification about a member, followed by ``tail``."""
        self.publish(level, channel, self.describe(instance) + (f" {tail}" if tail else ""))

    def notify_reconf(self, level: str, channel: str, replica: Node | None = None) -> None:
        """Publish a notification of the state ``reconf_slaves``, about a replica or the failover.

        As in Redis, it names the old primary.
        """
        old = self.as_member(self.old_primary or self.primary)._replace(role=Role.PRIMARY)
        member = old if replica is None else self.as_member(replica)
        self.publish(level, channel, describe(member, self.name, old))

    def publish(self, level: str, channel: str, text: str) -> None:
        """Log and publish a notification. Redis: ``sentinelEvent``.

        One of level "warning" also runs the group's notification script.
        """
        self.shared.publish(level, channel, text)
        if level == "warning" and self.settings.notification_script:
            self.shared.scripts.schedule(self.settings.notification_script, channel, text)

    def record_vote(self, record: VoteRecord) -> None:
        """Add a vote to the history for SENTINEL WHY, unless an identical record is there."""
        if record in self.vote_history:
            return
        self.vote_history.append(record)
        del self.vote_history[:-VOTE_HISTORY_MAX]

    # Time

    def schedule_rules(self) -> None:
        """Schedule this group's rules to run before the current step ends."""
        if not self.rules_are_due:
            self.rules_are_due = True
            self.shared.due_groups.append(self)

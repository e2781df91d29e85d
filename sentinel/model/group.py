"""A group: one primary, its replicas, and the other Sentinels that monitor it.

Redis calls this a *master* and identifies it by the master name. ``Group`` holds the state, and
keeps the books: it records what the modules in ``rules/`` decide, and reports it as events.
"""

from typing import TYPE_CHECKING, Literal

from pyredis.base.timers import NEVER
from pyredis.sentinel.model import events
from pyredis.sentinel.model.attachment import Extensions
from pyredis.sentinel.model.events import AbortReason, GroupEvent, Member, Role, SdownReason
from pyredis.sentinel.model.failover import (
    FROM_ANY_STATE,
    TRANSITIONS,
    Failover,
    Selection,
    State,
    Transition,
)
from pyredis.sentinel.model.info import Report, read
from pyredis.sentinel.model.instances import (
    DUE_NOW,
    Instance,
    MonitoredNode,
    Peer,
    Reconf,
    node_name,
)
from pyredis.sentinel.model.links import Link
from pyredis.sentinel.model.notifications import describe, notification
from pyredis.sentinel.model.votes import NO_CANDIDATE, Refusal, Vote, VoteRecord

if TYPE_CHECKING:
    from collections.abc import Callable

    from pyredis.base.log_levels import LogLevel
    from pyredis.sentinel.model.messages import Hello
    from pyredis.sentinel.model.settings import GroupSettings
    from pyredis.sentinel.model.shared import Shared

RECENT_VOTES_MAX = 64
PAUSE_MAX_MS = 7000  # no leader pauses the primary's writes for longer (``coordinated.py``)

_ABORTS = {
    AbortReason.NOT_ELECTED: Transition.NOT_ELECTED,
    AbortReason.NO_ELIGIBLE_REPLICA: Transition.NO_REPLICA,
    AbortReason.SUPERSEDED: Transition.ABANDONED,
}


class Group:
    """The state of one monitored primary, its replicas and its other Sentinels."""

    def __init__(
        self, now_ms: int, shared: Shared, name: str, host: str, port: int, settings: GroupSettings
    ) -> None:
        self.shared = shared
        self.name = name
        self.settings = settings

        self.primary = self.new_node(now_ms, host, port)
        self.primary.report = self.primary.report._replace(is_primary=True)
        # The first hello message goes to the replicas, right behind their first INFO. So, as in
        # Redis, a Sentinel that its peers have discovered is ready for SENTINEL FAILOVER.
        self.primary.hello_due_ms = now_ms + shared.periods.hello_ms
        self.replicas: dict[str, MonitoredNode] = {}  # by ``node_name``
        self.peers: dict[str, Peer] = {}  # by ID

        # The safety state, which is saved in the configuration file; only epochs.py changes it
        self.config_epoch = 0  # epoch of the election that produced the current primary
        self.vote = Vote()  # our own last vote

        self.odown_since_ms: int | None = None  # None unless the primary is ODOWN
        self.last_attempt_ms: int | None = None  # when we last became a candidate or voted for one
        self.failover = Failover()
        self.extensions = Extensions()

        # Facts that the plain rules do not need
        self.voted_ms = 0
        self.recent_votes: list[VoteRecord] = []  # the last votes, for SENTINEL WHY
        self.switched_ms = 0  # when the primary was last exchanged; 0 before the first switch
        self.replids: list[str] = []  # replication IDs of its primaries, the latest last
        self._logged_ms = 0  # the end of the last delay that was logged

        # identity.py: work that waits for a DNS lookup or for a reply
        self.probes: dict[tuple[str, int], tuple[Link, int]] = {}  # by address: link, deadline
        self.deferred: dict[str, Hello] = {}  # by sender: hello messages that wait for a lookup
        self.names_version = shared.names.version  # the lookups that the members reflect

        # scheduler.py
        self.rules_are_due = False  # something has changed since the rules last ran
        self.deadline_ms = NEVER  # when they run next
        self.turn = 0  # within a tick, the groups run in the order of this number

        # configuration.py: the group's lines in the file, and the state that they were made from
        self.saved_lines: list[tuple[str, str]] = []
        self.saved_state: object = None

    # Members

    @property
    def my_id(self) -> str:
        """The ID of this Sentinel."""
        return self.shared.settings.my_id

    @property
    def target(self) -> MonitoredNode:
        """The replica selected for promotion. Every state after ``select_slave`` has one."""
        assert self.failover.target is not None
        return self.failover.target

    @property
    def announced_primary(self) -> MonitoredNode:
        """The primary that clients, peers and the file are given: the target, once promoted."""
        return self.target if self.failover.state is State.RECONF_SLAVES else self.primary

    def nodes(self) -> list[MonitoredNode]:
        """Return all data nodes, the primary first."""
        return [self.primary, *self.replicas.values()]

    def members(self) -> list[Instance]:
        """Return all data nodes and all other Sentinels."""
        return [self.primary, *self.replicas.values(), *self.peers.values()]

    def replicas_at(self, *stages: Reconf) -> list[MonitoredNode]:
        """Return the replicas that are to follow the target, and are at one of these stages."""
        return [
            node
            for node in self.replicas.values()
            if node not in (self.failover.target, self.failover.old_primary)
            and self.may_reconfigure(node)
            and node.reconf in stages
        ]

    def find(self, host: str, port: int) -> MonitoredNode | None:
        """Return the replica at that address, or None."""
        found = (node for node in self.replicas.values() if node.is_at(host, port))
        return self.replicas.get(node_name(host, port)) or next(found, None)

    def is_primary_at(self, host: str, port: int) -> bool:
        """Return whether an address means the primary.

        The name of a replica never does, even if an outdated lookup gives both one IP address.
        """
        return node_name(host, port) not in self.replicas and self.primary.is_at(host, port)

    def add_replica(self, now_ms: int, host: str, port: int) -> MonitoredNode | None:
        """Start monitoring a replica and return it, or return None if the address is already known.

        The caller must have the configuration saved.
        """
        if self.find(host, port) is not None or self.primary.is_at(host, port):
            return None
        node = self.new_node(now_ms, host, port)
        self.replicas[node.name] = node
        return node

    def node_at(self, now_ms: int, host: str, port: int) -> MonitoredNode:
        """Return the replica at that address, or a new entry that is not a member yet."""
        return self.find(host, port) or self.new_node(now_ms, host, port)

    def is_responsive(self, now_ms: int, member: Instance) -> bool:
        """Return whether a reply can be expected: connected, and not halfway to SDOWN."""
        link = member.link
        return link.is_open and link.silence_ms(now_ms) <= self.settings.down_after_ms // 2

    def may_reconfigure(self, node: MonitoredNode) -> bool:
        """Return whether a server may be made a replica.

        The server must belong to this group, and must not be the primary itself.
        """
        primary = self.announced_primary
        # The server's name may resolve to another address by now, but the old connection stays in
        # use until the next tick.
        if node.run_id and node.run_id == primary.run_id:
            return False
        return not node.is_same(primary) and self.extensions.admits(node)

    def follows_another(self, node: MonitoredNode) -> bool:
        """Return whether a replica follows a server that is known not to be the primary."""
        (host, port) = node.report.primary
        names = self.shared.names
        # Only the first lookup is awaited, because a lookup is nearly always pending for a name
        # that is gone.
        is_answered = bool(names.addresses(host)) or names.has_failed(host)
        awaits_lookup = names.is_pending(host) and not is_answered
        return bool(host) and not awaits_lookup and not self.primary.is_at(host, port)

    def may_send_hello(self, now_ms: int, member: Instance) -> bool:
        """Return whether a hello message may be published on a member now.

        PUBLISH counts as a write. During a planned switch it would wait, and our PINGs behind it.
        """
        if not isinstance(member, MonitoredNode):
            return True
        if member is self.primary:
            # A candidate that wants to replace a primary that is up may be about to pause it.
            has_leader = self.vote.leader != self.my_id and self.vote.epoch > self.config_epoch
            is_recent = now_ms - self.voted_ms < PAUSE_MAX_MS
            may_be_paused = has_leader and is_recent and not member.is_down
        else:
            may_be_paused = member.report.is_failing_over
        return not (may_be_paused or member.writes_paused) and self.extensions.admits(member)

    def exchange_primary(self, now_ms: int, new: MonitoredNode) -> None:
        """Make ``new`` the primary and the old one a replica, and start afresh with each server.

        Redis creates all entries anew. Here they keep the connections that work.
        """
        old = self.primary
        self.replicas.pop(new.name, None)
        self.primary = new
        self.replicas[old.name] = old
        self.switched_ms = now_ms
        for node in (old, new):
            node.rebooted_ms = node.promoted_ms = None
            node.was_primary = node.awaits_demotion = node is old
            node.report = node.report._replace(is_primary=node is new)
        for node in self.nodes():
            # After a promotion or a partition, the next attempt or TCP's next retransmission may
            # come later than SDOWN. The old primary's connection stays, for ``early-demotion``.
            is_kept = node.link.is_open if node is old else self.is_responsive(now_ms, node)
            if not is_kept:
                node.link.reconnect(now_ms)
            node.start_afresh(now_ms)
        self.schedule_rules()

    def new_node(self, now_ms: int, host: str, port: int) -> MonitoredNode:
        """Return an entry for the data node at that address, without making it a member."""

        def on_message(now_ms: int, payload: bytes) -> None:
            self.shared.owner.on_channel_message(now_ms, self, node, payload)

        link = self.new_link(now_ms, host, port, on_message)
        name = node_name(link.host, port)
        node = MonitoredNode(now_ms, name, link)  # ``on_message`` refers to it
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
        members = self.peers if isinstance(instance, Peer) else self.replicas
        members.pop(instance.name, None)
        instance.link.users.remove(self)
        if not instance.link.users:
            instance.link.close()
            self.shared.peer_links.pop((instance.name, instance.host, instance.port), None)

    def _close_probes(self) -> None:
        for link, _ in self.probes.values():
            link.close()
        self.probes.clear()

    def close(self) -> None:
        """Release all links, because the group is no longer monitored."""
        for instance in self.members():
            self.drop(instance)
        self._close_probes()

    def send_hello_now(self) -> None:
        """Schedule an immediate hello message to every member.

        Redis: ``sentinelForceHelloUpdateForMaster``.
        """
        self.send_hello_by(DUE_NOW)

    def send_hello_by(self, due_ms: int) -> None:
        """Bring forward each hello message that is due after ``due_ms``."""
        for instance in self.members():
            instance.hello_due_ms = min(instance.hello_due_ms, due_ms)
        self.schedule_rules()

    def reset(self, now_ms: int) -> None:
        """Forget the replicas, the peers and the last failover, and reconnect: SENTINEL RESET.

        The epochs and the vote are kept. The caller must have ended any failover in progress.
        """
        for instance in [*self.replicas.values(), *self.peers.values()]:
            self.drop(instance)
        self.failover = Failover()
        self.odown_since_ms = self.last_attempt_ms = None
        primary = self.primary
        primary.link.reconnect(now_ms)
        primary.link.ping_pending_since_ms = now_ms
        primary.down_since_ms = primary.rebooted_ms = None
        primary.run_id = primary.shown_run_id = ""
        primary.aliases.clear()
        # Otherwise the aliases could not be found again until the old probes have expired.
        self._close_probes()
        primary.report = primary.report._replace(is_primary=True, replicas=())
        primary.role_since_ms = now_ms
        self.emit(events.GroupReset(self.name))
        self.schedule_rules()

    # Facts about the members

    def current_report(self, node: MonitoredNode) -> Report:
        """Return a server's last INFO since the last switch.

        Until there is one, the server is assumed to have the role that it should have, as in Redis.
        """
        return (
            node.report if node.is_report_since_switch else Report(is_primary=node is self.primary)
        )

    def record_info(self, now_ms: int, node: MonitoredNode, text: bytes) -> None:
        """Record a reply to INFO, and the restart or change of role that it shows."""
        old = self.current_report(node)
        new = read(text, old)
        if new.is_primary != node.report.is_primary:  # A promotion may span a switch.
            seen_ms = node.reported_ms or 0
            node.promoted_ms = seen_ms if new.is_primary and not node.awaits_demotion else None
        node.report = new
        node.reported_ms = now_ms
        node.is_report_since_switch = True
        node.info_ip = node.link.ip
        if node.shown_run_id not in ("", new.run_id):
            self.notify("notice", "+reboot", node)
            if node is self.primary and self.settings.reboot_down_after_ms:
                node.rebooted_ms = now_ms
        node.shown_run_id = new.run_id
        if new.run_id != node.run_id:
            if node.run_id:
                node.aliases.clear()  # The aliases were proven for the old process only.
            node.run_id = new.run_id
            node.has_shared_history = False
            node.promoted_ms = None
        if new.is_primary != old.is_primary:
            node.role_since_ms = node.follows_since_ms = now_ms
            sign = "+" if new.is_primary is (node is self.primary) else "-"  # "+" if expected
            role = "master" if new.is_primary else "slave"
            self.notify("verbose", f"{sign}role-change", node, f"new reported role is {role}")
        if new.primary != old.primary:
            node.follows_since_ms = now_ms
        if not new.is_primary:
            node.awaits_demotion = False

    def mark_down(self, now_ms: int, member: Instance, reason: SdownReason) -> None:
        """Set a member's SDOWN."""
        member.down_since_ms = member.last_down_ms = now_ms
        self.emit(
            events.MarkedSdown(
                self.name,
                self.as_member(member),
                reason,
                silence_ms=member.link.silence_ms(now_ms),
                down_after_ms=self.settings.down_after_ms,
                ping_error=member.link.ping_error.partition(" ")[0],
            )
        )
        if error := member.link.ping_error:
            text = f"{self.describe(member)} is reachable, but answers PING with: {error}"
            self.shared.log("warning", text)

    def mark_up(self, now_ms: int, member: Instance) -> None:
        """Clear a member's SDOWN."""
        down_ms = now_ms - member.last_down_ms
        self.emit(events.ClearedSdown(self.name, self.as_member(member), down_ms))
        member.down_since_ms = None
        member.up_since_ms = now_ms

    # Votes

    def record_vote(self, record: VoteRecord) -> None:
        """Remember a vote for SENTINEL WHY, unless an identical record is there."""
        if record not in self.recent_votes:
            self.recent_votes.append(record)
            del self.recent_votes[:-RECENT_VOTES_MAX]

    def report_vote(self) -> None:
        """Report the vote that this Sentinel has just cast."""
        candidate, epoch = self.vote
        self.emit(events.VoteGranted(self.name, candidate, epoch))
        if candidate != self.my_id:
            self.record_vote(VoteRecord(self.my_id, candidate, epoch, self.vote))
        self.schedule_rules()

    def record_refusal(self, candidate: str, epoch: int, reason: Refusal) -> None:
        """Report that we refuse a vote, unless the candidate only repeats a granted request."""
        if self.vote != Vote(candidate, epoch):
            self.emit(
                events.VoteRefused(
                    self.name, candidate, epoch, reason, self.vote, self.config_epoch
                )
            )
            self.record_vote(VoteRecord(self.my_id, candidate, epoch, self.vote, reason))

    def record_peer_vote(self, peer: Peer, asked_epoch: int, vote: Vote) -> None:
        """Record the vote in a peer's reply, if it has one that we do not know."""
        if vote.leader != NO_CANDIDATE and vote != peer.reported_vote:
            peer.reported_vote = vote
            self.emit(events.VoteReceived(self.name, peer.run_id, vote))
            self.shared.log("warning", f"{peer.run_id} voted for {vote.leader} {vote.epoch}")
            self.record_vote(VoteRecord(peer.run_id, self.my_id, asked_epoch, vote))

    def log_delay(self, now_ms: int, end_ms: int) -> None:
        """Log, once, that no failover starts before ``end_ms``."""
        if self._logged_ms != end_ms:
            self._logged_ms = end_ms
            text = f"I will not start a failover for {(end_ms - now_ms) / 1000:.1f} seconds"
            self.shared.log("warning", f"Next failover delay: {text}")

    # The failover

    def change_state(self, now_ms: int, transition: Transition) -> None:
        """Change the failover's state, by the table in ``failover.py``."""
        attempt = self.failover
        old = attempt.state
        new = FROM_ANY_STATE.get(transition) or TRANSITIONS[old][transition]
        attempt.state = new
        attempt.state_ms = now_ms
        target = None if attempt.target is None else self.as_member(attempt.target)
        self.emit(
            events.FailoverStateChanged(self.name, attempt.epoch, old, new, transition, target)
        )
        for extension in self.extensions.active:
            extension.on_transition(now_ms, transition)
        if new in (State.NONE, State.SELECT_SLAVE):
            attempt.target = None
        if new is State.NONE:
            for node in self.nodes():
                node.reconf = Reconf.NONE
        self.schedule_rules()

    def abort(self, now_ms: int, reason: AbortReason, detail: str) -> None:
        """End an attempt without a promotion. ``detail`` is a clause for the log and for WHY."""
        attempt = self.failover
        attempt.set_outcome(f"failed: {detail}")
        self.change_state(now_ms, _ABORTS.get(reason, Transition.PROMOTION_FAILED))
        # These two reasons are routine.
        if reason not in (AbortReason.NOT_ELECTED, AbortReason.SUPERSEDED):
            self.shared.log("warning", f"{self.name}: {attempt.outcome}")
        took_ms = now_ms - attempt.started_ms
        self.emit(events.FailoverAborted(self.name, attempt.epoch, attempt.mode, reason, took_ms))

    def abandon(self, now_ms: int) -> None:
        """End any attempt in progress, because a later election or a reset supersedes it."""
        if self.failover.is_undecided:
            self.abort(now_ms, AbortReason.SUPERSEDED, "a later election or a reset superseded it")
        elif self.failover.is_active:  # only the reconfiguration stops
            self.change_state(now_ms, Transition.ABANDONED)

    def report_selection(self, selection: Selection) -> None:
        """Emit the events for a selection and its target, and keep the ranking for SENTINEL WHY."""
        self.failover.ranking = selection.describe()
        for node, reason in selection.excluded.items():
            self.emit(
                events.ReplicaIneligible(
                    self.name,
                    self.as_member(node),
                    reason,
                    priority=node.report.priority,
                    link_down_ms=node.report.link_down_ms,
                )
            )
        if self.failover.target is not None:
            others = (node for node in selection.eligible if node is not self.target)
            nodes = (self.target, *others)
            ranking = tuple((self.as_member(node), _rating(node)) for node in nodes)
            self.emit(
                events.ReplicaSelected(
                    self.name,
                    epoch=self.failover.epoch,
                    replica=self.as_member(self.target),
                    primary=self.as_member(self.primary),
                    is_odown=self.odown_since_ms is not None,
                    ranking=ranking,
                    is_handover=self.failover.is_handover,
                )
            )

    def report_promotion(self, now_ms: int) -> None:
        """Emit the event for the target's promotion, and keep its duration for SENTINEL WHY."""
        attempt, old = self.failover, self.primary
        self.emit(events.ReplicaPromoted(self.name, attempt.epoch, self.as_member(self.target)))
        took_ms = now_ms - attempt.started_ms
        since = "it began"
        if old.is_down and old.link.silence_ms(now_ms):
            took_ms = old.link.silence_ms(now_ms)
            since = "the primary stopped answering"
        attempt.set_outcome(f"promoted {self.target.name}, {took_ms} ms after {since}")

    def run_reconfig_script(
        self, role: Literal["leader", "observer"], old: MonitoredNode, new: MonitoredNode
    ) -> None:
        """Run the ``client-reconfig-script``, as the "leader" or an "observer"."""
        if script := self.settings.client_reconfig_script:
            addresses = self.host_of(old), str(old.port), self.host_of(new), str(new.port)
            self.shared.scripts.schedule(script, self.name, role, "start", *addresses)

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
        primary = self.primary
        old_primary = self.failover.old_primary or self.primary
        if message := notification(event, self.as_member(primary), self.as_member(old_primary)):
            self.publish(*message)

    def notify(self, level: LogLevel, channel: str, instance: Instance, tail: str = "") -> None:
        """Publish a notification about a member, followed by ``tail``."""
        self.publish(level, channel, self.describe(instance) + (f" {tail}" if tail else ""))

    def notify_reconf(
        self, level: LogLevel, channel: str, replica: MonitoredNode | None = None
    ) -> None:
        """Publish a notification of the state ``reconf_slaves``, about a replica or the failover.

        As in Redis, it names the old primary.
        """
        old = self.as_member(self.failover.old_primary or self.primary)._replace(role=Role.PRIMARY)
        member = old if replica is None else self.as_member(replica)
        self.publish(level, channel, describe(member, self.name, old))

    def publish(self, level: LogLevel, channel: str, text: str) -> None:
        """Log and publish a notification. Redis: ``sentinelEvent``.

        One of level "warning" also runs the group's notification script.
        """
        self.shared.publish(level, channel, text)
        if level == "warning" and self.settings.notification_script:
            self.shared.scripts.schedule(self.settings.notification_script, channel, text)

    # Time

    def schedule_rules(self) -> None:
        """Have the rules run at the next tick, because something has changed."""
        if not self.rules_are_due:
            self.rules_are_due = True
            self.shared.due_groups.append(self)


def _rating(node: MonitoredNode) -> events.Rating:
    report = node.report
    return events.Rating(report.priority, report.replica_offset, node.run_id, report.is_primary)

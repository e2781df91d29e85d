"""One Sentinel's view of a healthy group, detached from the network, for tests of single rules.

A test changes one fact, calls one rule, and looks at what the rule has sent, published or saved.
"""

from functools import partial
from typing import Any

from pyredis.base.interfaces.machine import Decision
from pyredis.protocol.requests import RequestReader
from pyredis.sentinel.model.actions import Publish
from pyredis.sentinel.model.failover import Mode, State
from pyredis.sentinel.model.group import Group
from pyredis.sentinel.model.instances import Instance, MonitoredNode, Peer
from pyredis.sentinel.model.links import OnReply
from pyredis.sentinel.model.votes import Vote
from pyredis.sentinel.rules import election, failover
from tests.sentinel.world import World

# The settings of the rig's group, and the periods of Redis.
DOWN_AFTER_MS = 1000
FAILOVER_TIMEOUT_MS = 20_000
INFO_PERIOD_MS = 10_000
HELLO_PERIOD_MS = 2000
ELECTION_TIMEOUT_MS = 10_000
RECONF_TIMEOUT_MS = 10_000
REPLY_VALID_MS = 5000  # for how long a reply to PING, or a peer's opinion, counts
DESYNC_MS = 1000  # the most that is added at random to a wait
RETRY_MS = 2 * FAILOVER_TIMEOUT_MS  # from one attempt to the next


class Rig:
    """One Sentinel's view of a test group, with helpers to deliver replies and inspect actions.

    The data nodes are ``primary``, ``replica1`` (which has the best priority) and ``replica2``. The
    other Sentinels are ``peer1`` and ``peer2``, and the quorum is 2.
    """

    def __init__(self, extensions: str = "none", **settings: Any) -> None:
        world = World(extensions=extensions, **settings)
        assert world.run(5000, world.is_ready)
        world.run(120)
        self.machine = world.sentinels[0].machine
        self.now = world.now_ms
        self.group: Group = world.sentinels[0].group
        self.shared = self.group.shared
        self.my_id = self.shared.settings.my_id
        self.primary, self.replica1, self.replica2 = self.group.nodes()[:3]
        self.peer1, self.peer2 = list(self.group.peers.values())[:2]
        self._requests: dict[Instance, list[tuple[str, OnReply | None]]] = {}
        for member in self.group.members():
            self._requests[member] = []
            member.link.ping_pending_since_ms = None
            member.link.commands.request = partial(self._record, member)  # type: ignore[method-assign]
        self.report(self.replica1, priority=50)
        for member in self.group.members():
            member.hello_due_ms = self.now + HELLO_PERIOD_MS
        self.clear()

    def extension[E](self, kind: type[E]) -> E:
        """Return the group's extension of that class."""
        return next(each for each in self.group.extensions.active if isinstance(each, kind))

    def step(self, later_ms: int = 0) -> None:
        """Run the extensions and one state of the failover, as a tick does."""
        self.group.extensions.act(self.now + later_ms)
        if not self.group.extensions.delay(self.now + later_ms):
            failover.step(self.group, self.now + later_ms)

    def stand(self, mode: Mode = Mode.AUTOMATIC) -> None:
        """Become a candidate, with our own vote."""
        election.start(self.group, self.now, mode)
        election.cast_own_vote(self.group, self.now)

    def _record(self, member: Instance, command: bytes, on_reply: OnReply | None = None) -> None:
        reader = RequestReader()
        reader.receive(command)
        self._requests[member].append((b" ".join(reader.next() or ()).decode(), on_reply))

    def clear(self) -> None:
        """Discard the commands, notifications and events recorded so far."""
        self.machine.take()
        self.group.rules_are_due = self.shared.has_unsaved = False
        for requests in self._requests.values():
            requests.clear()

    def report(self, node: MonitoredNode, **facts: Any) -> None:
        """Deliver an INFO reply of a server that differs from its last one in the given fields."""
        if "offset" in facts and not facts.get("is_primary"):
            facts["replica_offset"] = facts["offset"]
        node.report = node.report._replace(**facts)
        node.reported_ms = self.now
        node.is_report_since_switch = True
        node.info_asked_ms = self.now
        failover.on_info(self.group, self.now, node)

    def report_vote(self, peer: Peer, vote: Vote) -> None:
        """Deliver a peer's answer that carries a vote."""
        peer.reported_vote = vote
        peer.answered_ms = self.now

    def fail_primary(self) -> None:
        """Make the primary SDOWN and ODOWN, with a fresh INFO of each replica."""
        self.primary.down_since_ms = self.group.odown_since_ms = self.now
        for node in self.group.replicas.values():
            self.report(node)

    def sent(self, member: Instance, prefix: str = "") -> list[str]:
        """Return the commands that were sent to a server or Sentinel and start with ``prefix``."""
        return [text for text, _ in self._requests[member] if text.startswith(prefix)]

    def reply(self, member: Instance, prefix: str, reply: Any) -> None:
        """Answer the last command that starts with ``prefix``."""
        *_, on_reply = (each for text, each in self._requests[member] if text.startswith(prefix))
        assert on_reply is not None
        on_reply(self.now, reply)

    @property
    def events(self) -> list[str]:
        """The Pub/Sub channels, such as ``+sdown``, of the notifications published so far."""
        return [each.channel for each in self.shared.outbox.actions if isinstance(each, Publish)]

    @property
    def decisions(self) -> list[Decision]:
        """The events with which the Sentinel has reported its decisions so far."""
        return [each for each in self.shared.outbox.actions if isinstance(each, Decision)]

    @property
    def is_saved(self) -> bool:
        """Whether the configuration will be written before anything else is sent."""
        return self.shared.save_at is not None


def address(instance: Instance) -> tuple[str, int]:
    return instance.host, instance.port


def reach(rig: Rig, state: State, mode: Mode = Mode.AUTOMATIC) -> None:
    """Advance a failover that promotes ``replica1`` until it is in ``state``.

    For an automatic failover, the primary is first marked as down.
    """
    failover = rig.group.failover
    if not failover.is_active:
        if mode is Mode.AUTOMATIC:
            rig.fail_primary()
        rig.stand(mode)
        rig.report_vote(rig.peer1, Vote(rig.my_id, failover.epoch))
    for _ in State:
        if failover.state is state:
            break
        if failover.state is State.WAIT_PROMOTION:
            rig.report(rig.replica1, is_primary=True)
            continue
        for node in rig.group.replicas.values():
            rig.report(node, is_primary=False)
        rig.step()
    assert failover.state is state

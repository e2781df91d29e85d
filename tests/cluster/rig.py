"""One node's view of a healthy cluster, detached from the network, for tests of single rules.

A test changes one fact, calls one rule, and looks at what the rule has sent, ordered or saved.
"""

from typing import Any

from pyredis.base.interfaces.machine import Send
from pyredis.base.timers import NEVER
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.model.messages import MEET, Body, Header, Heartbeat, Message
from pyredis.cluster.model.nodes import Health, KnownNode, Peer
from pyredis.cluster.model.packets import decode
from pyredis.cluster.model.slots import ALL, span
from pyredis.cluster.rules import health, members, roles
from tests.cluster.world import World

NODE_TIMEOUT_MS = 2000
DATA_AGE_MAX_MS = 10_000 + 11 * NODE_TIMEOUT_MS  # with the default ping period and validity factor
EPOCH_A = 1  # the config epochs of the three primaries
EPOCH_B = 2
EPOCH_C = 3
CURRENT_EPOCH = EPOCH_C
NEXT_EPOCH = CURRENT_EPOCH + 1
CANDIDATE_OFFSET = 10
UNKNOWN_ID = "f" * 40

# Sets of slots, as bitmaps: those of each primary, and the first of each alone.
SLOTS_A = span(0, 99)
SLOTS_B = span(100, 199)
SLOTS_C = ALL & ~SLOTS_A & ~SLOTS_B
SLOT_0 = span(0, 0)
SLOT_100 = span(100, 100)
SLOT_200 = span(200, 200)

NODE_IDS = {
    "primary_a": "a" * 40,
    "primary_b": "b" * 40,
    "primary_c": "c" * 40,
    "slotless": "e" * 40,
    "replica_a1": "r" * 40,
    "replica_a2": "s" * 40,
    "replica_b": "t" * 40,
}


class Rig:
    """One node's view of a test cluster, with helpers to deliver messages and inspect actions.

    There are three shards. ``primary_a`` has the replicas ``replica_a1`` and ``replica_a2``,
    ``primary_b`` has ``replica_b``, and ``primary_c`` has none. ``slotless`` is a primary
    without slots.

    ``me`` names the node that has this view. It runs the plain rules, and the ``extensions`` that
    are named. ``server.keys`` is the bitmap of the slots in which it has keys.
    """

    def __init__(self, me: str, extensions: str = "none", **options: Any) -> None:
        world = World(primaries=1, replicas=0, extensions=extensions, **options)
        self.machine = world.members[0].machine
        self.server = world.members[0].server
        self.cluster = cluster = self.machine.cluster
        self.now = cluster.now_ms
        del cluster.nodes[cluster.myself.id]
        cluster.myself.rename(NODE_IDS[me])
        cluster.nodes[NODE_IDS[me]] = cluster.myself
        self.primary_a = self._add(NODE_IDS["primary_a"])
        self.primary_b = self._add(NODE_IDS["primary_b"])
        self.primary_c = self._add(NODE_IDS["primary_c"])
        self.slotless = self._add(NODE_IDS["slotless"])
        self.replica_a1 = self._add(NODE_IDS["replica_a1"])
        self.replica_a2 = self._add(NODE_IDS["replica_a2"])
        self.replica_b = self._add(NODE_IDS["replica_b"])
        for node, slots, epoch in (
            (self.primary_a, SLOTS_A, EPOCH_A),
            (self.primary_b, SLOTS_B, EPOCH_B),
            (self.primary_c, SLOTS_C, EPOCH_C),
        ):
            cluster.assign(slots, node)
            cluster.current_epoch = node.config_epoch = epoch
        for replica, primary in (
            (self.replica_a1, self.primary_a),
            (self.replica_a2, self.primary_a),
            (self.replica_b, self.primary_b),
        ):
            roles.set_primary_of(cluster, replica, primary)
        cluster.is_ok = True
        cluster.writable_ms = 0
        self.clear()

    def _add(self, node_id: str) -> KnownNode:
        cluster = self.cluster
        node = cluster.nodes.get(node_id)
        if node is None:
            port = ord(node_id[0])
            node = KnownNode(node_id, "10.0.0.9", port, port + 10_000)
            members.add(cluster, node)
            cluster.bus.open(self.now, node, node.host, tls=False)
            assert node.link is not None
            node.link.is_open = True
            node.pong_ms = self.now
        node.shard_id = node.id
        return node

    def node(self, name: str) -> KnownNode:
        """Return the node that a parametrized test names."""
        return self.cluster.nodes[NODE_IDS[name]]

    @property
    def others(self) -> list[KnownNode]:
        """All nodes but the one that has this view, in the order of their IDs."""
        return [node for node in map(self.node, NODE_IDS) if node is not self.cluster.myself]

    def clear(self) -> None:
        """Discard the messages, actions and events recorded so far."""
        cluster = self.cluster
        cluster.actions.clear()
        cluster.after_save.clear()
        cluster.rules_are_due = cluster.must_sync = False
        cluster.save_at_ms = NEVER

    def extension[E: Extension](self, kind: type[E]) -> E:
        """Return the extension of this class."""
        return next(each for each in self.cluster.extensions if isinstance(each, kind))

    def wait(self, duration_ms: int) -> None:
        self.now = self.cluster.now_ms = self.now + duration_ms

    def header(self, node: KnownNode, **changes: Any) -> Header:
        """Return the header of ``node`` according to our view, but with ``changes``."""
        header = Header(
            node_id=node.id,
            config_epoch=node.shard.config_epoch,
            slots=node.shard.slots,
            primary_id=node.primary.id if node.primary else "",
            host=node.host,
            port=node.port,
            other_port=0,
            bus_port=node.bus_port,
            flags=0,
            is_ok=True,
        )
        return header._replace(**changes)

    def receive(
        self, node: KnownNode, kind: int, body: Body = None, message_flags: int = 0, **header: Any
    ) -> None:
        """Deliver a cluster bus message from ``node``.

        Keywords set header fields or the ``epoch``.
        """
        epoch = header.pop("epoch", self.cluster.current_epoch)
        body = Heartbeat() if body is None and kind <= MEET else body
        assert node.link is not None
        message = Message(
            kind, self.header(node, **header), epoch, node.offset, message_flags, body
        )
        self.machine.receive(node.link, message)

    def sent_to(self, kind: int) -> list[Peer]:
        """Return the receiver of each message of this type, in the order of their IDs."""
        links = self.cluster.bus.links
        sends = [each for each in self.actions_of(Send) if decode(each.data).type == kind]
        peers = [links[each.link].peer for each in sends]
        return sorted((peer for peer in peers if peer), key=lambda peer: peer.id)

    def actions_of(self, kind: type) -> list[Any]:
        """Return the recorded actions of the given type."""
        return [action for action in self.cluster.actions if type(action) is kind]

    @property
    def is_saved(self) -> bool:
        """Whether a write of ``nodes.conf`` is scheduled. ``must_sync`` marks an urgent one."""
        return self.cluster.save_at_ms != NEVER


def fail(rig: Rig, *nodes: KnownNode, how: Health = Health.FAIL) -> None:
    """Flag nodes as if they had been silent for the node timeout."""
    for node in nodes:
        node.ping_pending_since_ms = rig.now - NODE_TIMEOUT_MS
        health.set_health(rig.cluster, node, how)
    rig.clear()


def candidate(extensions: str = "none", **options: Any) -> Rig:
    """Return the view of ``replica_a1``, the best successor of ``primary_a``, which has failed."""
    rig = Rig("replica_a1", extensions, **options)
    rig.server.written = CANDIDATE_OFFSET
    rig.replica_a2.last_message_ms = rig.now
    fail(rig, rig.primary_a)
    return rig

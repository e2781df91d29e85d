"""One node's view of a healthy cluster, detached from the network, for tests of single rules.

A test changes one fact, calls one rule, and looks at what the rule has sent, ordered or saved.
"""

from __future__ import annotations

from typing import Any, TypeVar

from pyredis.base.interfaces.machine import Send
from pyredis.base.timers import NEVER
from pyredis.cluster.model.attachment import Extension
from pyredis.cluster.model.messages import MEET, Body, Header, Heartbeat, Message
from pyredis.cluster.model.nodes import Health, KnownNode
from pyredis.cluster.model.packets import decode
from pyredis.cluster.model.slots import ALL, span
from pyredis.cluster.rules import health, members, roles
from pyredis.config.ha_extensions import parse
from tests.cluster.world import World

A, B = span(0, 99), span(100, 199)
C = ALL & ~A & ~B
E = TypeVar("E", bound=Extension)


class Rig:
    """One node's view of a test cluster, with helpers to deliver messages and inspect actions.

    The primaries ``a``, ``b``, ``c`` have the slots A, B, C and the config epochs 1, 2, 3.

    ``r`` and ``s`` are replicas of ``a``, ``t`` of ``b``; ``e`` is a primary without slots. Each ID
    consists of the node's letter. ``me`` names the node that has this view. It runs the plain
    rules, and the ``extensions`` that are named.
    """

    def __init__(self, me: str, extensions: str = "none", **options: Any) -> None:
        world = World(primaries=1, replicas=0, ha_extensions=parse(extensions), **options)
        self.machine, self.server = world.members[0].machine, world.members[0].server
        self.cluster = cluster = self.machine.cluster
        self.now = cluster.now_ms
        del cluster.nodes[cluster.myself.id]
        cluster.myself.rename(me * 40)
        cluster.nodes[me * 40] = cluster.myself
        self.a, self.b, self.c, self.e, self.r, self.s, self.t = map(self._add, "abcerst")
        for epoch, (node, slots) in enumerate(((self.a, A), (self.b, B), (self.c, C)), 1):
            cluster.assign(slots, node)
            cluster.current_epoch = node.config_epoch = epoch
        for replica, primary in ((self.r, self.a), (self.s, self.a), (self.t, self.b)):
            roles.set_primary_of(cluster, replica, primary)
        cluster.is_ok, cluster.writable_ms = True, 0
        self.clear()

    def _add(self, letter: str) -> KnownNode:
        cluster = self.cluster
        node = cluster.nodes.get(letter * 40)
        if node is None:
            node = KnownNode(letter * 40, "10.0.0.9", ord(letter), ord(letter) + 10_000)
            members.add(cluster, node)
            cluster.bus.open(self.now, node, node.host, tls=False)
            assert node.link is not None
            node.link.is_open, node.pong_ms = True, self.now
        node.shard_id = node.id
        return node

    def clear(self) -> None:
        """Discard the messages, actions and events recorded so far."""
        cluster = self.cluster
        cluster.actions.clear()
        cluster.after_save.clear()
        cluster.rules_are_due = cluster.must_sync = False
        cluster.save_at_ms = NEVER

    def extension(self, kind: type[E]) -> E:
        """Return the extension of this class."""
        return next(each for each in self.cluster.extensions if isinstance(each, kind))

    def wait(self, duration_ms: int) -> None:
        self.now = self.cluster.now_ms = self.now + duration_ms

    def header(self, node: KnownNode, **changes: Any) -> Header:
        """Return a message header from ``node`` that matches our view of it, except for
        ``changes``.
        """
        shard, primary_id = node.shard, node.primary.id if node.primary else ""
        address = (node.host, node.port, 0, node.bus_port)
        header = Header(node.id, shard.config_epoch, shard.slots, primary_id, *address, 0, True)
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

    def sent_to(self, kind: int) -> str:
        """Return the sorted one-letter names of the nodes that were sent a message of this type."""
        links = self.cluster.bus.links
        sends = [each for each in self.actions_of(Send) if decode(each.data).type == kind]
        peers = [links[each.link].peer for each in sends]
        return "".join(sorted(peer.id[0] for peer in peers if peer))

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
        node.ping_pending_since_ms = rig.now - 2000
        health.set_health(rig.cluster, node, how)
    rig.clear()


def candidate(extensions: str = "none", **options: Any) -> Rig:
    """Return the cluster view of replica ``r``, the best successor of the failed primary ``a``."""
    rig = Rig("r", extensions, **options)
    rig.server.written, rig.s.last_message_ms = 10, rig.now
    fail(rig, rig.a)
    return rig

"""Two shards in this process, whose migration a test can stop at any byte.

Replication and migration use the wires of ``tests/support/group.py``. There is no cluster bus:
each node is handed the header of every other one, unless it is in ``Shards.deaf``.
"""

from typing import Any

from pyredis.base.interfaces.machine import Event, Tick
from pyredis.cluster.model.slots import tag_of
from pyredis.cluster.rules import claims, epochs, roles
from pyredis.cluster.server.kind import ClusterKind
from pyredis.cluster.server.service import ClusterNode, Service
from pyredis.protocol.nodes import InitialNode, nodes_conf
from pyredis.server.inmemory.disk import SimDisk
from tests.support.cluster_node import Shell
from tests.support.group import Group, Member, Wire

FIRST, LAST = 100, 109  # The source owns the slots up to 8191.
NAMES = ("source", "source-replica", "target", "target-replica")
MIGRATION_LINKS = 1_000_000  # is added to their numbers, to tell them from those of replication
SETTINGS = {
    "cluster_node_timeout": 10**9,
    "repl_diskless_sync_period": 0,
    # The default, except for ``addresses``, with which a full sync waits for an answer on the bus.
    "ha_extensions": "fast-detection,full-disk,keep-keys,open-slots",
}


def key(name: object, slot: int = FIRST) -> bytes:
    """Return a key in a slot. By default, that is one of the slots that move."""
    return b"{%b}%b" % (tag_of(slot), str(name).encode())


STAYS = key("stays", 5000)  # on the source
OWN = key("own", 9000)  # on the target


class _Shell(Shell):
    def load(self) -> str:
        return self.text


class Node(Member):
    """A cluster node."""

    node: ClusterNode

    def __init__(self, group: Shards, name: str, host: str, **settings: Any) -> None:
        super().__init__(group, name, host, **settings)
        self.shell = _Shell()
        self.id = host[-1] * 40

    def kind(self, config: Any) -> ClusterKind:
        config.cluster_enabled = True
        return ClusterKind(self.shell)

    @property
    def service(self) -> Service:
        return self.node.service

    def emit(self) -> None:
        super().emit()
        self.service.take_actions()
        for action in self.service.migrations.take_actions():
            self.group.perform(self, action._replace(link=action.link + MIGRATION_LINKS))

    def deliver(self, event: Event) -> None:
        if isinstance(event, Tick) or event.link < MIGRATION_LINKS:
            super().deliver(event)
        else:
            own = event._replace(link=event.link - MIGRATION_LINKS)
            self.batch(lambda: self.service.migrations.deliver(own))

    def replace(self) -> None:
        """Start this replica again without its data, so that it needs a full sync."""
        self.kill()
        self.disk = SimDisk()
        self.boot()
        self.group.wait_for_links()

    def hear(self, other: Node) -> None:
        """Apply the role, the claim and the secret that a heartbeat of ``other`` would carry."""
        header, cluster = other.service.cluster.header(), self.service.cluster
        cluster.internal_secret = min(cluster.internal_secret, other.node.internal_secret())
        if (sender := cluster.nodes.get(other.id)) is None:
            return
        self.service.machine.at(self.engine.monotonic_ms)
        epochs.adopt(cluster, other.service.cluster.current_epoch)
        if roles.apply_role(cluster, sender, header) and not header.is_replica:
            claims.accept(cluster, sender, header.config_epoch, header.slots)
        self.service.finish()

    @property
    def stored(self) -> set[bytes]:
        """All keys in memory, also the hidden ones."""
        return set(self.engine.ks.dbs[0].data)

    @property
    def task(self) -> dict[str, Any]:
        """The status of the latest task, with texts in place of byte strings."""
        flat = self("CLUSTER", "MIGRATION", "STATUS", "ALL")[0]
        words = [each.decode() if isinstance(each, bytes) else each for each in flat]
        return dict(zip(words[::2], words[1::2], strict=True))

    @property
    def state(self) -> str:
        return str(self.task["state"])


class Shards(Group):
    """A source and a target, with a replica each if asked."""

    members: list[Node]  # type: ignore[assignment]

    def __init__(self, *, replicas: bool = False, **settings: Any) -> None:
        super().__init__()
        self.deaf: set[Node] = set()  # the nodes that get no news from the others
        self._heard: dict[tuple[Node, Node], object] = {}
        nodes = [
            Node(self, name, f"10.0.0.{number}", **SETTINGS | settings)
            for number, name in enumerate(NAMES, 1)
        ]
        self.source, self.source_replica, self.target, self.target_replica = nodes
        shards = [nodes[:2], nodes[2:]] if replicas else [[self.source], [self.target]]
        layout = [[InitialNode(each.id, each.host, each.port) for each in s] for s in shards]
        for shard in shards:
            for node in shard:
                node.shell.text = nodes_conf(layout, node.id)
                self.members.append(node)
                node.boot()
        self.wait(2100)  # A primary that has just started serves no client.

    def _turn(self) -> bool:
        has_moved = super()._turn()
        running = [each for each in self.members if each.up]
        for listener in running:
            for other in running:
                news = other.boots, listener.boots, other.service.cluster.header()
                is_new = self._heard.get((listener, other)) != news
                if is_new and listener is not other and listener not in self.deaf:
                    self._heard[listener, other] = news
                    listener.batch(lambda: listener.hear(other))  # noqa: B023
                    has_moved = True
        return has_moved

    def fill(self, count: int = 30) -> set[bytes]:
        """Give the source keys in the slots that move, and return them."""
        names = [key(number, FIRST + number % 10) for number in range(count)]
        self.source.client.pipeline(*(f"SET {name.decode()} {'x' * 100}" for name in names))
        return set(names)

    def move(self) -> None:
        """Begin an import, and let it run as far as it can."""
        assert len(self.target("CLUSTER", "MIGRATION", "IMPORT", FIRST, LAST)) == 40

    def begin(self) -> None:
        """Begin an import whose snapshot stops after about half of ``fill``'s keys."""
        self.source.children.room = 2000
        self.move()
        assert self.target.state == "accumulate-buffer"

    def release(self) -> None:
        """Let the snapshot go on."""
        self.source.children.room = None
        self.settle()

    def reach_stream_eof(self) -> None:
        """Begin an import, and stop it when STREAM-EOF is on its way to the target."""
        self.begin()
        self.main.room = 0
        self.release()
        assert (self.source.state, self.target.state) == ("stream-eof", "wait-stream-eof")

    @property
    def main(self) -> Wire:
        """The main channel."""
        return next(each for each in self.wires if each.link > MIGRATION_LINKS)


def cluster_info(node: Node, name: str) -> int:
    """Return a field of CLUSTER INFO, by its name without ``cluster_slot_migration_``."""
    lines = node("CLUSTER", "INFO").decode().split()
    return int(dict(line.split(":") for line in lines)[f"cluster_slot_migration_{name}"])


def assert_moved(shards: Shards, names: set[bytes]) -> None:
    """Assert that the task has completed, and that only the target has the keys ``names``."""
    assert (shards.source.state, shards.target.state) == ("completed", "completed")
    assert (shards.source.stored, shards.target.stored) == (set(), names)
    assert set(shards.target("KEYS", "*")) == names
    assert shards.source("GET", key(0)).startswith(b"MOVED")
    assert shards.target("CLIENT", "LIST", "TYPE", "master") == b""
    assert not [each for each in shards.wires if each.link > MIGRATION_LINKS]

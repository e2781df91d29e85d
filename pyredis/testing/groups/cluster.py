"""``Cluster``: the shards of a Redis Cluster inside a test."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Self

from pyredis.base.quorum import majority
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.model.slots import SLOTS, of, slot_of
from pyredis.cluster.server.kind import ClusterKind
from pyredis.cluster.server.service import ClusterNode
from pyredis.config.config import decode, encode
from pyredis.testing.connections import unbind_locks
from pyredis.testing.directives import settings_of
from pyredis.testing.errors import UsageError, require
from pyredis.testing.groups.group import (
    FAILURE_TIMEOUT_MS,
    GroupNode,
    InProcessGroup,
    check_count,
    check_no_task_waits,
    ports_from,
)
from pyredis.testing.node import HOST

if TYPE_CHECKING:
    import redis
    import redis.asyncio

    from pyredis.cluster.model.view import Cluster as View
    from pyredis.engine.engine import Engine
    from pyredis.server.assembly import Ports
    from pyredis.testing.groups.network import Links

_NODES_CONF: Final = "nodes.conf"
_FIRST_BUS_PORT: Final = 16379
_MIGRATE_TIMEOUT_MS: Final = 1000

Key = str | bytes


class Cluster(InProcessGroup):
    """A Redis Cluster in the process of the test, with a real port for each node.

    The cluster is ready when it has been created, and runs until ``close``. Use it in ``with`` or
    ``async with``. A failover takes its real time::

        with Cluster() as cluster:
            client = cluster.client()
            client.set("key", "value")
            cluster.primary_of("key").kill()
            cluster.settle()  # eight or nine seconds
            assert client.get("key") == b"value"

    ``cluster-node-timeout`` is 5 seconds; Redis' own default is 15 seconds. A test of retries
    should set the value of production.

    The nodes are named ``node-1``, ``node-2`` and so on, the first primaries first; see
    ``GroupNode``. The slots are divided evenly. Unless a fault is in the way, a write has reached
    the replicas before the next command runs. The cluster bus is in memory, so other servers cannot
    join. The nodes use Redis' algorithms, unless ``ha_extensions`` is given.

    Args:
        shards: The number of primaries. A failover needs at least three.
        replicas: The number of replicas of each primary.
        password: The password of all nodes. The nodes, ``client()`` and ``url`` use it.
        users: ACL users, as ``{"reader": "on >secret ~* +@read"}``.
        tls: Serve only TLS on all ports, as for ``Server``.
        port: The port of ``node-1``; the other nodes get the next ones. By default free ports.
        speed: Make ``failover``, ``switch_primary`` and ``settle`` up to this many times faster,
            by moving the clock as ``time.advance`` does. Other clients may then miss the outage.
        config: Directives of redis.conf for all nodes, as ``{"cluster-node-timeout": 15000}``.
        **directives: More directives, with underscores for hyphens.

    Raises:
        UsageError: An option or a directive is unknown or invalid, or a port is taken.
        ImportError: ``tls`` needs trustme, which is not installed.
    """

    def __init__(
        self,
        *,
        shards: int = 3,
        replicas: int = 1,
        password: str | None = None,
        users: Mapping[str, str] | None = None,
        tls: bool = False,
        port: int = 0,
        speed: int = 1,
        config: Mapping[str, Any] | None = None,
        **directives: Any,
    ) -> None:
        check_count("shards", shards, 1)
        check_count("replicas", replicas, 0)
        self._shards = shards
        self._ports = ports_from("port", port, shards * (1 + replicas))
        settings = settings_of(password, users, {**(config or {}), **directives})
        settings.setdefault("cluster-node-timeout", FAILURE_TIMEOUT_MS)
        super().__init__(settings, tls=tls, speed=speed)

    def _add_nodes(self, settings: dict[str, Any]) -> None:
        # A node without peers would otherwise not know its address.
        common = {"cluster-enabled": True, "cluster-announce-ip": HOST} | settings
        common["tls-cluster"] = "tls-cert-file" in settings
        for index, port in enumerate(self._ports):
            bus_port = _FIRST_BUS_PORT + index
            own = common | {"cluster-port": bus_port}
            node = self._add(f"node-{index + 1}", port, own, _InProcessClusterNode)
            self._network.bus_ports[bus_port] = node._links

    def _form(self) -> None:
        """Create the cluster with the commands that ``redis-cli --cluster create`` sends."""
        nodes, shards = self._nodes, self._shards
        for index, node in enumerate(nodes[:shards]):
            first = round(index * SLOTS / shards)
            end = round((index + 1) * SLOTS / shards)
            node._call("CLUSTER", "ADDSLOTSRANGE", first, end - 1)
        for index, node in enumerate(nodes):
            node._call("CLUSTER", "SET-CONFIG-EPOCH", index + 1)
        for index, node in enumerate(nodes[1:], 1):
            nodes[0]._call("CLUSTER", "MEET", HOST, node.port, _FIRST_BUS_PORT + index)
        self._simulate_until(self._why_incomplete)
        for index, node in enumerate(nodes[shards:]):
            node._call("CLUSTER", "REPLICATE", _id(nodes[index % shards]))
        # CLUSTER SLOTS omits a replica until its offset is positive, so send it something.
        self._simulate_until(self._why_unsettled)
        for node in nodes[:shards]:
            node._node.later(partial(_parts(node).replication.request_acks, urgent=True))

    def _id_of(self, node: GroupNode) -> str:
        return _id(node)

    def _why_incomplete(self) -> str:
        knows_all = all(len(_view(node).nodes) == len(self._nodes) for node in self._nodes)
        return "" if knows_all else "the nodes do not know each other"

    # Nodes

    @property
    def primaries(self) -> list[GroupNode]:
        """The nodes that own slots, in the order of their slots. Some may have been killed.

        Raises:
            UsageError: The cluster has been closed.
        """
        owners = self._owners()
        return sorted(owners, key=lambda node: _lowest_slot(owners[node]))

    @property
    def replicas(self) -> list[GroupNode]:
        """All nodes except ``primaries``, whether they are running or not.

        Raises:
            UsageError: The cluster has been closed.
        """
        owners = self._owners()
        return [node for node in self._nodes if node not in owners]

    @property
    def url(self) -> str:
        """The URL of a running node, for ``RedisCluster.from_url`` or ``redis-cli -c -u``.

        Raises:
            UsageError: The cluster has been closed.
        """
        return next((node for node in self._nodes if node.is_running), self._nodes[0]).url

    @staticmethod
    def slot_of(key: Key | int) -> int:
        """Return the hash slot of a key.

        Args:
            key: A key. An integer is a slot already, and is only checked.

        Raises:
            UsageError: ``key`` is neither a key nor a slot from 0 to 16383.
        """
        if isinstance(key, (str, bytes)):
            return slot_of(_bytes(key))
        if type(key) is not int or not 0 <= key < SLOTS:
            raise UsageError(f"{key!r} is neither a key nor a slot from 0 to {SLOTS - 1}.")
        return key

    def primary_of(self, key: Key | int) -> GroupNode:
        """Return the node that owns a key or a slot.

        Args:
            key: A key, or a slot as an integer.

        Raises:
            UsageError: ``key`` is neither a key nor a slot, no node owns the slot, or the cluster
                has been closed.
        """
        slot = self.slot_of(key)
        for node, slots in self._owners().items():
            if slots >> slot & 1:
                return node
        raise UsageError(f"No node owns slot {slot}.")

    def replicas_of(self, primary: GroupNode | str) -> list[GroupNode]:
        """Return the other nodes of a primary's shard, whether they are running or not.

        Args:
            primary: A node or its name.

        Raises:
            UsageError: The node is unknown or is not a primary, or the cluster has been closed.
        """
        with self._runtime.lock:
            shard_id = _view(self._primary(primary)).myself.shard_id
            return [node for node in self.replicas if _view(node).myself.shard_id == shard_id]

    def _primary(self, name: GroupNode | str) -> GroupNode:
        node = self.node(name)
        if node not in self._owners():
            raise UsageError(f"{node.name} is not a primary.")
        return node

    def _owners(self) -> dict[GroupNode, int]:
        """Return the slots of each primary, as a bitmap. The claim with the highest epoch wins."""
        with self._runtime.lock:
            self._runtime.check_open()
            owners = {}
            taken = 0
            for node in sorted(self._nodes, key=lambda each: -_view(each).myself.config_epoch):
                if slots := _view(node).myself.slots & ~taken:
                    owners[node] = slots
                    taken |= slots
            return owners

    # Failovers and resharding

    def failover(self, primary: GroupNode | str) -> GroupNode:
        """Kill a primary, and wait until it has been replaced. Return the new primary.

        This is ``primary.kill()`` and ``settle()``. By default it takes eight or nine real seconds.
        Clients in other threads and processes meet the whole outage, unless the cluster has a
        ``speed``.

        Args:
            primary: The node to kill, or its name.

        Raises:
            UsageError: The node is unknown or is not a primary, no replica replaces it, or the
                cluster has been closed; or the call would block other tasks, which need
                ``async_failover``.
            ImportError: A ``speed`` needs time-machine, which is not installed.
        """
        check_no_task_waits("async_failover(primary)")
        slot = self._kill_primary(primary)
        self.settle()
        return self.primary_of(slot)

    async def async_failover(self, primary: GroupNode | str) -> GroupNode:
        """Like ``failover``, but the event loop runs meanwhile, as it does in production.

        Args:
            primary: The node to kill, or its name.

        Raises:
            UsageError: The node is unknown or is not a primary, no replica replaces it, or the
                cluster has been closed.
            ImportError: A ``speed`` needs time-machine, which is not installed.
        """
        slot = self._kill_primary(primary)
        await self.async_settle()
        return self.primary_of(slot)

    def _kill_primary(self, primary: GroupNode | str) -> int:
        """Kill a primary, and return one of its slots."""
        old = self._primary(primary)
        old.kill()
        return self._owners()[old].bit_length() - 1

    def switch_primary(
        self, primary: GroupNode | str, to: GroupNode | str | None = None
    ) -> GroupNode:
        """Make a replica the primary as for maintenance, without losing writes, and return it.

        Args:
            primary: The current primary, or its name.
            to: The replica that gets CLUSTER FAILOVER, or its name. By default the first running
                replica of the shard.

        Raises:
            UsageError: ``primary`` is not a primary, it has no such running replica, the switch is
                refused or times out, or the cluster has been closed; or the call would block other
                tasks, which need ``asyncio.to_thread``.
            ImportError: A ``speed`` needs time-machine, which is not installed.
        """
        check_no_task_waits("asyncio.to_thread(cluster.switch_primary, primary)")
        with self._changing():
            old = self._primary(primary)
            candidates = [each for each in self.replicas_of(old) if each.is_running]
            if to is not None and self.node(to) not in candidates:
                raise UsageError(f"{self.node(to).name} is not a running replica of {old.name}.")
            if not candidates:
                raise UsageError(f"{old.name} has no running replica.")
            new = candidates[0] if to is None else self.node(to)
            old._node.report_fault(f"switch_primary to {new.name}")
            new._call("CLUSTER", "FAILOVER")
        self._wait_until(lambda: "" if new in self._owners() else f"{new.name} has not taken over")
        self.settle()
        return new

    def begin_slot_move(
        self, key: Key | int, to: GroupNode | str | None = None, keys: Iterable[Key] | None = None
    ) -> SlotMove:
        """Start to move a slot to another primary, and stop halfway.

        Until ``finish``, the source answers ASK for moved and missing keys, and TRYAGAIN for a
        command with keys on both nodes::

            client.mset({"{user}a": 1, "{user}b": 2})
            with cluster.begin_slot_move("{user}", keys=["{user}a"]):
                assert client.get("{user}a") == b"1"  # redis-py follows the ASK

        Args:
            key: A key in the slot, or the slot as an integer.
            to: The target, or its name. By default another primary.
            keys: The keys to move now. By default half of those in the slot, rounded up.

        Raises:
            UsageError: The slot is invalid or has no owner, the target is not another primary, or
                ``SlotMove.move`` fails for ``keys``.
        """
        with self._changing():
            slot = self.slot_of(key)
            source = self.primary_of(slot)
            others = [each for each in self.primaries if each is not source]
            target = self._primary(to) if to is not None else next(iter(others), source)
            if target is source:
                raise UsageError(
                    f"Slot {slot} can only move to a primary other than {source.name}."
                )
            source._node.report_fault(f"begin_slot_move of slot {slot} to {target.name}")
            move = SlotMove(self, slot, source, target)
            if keys is None:
                present = sorted(move._remaining_keys())
                keys = present[: (len(present) + 1) // 2]
            checked = move._checked([keys] if isinstance(keys, (str, bytes)) else keys)
            move.move(*checked)
            return move

    # Clients

    def client(self, **options: Any) -> redis.RedisCluster:
        """Return a new ``redis.RedisCluster``, with the cluster's password and TLS settings.

        Args:
            **options: Arguments of ``redis.RedisCluster``.

        Raises:
            UsageError: An option is unknown or sets the address, or the cluster has been closed.
            ImportError: redis-py is not installed.
            RedisClusterException: The client, which connects at once, cannot learn the slots from
                any node.
        """
        library = require("redis", "A client")
        options = self._client_options(library.cluster, [library.Redis], options)
        client: redis.RedisCluster = library.cluster.RedisCluster(**options)
        self._clients.add(client)
        return client

    def async_client(self, **options: Any) -> redis.asyncio.RedisCluster:
        """Return a new ``redis.asyncio.RedisCluster``; see ``client``.

        Its sockets close at the end of ``async with``, or when their event loop ends.

        Args:
            **options: Arguments of ``redis.asyncio.RedisCluster``.

        Raises:
            UsageError: An option is unknown or sets the address, or the cluster has been closed.
            ImportError: redis-py is not installed.
        """
        library = require("redis.asyncio.cluster", "A client")
        client: redis.asyncio.RedisCluster = library.RedisCluster(
            **self._client_options(library, [], options)
        )
        _close_with_loop(client)
        self._async_clients.append(client)
        return client

    def _client_options(
        self, library: Any, passed_to: list[Any], options: dict[str, Any]
    ) -> dict[str, Any]:
        """Complete the options of a cluster client, which passes some on to other classes."""
        options = self._nodes[0]._client_options([library.RedisCluster, *passed_to], options)
        startup_nodes = [library.ClusterNode(node.host, node.port) for node in self._nodes]
        return {"startup_nodes": startup_nodes} | options

    def _notice_skipped_time(self) -> None:
        # Since 8.2, redis-py asks for the slots at most once in a second, which it measures on a
        # clock that the cluster cannot move.
        for client in [*self._clients, *self._async_clients]:
            nodes = getattr(client, "nodes_manager", None)
            if nodes is not None and hasattr(nodes, "_topology_refresh_min_interval"):
                nodes._topology_refresh_min_interval = 0
                nodes._refresh_due_at = None

    # The state of the cluster

    def _failure_timeout_ms(self) -> int:
        return max(_view(node).node_timeout_ms for node in self._nodes)

    def _why_down(self) -> str:
        """Return why a failed primary has not been replaced, or "" if none has failed."""
        owners = self._owners()
        needed = majority(len(owners))
        cut_off = [each for each in owners if sum(map(each._reaches, owners)) < needed]
        if not cut_off:
            return ""
        failed = next((each for each in cut_off if not each.is_running), cut_off[0])
        reason = f"no replica has replaced {failed.name}"
        if len(cut_off) == len(owners):
            return f"{reason}; no majority of the primaries can vote"
        if not self._followers(failed):
            return f"{reason}; none is running"
        return reason

    def _why_unsettled(self) -> str:
        if reason := self._why_down():
            return reason
        owners = self._owners()
        near = [node for node in self._nodes if all(node._reaches(each) for each in owners)]
        by_id = {_id(node): node for node in near}
        for node in near:
            view = _view(node)
            followed = by_id.get(view.myself.shard.id)
            if node not in owners and not (followed in owners and node._follows(followed)):
                return f"{node.name} does not replicate a primary"
            # As in Redis, a node ignores who owns a slot that it imports. It is down if that slot's
            # primary has been replaced, until the move continues.
            ignored = of(view.importing)
            if not view.is_ok and not any(each.slots & ignored for each in view.fail_nodes):
                return f"{node.name} reports that the cluster is down"
            for other in near:
                if not _sees_in_role(node, other, ignored):
                    return f"{node.name} does not see {other.name} in its role"
        return ""


class SlotMove:
    """A slot that is being moved key by key, as ``redis-cli --cluster reshard`` does it.

    ``Cluster.begin_slot_move`` returns one. A ``with`` block finishes the move at its end. After
    a failover of either side, ``move`` and ``finish`` continue with the new primary.

    Attributes:
        slot: The number of the slot.
        source: The primary that gives it up.
        target: The primary that receives it.
    """

    def __init__(self, cluster: Cluster, slot: int, source: GroupNode, target: GroupNode) -> None:
        self.slot = slot
        self.source = source
        self.target = target
        self._cluster = cluster
        self._is_finished = False

    def move(self, *keys: Key) -> None:
        """Move more keys of the slot to the target (MIGRATE).

        Args:
            *keys: The keys. Those that the source does not have are ignored.

        Raises:
            UsageError: A key is in another slot, the move has been finished, the two nodes are not
                both running and connected, or the cluster has been closed.
        """
        with self._cluster._changing():
            if self._is_finished:
                raise UsageError(f"The move of slot {self.slot} has been finished.")
            self._open()
            login = self._cluster._login(self.target)
            auth = ("AUTH2", *login) if login else ()
            if checked := self._checked(keys):
                self.source._call(
                    "MIGRATE",
                    HOST,
                    self.target.port,
                    "",
                    0,
                    _MIGRATE_TIMEOUT_MS,
                    *auth,
                    "KEYS",
                    *checked,
                )

    def finish(self) -> None:
        """Move the remaining keys, and give the slot to the target. A second call does nothing.

        Raises:
            UsageError: The two nodes are not both running and connected, or the cluster has been
                closed.
        """
        with self._cluster._changing():
            if not self._is_finished:
                self._open()
                self.move(*self._remaining_keys())
                for node in (self.target, self.source):
                    if node.role == "primary":  # a source without slots becomes a replica
                        node._call("CLUSTER", "SETSLOT", self.slot, "NODE", _id(self.target))
                self._is_finished = True

    def _open(self) -> None:
        """Mark the slot as moving. A replica that has taken over knows nothing of the move."""
        cluster = self._cluster
        self.source = cluster.primary_of(self.slot)
        self.target = next(
            (each for each in cluster.primaries if self.target in cluster.replicas_of(each)),
            self.target,
        )
        for action in ("NODE", "IMPORTING"):
            self.target._call("CLUSTER", "SETSLOT", self.slot, action, _id(self.source))
        self.source._call("CLUSTER", "SETSLOT", self.slot, "MIGRATING", _id(self.target))

    def _remaining_keys(self) -> list[bytes]:
        count = self.source._call("CLUSTER", "COUNTKEYSINSLOT", self.slot)
        return list(self.source._call("CLUSTER", "GETKEYSINSLOT", self.slot, count))

    def _checked(self, keys: Iterable[Key]) -> list[bytes]:
        checked = list(map(_bytes, keys))
        for key in checked:
            if slot_of(key) != self.slot:
                raise UsageError(f"The key {decode(key)!r} is not in slot {self.slot}.")
        return checked

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *exception: object) -> None:
        if error_type is None:
            self.finish()


class _InProcessClusterNode(ClusterKind):
    """A cluster node in the process of a test. Its files and its cluster bus are in memory."""

    def __init__(self, links: Links) -> None:
        super().__init__(self)
        self._links = links

    def assemble(self, engine: Engine, ports: Ports) -> ClusterNode:
        node = super().assemble(engine, ports)
        self._links.bus = node.service
        return node

    def load(self) -> str:
        files = self._links.node.files
        return decode(files.read(_NODES_CONF)) if files.find(_NODES_CONF) else ""

    def save(self, text: str, is_synced: bool) -> None:
        self._links.node.files.replace(_NODES_CONF, encode(text))

    def unsent_bytes(self, link: int) -> int:
        return self._links.unsent_bytes(link)

    def give_up(self, link: int, reason: str) -> None:
        self._links.give_up(link, reason)


def _close_with_loop(client: Any) -> None:
    """Do for a cluster client what ``close_with_loop`` does for that of a server."""
    initialize = client.initialize  # redis-py calls it before the first command, and after a close
    guards: list[AsyncIterator[None]] = []

    async def close_at_shutdown() -> AsyncIterator[None]:
        try:
            yield
        finally:
            guards.clear()
            await client.aclose()

    async def guard_and_initialize(*args: Any, **kwargs: Any) -> Any:
        if not guards:
            unbind_locks(client, client.nodes_manager)  # The client creates some at first use.
            guards.append(close_at_shutdown())
            await anext(guards[0])
        return await initialize(*args, **kwargs)

    client.initialize = guard_and_initialize


def _sees_in_role(node: GroupNode, other: GroupNode, ignored_slots: int) -> bool:
    """Return whether ``node`` considers ``other`` healthy, and knows its slots and its primary."""
    actual = _view(other).myself
    seen = _view(node).nodes.get(actual.id)
    if seen is None or seen.health is not Health.OK:
        return False
    disputed_slots = (seen.slots ^ actual.slots) & ~ignored_slots
    if disputed_slots or seen.shard.id != actual.shard.id:
        return False
    # CLUSTER SLOTS omits a replica until the node has heard of its offset.
    awaits_offset = other is not node and _view(other).server.offset() and not seen.offset
    return not awaits_offset


def _lowest_slot(bitmap: int) -> int:
    return (bitmap & -bitmap).bit_length() - 1


def _parts(node: GroupNode) -> ClusterNode:
    parts = node._node.parts
    assert isinstance(parts, ClusterNode)
    return parts


def _view(node: GroupNode) -> View:
    return _parts(node).service.cluster


def _id(node: GroupNode) -> str:
    return _view(node).myself.id


def _bytes(key: Key) -> bytes:
    return key if isinstance(key, bytes) else encode(str(key))

"""A cluster of three shards, each a primary and a replica."""

import contextlib
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from random import Random

import redis
from redis.cluster import ClusterNode, RedisCluster
from redis.crc import key_slot

from compat.environments import redis_server
from compat.nemesis.deployment import CLIENT_OPTIONS, TAGS, Deployment, Roles, Server, eventually
from compat.nemesis.migration import Migration
from pyredis import local
from pyredis.local.cluster import is_served, is_synced
from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.nodes import Line, read_line

_SHARDS = 3
_KEYS_PER_MIGRATE = 100
_MIGRATE_PAUSE_S = 0.03  # so that a move lasts long enough to meet a fault


class ClusterDeployment(Deployment):
    """A cluster whose replicas stay with their shards."""

    replicas = 1

    def create(self, folder: Path, timeout_ms: int, seed: int) -> None:
        """Write the files. In a mixed cluster, each shard has both programs."""
        nodes = self._nodes(2 * _SHARDS)
        self.group = self._hosted(local.LocalCluster)(
            [nodes[shard::_SHARDS] for shard in range(_SHARDS)],
            node_timeout_ms=timeout_ms,
            directives=["cluster-allow-replica-migration no"],
            folder=folder,
        )
        self._moving = threading.Lock()
        # Each of these servers may have missed that this slot has left its shard.
        self._uninformed: set[tuple[Server, int]] = set()

    # What the nodes say

    def _lines(self) -> list[Line]:
        """Return the lines of CLUSTER NODES of all nodes that answer."""
        return [
            line
            for each in self._answers(self.servers, "CLUSTER", "NODES")
            for line in _parse(each)
        ]

    def _own_lines(self, member: Server) -> dict[Server, Line | None]:
        """Return what each server of a member's shard says of itself, if it answers."""
        lines = {line.host: line for line in self._lines() if "myself" in line.flags}
        shards = ([shard.primary, *shard.replicas] for shard in self.group.shards)
        servers = next(each for each in shards if member in each)
        return {server: lines.get(server.host) for server in servers}

    def _has_open_slots(self) -> bool:
        return any(line.migrating or line.importing for line in self._lines())

    def primary(self, tag: str) -> Server:
        slot = key_slot(tag.encode())
        claims = [
            (line.config_epoch, line.host) for line in self._lines() if line.slots >> slot & 1
        ]
        if not claims:
            raise ClientError(f"No node names an owner of slot {slot}")
        return self._server_at(max(claims)[1])

    def copies(self, tag: str) -> list[Server]:
        primary = self.primary(tag)
        hosts = {line.host for line in self._lines() if line.primary_id == primary.node.run_id}
        return [primary, *(each for each in self.servers if each.host in hosts - {primary.host})]

    def draw_roles(self, rng: Random) -> Roles:
        tag = rng.choice(TAGS)
        primary, *replicas = self.copies(tag)
        replicas = replicas or [each for each in self.servers if each is not primary][:1]
        return Roles(primary, _pick(rng, replicas), tag)

    def disorder(self) -> str:
        views = set()
        for server in self.servers:
            with server.connect(5) as client:
                if not is_served(client) or not is_synced(client):
                    return f"{server.name} is down, or not connected to its primary"
                lines = _parse(client.call("CLUSTER", "NODES"))
            views.add(frozenset((e.id, e.flags - {"myself"}, e.primary_id, e.slots) for e in lines))
        if len(views) > 1 or len(lines) != len(self.servers):
            return "the nodes disagree on the roles or on the owners of slots"
        owners = {line.id for line in lines if line.slots}
        for line in lines:
            if line.flags - {"myself", "master", "slave"}:
                return f"{line.host} has the flags {sorted(line.flags)}"
            if (line.primary_id or line.id) not in owners:
                return f"neither {line.host} nor its primary has slots"
        return ""

    # The operator

    def draw_target(self, source: Server, rng: Random) -> Server:
        """Choose another primary."""
        hosts = {line.host for line in self._lines() if line.slots and "myself" in line.flags}
        others = [each for each in self.servers if each is not source]
        return _pick(rng, [each for each in others if each.host in hosts] or others)

    def move(self, tag: str, source: Server, target: Server) -> None:
        """Move a slot key by key, with the commands of ``redis-cli --cluster reshard``."""
        setslot = "CLUSTER", "SETSLOT", (slot := key_slot(tag.encode()))
        with self._moving, source.connect(10) as client:
            if self._has_open_slots():
                raise ClientError("A slot is open")  # redis-cli refuses, too
            target.ask(*setslot, "IMPORTING", source.node.run_id)
            client.call(*setslot, "MIGRATING", target.node.run_id)
            try:
                while keys := client.call("CLUSTER", "GETKEYSINSLOT", slot, _KEYS_PER_MIGRATE):
                    client.call("MIGRATE", *target.address, "", 0, 3000, "KEYS", *keys)
                    time.sleep(_MIGRATE_PAUSE_S)
                try:
                    for server in (target, source):
                        server.ask(*setslot, "NODE", target.node.run_id)
                finally:  # The target may have taken the slot even if its reply is lost.
                    self._note_uninformed(source, slot)
            except ClientError:
                self.half_moved.add(tag)
                raise

    @contextlib.contextmanager
    def moving_atomically(self, tag: str, target: Server, key_delay_us: int) -> Iterator[None]:
        """Move a slot with CLUSTER MIGRATION. Its snapshot takes ``key_delay_us`` for each key."""
        source, slot = self.primary(tag), key_slot(tag.encode())
        source.ask("CONFIG", "SET", "rdb-key-save-delay", key_delay_us)
        try:
            migration = Migration(self.servers, target, slot, tag)
            yield
            handoff = migration.finish(self.notes)
        finally:
            list(self._answers([source], "CONFIG", "SET", "rdb-key-save-delay", 0))
        if migration.has_target_claimed:
            self._note_uninformed(source, slot)
        owner = self._owner_name(tag)
        if owner == target.name:
            # No replica has replaced it, so it is enough that it has the data.
            handoff = handoff._replace(is_unreplicated=False)
        self.handoffs.append(handoff)
        self.notes.append(
            f"atomic-reshard of {tag} from {source.name} to {target.name}: {owner} has the slot; "
            f"late: {handoff.is_late}, unreplicated: {handoff.is_unreplicated}"
        )

    def _note_uninformed(self, source: Server, slot: int) -> None:
        """After a handoff, note the servers of the source's shard that may have missed it."""
        for server, line in self._own_lines(source).items():
            if _may_have_missed(line, slot):
                self._uninformed.add((server, slot))

    def begin_episode(self) -> None:
        """Forget the moves that a server has caught up with: they excuse no later lack of slots."""
        self._uninformed = {
            (server, slot)
            for server, slot in self._uninformed
            if _may_have_missed(self._own_lines(server)[server], slot)
        }

    def _owner_name(self, tag: str) -> str:
        try:
            return self.primary(tag).name
        except ClientError:
            return "no node"

    def _hidden_keys(self) -> str:
        """Return which node stores keys that it does not serve, or ""."""
        for server in self.servers:
            with server.connect(5) as client:
                counts = client.info("keyspace").get("db0", "keys=0").split(",")
                if counts[0] != f"keys={client.call('DBSIZE')}":
                    return f"{server.name} has not deleted the keys of another node's slots"
        return ""

    def readmit(self) -> None:
        """Make a primary without slots a replica again, if it has missed a move from its shard.

        A former primary that has missed such a move loses its slots to two nodes. If it hears its
        successor first, its last slot goes to the other shard, which it is not allowed to join.
        Redis 8.8 then remains a primary without slots, as pyredis does.
        """
        for server, _ in self._uninformed:
            lines = self._own_lines(server)
            owner = next((line for line in lines.values() if line and line.slots), None)
            if owner and (line := lines[server]) and _has_no_role(line):
                server.ask("CLUSTER", "REPLICATE", owner.id)
                self.notes.append(f"{server.name} was left without slots: CLUSTER REPLICATE")

    def repair(self) -> str:
        """Close the open slots. Without any, no node may be left with hidden keys."""
        if self.half_moved or self._has_open_slots():
            return self._close_open_slots()
        return eventually(self._hidden_keys, 15)

    def _close_open_slots(self) -> str:
        """Close the slots of interrupted moves with Redis' own ``redis-cli --cluster fix``."""
        for _ in range(2):  # closing one slot can reveal another problem
            if not self._has_open_slots():
                return ""
            self.notes.append("redis-cli --cluster fix")
            tool = Path(redis_server()).with_name("redis-cli")
            command = [tool, "--cluster", "fix", self.servers[0].node.endpoint, "--cluster-yes"]
            with (self.group.folder / "fix.log").open("ab") as log:
                subprocess.run(
                    ["timeout", "60", *command], input=b"yes\n" * 5, stdout=log, stderr=log
                )
            eventually(self.disorder, 10)
        return "redis-cli cannot close the open slots" if self._has_open_slots() else ""

    # Clients

    def connect(self) -> RedisCluster:
        return RedisCluster(
            startup_nodes=[ClusterNode(*each.address) for each in self.servers],
            dynamic_startup_nodes=False,
            require_full_coverage=False,
            **CLIENT_OPTIONS,
        )

    def route(self, client: RedisCluster, key: str) -> redis.Redis:
        return client.get_redis_connection(client.get_node_from_key(key))

    def send(self, client: RedisCluster, command: Sequence[object]) -> object:
        return client.execute_command(*command, target_nodes=client.get_node_from_key(command[1]))

    def rediscover(self, client: RedisCluster) -> None:
        client.nodes_manager.initialize()


def _parse(reply: bytes) -> list[Line]:
    return [read_line(line) for line in reply.decode().splitlines()]


def _has_no_role(line: Line) -> bool:
    """Return whether a node is a primary without slots."""
    return not line.slots and not line.primary_id


def _may_have_missed(line: Line | None, slot: int) -> bool:
    """Return whether a node is silent, still claims a slot that has moved, or has no role left."""
    return line is None or bool(line.slots >> slot & 1) or _has_no_role(line)


def _pick(rng: Random, servers: Sequence[Server]) -> Server:
    """Choose with one random number, so that later draws do not depend on how many there are."""
    return servers[int(rng.random() * len(servers))]

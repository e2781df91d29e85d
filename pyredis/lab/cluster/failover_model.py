"""The cluster's failover and migration rules, by which the lab classifies lost writes.

A replica *could take over* if it may fail over, and if it has reached all running voters without a
lost packet since its primary was lost. Ranks only order the first requests for votes: if a voter
misses these, or has voted for another shard in that epoch, any replica may win.

The move of a slot is not atomic with a failover or a restart. From such an event during a move
until the slot has settled, the slot may be separated from its keys (``Cause.INTERRUPTED_MOVE``).
The same holds after an operator has assigned the slot to a node without its keys. Without
``keep-keys``, a late claim of the source can also make the target delete the keys.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, cast

from pyredis.cluster.model import events
from pyredis.cluster.model.slots import parse, slot_of
from pyredis.lab.checks.failover_model import ElectionRecord, FailoverModel, OperatorCommand
from pyredis.lab.checks.losses import Cause, Verdict, seconds
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation

_PERIOD_US: Final = 200 * US_PER_MS
_ASSIGNING: Final = frozenset(("SETSLOT", "ADDSLOTS", "ADDSLOTSRANGE", "BUMPEPOCH"))


class ClusterFailoverModel(FailoverModel):
    """The rules that explain a cluster's promotions and migrations to the lost-write check."""

    is_automatic = True
    moves_keys = True

    def __init__(self, run: Simulation) -> None:
        super().__init__(run)
        self._nodes = cast(dict[str, SimClusterNode], run.nodes)
        self._excuses: dict[str, Verdict] = {}  # by client, until its slot has settled
        self._separated: set[str] = set()  # clients that have ever had an excuse
        self._moving_at_end: set[tuple[str, str]] = set()  # node and client

    def serves(self, node: SimDataNode, client: SimClient) -> bool:
        """Return whether a node serves the client's key: as owner without ASK, or as importer."""
        cluster, slot = self._nodes[node.name].cluster, slot_of(client.ledger)
        if _owns(self._nodes[node.name], slot):
            return slot not in cluster.migrating or _has_key(node, client)
        return slot in cluster.importing and _has_key(node, client)

    def shard(self, node: SimDataNode) -> str:
        """Return the ID of the node's shard."""
        return self._nodes[node.name].cluster.myself.shard_id

    # Elections

    def election(self, node: SimDataNode, old: SimDataNode | None, since_us: int) -> ElectionRecord:
        """Return how a newly promoted node was chosen: by a command, or among which replicas."""
        now_us = self.run.world.now_us
        reset = self.last_command(node.name, now_us, "CLUSTER", "RESET")
        if reset is not None:
            return ElectionRecord({}, reset, is_named=True, is_detached=True)
        order = self.last_command(node.name, since_us, "CLUSTER", "FAILOVER")
        for time_us, event in reversed(self._nodes[node.name].decisions):
            if time_us < since_us or isinstance(event, events.ManualFailoverTimedOut):
                break
            if isinstance(event, events.ManualFailoverCaughtUp):
                return ElectionRecord({}, order or self._shutdown_order(old), is_handover=True)
            if (
                isinstance(event, events.ManualFailoverStarted)
                and event.mode is not events.FailoverMode.DEFAULT
            ):
                # The event says what the node did; only the command says what was requested.
                order = self._order_at(node, time_us)
                if order is not None and not {"FORCE", "TAKEOVER"}.intersection(order.words):
                    return ElectionRecord({}, order, is_handover=True)
                replicas = {each.name: now_us for each in self.replicas()}
                return ElectionRecord(replicas, order, is_named=order is not None)
        if old is None:
            return ElectionRecord({})
        # A failure report is valid for two node timeouts, and FAIL then lasts at least two more.
        timeout_us = node.engine.config.cluster_node_timeout * US_PER_MS
        is_member = self.shard(old) == self.shard(node)  # not after an erased disk or a RESET
        suspect = old.name, now_us - 5 * timeout_us - US_PER_S if is_member else 0
        return ElectionRecord(self._candidates(node, old), suspect=suspect)

    def _order_at(self, node: SimDataNode, time_us: int) -> OperatorCommand | None:
        """Return the CLUSTER FAILOVER that a node executed at ``time_us``, if any."""
        wanted = node.name, time_us, ("CLUSTER", "FAILOVER")
        found = (each for each in self.commands if (*each[:2], each.words[:2]) == wanted)
        return next(found, None)

    def _shutdown_order(self, old: SimDataNode | None) -> OperatorCommand | None:
        """Return the SHUTDOWN command of ``old``, if it was set to fail over on shutdown."""
        if old is None or not (shutdown := self.last_command(old.name, old.booted_us, "SHUTDOWN")):
            return None
        settings = [each.upper().split() for each in self.run.scenario.directives(old.name)]
        settings += [list(each.words[2:]) for each in self.commands if each.node == old.name]
        is_asked = "FAILOVER" in shutdown.words or ["AUTO-FAILOVER-ON-SHUTDOWN", "YES"] in settings
        return shutdown if is_asked else None

    def _candidates(self, node: SimDataNode, old: SimDataNode) -> dict[str, int]:
        now_us, faults = self.run.world.now_us, self.faults
        timeout_us = node.engine.config.cluster_node_timeout * US_PER_MS
        # Replicas learn each other's offsets by gossip, which may be a node timeout old.
        lost_us = old.fault_free_us if old.state is not ProcessState.UP else now_us - 2 * timeout_us
        voters = [
            each
            for each in self._nodes.values()
            if each.incarnation and each not in (node, old) and each.cluster.myself.is_voter
        ]
        shard_id = self.shard(node)
        # A voter that was down all the time has favored no replica.
        voters = [
            each
            for each in voters
            if each.state is not ProcessState.DOWN or each.fault_free_us > lost_us
        ]
        if any(faults.since_us(each, []) >= lost_us for each in voters) or any(
            time_us >= lost_us and isinstance(event, events.ElectionStarted)
            for each in self._nodes.values()
            if each.incarnation and self.shard(each) != shard_id
            for time_us, event in each.decisions
        ):
            return {}
        offered_us = now_us if old.state is not ProcessState.UP else lost_us
        return {
            each.name: offered_us
            for each in self.replicas()
            if each is not old
            and self._nodes[each.name].cluster.myself.shard_id == shard_id
            and not each.engine.config.cluster_replica_no_failover
            and faults.reliable_since_us(each, [node, *voters]) < lost_us
        }

    # Slot migrations

    def has_keys_on_one_node(self, client: SimClient) -> bool:
        """Return whether a client's slot is not migrating, and its owner has all of its keys."""
        ends = [each for each in self._primaries() if _is_involved(each, client)]
        return client.name not in self._separated and not _is_moving(ends, slot_of(client.ledger))

    def migration_verdict(
        self, client: SimClient, deleter: SimDataNode | None, is_sent: bool = False
    ) -> Verdict | None:
        """Return why a client's keys may be on a node that does not own their slot, or None."""
        if deleter is not None and not _has_key(deleter, client):
            node, slot = self._nodes[deleter.name], slot_of(client.ledger)
            if _has_lost_import(node, slot, self.run.world.now_us):
                why = f"a late claim took slot {slot} back from {node.name}, which had imported it"
                return Verdict(Cause.INTERRUPTED_MOVE, why)
            if _owns(node, slot) and not (_is_open(node, slot) and is_sent):
                return None  # an owner deletes a key only after MIGRATE has sent it
        return self._excuses.get(client.name)

    def on_tenure(self, node: SimDataNode, old: SimDataNode | None) -> None:
        """Record the slots whose migration this promotion or restart has interrupted."""
        new = self._nodes[node.name]
        how = "was restarted" if old is node else "was promoted"
        for client in self.run.clients.values():
            slot = slot_of(client.ledger)
            ends = [each for each in self._primaries(old) if _is_involved(each, client)]
            is_moving = _is_moving(ends, slot)
            was_end = (new.name, client.name) in self._moving_at_end
            self._moving_at_end.discard((new.name, client.name))
            if was_end or (is_moving and (new in ends or old in ends)):
                now = seconds(self.run.world.now_us)
                why = f"{node.name} {how} at {now}, during the migration of slot {slot}"
                self._excuse(client, Verdict(Cause.INTERRUPTED_MOVE, why))

    def on_end(self, node: SimDataNode) -> None:
        """Remember an exiting node's migrating and importing slots, which a restart may forget."""
        for client in self.run.clients.values():
            if _is_open(self._nodes[node.name], slot_of(client.ledger)):
                self._moving_at_end.add((node.name, client.name))

    def on_command(self, command: OperatorCommand) -> None:
        """Record the slots that an operator's command has reassigned without moving their keys."""
        words, node = command.words, self._nodes[command.node]
        if words[0] != "CLUSTER" or not _ASSIGNING.intersection(words[1:2]):
            return
        for client in self.run.clients.values():
            slot = slot_of(client.ledger)
            if words[1] == "SETSLOT" and words[2:3] != (str(slot),):
                continue
            if words[1] == "SETSLOT" and words[3:4] not in (("NODE",), ("STABLE",)):
                continue
            shard_id = node.cluster.myself.shard_id
            if _owns(node, slot) and any(
                each.cluster.myself.shard_id != shard_id
                and _has_key(each, client)
                and (slot not in node.cluster.migrating or _owns(each, slot))
                for each in self._primaries()
            ):
                why = f"{command}, while another node had keys of slot {slot}"
                self._excuse(client, Verdict(Cause.ORDERED, why))

    def _excuse(self, client: SimClient, verdict: Verdict) -> None:
        self._separated.add(client.name)
        if client.name not in self._excuses:
            self._excuses[client.name] = verdict
            self.run.world.after(_PERIOD_US, self._end_excuse, client)

    def _end_excuse(self, client: SimClient) -> None:
        """Stop tolerating a client's lost writes once its slot has finished migrating to
        one shard.
        """
        ends = [each for each in self._primaries() if _is_involved(each, client)]
        if not ends or _is_moving(ends, slot_of(client.ledger)):
            self.run.world.after(_PERIOD_US, self._end_excuse, client)
        else:
            del self._excuses[client.name]

    def _primaries(self, old: SimDataNode | None = None) -> list[SimClusterNode]:
        """Return the primaries, including ``old`` and any that are down but not yet replaced."""
        found = [
            each
            for each in self._nodes.values()
            if each.incarnation and each.engine.role == "master"
        ]
        running = {
            each.cluster.myself.shard_id for each in found if each.state is not ProcessState.DOWN
        }
        return [
            each
            for each in found
            if each.state is not ProcessState.DOWN
            or each is old
            or each.cluster.myself.shard_id not in running
        ]


def _owns(node: SimClusterNode, slot: int) -> bool:
    return bool(node.cluster.myself.slots >> slot & 1)


def _has_lost_import(node: SimClusterNode, slot: int, now_us: int) -> bool:
    """Return whether a node without ``keep-keys`` has just lost a slot that it had imported."""
    has_imported = is_lost = False
    for time_us, each in node.decisions:
        if isinstance(each, events.SlotImported):
            has_imported |= each.slot == slot
        elif isinstance(each, events.ClaimWon) and time_us == now_us:
            is_lost |= (
                each.owner_id == node.cluster.myself.id and parse(each.slots) >> slot & 1 == 1
            )
    return has_imported and is_lost and "keep-keys" not in node.engine.config.ha_extensions


def _is_open(node: SimClusterNode, slot: int) -> bool:
    """Return whether the slot is migrating from or to the node."""
    cluster = node.cluster
    return slot in cluster.migrating or slot in cluster.importing


def _is_moving(ends: list[SimClusterNode], slot: int) -> bool:
    """Return whether one of these nodes is migrating the slot, or they are in several shards."""
    shards = {each.cluster.myself.shard_id for each in ends}
    return len(shards) > 1 or any(_is_open(each, slot) for each in ends)


def _has_key(node: SimDataNode, client: SimClient) -> bool:
    return client.ledger in node.engine.ks.dbs[0].data


def _is_involved(node: SimClusterNode, client: SimClient) -> bool:
    slot = slot_of(client.ledger)
    return _owns(node, slot) or _is_open(node, slot) or _has_key(node, client)

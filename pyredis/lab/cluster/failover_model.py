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
from pyredis.lab.checks.failover_model import (
    ElectionRecord,
    FailoverModel,
    OperatorCommand,
    Suspect,
)
from pyredis.lab.checks.losses import Cause, Verdict, seconds
from pyredis.lab.cluster.process import SimClusterNode
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.world.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.run.simulation import Simulation

_PERIOD_US: Final = 200 * US_PER_MS
_SUSPICION_TIMEOUTS: Final = 5
"""For how many node timeouts a fault explains an election: one until a PING times out, two for
which the failure report is valid, and two for which FAIL then lasts."""
_ELECTION_DELAY_US: Final = US_PER_S


class ClusterFailoverModel(FailoverModel):
    """The rules that explain a cluster's promotions and migrations to the lost-write check."""

    is_automatic = True
    moves_keys = True

    def __init__(self, run: Simulation) -> None:
        super().__init__(run)
        self._nodes = cast(dict[str, SimClusterNode], run.nodes)
        # By client: why its slot may be separated from its keys, until the slot has settled.
        self._separations: dict[str, Verdict] = {}
        self._ever_separated: set[str] = set()  # the clients that have ever had such an entry
        self._moving_at_exit: set[tuple[str, str]] = set()  # node and client

    def serves(self, node: SimDataNode, client: SimClient) -> bool:
        """Return whether a node serves the client's key: as owner without ASK, or as importer."""
        cluster = self._nodes[node.name].cluster
        slot = slot_of(client.ledger.key)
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
        request = self.last_command(node.name, since_us, "CLUSTER", "FAILOVER")
        for time_us, event in reversed(self._nodes[node.name].decisions):
            if time_us < since_us or isinstance(event, events.ManualFailoverTimedOut):
                break
            if isinstance(event, events.ManualFailoverCaughtUp):
                return ElectionRecord({}, request or self._shutdown_request(old), is_handover=True)
            if (
                isinstance(event, events.ManualFailoverStarted)
                and event.mode is not events.FailoverMode.DEFAULT
            ):
                return self._forced_election(node, time_us)
        if old is None:
            return ElectionRecord({})
        timeout_us = node.engine.config.cluster_node_timeout * US_PER_MS
        is_member = self.shard(old) == self.shard(node)  # not after an erased disk or a RESET
        suspicion_us = _SUSPICION_TIMEOUTS * timeout_us + _ELECTION_DELAY_US
        suspected_us = now_us - suspicion_us if is_member else 0
        return ElectionRecord(self._candidates(node, old), suspect=Suspect(old.name, suspected_us))

    def _forced_election(self, node: SimDataNode, started_us: int) -> ElectionRecord:
        """Return the record of a manual failover that did not wait for the old primary.

        The node's event says what it did; only the command says whether that was requested.
        """
        replicas = {each.name: self.run.world.now_us for each in self.replicas()}
        requests = self.commands_at(node.name, started_us, "CLUSTER", "FAILOVER")
        if not requests:
            return ElectionRecord(replicas)
        request = requests[0]
        if "FORCE" in request.words or "TAKEOVER" in request.words:
            return ElectionRecord(replicas, request, is_named=True)
        return ElectionRecord({}, request, is_handover=True)

    def _shutdown_request(self, old: SimDataNode | None) -> OperatorCommand | None:
        """Return the SHUTDOWN command of ``old``, if it was set to fail over on shutdown."""
        if old is None:
            return None
        shutdown = self.last_command(old.name, old.booted_us, "SHUTDOWN")
        if shutdown is None:
            return None
        is_asked = "FAILOVER" in shutdown.words or old.engine.config.auto_failover_on_shutdown
        return shutdown if is_asked else None

    def _candidates(self, node: SimDataNode, old: SimDataNode) -> dict[str, int]:
        """Return the replicas that could have taken over, for ``ElectionRecord.candidates``."""
        now_us = self.run.world.now_us
        faults = self.faults
        if old.state is ProcessState.UP:
            # Replicas learn each other's offsets by gossip, which may be a node timeout old.
            lost_us = now_us - 2 * node.engine.config.cluster_node_timeout * US_PER_MS
            offsets_known_us = lost_us
        else:
            lost_us = old.fault_free_us
            offsets_known_us = now_us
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
        if any(faults.fault_free_since_us(each, []) >= lost_us for each in voters):
            return {}
        if self._has_election_outside(shard_id, lost_us):
            return {}
        return {
            each.name: offsets_known_us
            for each in self.replicas()
            if each is not old
            and self.shard(each) == shard_id
            and not each.engine.config.cluster_replica_no_failover
            and faults.reliable_since_us(each, [node, *voters]) < lost_us
        }

    def _has_election_outside(self, shard_id: str, since_us: int) -> bool:
        """Return whether a node of another shard has asked for votes since ``since_us``."""
        return any(
            time_us >= since_us and isinstance(event, events.ElectionStarted)
            for node in self._nodes.values()
            if node.incarnation and self.shard(node) != shard_id
            for time_us, event in node.decisions
        )

    # Slot migrations

    def has_keys_on_one_node(self, client: SimClient) -> bool:
        """Return whether a client's slot is not migrating, and its owner has all of its keys."""
        involved = [each for each in self._primaries() if _is_involved(each, client)]
        return client.name not in self._ever_separated and not _is_moving(
            involved, slot_of(client.ledger.key)
        )

    def migration_verdict(
        self, client: SimClient, deleter: SimDataNode | None = None, *, is_sent: bool = False
    ) -> Verdict | None:
        """Return why a client's keys may be on a node that does not own their slot, or None."""
        if deleter is not None and not _has_key(deleter, client):
            node = self._nodes[deleter.name]
            slot = slot_of(client.ledger.key)
            if _has_lost_import(node, slot, self.run.world.now_us):
                why = f"a late claim took slot {slot} back from {node.name}, which had imported it"
                return Verdict(Cause.INTERRUPTED_MOVE, why)
            if _owns(node, slot) and not (_is_open(node, slot) and is_sent):
                return None  # an owner deletes a key only after MIGRATE has sent it
        return self._separations.get(client.name)

    def on_new_primary(self, node: SimDataNode, old: SimDataNode | None) -> None:
        """Record the slots whose migration this promotion or restart has interrupted."""
        new = self._nodes[node.name]
        how = "was restarted" if old is node else "was promoted"
        for client in self.run.clients.values():
            slot = slot_of(client.ledger.key)
            involved = [each for each in self._primaries(old) if _is_involved(each, client)]
            is_moving = _is_moving(involved, slot)
            was_moving_at_exit = (new.name, client.name) in self._moving_at_exit
            self._moving_at_exit.discard((new.name, client.name))
            if was_moving_at_exit or (is_moving and (new in involved or old in involved)):
                now = seconds(self.run.world.now_us)
                why = f"{node.name} {how} at {now}, during the migration of slot {slot}"
                self._begin_separation(client, Verdict(Cause.INTERRUPTED_MOVE, why))

    def on_end(self, node: SimDataNode) -> None:
        """Remember an exiting node's migrating and importing slots, which a restart may forget."""
        for client in self.run.clients.values():
            if _is_open(self._nodes[node.name], slot_of(client.ledger.key)):
                self._moving_at_exit.add((node.name, client.name))

    def on_command(self, command: OperatorCommand) -> None:
        """Record the slots that an operator's command has reassigned without moving their keys."""
        node = self._nodes[command.node]
        for client in self.run.clients.values():
            slot = slot_of(client.ledger.key)
            if _may_assign(command, slot) and self._owns_slot_without_key(node, client):
                why = f"{command}, while another node had keys of slot {slot}"
                self._begin_separation(client, Verdict(Cause.ORDERED, why))

    def _owns_slot_without_key(self, node: SimClusterNode, client: SimClient) -> bool:
        """Return whether a node owns a client's slot, although another shard has the client's key.

        The target of a migration does not count, unless it claims the slot, too.
        """
        slot = slot_of(client.ledger.key)
        return _owns(node, slot) and any(
            self.shard(other) != self.shard(node)
            and _has_key(other, client)
            and (slot not in node.cluster.migrating or _owns(other, slot))
            for other in self._primaries()
        )

    def _begin_separation(self, client: SimClient, verdict: Verdict) -> None:
        self._ever_separated.add(client.name)
        if client.name not in self._separations:
            self._separations[client.name] = verdict
            self.run.world.after(_PERIOD_US, self._end_separation_if_settled, client)

    def _end_separation_if_settled(self, client: SimClient) -> None:
        """Stop tolerating a client's lost writes once its slot and its keys are in one shard."""
        involved = [each for each in self._primaries() if _is_involved(each, client)]
        if not involved or _is_moving(involved, slot_of(client.ledger.key)):
            self.run.world.after(_PERIOD_US, self._end_separation_if_settled, client)
        else:
            del self._separations[client.name]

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


def _may_assign(command: OperatorCommand, slot: int) -> bool:
    """Return whether a command can make its server the only one that serves a slot."""
    match command.words:
        case ("CLUSTER", "SETSLOT", named_slot, "NODE" | "STABLE", *_):
            return named_slot == str(slot)
        case ("CLUSTER", "ADDSLOTS" | "ADDSLOTSRANGE" | "BUMPEPOCH", *_):
            return True
    return False


def _owns(node: SimClusterNode, slot: int) -> bool:
    return bool(node.cluster.myself.slots >> slot & 1)


def _has_lost_import(node: SimClusterNode, slot: int, now_us: int) -> bool:
    """Return whether a node without ``keep-keys`` has just lost a slot that it had imported."""
    has_imported = any(
        isinstance(event, events.SlotImported) and event.slot == slot for _, event in node.decisions
    )
    is_lost = any(
        event.owner_id == node.cluster.myself.id and parse(event.slots) >> slot & 1
        for time_us, event in node.decisions
        if time_us == now_us and isinstance(event, events.ClaimWon)
    )
    return has_imported and is_lost and "keep-keys" not in node.engine.config.ha_extensions


def _is_open(node: SimClusterNode, slot: int) -> bool:
    """Return whether the slot is migrating from or to the node."""
    cluster = node.cluster
    return slot in cluster.migrating or slot in cluster.importing


def _is_moving(involved: list[SimClusterNode], slot: int) -> bool:
    """Return whether one of these nodes is migrating the slot, or they are in several shards."""
    shards = {each.cluster.myself.shard_id for each in involved}
    return len(shards) > 1 or any(_is_open(each, slot) for each in involved)


def _has_key(node: SimDataNode, client: SimClient) -> bool:
    return client.ledger.key in node.engine.ks.dbs[0].data


def _is_involved(node: SimClusterNode, client: SimClient) -> bool:
    slot = slot_of(client.ledger.key)
    return _owns(node, slot) or _is_open(node, slot) or _has_key(node, client)

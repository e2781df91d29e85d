"""Which writes the handoff of an atomic move may lose, as in Redis.

The target claims the slots without a vote, and the source's pause is the only thing that keeps two
primaries from serving them. If the claim does not arrive in time, both accept writes, until their
config epochs decide. The loser deletes its keys:

    late-claim        The target wins. The source's shard loses the writes since it has resumed:
                      after the pause has timed out, the task was canceled, the source has
                      restarted, or a replica has replaced it. If it has meanwhile moved the slot to
                      a third shard, that one loses them.
    overruled-claim   The source's shard wins, because it has got a greater epoch meanwhile. The
                      target's shard loses the writes since its claim, and those that the source
                      had sent to none of its own replicas.

Any earlier write is on both sides, and so must survive, unless the target has lost it in a restart.
The facts come from the nodes' decisions.
"""

from collections.abc import Iterator, Mapping
from itertools import zip_longest
from typing import TYPE_CHECKING, NamedTuple

from pyredis.cluster.migration.outcomes import (
    HandoffStarted,
    MigrationCompleted,
    MigrationDecision,
    MigrationFailed,
    MigrationStarted,
)
from pyredis.cluster.model import events, slots
from pyredis.lab.checks.failover_model import HandoffLoss
from pyredis.lab.checks.losses import Cause, LossVerdict, seconds
from pyredis.lab.world.world import US_PER_MS

if TYPE_CHECKING:
    from pyredis.lab.cluster.process import SimClusterNode


class _Handoff(NamedTuple):
    """A handoff that has led to a claim."""

    source: SimClusterNode
    target: SimClusterNode
    task_id: str
    begun_us: int
    claimed_us: int


class SlotHandoffs:
    """The atomic moves of one slot."""

    def __init__(self, slot: int, nodes: Mapping[str, SimClusterNode]) -> None:
        self._slot = slot
        self._nodes = nodes

    def was_attempted(self) -> bool:
        """Return whether any node has begun an atomic move of the slot."""
        return any(next(self._decisions(each, MigrationStarted), None) for each in self._all())

    def loss_of(self, loser: SimClusterNode, shard: str) -> HandoffLoss | None:
        """Return which writes a primary of ``shard`` may discard, now that it has lost the slot."""
        handoffs = sorted(self._handoffs(), key=lambda each: -each.claimed_us)
        for handoff, earlier in zip_longest(handoffs, handoffs[1:]):
            if loser is handoff.source or shard == _shard(handoff.source):
                return self._late_claim(handoff, shard)
            if loser is handoff.target or shard == _shard(handoff.target):
                if earlier is not None and self._is_won_by_rival(handoff, earlier, loser):
                    return self._late_claim(earlier, _shard(earlier.source))
                return self._overruled_claim(handoff, loser)
        return None

    def _is_won_by_rival(self, handoff: _Handoff, earlier: _Handoff, loser: SimClusterNode) -> bool:
        """Return whether a source has handed the slot off twice, and its first target has won."""
        winner = loser.cluster.table.owners[self._slot]
        has_won = winner is not None and winner.shard_id == _shard(earlier.target)
        return has_won and _shard(earlier.source) == _shard(handoff.source)

    def _late_claim(self, handoff: _Handoff, shard: str) -> HandoffLoss | None:
        resumption = min(self._resumptions(handoff, shard), default=None)
        if resumption is None:
            return None
        resumed_us, how = resumption
        why = f"{how} at {seconds(resumed_us)}, unaware that {self._describe_claim(handoff)}"
        return HandoffLoss(resumed_us, LossVerdict(Cause.LATE_CLAIM, why))

    def _overruled_claim(self, handoff: _Handoff, loser: SimClusterNode) -> HandoffLoss | None:
        winner = loser.cluster.table.owners[self._slot]
        if winner is None or winner.shard_id != _shard(handoff.source):
            return None
        if self._was_moved_by_keys(since_us=handoff.claimed_us):
            return None  # The slot has returned in a move of its own.
        why = f"{self._describe_claim(handoff)}, but {handoff.source.name}'s shard outbid that"
        # The imported writes have arrived at the very time of the claim.
        return HandoffLoss(handoff.claimed_us + 1, LossVerdict(Cause.OVERRULED_CLAIM, why))

    def _was_moved_by_keys(self, since_us: int) -> bool:
        return any(
            time_us > since_us and isinstance(each, events.SlotImported) and each.slot == self._slot
            for node in self._all()
            for time_us, each in node.decisions
        )

    def _describe_claim(self, handoff: _Handoff) -> str:
        return f"{handoff.target.name} claimed slot {self._slot} at {seconds(handoff.claimed_us)}"

    def _resumptions(self, handoff: _Handoff, shard: str) -> Iterator[tuple[int, str]]:
        """Yield when and why a primary of the source's shard was rightly free of the pause."""
        source = handoff.source
        timeout_ms = source.engine.config.cluster_slot_migration_write_pause_timeout
        # The timeout counts from the last ACK that advanced, which STREAM-EOF answers at once.
        ends_us = [each for each in source.stream_ends_us if each <= handoff.claimed_us]
        advanced_us = max([handoff.begun_us, *ends_us])
        timeout_us = advanced_us + (timeout_ms - 1) * US_PER_MS  # Its clock counts in ms.
        for time_us, failure in self._decisions(source, MigrationFailed):
            if failure.task_id != handoff.task_id or time_us < handoff.begun_us:
                continue
            if failure.is_canceled:
                yield time_us, f"the task of {source.name} was canceled"
            elif time_us >= timeout_us:
                yield time_us, f"the write pause of {source.name} timed out"
        for time_us in source.starts_us:
            if time_us > handoff.begun_us:
                yield time_us, f"{source.name} restarted"
        # The source may even have been replaced before the handoff, without knowing it.
        elected_us = max((t for t in _promotions_us(source) if t < handoff.begun_us), default=0)
        for node in self._all():
            if _shard(node) == shard:
                later_us = (each for each in _promotions_us(node) if each > elected_us)
                yield from ((each, f"{node.name} was promoted") for each in later_us)

    # The decisions

    def _handoffs(self) -> Iterator[_Handoff]:
        begun = [
            (time_us, decision.task_id, node)
            for node in self._all()
            for time_us, decision in self._decisions(node, HandoffStarted)
        ]
        begun.sort(key=lambda each: each[0], reverse=True)
        for target in self._all():
            for claimed_us, claim in self._decisions(target, MigrationCompleted):
                for begun_us, task_id, source in begun if claim.operation == "import" else ():
                    if task_id == claim.task_id and begun_us <= claimed_us:
                        yield _Handoff(source, target, task_id, begun_us, claimed_us)
                        break

    def _decisions[Kind: MigrationDecision](
        self, node: SimClusterNode, kind: type[Kind]
    ) -> Iterator[tuple[int, Kind]]:
        for time_us, each in node.decisions:
            if isinstance(each, kind) and slots.contains(slots.parse(each.slots), self._slot):
                yield time_us, each

    def _all(self) -> list[SimClusterNode]:
        return [node for node in self._nodes.values() if node.incarnation > 0]


def _promotions_us(node: SimClusterNode) -> list[int]:
    return [
        time_us
        for time_us, decision in node.decisions
        if isinstance(decision, events.RoleChanged) and decision.primary_id is None
    ]


def _shard(node: SimClusterNode) -> str:
    return node.cluster.myself.shard_id

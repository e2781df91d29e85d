"""Random atomic moves for ``cluster.py``, with faults in the states of their tasks.

A fault is a ``when`` statement, and its repair is an ordinary step. An earlier failover may have
changed the primary of a shard, so each member gets the statement. Only the primary has a task.
"""

from collections.abc import Iterator
from typing import Final

from pyredis.cluster.migration import source, target
from pyredis.cluster.migration.task import State
from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.cluster import Abort
from pyredis.lab.scenario.actions.disk import CutWrite, FillDisk, FreeDisk
from pyredis.lab.scenario.actions.network import Cut, Heal, Partition
from pyredis.lab.scenario.actions.operator import Command, Move
from pyredis.lab.scenario.actions.process import (
    Kill,
    KillChild,
    Pause,
    PowerOff,
    Resume,
    Start,
    Stop,
)
from pyredis.lab.scenario.model import Step, Trigger
from pyredis.lab.world.world import US_PER_MS
from tests.lab.campaigns.cluster_maintenance import Maintenance
from tests.lab.campaigns.faults import block

_Shard = tuple[str, ...]
_TARGET_STATES: Final = (
    *(s for s in target.TRANSITIONS if s.value == s.wire_name),
    State.COMPLETED,
)
_SOURCE_STATES: Final = (*(s for s in source.TRANSITIONS if s is not State.NONE), State.COMPLETED)
_HANDOFF_STATES: Final = (State.WAIT_STREAM_EOF, State.TAKEOVER, State.HANDOFF, State.STREAM_EOF)
_MOMENTS: Final = (
    *(("target", state) for state in _TARGET_STATES),
    *(("source", state) for state in _SOURCE_STATES),
)
_PAUSE_MS: Final = 200  # of the source, so that it replies NOTREADY


def _command(node: str, text: str) -> Command:
    return Command(node, tuple(text.split()))


class AtomicMoves(Maintenance):
    """The generator of random atomic moves for one cluster."""

    triggers: list[Trigger]

    def move_atomically(self, time_us: int) -> Iterator[Step]:
        """Move a client's slot with one or two faults. The operator may give up meanwhile."""
        last_us = self.end_us - 2  # The fault must come before the final repairs.
        if time_us >= last_us:
            return
        slot = self.one_of(*self.owners)
        old, new = self.owners[slot], self._other_primary(slot)
        self.owners[slot] = new
        slots = range(slot, slot + self.one_of(1, 1, 100))
        yield Step(time_us, Move(new, slots))
        shards = {"source": self._shard_of(old), "target": self._shard_of(new)}
        moments = [self.one_of(*_MOMENTS)]
        if self.chance(2):  # A loss needs a fault near the handoff, and often a second one.
            moments.append(self.one_of(*(each for each in _MOMENTS if each[1] in _HANDOFF_STATES)))
        for side, state in moments:
            if state is State.SEND_SYNCSLOTS:
                yield Step(time_us - 1, _command(old, f"CLIENT PAUSE {_PAUSE_MS} WRITE"))
            elif state is State.FAILED:
                state_name = State.SEND_BULK_AND_STREAM.value
                self.triggers.append(Trigger(old, state_name, Cut(old, new), time_us, last_us))
            other = shards["source" if side == "target" else "target"]
            yield from self._fault_in(state, shards[side], other, time_us)
        if self.chance(6):
            yield Step(self.soon(time_us, 20, 300, 2000), Abort(slots))

    def _shard_of(self, node: str) -> _Shard:
        return next((shard for shard in self.shards if node in shard), (node,))

    def _fault_in(self, state: State, own: _Shard, other: _Shard, time_us: int) -> Iterator[Step]:
        """Add a fault for when the primary of ``own`` enters a state, and yield its repair."""
        until_us = self.until(time_us + 400 * US_PER_MS, 500, 2000, 4 * self.timeout_ms)
        until_us = min(until_us, self.end_us)
        strikes_peer = self.chance(4)
        for node in own:
            victim, shard = (other[0], other) if strikes_peer else (node, own)
            fault, repair = self._fault(victim, shard, own if strikes_peer else other)
            self.triggers.append(Trigger(node, state.value, fault, time_us, until_us - 2))
            if repair is not None:
                yield Step(until_us, repair)

    def _fault(self, node: str, shard: _Shard, peers: _Shard) -> tuple[Action, Action | None]:
        """Return a random fault of a node, and its repair if it needs one."""
        others = tuple(each for each in self.nodes if each != node)
        siblings = [each for each in shard if each != node] or [node]
        crashes = [(fault(node), Start(node)) for fault in (Kill, PowerOff)]
        chosen: tuple[Action, Action | None] = self.one_of(
            *crashes * 3,
            (Stop(node), Start(node)),
            (CutWrite(node, self.rng.randrange(1, 7)), Start(node)),
            *[(Pause(node), Resume(node))] * 2,
            (FillDisk(node), FreeDisk(node)),
            (Partition((node,), others), Heal()),
            (Partition((node,), peers), Heal()),
            (block(node, *others), Heal()),
            (block(node, *(siblings if len(shard) > 1 else peers)), Heal()),
            (Cut(node), None),
            (KillChild(node), None),
            (_command(node, "CLUSTER MIGRATION CANCEL ALL"), None),
            (_command(node, "CLUSTER BUMPEPOCH"), None),
            (_command(siblings[0], f"CLUSTER FAILOVER {self.one_of('', 'FORCE')}"), None),
        )
        return chosen

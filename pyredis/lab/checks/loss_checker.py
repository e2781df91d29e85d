"""The checker of lost writes: which acknowledged writes are gone, and whether each has a cause.

An acknowledged write is in one of three states:

    kept          A primary that serves the client has it.
    lost          A primary that serves the client has replaced the data with the write by data
                  without it, its last primary has deleted it, or no copy is left.
                  ``causes.py`` gives the verdict.
    unavailable   Neither: a replica has it, or a server that is down has it in its files.

The checker decides that at the end of a run. It also looks at the ledger each time a primary
executes a client's write, and so sees what a GET of that client would return. A value that goes
back without a cause is a violation at that moment, even if the writes come back later. At such a
write it also requires two facts that a later failover would hide:

    - A replica with a healthy link has all writes that are older than a second.
    - The primary has the client's other keys that existed at an earlier write in its ledger, as far
      as the workload never deletes them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.causes import LossAnalysis
from pyredis.lab.checks.copies import Copies
from pyredis.lab.checks.data_copy import DataCopy
from pyredis.lab.checks.losses import LostWrites, Verdict, seconds
from pyredis.lab.checks.periods import PrimaryPeriod
from pyredis.lab.checks.write_sets import WriteId, numbers
from pyredis.lab.clients.workload import permanent_keys
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.lab.clients.client import SimClient

VIOLATION: Final = "violation"
_LAG_MAX_US: Final = US_PER_S
_LAG_SYNCS: Final = 4  # the fsyncs of each server by which a replica may lag in addition


class Findings(NamedTuple):
    """A client's acknowledged writes that are lost, unavailable or on only some primaries."""

    lost: list[LostWrites]
    unavailable: dict[str, int]  # how many, by a description of the servers that have them
    split: int  # how many are on some primaries with the same origin and not on the others


class LossChecker:
    """The checker that finds the lost writes of a run and requires a valid cause for each."""

    def __init__(self, failover_model: FailoverModel, fail: Callable[[str], None]) -> None:
        """Create the checker. It calls ``fail`` to report a violation."""
        self.copies = Copies(failover_model, self._on_write, fail)
        self._model = failover_model
        self._fail = fail
        # By primary and client: the set of missing writes that have been judged already.
        self._judged: dict[tuple[PrimaryPeriod, str], int] = {}
        self._first_causes: dict[WriteId, Verdict] = {}
        # The permanent keys of its client that existed when a write was executed.
        self._keys_at: dict[WriteId, frozenset[bytes]] = {}

    def _on_write(self, copy: DataCopy, client: SimClient) -> None:
        """Run the checks that are due whenever a primary has executed a client's write."""
        self._check_value(copy, client)
        self._check_replicas(copy, client)
        if client.load.mix:
            self._check_keys(copy, client)

    def _check_replicas(self, primary: DataCopy, client: SimClient) -> None:
        """Check that replicas with a healthy link have all writes older than a second.

        Otherwise the cause ``not-replicated`` would hide a primary that has stopped replicating.
        """
        for replica in self.copies.of.values():
            if replica.is_primary or not replica.is_ready or replica.period is not primary.period:
                continue
            behind = primary.memory.held[client.name] & ~replica.memory.held[client.name]
            if not behind:
                continue
            oldest = next(numbers(behind))
            written_us = primary.memory.arrived_us[client.name][oldest]
            since_us = max(written_us, replica.replication.changed_us)
            limit_us = _LAG_MAX_US + _LAG_SYNCS * (primary.node.sync_us + replica.node.sync_us)
            is_overdue = primary.node.world.now_us - since_us > limit_us
            if is_overdue and self._has_healthy_link(replica, primary, since_us):
                self._fail(
                    f"{replica.node.name} lacks write {oldest} of {client.name}, although its link "
                    f"to {primary.node.name} has been healthy since {seconds(since_us)}"
                )

    def _has_healthy_link(self, replica: DataCopy, primary: DataCopy, since_us: int) -> bool:
        """Return whether a replica follows a primary directly, unhindered since ``since_us``."""
        model = self._model
        replication = replica.node.parts.replication
        if not replication.link_up or replication.address is None:
            return False
        host, port = replication.address
        linked_us = replica.replication.changed_us
        return (
            model.run.node_at(host, str(port)) == primary.node.name
            and model.faults.reliable_since_us(replica.node, [primary.node]) < since_us
            and primary.node.fault_free_us < since_us
            and not model.may_be_stalled(primary.node, linked_us)
            and not model.may_be_stalled(replica.node, linked_us)
            and replica.node.disk.room_bytes != 0
        )

    def _check_keys(self, primary: DataCopy, client: SimClient) -> None:
        """Check that a primary still has the permanent keys that existed at the previous write."""
        engine = primary.node.engine
        held = primary.memory.held[client.name]
        last = WriteId(client.name, held.bit_length() - 1)
        earlier = held & ~(1 << last.number)
        previous = WriteId(client.name, earlier.bit_length() - 1)

        data = engine.ks.dbs[0].data
        present = frozenset(key for key in permanent_keys(client.hash_tag()) if key in data)
        self._keys_at[last] = present
        missing = self._keys_at.get(previous, frozenset()) - present
        if not missing or engine.config.maxmemory:
            return
        if not self._model.has_keys_on_one_node(client):
            self._keys_at[last] |= missing  # They must be back after the move.
            return
        for key in sorted(missing):
            if not any(command.may_delete(key) for command in self._model.commands):
                self._fail(f"{primary.node.name} lost the key {key.decode()} of {client.name}")
                return

    def _check_value(self, primary: DataCopy, client: SimClient) -> None:
        """Judge the client's earlier acknowledged writes that are missing from this primary."""
        period = primary.period
        assert period is not None
        judged = self._judged.get((period, client.name), 0)
        missing = client.acknowledged_set & ~primary.memory.held[client.name] & ~judged
        if not missing:
            return
        self._judged[period, client.name] = judged | missing
        verdicts = {number: self._verdict(period, client, number) for number in numbers(missing)}
        for lost in grouped(client, verdicts):
            if lost.cause == VIOLATION:
                self._fail(f"{client.name} would read an older ledger on {period.node}: {lost}")
                return

    def _verdict(self, primary: PrimaryPeriod, client: SimClient, number: int) -> Verdict | None:
        verdict = LossAnalysis(self.copies, self._model, client, number).missing_on(primary)
        if verdict is None or not self._model.moves_keys:
            return verdict
        # A key that has lost a write takes the gap with it when it moves. Its new node has no
        # record of that, so the first legitimate cause stays.
        write = WriteId(client.name, number)
        if verdict.is_violation:
            return self._first_causes.get(write, verdict)
        return self._first_causes.setdefault(write, verdict)

    def serving(self, client: SimClient) -> list[DataCopy]:
        """Return the primaries that would now execute a client's writes."""
        return [
            copy
            for copy in self.copies.of.values()
            if copy.is_ready_primary and self._model.serves(copy.node, client)
        ]

    def findings(self, client: SimClient) -> Findings:
        """Return which of the client's acknowledged writes are now lost, unavailable or split."""
        copies = self.copies.of.values()
        for copy in copies:
            self.copies.observe(copy.node)
        serving = self.serving(client)
        on_all_primaries = client.acknowledged_set if serving else 0
        for copy in serving:
            on_all_primaries &= copy.memory.held[client.name]

        verdicts: dict[int, Verdict | None] = {}
        unavailable: Counter[str] = Counter()
        split = 0
        for number in numbers(client.acknowledged_set & ~on_all_primaries):
            write = WriteId(client.name, number)
            holders = [copy for copy in copies if write.is_in(copy.stored())]
            keeping = [copy for copy in serving if copy in holders]
            lacking = [copy for copy in serving if copy not in holders]
            if any(_root(one) is _root(other) for one in keeping for other in lacking):
                split += 1
            verdict = self._classify(client, number, lacking, is_kept=bool(keeping))
            if verdict is None and not keeping:
                analysis = LossAnalysis(self.copies, self._model, client, number)
                verdict = analysis.deleted() if holders else analysis.missing_everywhere()
                if verdict is None:
                    unavailable[", ".join(map(_describe, holders))] += 1
            verdicts[number] = verdict
        return Findings(list(grouped(client, verdicts)), unavailable, split)

    def _classify(
        self, client: SimClient, number: int, lacking: list[DataCopy], *, is_kept: bool
    ) -> Verdict | None:
        """Return why these primaries lack a write, or None if the write does not count as lost.

        A violation always counts. Next comes the verdict of the primary that the client used last.
        That of any other counts only if no primary keeps the write.
        """
        used_last = next(reversed(client.acknowledged.values())).node
        found = None
        for copy in lacking:
            assert copy.period is not None
            verdict = self._verdict(copy.period, client, number)
            if verdict is None:
                continue
            if verdict.is_violation:
                return verdict
            if copy.node.name == used_last or (found is None and not is_kept):
                found = verdict
        return found


def grouped(client: SimClient, verdicts: Mapping[int, Verdict | None]) -> Iterator[LostWrites]:
    """Yield a client's lost writes, which are the keys of ``verdicts``, by their verdict."""
    groups: dict[Verdict, list[int]] = {}
    for number, verdict in verdicts.items():
        if verdict is not None:
            groups.setdefault(verdict, []).append(number)
    for (cause, why), found in groups.items():
        yield LostWrites.of(client, found, VIOLATION if cause is None else cause.value, why)


def _root(copy: DataCopy) -> PrimaryPeriod:
    assert copy.period is not None
    return list(copy.period.lineage())[-1]


def _describe(copy: DataCopy) -> str:
    if not copy.is_ready:
        return f"{copy.node.name} (down, in its files)"
    return f"{copy.node.name} ({'a primary' if copy.is_primary else 'a replica'})"

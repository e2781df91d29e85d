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

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.causes import LossAnalysis
from pyredis.lab.checks.copies import DISCARDING, Copies, DataCopy, Tenure, numbers
from pyredis.lab.checks.losses import LostWrites, Verdict, seconds
from pyredis.lab.clients.workload import permanent_keys
from pyredis.lab.world.world import US_PER_S

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.lab.clients.client import SimClient

VIOLATION: Final = "violation"
_LAG_MAX_US: Final = US_PER_S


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
        self._failover_model = failover_model
        self._fail = fail
        self._seen: dict[
            tuple[Tenure, str], int
        ] = {}  # missing writes already classified, by client
        self._excused: dict[tuple[str, int], Verdict] = {}  # by client and number
        self._keys: dict[str, dict[int, frozenset[bytes]]] = {}  # permanent; by client and write

    def _on_write(self, copy: DataCopy, client: SimClient) -> None:
        """Run the checks that are due whenever a primary has executed a client's write."""
        self._check_value(copy, client)
        self._check_replicas(copy, client)
        if client.load.mix:
            self._check_keys(copy, client)

    def _check_replicas(self, copy: DataCopy, client: SimClient) -> None:
        """Check that replicas with a healthy link have all writes older than a second.

        Otherwise the cause ``not-replicated`` would excuse a primary that has stopped replicating.
        """
        node, faults, name = copy.node, self._failover_model.faults, client.name
        for other in self.copies.of.values():
            replica = other.node
            if other.is_primary or not other.is_ready or other.tenure is not copy.tenure:
                continue
            behind = copy.held[name] & ~other.held[name]
            if not behind or not replica.parts.replication.link_up:
                continue
            number = next(numbers(behind))
            since_us = max(copy.arrived_us[name][number], other.position_us)
            if node.world.now_us - since_us <= _LAG_MAX_US + 4 * (node.sync_us + replica.sync_us):
                continue
            address = replica.parts.replication.address
            if (
                address is not None
                and self._failover_model.run.node_at(address[0], str(address[1])) == node.name
                and max(faults.reliable_since_us(replica, [node]), node.fault_free_us) < since_us
                and not any(
                    self.copies.is_stalled(each, other.position_us) for each in (node, replica)
                )
                and replica.disk.room_bytes != 0
            ):
                self._fail(
                    f"{replica.name} lacks write {number} of {name}, although its link to "
                    f"{node.name} has been healthy since {seconds(since_us)}"
                )

    def _check_keys(self, copy: DataCopy, client: SimClient) -> None:
        """Check that a server with a write also has the never-deleted keys created before that
        write.
        """
        data, held = copy.node.engine.ks.dbs[0].data, copy.held[client.name]
        known, last = self._keys.setdefault(client.name, {}), held.bit_length() - 1
        before = known.get((held ^ 1 << last).bit_length() - 1, frozenset())
        present = frozenset(key for key in permanent_keys(client.hash_tag()) if key in data)
        known[last] = present
        if before <= present or copy.node.engine.config.maxmemory:
            return
        if not self._failover_model.has_keys_on_one_node(client):
            known[last] |= before  # look again after the move
            return
        commands = (
            each.words for each in self._failover_model.commands if each.words[0] in DISCARDING
        )
        named = {word for words in commands for word in words}
        for key in sorted(before - present):
            if key.decode().upper() not in named:
                self._fail(f"{copy.node.name} lost the key {key.decode()} of {client.name}")
                return

    def _check_value(self, copy: DataCopy, client: SimClient) -> None:
        """Classify the client's earlier acknowledged writes that are missing from this primary."""
        assert copy.tenure is not None
        key = copy.tenure, client.name
        seen = self._seen.get(key, 0)
        missing = client.acknowledged_set & ~copy.held[client.name] & ~seen
        if not missing:
            return
        self._seen[key] = seen | missing
        verdicts = {n: self._verdict(copy.tenure, client, n) for n in numbers(missing)}
        for lost in grouped(client, verdicts):
            if lost.cause == VIOLATION:
                self._fail(f"{client.name} would read an older ledger on {copy.node.name}: {lost}")
                return

    def _verdict(self, primary: Tenure, client: SimClient, number: int) -> Verdict | None:
        verdict = LossAnalysis(self.copies, self._failover_model, client, number).missing_on(
            primary
        )
        if verdict is None or not self._failover_model.moves_keys:
            return verdict
        # A key that has lost a write takes the gap with it when it moves. Its new node has no
        # record of that, so the first verdict stays.
        if verdict.cause is None:
            return self._excused.get((client.name, number), verdict)
        return self._excused.setdefault((client.name, number), verdict)

    def findings(self, client: SimClient) -> Findings:
        """Return which of the client's acknowledged writes are now lost, unavailable or split."""
        copies = self.copies.of.values()
        for copy in copies:
            self.copies.observe(copy.node)
        serving = [
            copy
            for copy in copies
            if copy.is_ready and copy.is_primary and self._failover_model.serves(copy.node, client)
        ]
        everywhere = client.acknowledged_set if serving else 0
        for copy in serving:
            everywhere &= copy.held[client.name]
        verdicts: dict[int, Verdict | None] = {}
        unavailable: dict[str, int] = {}
        split = 0
        for number in numbers(client.acknowledged_set & ~everywhere):
            having = [c for c in copies if c.stored().get(client.name, 0) >> number & 1]
            keeping = [copy for copy in serving if copy in having]
            lacking = [copy for copy in serving if copy not in having]
            split += any(_root(one) is _root(other) for one in keeping for other in lacking)
            verdict = self._classify(client, number, lacking, bool(keeping))
            if verdict is None and not keeping:
                analysis = LossAnalysis(self.copies, self._failover_model, client, number)
                verdict = analysis.deleted() if having else analysis.missing_everywhere()
            verdicts[number] = verdict
            if verdict is None and not keeping:
                where = ", ".join(map(_describe, having))
                unavailable[where] = unavailable.get(where, 0) + 1
        return Findings(list(grouped(client, verdicts)), unavailable, split)

    def _classify(
        self, client: SimClient, number: int, lacking: list[DataCopy], is_kept: bool
    ) -> Verdict | None:
        """Return why these primaries lack a write, or None if the write does not count as lost.

        If another primary keeps the write, only the one that the client used last counts.
        """
        last = next(reversed(client.acknowledged.values())).node
        found = None
        for copy in lacking:
            assert copy.tenure is not None
            verdict = self._verdict(copy.tenure, client, number)
            if verdict is not None and verdict.cause is None:
                return verdict
            if verdict is not None and (copy.node.name == last or not (is_kept or found)):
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


def _root(copy: DataCopy) -> Tenure:
    assert copy.tenure is not None
    return list(copy.tenure.lineage())[-1]


def _describe(copy: DataCopy) -> str:
    if not copy.is_ready:
        return f"{copy.node.name} (down, in its files)"
    return f"{copy.node.name} ({'a primary' if copy.is_primary else 'a replica'})"

"""The checker of lost writes: which acknowledged writes are gone, and whether each has a cause.

An acknowledged write is in one of three states:

    kept          A primary that serves the client has it.
    lost          A primary that serves the client has replaced the data with the write by data
                  without it, its last primary has deleted it, or no copy is left.
                  ``causes.py`` gives the verdict. A write that the Sentinels' chosen primary has
                  is kept, whatever another primary lacks.
    unavailable   Neither: a replica has it, or a server that is down has it in its files.

The checker decides that at the end of a run. It also looks at the ledger each time a primary
executes a client's write, and so sees what a GET of that client would return. A value that goes
back without a cause is a violation at that moment, even if the writes come back later. At such a
write it also makes the checks of ``write_checks.py``.

A write to a register, a counter or a lock sets its bit of the ledger in its transaction. The ledger
is read in the server's memory, and by a GET only at the end. Of the other keys, the checker follows
only whether those exist that the workload never deletes; ``equal-data`` compares the rest.

A fault justifies a failover only if it came shortly before the suspicion, and a lossy network only
if a packet on the routes concerned was late. A replica with a healthy link must not be more than a
second behind, so a crash cannot hide a primary that had stopped replicating.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.lab.checks.causes import LossAnalysis
from pyredis.lab.checks.copies import Copies
from pyredis.lab.checks.data_copy import DataCopy
from pyredis.lab.checks.losses import LossVerdict, LostWrites
from pyredis.lab.checks.tenures import Tenure
from pyredis.lab.checks.write_checks import PermanentKeysCheck, ReplicaLagCheck
from pyredis.lab.checks.write_sets import WriteId, numbers

if TYPE_CHECKING:
    from pyredis.lab.checks.failover_model import FailoverModel
    from pyredis.lab.clients.client import SimClient

VIOLATION: Final = "violation"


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
        self._judged: dict[tuple[Tenure, str], int] = {}
        self._first_causes: dict[WriteId, LossVerdict] = {}
        self._replica_lag = ReplicaLagCheck(failover_model, fail)
        self._permanent_keys = PermanentKeysCheck(failover_model, fail)

    def _on_write(self, copy: DataCopy, client: SimClient) -> None:
        """Run the checks that are due whenever a primary has executed a client's write."""
        self._check_value(copy, client)
        self._replica_lag.check(copy, client, self.copies.of.values())
        if client.load.mix:
            self._permanent_keys.check(copy, client)

    def _check_value(self, primary: DataCopy, client: SimClient) -> None:
        """Judge the client's earlier acknowledged writes that are missing from this primary."""
        tenure = primary.own_tenure
        judged = self._judged.get((tenure, client.name), 0)
        missing = client.ledger.acknowledged_set & ~primary.memory.held[client.name] & ~judged
        if not missing:
            return
        self._judged[tenure, client.name] = judged | missing
        verdicts = {number: self._verdict(tenure, client, number) for number in numbers(missing)}
        for lost in grouped(client, verdicts):
            if lost.cause == VIOLATION:
                self._fail(f"{client.name} would read an older ledger on {tenure.node}: {lost}")
                return

    def _verdict(self, primary: Tenure, client: SimClient, number: int) -> LossVerdict | None:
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
        on_all_primaries = client.ledger.acknowledged_set if serving else 0
        for copy in serving:
            on_all_primaries &= copy.memory.held[client.name]

        verdicts: dict[int, LossVerdict | None] = {}
        unavailable: Counter[str] = Counter()
        split = 0
        chosen = self._model.chosen_primaries()
        for number in numbers(client.ledger.acknowledged_set & ~on_all_primaries):
            write = WriteId(client.name, number)
            holders = [copy for copy in copies if write.is_in(copy.stored())]
            keeping = [copy for copy in serving if copy in holders]
            lacking = [copy for copy in serving if copy not in holders]
            if any(_root(one) is _root(other) for one in keeping for other in lacking):
                split += 1
            verdict = self._classify(client, number, lacking, is_kept=bool(keeping))
            if (
                verdict
                and not verdict.is_violation
                and any(it.node.name in chosen for it in keeping)
            ):
                verdict = None  # The primaries that lack it are going to become replicas.
            if verdict is None and not keeping:
                analysis = LossAnalysis(self.copies, self._model, client, number)
                verdict = analysis.deleted() if holders else analysis.missing_everywhere()
                if verdict is None:
                    unavailable[", ".join(map(_describe, holders))] += 1
            verdicts[number] = verdict
        return Findings(list(grouped(client, verdicts)), unavailable, split)

    def _classify(
        self, client: SimClient, number: int, lacking: list[DataCopy], *, is_kept: bool
    ) -> LossVerdict | None:
        """Return why these primaries lack a write, or None if the write does not count as lost.

        A violation always counts. Next comes the verdict of the primary that the client used last.
        That of any other counts only if no primary keeps the write.
        """
        used_last = next(reversed(client.ledger.acknowledged.values())).node
        found = None
        for copy in lacking:
            verdict = self._verdict(copy.own_tenure, client, number)
            if verdict is None:
                continue
            if verdict.is_violation:
                return verdict
            if copy.node.name == used_last or (found is None and not is_kept):
                found = verdict
        return found


def grouped(client: SimClient, verdicts: Mapping[int, LossVerdict | None]) -> Iterator[LostWrites]:
    """Yield a client's lost writes, which are the keys of ``verdicts``, by their verdict."""
    groups: dict[LossVerdict, list[int]] = {}
    for number, verdict in verdicts.items():
        if verdict is not None:
            groups.setdefault(verdict, []).append(number)
    for (cause, why), found in groups.items():
        yield LostWrites.of(client, found, VIOLATION if cause is None else cause, why)


def _root(copy: DataCopy) -> Tenure:
    return list(copy.own_tenure.lineage())[-1]


def _describe(copy: DataCopy) -> str:
    if not copy.is_ready:
        return f"{copy.node.name} (down, in its files)"
    return f"{copy.node.name} ({'a primary' if copy.is_primary else 'a replica'})"

"""The judge of lost writes: which acknowledged writes are gone, and whether a cause excuses it.

An acknowledged write is in one of three states:

    kept          A primary that serves the client has it.
    lost          A primary that serves the client has replaced the data with the write by data
                  without it, its last primary has deleted it, or no copy is left.
                  ``causes.py`` gives the verdict.
    unavailable   Neither: a replica has it, or a server that is down may have it in its files.

The judge decides that at the end of a run. It also looks at the ledger each time a primary executes
a client's write, and so sees what a GET of that client would return. A value that goes back without
a cause is a violation at that moment, even if the writes come back later.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.sim.causes import Inquiry
from pyredis.sim.copies import Copies, Copy, Term, numbers
from pyredis.sim.losses import LostWrites, Verdict

if TYPE_CHECKING:
    from pyredis.sim.clients import Client
    from pyredis.sim.succession import Succession

VIOLATION: Final = "violation"


class Findings(NamedTuple):
    """The acknowledged writes of a client that are not simply kept."""

    lost: list[LostWrites]
    unavailable: dict[str, int]  # how many, by a description of the servers that have them
    split: int  # how many are on some primaries with the same origin and not on the others


class Judge:
    """Judges the writes of one run."""

    def __init__(self, succession: Succession, fail: Callable[[str], None]) -> None:
        """``fail`` reports a violation."""
        self.copies = Copies(succession, self._check_value, fail)
        self._succession = succession
        self._fail = fail
        self._seen: dict[tuple[Term, str], int] = {}  # missing writes that were judged, by client
        self._excused: dict[tuple[str, int], Verdict] = {}  # by client and number

    def _check_value(self, copy: Copy, client: Client) -> None:
        """A primary has executed a write: judge the earlier writes that the ledger lacks."""
        assert copy.term is not None
        key = copy.term, client.name
        seen = self._seen.get(key, 0)
        missing = client.acknowledged_set & ~copy.held[client.name] & ~seen
        if not missing:
            return
        self._seen[key] = seen | missing
        verdicts = {n: self._verdict(copy.term, client, n) for n in numbers(missing)}
        for lost in _grouped(client, verdicts):
            if lost.cause == VIOLATION:
                self._fail(f"{client.name} sees its ledger go back on {copy.node.name}: {lost}")
                return

    def _verdict(self, primary: Term, client: Client, number: int) -> Verdict | None:
        verdict = Inquiry(self.copies, self._succession, client, number).missing_on(primary)
        if verdict is None or not self._succession.moves_keys:
            return verdict
        # A key that has lost a write takes the gap with it when it moves. Its new node has no
        # record of that, so the first verdict stays.
        if verdict.cause is None:
            return self._excused.get((client.name, number), verdict)
        return self._excused.setdefault((client.name, number), verdict)

    def findings(self, client: Client) -> Findings:
        """The state of the client's acknowledged writes now."""
        copies = self.copies.of.values()
        for copy in copies:
            self.copies.observe(copy.node)
        serving = [
            copy
            for copy in copies
            if copy.is_ready and copy.is_primary and self._succession.serves(copy.node, client)
        ]
        everywhere = client.acknowledged_set if serving else 0
        for copy in serving:
            everywhere &= copy.held.get(client.name, 0)
        verdicts: dict[int, Verdict | None] = {}
        unavailable: dict[str, int] = {}
        split = 0
        for number in numbers(client.acknowledged_set & ~everywhere):
            having = [c for c in copies if c.available.get(client.name, 0) >> number & 1]
            keeping = [copy for copy in serving if copy in having]
            lacking = [copy for copy in serving if copy not in having]
            split += any(_root(one) is _root(other) for one in keeping for other in lacking)
            verdict = self._judge(client, number, lacking, bool(keeping))
            if verdict is None and not keeping:
                inquiry = Inquiry(self.copies, self._succession, client, number)
                verdict = inquiry.deleted() if having else inquiry.missing_everywhere()
            verdicts[number] = verdict
            if verdict is None and not keeping:
                where = ", ".join(map(_describe, having))
                unavailable[where] = unavailable.get(where, 0) + 1
        return Findings(list(_grouped(client, verdicts)), unavailable, split)

    def _judge(
        self, client: Client, number: int, lacking: list[Copy], is_kept: bool
    ) -> Verdict | None:
        """The verdict on a write that these primaries lack; None if it is not lost by that.

        If another primary keeps the write, only the one that the client used last counts.
        """
        last = next(reversed(client.acknowledged.values())).node
        found = None
        for copy in lacking:
            assert copy.term is not None
            verdict = self._verdict(copy.term, client, number)
            if verdict is not None and verdict.cause is None:
                return verdict
            if verdict is not None and (copy.node.name == last or not (is_kept or found)):
                found = verdict
        return found


def _grouped(client: Client, verdicts: dict[int, Verdict | None]) -> Iterator[LostWrites]:
    groups: dict[Verdict, list[int]] = {}
    for number, verdict in verdicts.items():
        if verdict is not None:
            groups.setdefault(verdict, []).append(number)
    for (cause, why), found in groups.items():
        yield LostWrites.of(client, found, VIOLATION if cause is None else cause.value, why)


def _root(copy: Copy) -> Term:
    assert copy.term is not None
    return list(copy.term.lineage())[-1]


def _describe(copy: Copy) -> str:
    if not copy.is_ready:
        return f"{copy.node.name} (down, as far as its files go)"
    return f"{copy.node.name} ({'a primary' if copy.is_primary else 'a replica'})"

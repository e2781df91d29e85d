"""The story of lost writes: who acknowledged them, what doomed them, and what discarded them.

A write is *doomed* by the first event after which the data that prevails lacks it: a promotion, a
restart or a deletion. That can precede the write, if a replaced primary has acknowledged it. The
write is *discarded* when the last server drops it, which is often much later.

The loss checker has recorded which primary's data descends from which (``checks/tenures.py``), and
``data_changes.py`` which server has dropped which write. This module finds the events for these
records.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from typing import TYPE_CHECKING, NamedTuple, cast

from pyredis.lab.checks.losses import ranges
from pyredis.lab.checks.tenures import StartKind, Tenure
from pyredis.lab.checks.write_sets import WriteId
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.story.queries import last_order
from pyredis.lab.wording import listed

if TYPE_CHECKING:
    from pyredis.lab.checks.checkers import Checkers
    from pyredis.lab.checks.outcome import Outcome
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.run.simulation import Simulation
    from pyredis.lab.story.data_changes import DataChangeRecorder
    from pyredis.lab.story.format import Event, Loss, Turn


class Path(NamedTuple):
    """What has become of a lost write. A part is None if it is unknown."""

    reached: list[str] | None = None  # the other servers that have ever had it
    doom: Turn | None = None
    discard: Turn | None = None


type PathFinder = Callable[[SimClient, int], Path]


def losses(outcome: Outcome, client: SimClient, path_of: PathFinder | None) -> Iterator[Loss]:
    """Yield a client's lost writes, in series that one server acknowledged, with the same path."""
    acknowledged = client.ledger.acknowledged
    own = (finding for finding in outcome.lost if finding.client == client.name)
    lost = {number for finding in own for number in finding.numbers}

    def origin_and_path(number: int) -> tuple[str, Path] | None:
        if number not in lost:
            return None
        return acknowledged[number].node, path_of(client, number) if path_of else Path()

    for key, series in groupby(acknowledged, origin_and_path):
        if key is None:
            continue
        node, path = key
        numbers = list(series)
        loss: Loss = {
            "client": client.name,
            "count": len(numbers),
            "ranges": [list(bounds) for bounds in ranges(numbers)],
            "node": node,
            "from": acknowledged[numbers[0]].time_us,
            "until": acknowledged[numbers[-1]].time_us,
            "reached": path.reached,
        }
        if path.doom is not None and path.discard is not None:
            loss["doom"], loss["discard"] = path.doom, path.discard
        yield loss


class LossTracer:
    """The finder of the paths of lost writes in a simulation of replication that has ended."""

    def __init__(
        self, run: Simulation, events: Sequence[Event], data_changes: DataChangeRecorder
    ) -> None:
        self._run = run
        self._checker = cast("Checkers", run.checkers).loss_checker
        self._events = [event for event in events if event["major"]]
        self._exits = [event for event in events if event.get("status") == "down"]
        self._all_events = events
        self._data_changes = data_changes

    def path(self, client: SimClient, number: int) -> Path:
        """Return the path of a client's lost write."""
        write = WriteId(client.name, number)
        origin = client.ledger.acknowledged[number].node
        reached = [name for name in self._checker.copies.ever_on(*write) if name != origin]
        discard = self._discard(write)
        doom = self._doom(client, write)
        # A promotion without writes that no longer exist has not doomed them.
        if doom is None or self._time_of(discard) < self._time_of(doom):
            doom = self._doom_of_origin(client, number, self._time_of(discard))
        return Path(reached, doom, discard)

    def _time_of(self, turn: Turn) -> int:
        if turn["event"] is None:
            return self._run.world.now_us
        return self._all_events[turn["event"]]["time"]

    def _doom(self, client: SimClient, write: WriteId) -> Turn | None:
        """Return where the write dropped out of the history of a primary that lacks it."""
        copies = self._checker.copies.of.values()
        for copy in [*self._checker.serving(client), *copies]:
            if copy.tenure is None or write.is_in(copy.memory.held):
                continue
            heir = None  # the tenure after the last one that had the write
            for tenure in copy.tenure.lineage():
                if write.is_in(tenure.writes.ever_held):
                    if turn := self._break_after(tenure, heir, write):
                        return turn
                    break
                heir = tenure
        return None

    def _break_after(self, holder: Tenure, heir: Tenure | None, write: WriteId) -> Turn | None:
        """Return why a primary that had a write has not passed it on, or None if it still can."""
        deletion = holder.writes.deletions.get(write)
        if deletion is not None and (heir is None or deletion.time_us <= heir.start.time_us):
            event = last_order(self._events, holder.node, deletion.time_us)
            return _turn(event, f"{holder.node} deleted them as a primary")
        if heir is None:
            return None
        if heir.start.kind in (StartKind.RESTART, StartKind.BOOT):
            event = self._stop_before(heir.node, heir.start.time_us)
            return _turn(event, f"{heir.node} went down, and came back as a primary without them")
        event = last_order(self._events, heir.node, heir.start.time_us)
        return _turn(event, f"{heir.node} became a primary, and did not get them")

    def _doom_of_origin(self, client: SimClient, number: int, end_us: int) -> Turn:
        """Return how the primary that acknowledged a write has ended without an heir."""
        mark = client.ledger.acknowledged[number]
        order = last_order(self._events, mark.node, end_us)
        if order is not None and order["time"] >= mark.time_us:
            return _turn(order, f"{mark.node} gave way to a server that did not have them")
        stop = self._stop_before(mark.node, end_us)
        if stop is not None and stop["time"] >= mark.time_us:
            return _turn(stop, f"{mark.node} went down, and no primary has had them since")
        return _turn(order, f"{mark.node} was not the primary that prevailed")

    def _discard(self, write: WriteId) -> Turn:
        """Return the event by which the last server has dropped a write, or who still has it."""
        holders = self._data_changes.holders(write)
        nodes = self._run.nodes
        if running := [name for name in holders if nodes[name].state is not ProcessState.DOWN]:
            return _turn(None, f"they are still on {listed(running)}")
        copies = self._checker.copies.of
        if stored := [name for name in holders if write.is_in(copies[name].stored())]:
            return _turn(None, f"they are still in the files of {listed(stored)}")
        if holders:
            last = max(holders, key=lambda name: nodes[name].ended_us)
            stop = self._stop_before(last, self._run.world.now_us)
            return _turn(stop, f"{last} had them only in memory when it went down")
        for drop in reversed(self._data_changes.drops):
            if write.is_in(drop.writes):
                event = drop.event or last_order(self._events, drop.node, drop.time_us)
                return _turn(event, f"{drop.node} was the last server to drop them")
        return _turn(None, "no server has had them")

    def _stop_before(self, name: str, time_us: int) -> Event | None:
        """Return the step that last took a server down before a time, or else its own exit."""
        exits = [
            event for event in self._exits if event["node"] == name and event["time"] <= time_us
        ]
        if not exits:
            return None
        step = exits[-1]["cause"]
        return exits[-1] if step is None else self._all_events[step]


def _turn(event: Event | None, text: str) -> Turn:
    return {"event": None if event is None else event["id"], "text": text}

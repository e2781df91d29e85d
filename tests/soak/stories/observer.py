"""What the servers of a run have had, read from them after each batch."""

from bisect import bisect_right
from collections import defaultdict
from functools import partial
from typing import Any, NamedTuple


class Reading(NamedTuple):
    """The state of a data node."""

    time_us: int
    is_loading: bool
    is_primary: bool
    writes: frozenset[int]  # of the client w1
    offset: int
    unsaved: int
    epoch: int | None


def bits(ledger: bytes) -> frozenset[int]:
    """Return the numbers of the writes in a ledger."""
    return frozenset(n for n in range(8 * len(ledger)) if ledger[n // 8] << n % 8 & 128)


class Observer:
    """Pass ``attach`` to ``record``. It shares no code with the recorder of stories."""

    def __init__(self) -> None:
        self.readings: dict[str, list[Reading]] = defaultdict(list)  # by node
        self.records: list[Any] = []  # of the trace, without the network's
        self._sets: dict[bytes, frozenset[int]] = {}  # by ledger

    def attach(self, run: Any) -> None:
        self.run = run
        run.trace.observers.append(self._on_record)
        for node in run.nodes.values():
            node.on_batch = partial(self._read, node.on_batch)
            node.on_ready = partial(self._read, node.on_ready)

    def _on_record(self, record: Any) -> None:
        if record[1] in ("ack", "up", "down", "fault"):
            self.records.append(record)

    def _read(self, previous: Any, node: Any) -> None:
        previous(node)
        parts = node.parts
        ledger = node.engine.ks.dbs[0].data.get(self.run.clients["w1"].ledger.key, b"")
        ledger = b"%d" % ledger if isinstance(ledger, int) else bytes(ledger)
        if ledger not in self._sets:
            self._sets[ledger] = bits(ledger)
        is_cluster = self.run.scenario.is_cluster
        reading = Reading(
            time_us=self.run.world.now_us,
            is_loading=parts.loader.loading is not None,
            is_primary=node.engine.role == "master",
            writes=self._sets[ledger],
            offset=parts.replication.history.offset,
            unsaved=parts.saver.changes,
            epoch=parts.service.cluster.current_epoch if is_cluster else None,
        )
        self.readings[node.name].append(reading)

    def at(self, name: str, time_us: int) -> Reading | None:
        """Return a node's last reading up to a time."""
        readings = self.readings[name]
        count = bisect_right(readings, time_us, key=lambda reading: reading.time_us)
        return readings[count - 1] if count else None

    def loaded(self, name: str) -> list[Reading]:
        """Return a node's readings, except during loads."""
        return [reading for reading in self.readings[name] if not reading.is_loading]

    def times(self, kind: str, name: str) -> list[int]:
        """Return when a process went "up" or "down", or when a "fault" with this text came."""
        return [record[0] for record in self.records if record[1:3] == (kind, name)]

    def is_down(self, name: str, time_us: int) -> bool:
        changes = (r for r in self.records if r[1] in ("up", "down") and r[2] == name)
        return [record[1] for record in changes if record[0] <= time_us][-1:] != ["up"]

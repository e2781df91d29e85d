"""What the data nodes of a simulation hold: the clients' writes, a backlog and some keys.

The page draws each server's stream from this. Which writes a server has is read from its ledgers
(``clients/ledger.py``), and not inferred from its offset: a server that restarts from its AOF has
all writes and the offset 0. All servers are sampled at the same instant, or a replica would seem
to lag by the age of its sample.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby, islice
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import slots
from pyredis.cluster.server.service import ClusterNode
from pyredis.lab.checks.losses import bitmap, ledgers
from pyredis.lab.clients.ledger import LEDGER
from pyredis.lab.run.narrator import ID_DIGITS, State, stream_state
from pyredis.lab.world.world import US_PER_MS
from pyredis.protocol.client.replies import text
from pyredis.protocol.hash_slots import slot_of
from pyredis.replication.attached_replica import Phase

if TYPE_CHECKING:
    from pyredis.data.keyspace.keyspace import Keyspace
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.story.format import Acks, Deadline
    from pyredis.node.node import DataNode

_KEYS_SHOWN: Final = 6
_KEYS_SEARCHED: Final = 200  # for those of moving slots
_VALUE_BYTES: Final = 12


class DataSampler:
    """A reader of the servers' data. It has no side effects on them."""

    def __init__(self, clients: Iterable[SimClient], *, has_streams: bool) -> None:
        self._ledger_keys = {client.name: client.ledger.key for client in clients}
        self._has_streams = has_streams
        self._named: set[bytes] = set()  # the keys of ``show_keys``
        self._moved = 0  # the bitmap of the slots that have been moving
        self._versions: dict[str, object] = {}  # by node, at its last sample
        self._journals: dict[str, _JournalMarks] = {}  # by node

    def show_keys(self, names: Iterable[str]) -> None:
        """Show the keys with these names, such as the arguments of a step's command."""
        self._named.update(each.encode("utf-8", "surrogateescape") for each in names)

    def samples(self, nodes: Iterable[SimDataNode]) -> Iterator[tuple[str, State]]:
        """Yield the name and the data of each node that has changed since its last sample."""
        for node in nodes:
            parts = node.parts
            if parts.loader.loading is not None:
                continue  # its writes are neither there nor lost
            if isinstance(parts, ClusterNode):
                self._moved |= _moving_slots(parts)
            streams = _streams(node) | self._journal(node) if self._has_streams else {}
            ks = parts.engine.ks  # Trimming deletes keys after it has counted its one change.
            changes = node.position, ks.dirty, len(ks.dbs[0].data)
            version = changes, streams, self._moved, ks.hidden_slots
            if self._versions.get(node.name) != version:
                self._versions[node.name] = version
                yield node.name, streams | self._sample(node)

    def _journal(self, host: SimDataNode) -> State:
        """Return the writes that a power cut would leave in a server's journal, if it has one."""
        marks = self._journals.get(host.name)
        if marks is None or marks.node is not host.parts:
            marks = self._journals[host.name] = _JournalMarks(host.parts, self._ledger_keys)
        is_on = host.parts.loader.files.journal.status == "on"
        return {"journal": marks.synced() if is_on else None}

    def _sample(self, host: SimDataNode) -> State:
        node = host.parts
        db = node.engine.ks.dbs[0]
        keys = self._keys(node)
        # The story's clock is not the server's.
        offset_us = host.world.now_us - host.clock.now_us()
        expiring = (key for key in keys if key in db.expires)
        state: State = {
            "writes": {client: set_bits(bits) for client, bits in ledgers(node.engine).items()},
            "key_count": len(db.data),
            "keys": [[text(key), _short_value(key, db.data[key])] for key in keys],
            "expiries": {text(key): db.expires[key] * US_PER_MS + offset_us for key in expiring},
        }
        if isinstance(node, ClusterNode):
            state |= _hidden_copy(node.engine.ks, keys)
        return state

    def _keys(self, node: DataNode) -> list[bytes]:
        """Return some of the keys that were named, or whose slots move."""
        data = node.engine.ks.dbs[0].data
        keys = self._named & data.keys()
        if self._moved:
            searched = islice(data, _KEYS_SEARCHED)
            keys |= {key for key in searched if slots.contains(self._moved, slot_of(key))}
        return sorted(keys)[:_KEYS_SHOWN]


class _JournalMarks:
    """An observer of how far a process has fsynced its journal.

    The writer of an AOF asks for the replication offset after each write, and knows which of these
    offsets is fsynced. Nobody needs that of a journal, and without replicas the offset stands
    still. So the journal's writer gets the numbers of marks instead, each with the ledgers.
    """

    def __init__(self, node: DataNode, ledger_keys: Mapping[str, bytes]) -> None:
        self.node = node
        self._keys = ledger_keys  # by client
        self._marks = {0: self._ledgers()}
        self._progress = node.loader.files.journal.feed.progress
        self._progress.offset_source = self._mark

    def _ledgers(self) -> dict[str, bytes]:
        data = self.node.engine.ks.dbs[0].data
        return {client: bitmap(data[key]) for client, key in self._keys.items() if key in data}

    def _mark(self) -> int:
        number = next(reversed(self._marks))
        if (current := self._ledgers()) != self._marks[number]:
            number += 1
            self._marks[number] = current
        return number

    def synced(self) -> dict[str, list[list[int]]]:
        """Return by client the ranges of the writes that are fsynced, and forget older marks."""
        first = self._progress.synced_offset
        self._marks = {number: mark for number, mark in self._marks.items() if number >= first}
        return {client: set_bits(bits) for client, bits in self._marks[first].items()}


def busy_with(host: SimDataNode) -> str:
    """Return the key ``busy`` of a server's state."""
    if host.parts.loader.loading is not None:
        return "loading"
    return "guard" if host.parts.replication.guard.withholds_data else ""


def _moving_slots(node: ClusterNode) -> int:
    """Return the bitmap of the slots that a node is moving, key by key or atomically."""
    task = node.service.migrations.task
    return slots.of(node.service.cluster.migrating) | (0 if task is None else task.slots)


def _hidden_copy(ks: Keyspace, shown: Iterable[bytes]) -> State:
    """Return how many keys a cluster node hides from its clients, and which of those ``shown``."""
    if not ks.hidden_slots:
        return {"hidden_count": None, "hidden_keys": []}
    return {
        "hidden_count": sum(map(ks.in_hidden_slot, ks.dbs[0].data)),
        "hidden_keys": [text(key) for key in shown if ks.in_hidden_slot(key)],
    }


def _short_value(key: bytes, value: object) -> str:
    if key.startswith(LEDGER) or not isinstance(value, (bytes, bytearray, int)):
        return ""
    shown = text(bitmap(value)[: _VALUE_BYTES + 1])
    return shown if len(shown) <= _VALUE_BYTES and shown.isprintable() else ""


def _streams(host: SimDataNode) -> State:
    """Return how much of its stream a server has in memory, in its backlog and on its disk."""
    node = host.parts
    config = node.engine.config
    backlog = node.replication.primary.backlog
    # After a full sync, the AOF has none of the new data until its rewrite has ended.
    synced = node.aof.feed.progress.synced_offset if node.aof.on else 0
    return stream_state(node) | {
        "backlog": None if backlog is None else backlog.first,
        "synced": synced if config.appendonly else None,
        "snapshots": bool(config.save),
        "unsaved": None if config.appendonly else node.saver.changes,
        "lease": _lease(host),
    }


def _lease(host: SimDataNode) -> Deadline | None:
    """Return how long a primary has enough good replicas, if none of them reports again.

    Return None if it needs none, or has too few. It notices the end up to a second later.
    """
    engine = host.parts.engine
    needed = engine.config.min_replicas_to_write
    lag_max_s = engine.config.min_replicas_max_lag
    if not needed or not lag_max_s or engine.role != "master":
        return None
    replicas = host.parts.replication.primary.replicas.values()
    reports_ms = sorted(each.acked_ms for each in replicas if each.phase is Phase.ONLINE)
    if len(reports_ms) < needed:
        return None
    since_ms = reports_ms[-needed]
    end_s = since_ms // 1000 + lag_max_s + 1  # The lag is counted in whole seconds.
    return {
        "name": "min-replicas-max-lag",
        "since": host.clock.until_us(since_ms),
        "at": host.clock.until_us(end_s * 1000),
    }


def set_bits(bits: bytes) -> list[list[int]]:
    """Return the first and last number of each run of ones in a bitmap, counted as by SETBIT."""
    number = int.from_bytes(bits)
    size = 8 * len(bits)
    edges = number ^ (number << 1)  # a one wherever a run begins, or has ended
    places = []
    while edges:
        highest = edges.bit_length() - 1
        places.append(size - highest)
        edges ^= 1 << highest
    return [[first, end - 1] for first, end in zip(places[::2], places[1::2], strict=True)]


def client_state(client: SimClient, now_us: int) -> State:
    """Return the load that a client has put on its servers, and on its database if it has one."""
    state: State = {"connections": client.connection.established}
    if client.cache is not None:
        state["queue"] = client.cache.queue_length(now_us)
    return state


def acknowledgements(clients: Iterable[SimClient]) -> Iterator[Acks]:
    """Yield the clients' acknowledged writes, in series with one server and replication ID."""
    for client in clients:
        marks = client.ledger.acknowledged
        origins = {number: (mark.node, mark.replid) for number, mark in marks.items()}
        for (node, replid), series in groupby(origins, key=origins.__getitem__):
            numbers = list(series)
            yield {
                "client": client.name,
                "node": node,
                "replid": replid[:ID_DIGITS],
                "numbers": numbers,
                "times": [marks[number].time_us for number in numbers],
                "offsets": [marks[number].offset for number in numbers],
            }

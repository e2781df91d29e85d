"""The events of the type "data": what a start or a copy has done to a server's data.

A server does not know that it has lost something, so no message and no decision says so. This
module compares what a server holds before and after. It counts only acknowledged writes.
"""

from collections.abc import Callable, Collection
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from pyredis.lab.checks.losses import bitmap
from pyredis.lab.checks.write_sets import WriteId, Writes, from_ledger
from pyredis.lab.wording import counted

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.server import DataProgram, SimDataNode
    from pyredis.lab.story.event_log import SimEventLog
    from pyredis.lab.story.format import DataChange, Event

type _Hook = Callable[[SimDataNode], None]


class _Contents(NamedTuple):
    """What a server has in memory."""

    keys: int
    ledgers: dict[str, bytes]  # by client
    has_journal: bool
    disk: object  # Erasing a disk replaces it.


class Drop(NamedTuple):
    """Writes that a server has had, and no longer has."""

    node: str
    time_us: int
    writes: Writes
    event: Event | None  # None for a deletion by a command


class DataChangeRecorder:
    """An observer of the data nodes' memory."""

    def __init__(
        self,
        event_log: SimEventLog,
        nodes: Collection[SimDataNode],
        clients: Collection[SimClient],
    ) -> None:
        self._event_log = event_log
        self._nodes = {node.name: node for node in nodes}
        self._clients = clients
        self._held: dict[str, _Contents] = {}  # by node, when it was last seen
        self.drops: list[Drop] = []
        for node in nodes:
            node.on_ready = partial(self._observe, self._on_ready, node.on_ready)
            node.on_copy = partial(self._observe, self._on_copy, node.on_copy)
            vars(node)["make_server"] = partial(self._make_server, node, node.make_server)

    def look_at(self, name: str) -> None:
        """Note what a server holds, after a batch or when its process ends."""
        node = self._nodes.get(name)
        if node is not None and node.parts.loader.loading is None:
            old = self._held.get(name)
            new = self._held[name] = self._contents(node)
            # A replica that deletes writes only follows its primary, whose drop has the event.
            if old is not None and node.is_primary and new.ledgers != old.ledgers:
                self._note_drop(node, old, new, None)

    def holders(self, write: WriteId) -> list[str]:
        """Return the servers that have a write in memory, or had it when they went down."""
        return [
            name
            for name, held in self._held.items()
            if from_ledger(held.ledgers[write.client]) >> write.number & 1
        ]

    def _note_drop(
        self, node: SimDataNode, old: _Contents, new: _Contents, event: Event | None
    ) -> None:
        gone = {
            client: from_ledger(ledger) & ~from_ledger(new.ledgers[client])
            for client, ledger in old.ledgers.items()
            if ledger != new.ledgers[client]
        }
        if any(gone.values()):
            self.drops.append(Drop(node.name, self._event_log.now_us, gone, event))

    def _make_server(self, node: SimDataNode, make: Callable[[], DataProgram]) -> DataProgram:
        """Observe a new process from its beginning, since a start can keep a copy too."""
        server = make()
        server.parts.saver.kept.on_kept.append(partial(self._on_kept, node))
        return server

    def _on_kept(self, node: SimDataNode, path: str) -> None:
        loader = node.parts.loader
        if path.endswith(".end"):
            what = "the damaged end of its AOF"
        elif ".journal" in path:
            what = "its damaged journal" if loader.is_damaged else "a journal that it does not use"
        else:
            what = "its old data"
        text = f"put a copy of {what} into the folder kept/, which no client reads"
        self._add(node, "kept", text, path=path)["terms"] = {"kept/": "kept"}

    def _observe(
        self,
        compare: Callable[[SimDataNode, _Contents, _Contents], None],
        previous: _Hook | None,
        node: SimDataNode,
    ) -> None:
        """Compare a server's new data with its old. ``previous`` is the hook that this replaced."""
        if previous is not None:
            previous(node)
        old = self._held.get(node.name)
        new = self._held[node.name] = self._contents(node)
        if old is not None:
            compare(node, old, new)

    def _on_ready(self, node: SimDataNode, old: _Contents, new: _Contents) -> None:
        if "journal" in node.parts.loader.sources:
            text = "replayed its journal, the writes since its last snapshot"
            event = self._add(node, "replayed", f"{text}, and has {self._all(new)}")
            event["terms"] = {"journal": "journal", "snapshot": "snapshot"}
        if missing := self._missing(old, new):
            state = "" if new.keys else " empty,"
            text = f"came back{state} without {missing}: {self._why_incomplete(node, old)}"
            self._note_drop(
                node, old, new, self._add(node, "incomplete", text, is_empty=not new.keys)
            )

    def _why_incomplete(self, node: SimDataNode, old: _Contents) -> str:
        """Return why a server that has just loaded its files lacks some of its ``old`` data."""
        config = node.engine.config
        if node.disk is not old.disk:
            return "its disk had been erased"
        had = (client for client in self._clients if old.ledgers[client.name])
        if any(node.discards_at_start(client.ledger.key) for client in had):
            return "it drops the keys of slots that are not its own"
        if config.appendonly or old.has_journal:
            file = "AOF" if config.appendonly else "journal"
            if node.lost_power:
                return f"the power cut took the end of its {file}, which was not yet synced"
            return f"its {file} was not up to date"
        if "snapshot" in node.parts.loader.sources:
            return "its last snapshot was too old"
        return "it had not saved a snapshot yet" if config.save else "it saves nothing to disk"

    def _on_copy(self, node: SimDataNode, old: _Contents, new: _Contents) -> None:
        replication = node.parts.replication
        missing = self._missing(old, new)
        if replication.guard.state == "copying":
            source = self._event_log.named(replication.guard.take_back.taken_from)
            text = f"took its data back from {source}, and has {self._all(new)}"
            text += f"; that erased {missing}" if missing else ""
            self._note_drop(node, old, new, self._add(node, "taken-back", text, source=source))
        elif replication.address is not None and missing:
            source = self._event_log.host(*replication.address)
            state = "" if new.keys else " which is empty,"
            text = f"replaced its data with that of {source},{state} and so erased {missing}"
            self._note_drop(node, old, new, self._add(node, "erased", text, source=source))

    def _add(self, node: SimDataNode, change: DataChange, text: str, **fields: object) -> Event:
        name = node.name
        cause = self._last_reason(name)
        text = f"{name} {text}"
        event = self._event_log.add(
            "data", name, text, cause, major=True, change=change, fields=fields
        )
        # A batch that has an input ends with a sample, so the event's picture shows its result.
        self._event_log.inputs.setdefault(name, event["id"])
        return event

    def _last_reason(self, name: str) -> int | None:
        """Return the ID of a server's last start, full sync, or request for its data."""
        for event in self._event_log.events[::-1]:
            is_start = event.get("status") == "up" or event.get("name") == "GIVEBACK"
            if (is_start and event["node"] == name) or (
                event.get("to") == name and event["name"] == "FULLRESYNC"
            ):
                return event["id"]
        return None

    def _contents(self, node: SimDataNode) -> _Contents:
        dbs = node.engine.ks.dbs
        data = dbs[0].data
        ledgers = {each.name: bitmap(data.get(each.ledger.key, b"")) for each in self._clients}
        has_journal = node.parts.loader.files.journal.status == "on"
        return _Contents(sum(len(db.data) for db in dbs), ledgers, has_journal, node.disk)

    def _writes(self, contents: _Contents) -> Writes:
        return {
            each.name: from_ledger(contents.ledgers[each.name]) & each.ledger.acknowledged_set
            for each in self._clients
        }

    def _all(self, contents: _Contents) -> str:
        """Return in words how much a server holds."""
        total = sum(each.bit_count() for each in self._writes(contents).values())
        return counted(total, "acknowledged write") if total else counted(contents.keys, "key")

    def _missing(self, old: _Contents, new: _Contents) -> str:
        """Return in words what ``old`` has and ``new`` lacks, or "" if nothing is known to be.

        Fewer keys prove no loss, since keys expire and are deleted. So they count only if all go.
        """
        had, has = self._writes(old), self._writes(new)
        total = sum(each.bit_count() for each in had.values())
        gone = sum((had[client] & ~has[client]).bit_count() for client in had)
        if gone:
            share = "" if gone == total else f"{gone} of "
            return f"{share}its {counted(total, 'acknowledged write')}"
        return f"its {counted(old.keys, 'key')}" if old.keys and not new.keys else ""

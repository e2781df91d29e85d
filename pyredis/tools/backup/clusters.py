"""Backs up all shards of a cluster, and restores them into a running cluster.

The backup has one snapshot for each shard, which its primary sends as it would to a replica. The
snapshots are taken one after the other, so they are not of the same instant; no transaction spans
two shards.

A restore sends each key to the primary that serves its slot now. So it needs no access to the
nodes' folders, and the cluster may have other nodes, and another number of shards.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, closing
from itertools import chain
from typing import Final

from pyredis.cluster.model import slots
from pyredis.config.config import Config
from pyredis.persistence.rdb import payload
from pyredis.persistence.rdb.format import Event, FunctionCode, Key, SelectDb
from pyredis.persistence.rdb.reader import Reader
from pyredis.protocol.client.blocking import Client, ResponseError, Target
from pyredis.protocol.client.replies import Failure
from pyredis.protocol.hash_slots import slot_of
from pyredis.tools.backup.backups import Backup, Emit, backup_of_shards, verify
from pyredis.tools.cluster.inspector import Inspector
from pyredis.tools.cluster.views import disputed, uncovered
from pyredis.tools.console import ToolError, chunks, open_file, printable

_BATCH_KEYS: Final = 100
_ACK_MS: Final = 20_000  # less than the timeout of the connection


def _owners(entry: Target) -> dict[int, Target]:
    """Return the primaries by their slots. Raises ToolError unless each slot has just one place."""
    with closing(Inspector(entry)) as inspector:
        views = inspector.primaries()
        if missing := uncovered(views):
            raise ToolError(f"No reachable node serves the slots {slots.describe(missing)}.")
        if disputed(views) or any(v.myself.migrating or v.myself.importing for v in views):
            raise ToolError("Slots are being moved; see pyredis cluster check.")
        lines = sorted(
            (v.myself for v in views if v.myself.slots), key=lambda e: e.slots & -e.slots
        )
        return {
            each.slots: entry._replace(host=each.host, port=each.port, unix_path="")
            for each in lines
        }


def create(entry: Target, folder: str, timeout_s: float, emit: Emit) -> Backup:
    """Back up the cluster of ``entry`` inside ``folder``. Raises ToolError or ClientError."""
    owners = _owners(entry)

    def snapshots() -> Iterator[Iterator[bytes]]:
        for owned, target in owners.items():
            emit(f"Fetching the slots {slots.describe(owned)} from {target.name} ...")
            with Client(target, timeout_s) as client:
                yield client.dump()
        # A key that has moved from a later shard to an earlier one would be in no snapshot.
        if _owners(entry).keys() != owners.keys():
            raise ToolError("Slots were moved during the backup. Run it again.")

    return backup_of_shards(folder, entry, [*map(slots.describe, owners)], snapshots(), emit)


def _contents(backup: Backup) -> Iterator[Event]:
    """Yield the records of all snapshots, without keys that a shard had outside its own slots."""
    for file, ranges in zip(backup.files, backup.listing["shards"], strict=True):
        owned, reader = slots.parse(ranges), Reader(Config(), details=True)
        source, _ = open_file(os.path.join(backup.path, file.name))
        with source:
            for chunk in chain(chunks(source), [b""]):
                for event in reader.feed(chunk) if chunk else reader.finish():
                    if not isinstance(event, Key) or owned >> slot_of(event.name) & 1:
                        yield event


def restore(backup: Backup, entry: Target, force: bool, emit: Emit) -> int:
    """Load a backup into the cluster of ``entry``, and return the number of keys sent.

    A cluster that has keys is refused, unless ``force`` is set: that deletes them. Raises ToolError
    or ClientError.
    """
    verify(backup, emit)
    for event in _contents(backup):
        if isinstance(event, Key) and event.module_id and event.value is None:
            raise ToolError(f"{printable(event.name)} has a module type that cannot be restored.")
    with ExitStack() as stack:
        clients = {owned: stack.enter_context(Client(t)) for owned, t in _owners(entry).items()}
        if not force and any(client.info("keyspace") for client in clients.values()):
            raise ToolError(
                f"The cluster of {entry.name} has keys: nothing was changed. "
                "With --force they are deleted."
            )
        evicted = _evicted(clients)
        for client in clients.values():
            client.call("FLUSHALL")
        count = _load(backup, clients)
        if evicted := _evicted(clients) - evicted:
            raise ToolError(f"The nodes have evicted {evicted} of the keys: raise maxmemory.")
        for client in clients.values():
            replicas = int(client.info("replication")["connected_slaves"])
            if client.call("WAIT", replicas, _ACK_MS) < replicas:
                emit(f"A replica of {client.target.name} has yet to receive all keys")
    return count


def _evicted(clients: dict[int, Client]) -> int:
    return sum(int(client.info("stats")["evicted_keys"]) for client in clients.values())


def _load(backup: Backup, clients: dict[int, Client]) -> int:
    by_slot = {slot: client for owned, client in clients.items() for slot in slots.members(owned)}
    batches: dict[Client, list[tuple[object, ...]]] = defaultdict(list)

    def send(client: Client) -> None:
        for reply in client.pipeline(batches.pop(client)):
            if isinstance(reply, Failure):
                raise ResponseError(client.target, f"{reply} (the restore is incomplete)")

    count = db = 0
    for event in _contents(backup):
        if isinstance(event, FunctionCode):
            for client in clients.values():
                batches[client].append(("FUNCTION", "LOAD", "REPLACE", event.code))
        elif isinstance(event, SelectDb) and event.number != db:  # Valkey's cluster has databases
            db = event.number
            for client in clients.values():
                batches[client].append(("SELECT", db))
        elif isinstance(event, Key) and event.value is not None:
            client, data = by_slot[slot_of(event.name)], payload.dump(event.value, key=event.name)
            batches[client].append(
                ("RESTORE", event.name, event.expiry_ms or 0, data, "ABSTTL", "REPLACE")
            )
            count += 1
            if len(batches[client]) >= _BATCH_KEYS:
                send(client)
    for client in list(batches):
        send(client)
    return count

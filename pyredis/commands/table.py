"""The command table of a data node, and the list of modules that define its commands."""

from __future__ import annotations

import importlib
from collections.abc import Iterable
from functools import cache
from types import ModuleType

from pyredis.base.starting import importing
from pyredis.config.config import encode
from pyredis.protocol.specs.registry import Catalog, Table, catalog_of

_MODULES = {
    "connection": "connection clients tracking pubsub transactions acl",
    "server": "server introspection config latency memory debug scripting functions persistence "
    "cluster modules replication wait maintenance command_logs hot_keys",
    "data": "strings counters string_conditions bitmaps lists sets hashes hash_ttl zsets "
    "zset_pops zset_ranges zset_algebra keys databases ttl dump migrate objects sorting "
    "hyperloglog geo streams stream_reads stream_groups stream_claims stream_deletes stream_info "
    "stream_producers",
}


def module_names(*folders: str) -> tuple[str, ...]:
    """Return the dotted names of a data node's command modules in these folders, or in all."""
    return tuple(
        f"pyredis.commands.{folder}.{name}"
        for folder in folders or _MODULES
        for name in _MODULES[folder].split()
    )


@cache
def command_modules(*folders: str) -> tuple[ModuleType, ...]:
    """Import and return a data node's command modules in these folders, or in all."""
    with importing():
        return tuple(importlib.import_module(name) for name in module_names(*folders))


@cache
def command_catalog() -> Catalog:
    """Return the catalog of a data node. Most programs use only a few of the data commands."""
    return catalog_of(*command_modules("connection", "server"), later=module_names("data"))


def command_table(renamed: Iterable[tuple[str, str]] = ()) -> Table:
    """Build a new command table. Each server needs its own, because it holds call statistics.

    ``renamed`` has the (old, new) pairs of ``rename-command``; an invalid pair raises ValueError.
    """
    table = Table(command_catalog())
    for old, new in renamed:
        table.rename(encode(old), encode(new))
    return table

"""The command table of a data node, and the list of modules that define its commands."""

from collections.abc import Iterable
from functools import cache
from types import ModuleType

from pyredis.base.starting import importing, load
from pyredis.config.config import encode
from pyredis.protocol.specs.registry import Catalog, Table, catalog_of

_MODULES = {
    "connection": "connection clients tracking pubsub transactions acl",
    "server": "server introspection config latency memory debug scripting functions persistence "
    "cluster modules replication wait command_logs hot_keys",
    "data": "strings counters string_conditions bitmaps lists sets set_ttl hashes hash_ttl "
    "hash_import zsets zset_pops zset_moves zset_ranges zset_algebra keys databases ttl dump "
    "migrate objects sorting hyperloglog geo streams stream_reads stream_groups stream_claims "
    "stream_deletes stream_info stream_producers",
}
MODULE_NAMES = tuple(
    f"pyredis.commands.{folder}.{name}"
    for folder, names in _MODULES.items()
    for name in names.split()
)
"""The dotted names of a data node's command modules."""


@cache
def command_modules() -> tuple[ModuleType, ...]:
    """Import and return a data node's command modules."""
    with importing():
        return tuple(map(load, MODULE_NAMES))


def command_catalog() -> Catalog:
    """Return the catalog of a data node."""
    return catalog_of(*command_modules())


def command_table(renamed: Iterable[tuple[str, str]] = ()) -> Table:
    """Build a new command table. Each server needs its own, because it holds call statistics.

    ``renamed`` has the (old, new) pairs of ``rename-command``; an invalid pair raises ValueError.
    """
    table = Table(command_catalog())
    for old, new in renamed:
        table.rename(encode(old), encode(new))
    return table

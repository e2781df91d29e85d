"""The place of the search indexes in a node. Their code is imported when it is first needed."""

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final, Protocol

from pyredis.base.starting import load
from pyredis.persistence.indexes import Indexes, SavedIndexes

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.memory.meter import MemoryMeter

_CATALOG_MODULE: Final = "pyredis.modules.search.catalog"


class Catalog(Indexes, Protocol):
    """What a node needs of the catalog, whose package it must not import."""

    def names(self) -> list[bytes]:
        """Return the names of all indexes."""

    def expected_bytes(self, requests: Iterable[Sequence[bytes]]) -> int:
        """Estimate how much the indexes would grow by these writes."""


class Search:
    """The component that holds the catalog of indexes, once a command or a file has needed it."""

    def __init__(self, engine: Engine, memory: MemoryMeter) -> None:
        self._engine = engine
        self._memory = memory
        self._catalog: Catalog | None = None
        engine.require_index_memory = self._require_memory

    def catalog(self) -> Catalog:
        """Return the catalog, which the first call creates."""
        if self._catalog is None:
            self._catalog = load(_CATALOG_MODULE).Catalog(self._engine, self._memory)
        return self._catalog

    def _require_memory(self, requests: Iterable[Sequence[bytes]]) -> None:
        """Raise Error if the index entries for these writes cannot fit into ``maxmemory``.

        The index of a text can take ten times as much memory as the text itself.
        """
        if self._catalog is not None and self._engine.config.maxmemory:
            self._engine.require_memory(self._catalog.expected_bytes(requests))

    def statistics(self) -> dict[str, int]:
        """Return the fields of INFO's section ``search``."""
        names = [] if self._catalog is None else self._catalog.names()
        return {
            "search_number_of_indexes": len(names),
            "search_used_memory_indexes": self._memory.index_bytes,
        }

    def saved(self) -> SavedIndexes | None:
        """Return the current definitions, or None if there is no index."""
        return None if self._catalog is None else self._catalog.saved()

    def restore(self, saved: SavedIndexes | None) -> None:
        """Create the indexes of a file that has been loaded."""
        if saved is None:
            return
        if self._engine.config.cluster_enabled:
            reason = "a cluster node would find only the keys of its own slots"
            self._engine.log("warning", f"Skipped the search indexes of the file: {reason}.")
        else:
            self.catalog().restore(saved)

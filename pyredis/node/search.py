"""The place of the search indexes in a node. Their code is imported when it is first needed."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.base.starting import load

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.memory.meter import MemoryMeter
    from pyredis.persistence.indexes import Indexes, SavedIndexes

_CATALOG_MODULE: Final = "pyredis.commands.modules.search.catalog"


class Search:
    """The component that holds the catalog of indexes, once a command or a file has needed it."""

    def __init__(self, engine: Engine, memory: MemoryMeter) -> None:
        self._engine = engine
        self._memory = memory
        self._catalog: Indexes | None = None

    def catalog(self) -> Indexes:
        """Return the catalog, which the first call creates."""
        if self._catalog is None:
            self._catalog = load(_CATALOG_MODULE).Catalog(self._engine, self._memory)
        return self._catalog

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

"""Finding the indexes that cover a key, without testing each of them."""

from pyredis.modules.search.live_index import LiveIndex


class Coverage:
    """The indexes by their prefixes, in one hash table for each length of a prefix."""

    def __init__(self) -> None:
        self._tables: dict[int, dict[bytes, dict[LiveIndex, None]]] = {}

    def add(self, live: LiveIndex) -> None:
        """Add an index. O(its prefixes)."""
        for prefix in live.index.definition.prefixes:
            table = self._tables.setdefault(len(prefix), {})
            table.setdefault(prefix, {})[live] = None

    def remove(self, live: LiveIndex) -> None:
        """Remove an index that was added. O(its prefixes)."""
        for prefix in set(live.index.definition.prefixes):
            table = self._tables[len(prefix)]
            del table[prefix][live]
            if not table[prefix]:
                del table[prefix]
            if not table:
                del self._tables[len(prefix)]

    def indexes_of(self, key: bytes) -> list[LiveIndex]:
        """Return each index that covers a key, once. O(distinct lengths + indexes found)."""
        found: dict[LiveIndex, None] = {}
        for length, table in self._tables.items():
            if indexes := table.get(key[:length]):
                found |= indexes
        return list(found)

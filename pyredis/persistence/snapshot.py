"""The state of a server at one point in time: all that an RDB file or an AOF base records."""

import gc
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from pyredis.data.keyspace.keyspace import Keyspace
    from pyredis.persistence.indexes import SavedIndexes


class Snapshot(NamedTuple):
    """The data, function libraries, index definitions and AUX fields (such as the offset).

    It refers to the live data, which is enough for a forked child or a synchronous save. A job that
    runs alongside the server needs a ``copy``.
    """

    keyspace: Keyspace
    functions: list[bytes]
    indexes: SavedIndexes | None
    aux: dict[str, object]

    def copy(self) -> Snapshot:
        """Return a snapshot that later commands do not change. O(keys + elements)."""
        gc.collect(1)  # Garbage that ``gc.freeze`` finds below would never be collected.
        was_enabled = gc.isenabled()
        gc.disable()  # The copies have no cycles, and collections would double the time.
        try:
            return self._replace(keyspace=self.keyspace.copy())
        finally:
            if was_enabled:
                gc.freeze()
                gc.enable()

    def release(self) -> None:
        """Free the data of a copy. A keyspace is a reference cycle, so nothing else would."""
        for db in self.keyspace.dbs:
            db.clear()
        self.keyspace.dismantle()

"""The interface through which persistence saves and loads the definitions of search indexes.

Only definitions and aliases are saved. After loading, each index is built anew from the keys.
"""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, Protocol

from pyredis.data.codec.module_data import module_id_of
from pyredis.persistence.rdb.format import MODULE_AUX, aux_record

if TYPE_CHECKING:
    from pyredis.data.codec.encoding import Encoder

INDEXES_MODULE_ID: Final = module_id_of("ft_index0", 23)
"""The one encoding of the definitions that is written and read: that of RediSearch 2.10."""


class SavedIndexes(Protocol):
    """The definitions and aliases at one point in time. Later commands do not change them."""

    def aux_fields(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the names and values of the aux fields that must precede the RDB record."""

    def encode(self, encoder: Encoder) -> Iterator[bytes]:
        """Yield the body of the RDB record in which Redis' search module saves them."""

    def commands(self) -> Iterator[list[bytes]]:
        """Yield the requests that create them."""


class Indexes(Protocol):
    """The search indexes of a server. Clearing database 0 drops them."""

    def saved(self) -> SavedIndexes | None:
        """Return the current definitions, or None if there is no index."""

    def restore(self, saved: SavedIndexes | None) -> None:
        """Create these indexes, in place of any that have the same names. Cannot fail."""


def index_records(encoder: Encoder, indexes: SavedIndexes) -> Iterator[bytes]:
    """Yield the RDB records that hold the definitions, in pieces."""
    for name, value in indexes.aux_fields():
        yield aux_record(encoder, name, value)
    yield bytes([MODULE_AUX])
    yield from indexes.encode(encoder)

"""The settings that limit compact encodings, as a ``typing.Protocol``.

The server configuration implements it.
"""

from typing import Protocol


class Limits(Protocol):
    """The sizes up to which each data type keeps its compact encoding (listpack or intset)."""

    array_slice_size: int
    hash_max_listpack_entries: int
    hash_max_listpack_value: int
    list_max_listpack_size: int
    set_max_intset_entries: int
    set_max_listpack_entries: int
    set_max_listpack_value: int
    zset_max_listpack_entries: int
    zset_max_listpack_value: int

    @property
    def replays_exactly(self) -> bool:
        """Whether the content of a value must be the same under any limits, as in a Raft group."""
        ...

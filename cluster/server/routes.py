"""The fast path of the slot check: accepts ordinary requests, whole pipelines at a time.

``redirects.py`` checks one request against every rule. But nearly all requests use keys of a single
slot that this node owns and is not migrating. ``Routes`` accepts those with a table lookup. It
never rejects a request: the rest go through the full check. It is immutable; when slots change,
``admission.py`` builds a new one for all clients.

As a fast-path filter (see ``pyredis/engine/gates.py``), it sees requests before command
lookup, and finds the key positions by the command name as the client spelled it.
"""

from __future__ import annotations

from binascii import crc_hqx
from collections.abc import Mapping, Sequence
from functools import lru_cache
from itertools import chain, repeat
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.slots import ALL, SLOTS, ranges, slot_of
from pyredis.engine.hotpath import LINES
from pyredis.protocol.resp import CRLF
from pyredis.specs.keys import find_keys, legacy_range, movable
from pyredis.specs.registry import Spec

if TYPE_CHECKING:
    from pyredis.clients.session import Gate
    from pyredis.specs.registry import Table

KeyPosition = slice | int | Spec
"""The position of a command's keys: a slice of the arguments, the index of its ``numkeys``
argument, or the spec if the position depends on the other arguments.
"""

NOWHERE: Final = slice(0, 0)
FIRST: Final = slice(0, 1)

_BRACE: Final = ord("{")  # ``in`` finds a number ten times as fast as a string of one byte
_CR: Final = ord("\r")
_DIGITS_MAX: Final = 9


def key_positions(table: Table, reads_only: bool = False) -> dict[bytes, KeyPosition]:
    """Return the key positions of the commands that can take the fast path, by command name.

    Each name is listed in upper and in lower case. ``reads_only`` omits commands that can write.
    """
    return {
        spelling: position
        for name, entry in table.names()
        if entry.spec.name != "EXEC"  # its keys are those of the queued commands
        and not entry.children  # the keys of XGROUP are those of its subcommands
        and (entry.spec.keys or not entry.write)  # FLUSHALL changes all slots
        and not (reads_only and (entry.write or "scripting" in entry.spec.categories))
        for spelling, position in zip((name, name.lower()), repeat(_position(entry.spec)))
    }


def _shared_tag(keys: Sequence[bytes]) -> bytes:
    """Return the hash tag that all keys begin with; empty if none. No key may contain CRLF.

    One substring search is much faster than computing the CRC of each key.
    """
    head, brace, _ = keys[0].partition(b"}")
    if brace and head[:1] == b"{" and CRLF.join(keys).count(CRLF + head + brace) == len(keys) - 1:
        return head[1:]
    return b""


def _position(spec: Spec) -> KeyPosition:
    if not spec.keys:
        return NOWHERE
    if len(spec.keys) == 1 and spec.keys[0].find == ("keynum", 0, 1, 1):
        number_at: int = spec.keys[0].begin[1] - 1
        return number_at
    first, last, step = legacy_range(spec)
    if movable(spec) or not first:
        return spec
    if (first, last) == (1, 1):
        return FIRST
    return slice(first - 1, last if last >= 0 else last + 1 or None, step)


@lru_cache(8)  # routes are rebuilt far more often than slots change
def _by_crc(slots: int) -> list[bool]:
    """Return a table that tells for each CRC16 value whether its slot is in ``slots``."""
    served = [False] * SLOTS
    for first, last in ranges(slots):
        served[first : last + 1] = [True] * (last + 1 - first)
    return served * (65536 // SLOTS)


class Routes:
    """An immutable fast-path filter that accepts requests whose keys are in one of ``slots``."""

    __slots__ = ("_is_served", "_positions", "gates")

    def __init__(
        self, gates: tuple[Gate, ...], positions: Mapping[bytes, KeyPosition], slots: int
    ) -> None:
        self.gates = gates
        if slots == ALL:  # then it does not matter where a single key belongs
            positions = {name: NOWHERE if at is FIRST else at for name, at in positions.items()}
        self._positions = positions
        self._is_served = _by_crc(slots).__getitem__

    def serves(self, keys: Sequence[bytes]) -> bool:
        """Return whether the keys of one request are all in the same slot, and it is served."""
        if len(keys) == 1:
            return self._is_served(slot_of(keys[0]))
        if _CR not in b"".join(keys) and (tag := _shared_tag(keys)):
            return self._is_served(crc_hqx(tag, 0))
        slots = set(map(slot_of, keys))
        return len(slots) == 1 and self._is_served(*slots)

    def passes(self, name: bytes, arguments: Sequence[bytes]) -> bool:
        """Return whether a request can skip the full check."""
        position = self._positions.get(name)
        if position is None:
            return False
        if type(position) is slice:
            keys = arguments[position]
        elif isinstance(position, int):
            count = arguments[position] if len(arguments) > position else b""
            if not count.isdigit() or len(count) > _DIGITS_MAX:
                return False
            keys = arguments[position + 1 : position + 1 + int(count)]
        else:
            argv = (name, *arguments)
            keys = [argv[key.at] for key in find_keys(position, argv)]
        return self.serves(keys) if keys else position is NOWHERE  # a script may use any

    def passes_all(self, name: bytes, columns: Sequence[Sequence[bytes]], data: bytes) -> bool:
        """Return whether a batch of requests for one command can all skip the full check.

        ``columns[i]`` holds argument ``i`` of every request, and ``data`` is the raw input.
        """
        position = self._positions.get(name)
        if type(position) is not slice:
            return False
        keys = columns[position]
        if not keys:
            return True
        column = keys[0]
        if len(keys) == 1 and not (_BRACE in data and _BRACE in b"".join(column)):
            return all(map(self._is_served, map(crc_hqx, column, repeat(0))))
        if tag := _shared_tag(list(chain(*keys))):
            return self._is_served(crc_hqx(tag, 0))
        if len(keys) == 1:
            return all(map(self._is_served, map(slot_of, column)))
        tags = [key[: key.find(b"}") + 1] for key in column]
        if (
            all(map(bytes.startswith, tags, repeat(b"{")))  # all begin with a hash tag
            and b"{}" not in tags
            and all(all(map(bytes.startswith, other, tags)) for other in keys[1:])
        ):
            return all(map(self._is_served, [crc_hqx(tag[1:-1], 0) for tag in tags]))
        return all(map(self.serves, zip(*keys, strict=True)))

    def reach(self, parts: list[bytes], at: int, end: int) -> int:
        """Return the index of the first request in ``parts[at:end]`` that needs the full check.

        ``parts`` is the client's input, split at CRLF. If all pass, the result is the index after
        them.
        """
        positions, is_served = self._positions, self._is_served
        try:
            while at < end:
                after = at + LINES[parts[at]]
                name = parts[at + 2]
                position = positions.get(name)
                if position is FIRST:
                    key = parts[at + 4]
                    if not is_served(slot_of(key) if _BRACE in key else crc_hqx(key, 0)):
                        break
                elif position is not NOWHERE:
                    arguments = parts[at + 4 : after : 2]
                    tag = _shared_tag(arguments[position]) if type(position) is slice else b""
                    if not (is_served(crc_hqx(tag, 0)) if tag else self.passes(name, arguments)):
                        break
                at = after
        except LookupError:
            pass  # an incomplete or unusual request: leave it to the full check
        return at

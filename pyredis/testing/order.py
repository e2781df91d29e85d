"""Shuffles the replies whose order Redis leaves to its hash tables.

The engine lists keys and members in the order of insertion, on which a program could rely without
noticing. Here they are sorted by a seeded hash instead. So, as in Redis, the order is arbitrary but
the same from call to call, and HKEYS agrees with HVALS. Small collections, which Redis keeps in
order, stay in order.

The same seed decides what SPOP and similar commands pick, and the random numbers of a group.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache, partial
from random import Random
from typing import TYPE_CHECKING, Any, Final

from xxhash import xxh3_64_intdigest

from pyredis.commands.data.scanning import parse_scan
from pyredis.data.structures.sets import INTSET
from pyredis.testing import current

if TYPE_CHECKING:
    from pyredis.engine.context import Context
    from pyredis.protocol.specs.registry import Table

Handler = Callable[..., Any]

_HASHED: Final = (b"hashtable", b"btree")
_PICKING: Final = ("RANDOMKEY", "SPOP", "SRANDMEMBER", "HRANDFIELD", "ZRANDMEMBER")


class Order:
    """The order of one server or group. ``given_seed`` may be changed at any time."""

    def __init__(self) -> None:
        self.given_seed: int | None = None
        self.has_shuffled = False
        self._own_seed = current.random_seed()
        self._picker: Random | None = None

    @property
    def seed(self) -> int:
        """The seed in effect. Under pytest it is the test's, even if the server is older."""
        if self.given_seed is not None:
            return self.given_seed
        if current.seed is None:
            return self._own_seed
        if self not in current.shuffled:
            current.shuffled.append(self)
            self.rewind()
        return current.seed + current.shuffled.index(self)

    def rewind(self) -> None:
        """Let the commands that pick at random begin their sequence anew."""
        self._picker = None

    def install(self, table: Table) -> None:
        """Wrap the handlers of a data node's unordered commands."""
        wrappers: dict[str, Handler] = {
            "KEYS": self._always,
            "SMEMBERS": self._members,
            "HKEYS": self._members,
            "SINTER": self._members,
            "SUNION": self._combination,
            "SDIFF": self._combination,
            "HGETALL": self._pairs,
            "HVALS": partial(self._values, table.entries["HGETALL"].handler),
            "SCAN": self._scan,
            "SSCAN": partial(self._scan_key, None),
            "HSCAN": partial(self._scan_key, b"NOVALUES"),
            "ZSCAN": partial(self._scan_key, b"NOSCORES"),
            **dict.fromkeys(_PICKING, self._pick),
        }
        for name, wrapper in wrappers.items():
            entry = table.entries[name]
            entry.handler = partial(wrapper, entry.handler)
        for word in (b"CHANNELS", b"SHARDCHANNELS"):
            entry = table.entries["PUBSUB"].children[word]
            entry.handler = partial(self._always, entry.handler)

    def _rank(self, name: bytes) -> int:
        self.has_shuffled = True
        return xxh3_64_intdigest(name, self.seed)

    def _pick(self, handler: Handler, ctx: Context, *args: bytes) -> Any:
        # The node's own generator also serves timers, which run in real time.
        seed = self.seed
        self.has_shuffled = True
        self._picker = self._picker or Random(seed)
        own = ctx.rng
        ctx.rng = self._picker
        try:
            return handler(ctx, *args)
        finally:
            ctx.rng = own

    def _always(self, handler: Handler, ctx: Context, *args: bytes) -> Any:
        reply = handler(ctx, *args)
        return type(reply)(sorted(reply, key=self._rank))

    def _members(self, handler: Handler, ctx: Context, *keys: bytes) -> Any:
        reply = handler(ctx, *keys)
        if not reply:
            return reply
        # An intersection has the order of its smallest set.
        smallest = min((_value(ctx, key) for key in keys), key=len)
        return type(reply)(sorted(reply, key=self._rank)) if _is_hashed(ctx, smallest) else reply

    def _combination(self, handler: Handler, ctx: Context, *keys: bytes) -> Any:
        # Redis collects the result in a hash table, unless all sets are small and hold integers.
        reply = handler(ctx, *keys)
        if all(getattr(_value(ctx, key), "encoding_id", INTSET) == INTSET for key in keys):
            return reply
        return type(reply)(sorted(reply, key=self._rank))

    def _pairs(self, handler: Handler, ctx: Context, key: bytes) -> Any:
        reply = handler(ctx, key)
        if not _is_hashed(ctx, _value(ctx, key)):
            return reply
        return {field: reply[field] for field in sorted(reply, key=self._rank)}

    def _values(self, hgetall: Handler, hvals: Handler, ctx: Context, key: bytes) -> Any:
        return list(self._pairs(hgetall, ctx, key).values())

    def _page(self, handler: Handler, ctx: Context, *args: bytes) -> Any:
        own = ctx.ks.scan_hash
        ctx.ks.scan_hash = _scan_hash(self.seed)
        try:
            return handler(ctx, *args)
        finally:
            ctx.ks.scan_hash = own

    def _scan(self, handler: Handler, ctx: Context, *args: bytes) -> Any:
        cursor, page = self._page(handler, ctx, *args)
        return [cursor, sorted(page, key=self._rank)]

    def _scan_key(
        self, no_values: bytes | None, handler: Handler, ctx: Context, key: bytes, *args: bytes
    ) -> Any:
        value = _value(ctx, key)
        if not _is_hashed(ctx, value):
            return handler(ctx, key, *args)
        cursor, page = self._page(handler, ctx, key, *args)
        has_values = (
            no_values and parse_scan(args[1:], allow_type=False, no_values=no_values).values
        )
        width = 2 if has_values else 1
        items = [page[at : at + width] for at in range(0, len(page), width)]
        items.sort(key=lambda item: self._rank(item[0]))
        return [cursor, [word for item in items for word in item]]


@lru_cache(maxsize=64)  # An index is built again if it gets another function object.
def _scan_hash(seed: int) -> Callable[[bytes], int]:
    return lambda name: xxh3_64_intdigest(name, seed) >> 32


def _value(ctx: Context, key: bytes) -> Any:
    return ctx.db.data.get(key)


def _is_hashed(ctx: Context, value: Any) -> bool:
    return hasattr(value, "encoding") and value.encoding(ctx.config) in _HASHED

"""Commands on the keys of hash slots: CLUSTERSCAN and CLUSTER FLUSHSLOT, both from Valkey.

CLUSTERSCAN iterates over the whole cluster, slot by slot. Its cursor, ``origin-{tag}-position``,
contains a hash tag of the next slot, so a client routes it like a key and follows MOVED. A small
slot is returned at once. A large one is scanned through the node's key index, and ``position`` is
the place in that index. It means nothing on another node, so if ``origin`` is not this process, as
after a failover or a migration, the slot starts again. As with SCAN, a key that exists throughout
the iteration is returned at least once, unless MIGRATE has moved it out of a slot that is open.
"""

import re
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.slots import SLOTS, contains, slot_of, tag_of
from pyredis.cluster.server import keys
from pyredis.cluster.server.admin import slot_number
from pyredis.commands.args import syntax_error
from pyredis.commands.data.scanning import ScanOptions, parse_scan
from pyredis.data.datatypes.registry import type_of
from pyredis.protocol.pattern_slots import slot_of_pattern
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

if TYPE_CHECKING:
    from pyredis.cluster.server.service import ClusterContext
    from pyredis.data.keyspace.database import Database

command = CommandGroup("cluster")

START: Final = b"0"
_CURSOR: Final = re.compile(rb"(\w+)-\{[^}]+\}-(\d{1,19})")
_SMALL_KEYS: Final = 1000
_LARGE_SLOTS_MAX: Final = 256  # Each such slot costs a pass over the key index.


@command(
    "CLUSTERSCAN",
    arity=-2,
    flags="readonly",
    keys=first("not_key"),
    acl="keyspace",
    tips="nondeterministic_output request_policy:special response_policy:special",
    valkey="9.1.0",
    complexity="O(N) to visit N keys.",
    usage="cursor:string [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]",
)
def clusterscan(ctx: ClusterContext, cursor: bytes, *args: bytes) -> Reply:
    """Iterates over the keys of all nodes: returns the next cursor and a page of keys."""
    options, only = _parse(args)
    origin = ctx.engine.run_id[:8].encode()
    implied = None if options.match is None else slot_of_pattern(options.match)
    if None not in (only, implied) and only != implied:
        return [START, []]
    wanted = implied if only is None else only
    if cursor == START:
        return [_cursor(origin, wanted or 0, 0), []]
    parts = _CURSOR.fullmatch(cursor)
    slot = slot_of(cursor)
    if parts is None:
        raise Error("ERR Invalid cursor")
    if only is not None and slot != only:
        raise Error("ERR Cursor slot mismatch with SLOT argument")
    if wanted is not None and slot != wanted:
        return [_cursor(origin, wanted, 0), []]
    position = int(parts[2]) if parts[1] == origin else 0
    end = SLOTS if wanted is None else wanted + 1
    own_slots = ctx.node.service.cluster.myself.shard.slots
    found: list[bytes] = []
    while True:
        position, page = _scan_slot(ctx.db, slot, position, options.count)
        found += page
        if position:  # The slot has more keys.
            break
        slot += 1
        if slot == end or len(found) >= options.count or not contains(own_slots, slot):
            break
    following = START if slot == end else _cursor(origin, slot, position)
    return [following, _select(ctx, found, options)]


def _parse(args: Sequence[bytes]) -> tuple[ScanOptions, int | None]:
    """Return the options that SCAN has too, and the argument of SLOT or None."""
    rest: list[bytes] = []
    slot = None
    for at in range(0, len(args), 2):
        if args[at].upper() != b"SLOT" or at + 1 == len(args):
            rest += args[at : at + 2]
        elif slot is None:
            slot = slot_number(args[at + 1])
        else:
            raise Error("ERR SLOT option can only be specified once")
    return parse_scan(rest, allow_type=True), slot


def _cursor(origin: bytes, slot: int, position: int) -> bytes:
    return b"%b-{%b}-%d" % (origin, tag_of(slot), position)


def _scan_slot(db: Database, slot: int, position: int, count: int) -> tuple[int, list[bytes]]:
    """Return the next position in a slot, or 0 at its end, and a page of its keys."""
    size = keys.count(db, slot)
    if size <= max(_SMALL_KEYS, len(db.data) // _LARGE_SLOTS_MAX):
        return 0, keys.some(db, slot, size)
    position, page = db.scan(position, max(count, _SMALL_KEYS))
    return position, [key for key in page if slot_of(key) == slot]


def _select(ctx: ClusterContext, names: list[bytes], options: ScanOptions) -> list[bytes]:
    values = [(key, ctx.db.peek(key)) for key in options.pick(names)]
    ctx.ks.unit.propagate_separately()  # the expired keys may be in different slots
    return [
        key
        for key, value in values
        if value is not None and options.type in (None, type_of(value).name.lower())
    ]


@command(
    "CLUSTER FLUSHSLOT",
    arity=-3,
    flags="write admin no_async_loading",
    acl="keyspace",
    valkey="9.0.0",
    complexity="O(N) to delete N keys.",
    usage="slot [flush-type=<ASYNC | SYNC>]",
)
def flushslot(ctx: ClusterContext, number: bytes, *mode: bytes) -> Reply:
    """Deletes all keys of a hash slot."""
    slot = slot_number(number)
    db = ctx.db
    if [word.upper() for word in mode] not in ([], [b"ASYNC"], [b"SYNC"]):
        syntax_error()
    is_lazy = mode[0].upper() == b"ASYNC" if mode else ctx.config.lazyfree_lazy_user_flush
    names = keys.some(db, slot, keys.count(db, slot))
    for key in names:
        value = db.remove(key)
        if is_lazy:
            ctx.ks.free(value)
        db.changed(key, "del")
        # Redis replicas understand these commands too.
        ctx.propagate(b"UNLINK" if is_lazy else b"DEL", key)
    return OK

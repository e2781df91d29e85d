"""Moving members, with their scores, from one sorted set to another.

A move is a pop or a removal, followed by a ZADD, and has the events of these. It replies with the
[member, score] pairs that it has moved, or with null. Nothing moves if both keys are the same.
BZMOVE is propagated as ZMOVE.
"""

from collections.abc import Sequence
from typing import Final

from pyredis.commands.args import (
    INT64_MAX,
    integer_in,
    nonzero_count,
    syntax_error,
    timeout_deadline_ms,
)
from pyredis.commands.data.zset_pops import IS_HIGHEST, POPPED
from pyredis.commands.data.zset_ranges import score_range
from pyredis.commands.data.zsets import create, receive, removed
from pyredis.data.structures.zset import Entry, ZSet
from pyredis.engine.context import Context
from pyredis.engine.sessions.session import Block
from pyredis.protocol.resp import NULL_ARRAY, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("sorted-set", acl="sortedset")

_KEYS: Final = first("RW access delete") + first("RW update", at=2)
_COST: Final = "For each member that moves, logarithmic in the sizes of both sorted sets."


class _Move:
    """The two keys of a move. The constructor looks them up, and raises WRONGTYPE."""

    __slots__ = ("ctx", "destination", "source", "source_zset", "target")

    def __init__(self, ctx: Context, source: bytes, destination: bytes) -> None:
        self.ctx = ctx
        self.source = source
        self.destination = destination
        source_zset = ctx.db.write_as(source, ZSet)
        self.target = None if source_zset is None else ctx.db.write_as(destination, ZSet)
        # This is None if nothing can move.
        self.source_zset = None if source_zset is self.target else source_zset

    def pop(self, count: int, *, highest: bool) -> Reply:
        """Move up to ``count`` members from one end."""
        if self.source_zset is None:
            return NULL_ARRAY
        entries = self.source_zset.pop_many(highest, count)
        return self.finish(entries, POPPED[highest], len(entries))

    def finish(self, entries: Sequence[Entry], event: str, expected: int) -> Reply:
        """Add the entries that have left the source to the destination, and return the reply.

        The ``expected`` number of entries decides the encoding of a new destination.
        """
        if self.source_zset is None or not entries:
            return NULL_ARRAY
        target = self.target
        if target is None:
            target = create(self.ctx, self.destination, entries[0][1], expected)
        removed(self.ctx.db, self.source, self.source_zset, event, len(entries))
        receive(self.ctx, self.destination, target, entries)
        return [[member, score] for score, member in entries]


@command(
    "ZMOVE",
    arity=-4,
    flags="write denyoom",
    keys=_KEYS,
    since="8.12.0",
    complexity=_COST,
    usage="source destination "
    "selection=<MIN | MAX | score-range=BYSCORE score-min:double score-max:double> [COUNT count]",
)
def zmove(ctx: Context, source: bytes, destination: bytes, which: bytes, *more: bytes) -> Reply:
    """Moves the lowest or highest members, or those in a range of scores, to another sorted set."""
    if which.upper() != b"BYSCORE":
        highest, count = _is_highest(which), _count(more, 1)
        return _Move(ctx, source, destination).pop(count, highest=highest)
    if len(more) < 2:
        raise Error("ERR wrong number of arguments for 'zmove' command")
    scores, count = score_range(more[0], more[1]), _count(more[2:], INT64_MAX)
    move = _Move(ctx, source, destination)
    if move.source_zset is None:
        return NULL_ARRAY
    start, stop = move.source_zset.score_bounds(*scores)
    entries = move.source_zset.remove_rank_range(start, min(stop, start + count))
    return move.finish(entries, "zrem", len(entries))


@command(
    "BZMOVE",
    arity=-5,
    flags="write denyoom blocking",
    keys=_KEYS,
    since="8.12.0",
    complexity=_COST,
    usage="source destination <MIN | MAX> timeout:double [COUNT count]",
)
def bzmove(ctx: Context, source: bytes, destination: bytes, *args: bytes) -> Reply | Block:
    """Moves the lowest or highest members to another sorted set; blocks while there are none."""
    which, timeout, *more = args
    highest = _is_highest(which)
    deadline_ms = timeout_deadline_ms(ctx, timeout)
    count = _count(more, 1)
    move = _Move(ctx, source, destination)
    if source == destination:
        return NULL_ARRAY
    if move.source_zset is None:
        return Block((source,), deadline_ms, NULL_ARRAY, ZSet)
    ctx.propagate(b"ZMOVE", source, destination, which, *more)
    return move.pop(count, highest=highest)


def _is_highest(word: bytes) -> bool:
    highest = IS_HIGHEST.get(word.upper())
    if highest is None:
        syntax_error()
    return highest


def _count(options: Sequence[bytes], default: int) -> int:
    """Parse ``[COUNT count]``."""
    if not options:
        return default
    if len(options) != 2 or options[0].upper() != b"COUNT":
        syntax_error()
    return nonzero_count(options[1])


@command(
    "ZMOVEMEMBER",
    arity=-6,
    flags="write denyoom",
    keys=_KEYS,
    since="8.12.0",
    complexity=_COST,
    usage="source destination [NX | XX] MEMBERS num-members:integer member [member ...]",
)
def zmovemember(ctx: Context, source: bytes, destination: bytes, *args: bytes) -> Reply:
    """Moves the given members to another sorted set.

    NX moves only those that the destination lacks, and XX only those that it has.
    """
    condition, members = _parse_members(args)
    move = _Move(ctx, source, destination)
    source_zset = move.source_zset
    if source_zset is None:
        return NULL_ARRAY
    expected = min(len(members), len(source_zset))
    present = () if move.target is None else move.target.scores
    entries: list[Entry] = []
    for member in members:
        is_unmet = condition == (b"NX" if member in present else b"XX")
        if member in source_zset.scores and not is_unmet:
            entries.append((source_zset.scores[member], member))
            source_zset.remove(member)
    return move.finish(entries, "zrem", expected)


def _parse_members(args: Sequence[bytes]) -> tuple[bytes, Sequence[bytes]]:
    """Parse the options of ZMOVEMEMBER, in any order. Return NX, XX or b"", and the members."""
    conditions: set[bytes] = set()
    members: Sequence[bytes] = ()
    at = 0
    while at < len(args):
        word = args[at].upper()
        if word in (b"NX", b"XX") and word not in conditions:
            conditions.add(word)
        elif word == b"MEMBERS" and not members and at + 1 < len(args):
            error = "ERR Number of members must be a positive integer"
            count = integer_in(args[at + 1], 1, INT64_MAX, error)
            members = args[at + 2 : at + 2 + count]
            if len(members) < count:
                raise Error("ERR The `num-members` parameter must match the number of arguments")
            at += 1 + count
        else:
            syntax_error()
        at += 1
    if not members:
        raise Error("ERR Mandatory argument MEMBERS is missing")
    if len(conditions) > 1:
        raise Error("ERR XX and NX options at the same time are not compatible")
    return b"".join(conditions), members

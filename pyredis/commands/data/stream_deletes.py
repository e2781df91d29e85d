"""XDELEX and XACKDEL: deleting stream entries while taking consumer groups into account.

XDEL deletes an entry even if a group still needs it, and leaves its ID in the groups' pending
entries lists (PELs). These commands take a policy for such *references*:

    KEEPREF   keep the references, as XDEL does (the default)
    DELREF    also remove the entry from every group's PEL
    ACKED     delete the entry only if every group has read and acknowledged it

XACKDEL first acknowledges the entries for one group, and skips those not pending in that group. The
reply has one code per ID: 1 if the entry was deleted, 2 if ACKED prevented that, and -1 if there
was nothing to do.
"""

from collections.abc import Sequence
from typing import Final

from pyredis.commands.args import INT64_MAX, integer_in, syntax_error
from pyredis.commands.data.stream_args import (
    ACKNOWLEDGED,
    DELETE_REFERENCES,
    KEEP_REFERENCES,
    REFERENCE_POLICIES,
    exact_ids,
)
from pyredis.data.structures.streams import Stream
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("stream", acl="stream")

_NOTHING: Final = -1
_DELETED: Final = 1
_STILL_NEEDED: Final = 2
_COMPLEXITY: Final = (
    "O(1) per ID, after binary searches for the entry. DELREF and ACKED also search the pending "
    "list of every group."
)


@command(
    "XDELEX",
    arity=-5,
    flags="write fast",
    keys=first("RW delete"),
    since="8.2.0",
    valkey="9.2.0",
    complexity=_COMPLEXITY,
    usage="key [KEEPREF | DELREF | ACKED] IDS numids id [id ...]",
)
def xdelex(ctx: Context, key: bytes, *args: bytes) -> Reply:
    """Deletes stream entries by ID, with a policy for consumer groups' references to them."""
    stream = ctx.db.write_as(key, Stream)
    policy, ids = _parse(args)
    if stream is None:
        return [_NOTHING] * len(ids)
    replies: list[Reply] = []
    forgotten = 0
    for entry_id in exact_ids(ctx, ids):
        if policy == DELETE_REFERENCES:
            forgotten += stream.forget(entry_id)
        if policy == ACKNOWLEDGED and stream.is_referenced(entry_id):
            replies.append(_STILL_NEEDED)
        else:
            replies.append(_DELETED if stream.delete(entry_id) else _NOTHING)
    deleted = replies.count(_DELETED)
    _record_changes(ctx, key, deleted or forgotten, has_deleted=deleted > 0)
    return replies


@command(
    "XACKDEL",
    arity=-6,
    flags="write fast",
    keys=first("RW update delete"),
    since="8.2.0",
    valkey="9.2.0",
    complexity=_COMPLEXITY,
    usage="key group [KEEPREF | DELREF | ACKED] IDS numids id [id ...]",
)
def xackdel(ctx: Context, key: bytes, name: bytes, *args: bytes) -> Reply:
    """Acknowledges entries for a group and deletes them, with a policy for other references."""
    stream = ctx.db.read_as(key, Stream)
    policy, ids = _parse(args)
    group = None if stream is None else stream.groups.get(name)
    if stream is None or group is None:
        return [_NOTHING] * len(ids)
    replies: list[Reply] = []
    length = stream.length
    acknowledged = 0
    for entry_id in exact_ids(ctx, ids):
        if not group.forget(entry_id):
            replies.append(_NOTHING)
            continue
        acknowledged += 1
        if policy == DELETE_REFERENCES:
            stream.forget(entry_id)
        replies.append(_delete(stream, entry_id, policy))
    _record_changes(ctx, key, acknowledged, has_deleted=stream.length < length)
    return replies


def _parse(args: Sequence[bytes]) -> tuple[bytes, Sequence[bytes]]:
    """Return (policy, unparsed IDs) for XDELEX or XACKDEL. Raises Error for invalid arguments."""
    policy = b""
    ids: Sequence[bytes] = ()
    at = 0
    while at < len(args):
        word = args[at].upper()
        left = len(args) - at - 1
        if word in REFERENCE_POLICIES and not policy:
            policy = word
        elif word == b"IDS" and left:  # if it is repeated, the last list counts
            error = "ERR Number of IDs must be a positive integer"
            count = integer_in(args[at + 1], 1, INT64_MAX, error)
            if count > left - 1:
                raise Error("ERR The `numids` parameter must match the number of arguments")
            ids = args[at + 2 : at + 2 + count]
            at += 1 + count
        else:
            syntax_error()
        at += 1
    if not ids:
        raise Error("ERR IDS option is required")
    return policy or KEEP_REFERENCES, ids


def _delete(stream: Stream, entry_id: int, policy: bytes) -> int:
    """Delete an entry, if it still exists, unless ACKED prevents that. Return the reply code."""
    if policy == ACKNOWLEDGED and stream.is_referenced(entry_id):
        return _STILL_NEEDED
    stream.delete(entry_id)
    return _DELETED


def _record_changes(ctx: Context, key: bytes, count: int, *, has_deleted: bool) -> None:
    """Record the changes. Deletions send the "xdel" event; removals from a PEL send no event."""
    if has_deleted:
        ctx.db.changed(key, "xdel", count)
    elif count:
        ctx.db.changed_silently(key, count)

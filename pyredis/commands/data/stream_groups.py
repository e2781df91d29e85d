"""The XGROUP command: managing consumer groups and their consumers.

``pyredis.data.structures.stream_groups`` has the data structure. ``stream_reads`` delivers entries
to consumers, and ``stream_claims`` handles the entries that are pending.

These commands send keyspace events, but a change to a group does not count as a change of the key
for WATCH. Destroying a group unblocks its waiting readers with an error.
"""

from typing import Final

from pyredis.commands.args import subcommand_error
from pyredis.commands.data.stream_args import (
    any_id,
    entries_read,
    exact_id,
    no_such_group,
    touch_consumer,
)
from pyredis.commands.help import help_reply
from pyredis.data.structures.stream_groups import UNKNOWN, ConsumerGroup
from pyredis.data.structures.streams import Stream
from pyredis.engine.context import Context
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, first

command = CommandGroup("stream", acl="stream")

_NO_KEY: Final = (
    "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to "
    "use the MKSTREAM option to create an empty stream automatically."
)
_CREATE_OPTIONS_MAX: Final = 3


@command(
    "XGROUP",
    arity=-2,
    acl="",
    since="5.0.0",
    complexity="Depends on subcommand.",
)
def xgroup(ctx: Context) -> Reply:
    """Manages consumer groups."""
    raise Error("ERR wrong number of arguments for 'xgroup' command")


@command(
    "XGROUP CREATE",
    arity=-5,
    flags="write denyoom",
    keys=first("RW insert", at=2),
    since="5.0.0",
    complexity="O(1)",
    usage="key group <id | $> [MKSTREAM] [ENTRIESREAD entriesread=entries-read]",
    history=[("7.0.0", "Added the ENTRIESREAD option.")],
)
def xgroup_create(ctx: Context, key: bytes, name: bytes, place: bytes, *options: bytes) -> Reply:
    """Creates a consumer group that reads entries after an ID, or with `$` only new entries."""
    mkstream = False
    count = UNKNOWN
    at = 0
    while at < len(options):
        word = options[at].upper()
        if word == b"MKSTREAM":
            mkstream = True
        elif word == b"ENTRIESREAD" and at + 1 < len(options):
            at += 1
            count = entries_read(options[at])
        else:
            subcommand_error(ctx)
        at += 1
    db = ctx.db
    stream = found = db.write_as(key, Stream)
    if stream is None:
        if not mkstream:
            raise Error(_NO_KEY)
        stream = Stream()
    if len(options) > _CREATE_OPTIONS_MAX:
        subcommand_error(ctx)
    last_id = stream.last_id if place == b"$" else exact_id(place, is_replay=ctx.session.must_obey)
    if found is None:
        db.put(key, stream)
        db.changed(key, "mkstream", 0)
    elif name in stream.groups:
        raise Error("BUSYGROUP Consumer Group name already exists")
    stream.groups[name] = ConsumerGroup(last_id, _at_most_added(ctx, stream, count))
    db.changed(key, "xgroup-create")
    return OK


@command(
    "XGROUP SETID",
    arity=-5,
    flags="write",
    keys=first("RW update", at=2),
    since="5.0.0",
    complexity="O(1)",
    usage="key group <id | $> [ENTRIESREAD entriesread=entries-read]",
    history=[("7.0.0", "Added the ENTRIESREAD option.")],
)
def xgroup_setid(ctx: Context, key: bytes, name: bytes, place: bytes, *options: bytes) -> Reply:
    """Moves a consumer group, so that it next reads the entries after an ID."""
    count = UNKNOWN
    for at in range(0, len(options), 2):
        if options[at].upper() != b"ENTRIESREAD" or at + 1 == len(options):
            subcommand_error(ctx)
        count = entries_read(options[at + 1])
    stream, group = _existing(ctx, key, name)
    if len(options) > 2:
        subcommand_error(ctx)
    group.last_id = (
        stream.last_id if place == b"$" else any_id(place, is_replay=ctx.session.must_obey)
    )
    group.entries_read = _at_most_added(ctx, stream, count)
    ctx.db.changed(key, "xgroup-setid")
    return OK


@command(
    "XGROUP DESTROY",
    arity=4,
    flags="write",
    keys=first("RW delete", at=2),
    since="5.0.0",
    complexity="O(N) to free N pending entries and consumers.",
    usage="key group",
)
def xgroup_destroy(ctx: Context, key: bytes, name: bytes) -> Reply:
    """Deletes a consumer group with its consumers and pending entries; returns 1 if it existed."""
    stream = _stream(ctx, key)
    group = stream.groups.pop(name, None)
    if group is None:
        return 0
    ctx.db.changed(key, "xgroup-destroy")
    ctx.db.signal(key)
    return 1


@command(
    "XGROUP CREATECONSUMER",
    arity=5,
    flags="write denyoom",
    keys=first("RW insert", at=2),
    since="6.2.0",
    complexity="O(1)",
    usage="key group consumer",
)
def xgroup_createconsumer(ctx: Context, key: bytes, name: bytes, consumer: bytes) -> Reply:
    """Creates a consumer in a group; returns 1, or 0 if it already exists."""
    _, group = _existing(ctx, key, name)
    if consumer in group.consumers:
        return 0
    touch_consumer(ctx, key, group, consumer)
    return 1


@command(
    "XGROUP DELCONSUMER",
    arity=5,
    flags="write",
    keys=first("RW delete", at=2),
    since="5.0.0",
    complexity="O(1), plus a binary search for each pending entry of the consumer.",
    usage="key group consumer",
)
def xgroup_delconsumer(ctx: Context, key: bytes, name: bytes, consumer: bytes) -> Reply:
    """Deletes a consumer from a group; returns the number of pending entries that it had."""
    _, group = _existing(ctx, key, name)
    found = group.consumers.get(consumer)
    if found is None:
        return 0
    pending = group.remove_consumer(found)
    ctx.db.changed(key, "xgroup-delconsumer")
    return pending


@command(
    "XGROUP HELP",
    arity=2,
    flags="loading stale",
    since="5.0.0",
    complexity="O(1)",
)
def xgroup_help(ctx: Context) -> Reply:
    """Explains the subcommands."""
    return help_reply(ctx, "XGROUP")


def _at_most_added(ctx: Context, stream: Stream, count: int) -> int:
    """Limit ENTRIESREAD to the number of entries ever added, as Redis does since 8.2."""
    is_cut = count > stream.entries_added and ctx.engine.release.has("8.2")
    return stream.entries_added if is_cut else count


def _stream(ctx: Context, key: bytes) -> Stream:
    stream = ctx.db.write_as(key, Stream)
    if stream is None:
        raise Error(_NO_KEY)
    return stream


def _existing(ctx: Context, key: bytes, name: bytes) -> tuple[Stream, ConsumerGroup]:
    stream = _stream(ctx, key)
    group = stream.groups.get(name)
    if group is None:
        no_such_group(key, name)
    return stream, group

"""Pub/Sub commands: subscribing to channels, patterns and shard channels, and publishing.

A subscribe or unsubscribe command replies with one push message (an array in RESP2) per name, which
includes the client's subscription count. PUBLISH and SPUBLISH change no data but are propagated to
replicas, which may have subscribers too. They are not written to the AOF.

Source: redis.io, "Redis Pub/Sub".
"""

from collections.abc import Callable, Collection
from typing import Final

from pyredis.commands.args import subcommand_error
from pyredis.commands.help import help_reply
from pyredis.engine.context import Context
from pyredis.engine.gates import set_subscriber_gates
from pyredis.engine.sessions.session import Session
from pyredis.protocol.glob import compile_glob
from pyredis.protocol.resp import Error, Pushes, PushReply, Reply
from pyredis.protocol.specs.registry import CommandGroup, first, span

command = CommandGroup("pubsub")

_SHARDED: Final = frozenset((b"ssubscribe", b"sunsubscribe"))

Change = Callable[[Session, bytes], bool]


def _change(ctx: Context, word: bytes, change: Change, names: tuple[bytes, ...]) -> Reply:
    """Subscribe to or unsubscribe from each name, and return the confirmation messages."""
    session = ctx.session
    channels = session.channels
    patterns = session.patterns
    shards = session.shard_channels
    had_none = not (channels or patterns or shards)
    counted, also_counted = (shards, ()) if word in _SHARDED else (channels, patterns)
    if not names:  # an unsubscribe command is answered even if it ends nothing
        return PushReply((word, None, len(counted) + len(also_counted)))
    head = b"%b3\r\n$%d\r\n%b" % (b">" if session.resp3 else b"*", len(word), word)
    replies = Pushes()
    for name in names:
        change(session, name)
        count = len(counted) + len(also_counted)
        replies.append(b"%b\r\n$%d\r\n%b\r\n:%d\r\n" % (head, len(name), name, count))
    ctx.engine.client_memory.update(session)
    has_none = not (channels or patterns or shards)
    if has_none != had_none and not session.resp3:  # only RESP2 restricts a subscriber
        set_subscriber_gates(ctx.engine, session, had_none)
    return replies


@command(
    "SUBSCRIBE",
    arity=-2,
    flags="denyoom pubsub noscript loading stale",
    since="2.0.0",
    complexity="O(N) for N channels in the request.",
    usage="channel [channel ...]",
)
def subscribe(ctx: Context, *channels: bytes) -> Reply:
    """Subscribes the client to channels."""
    return _change(ctx, b"subscribe", ctx.engine.pubsub.subscribe, channels)


@command(
    "UNSUBSCRIBE",
    arity=-1,
    flags="pubsub noscript loading stale",
    since="2.0.0",
    complexity="O(N) to end N subscriptions.",
    usage="[channel [channel ...]]",
)
def unsubscribe(ctx: Context, *channels: bytes) -> Reply:
    """Ends subscriptions to channels, by default all of them."""
    names = channels or tuple(ctx.session.channels)
    return _change(ctx, b"unsubscribe", ctx.engine.pubsub.unsubscribe, names)


@command(
    "PSUBSCRIBE",
    arity=-2,
    flags="denyoom pubsub noscript loading stale",
    since="2.0.0",
    complexity="O(N) for N patterns in the request.",
    usage="pattern [pattern ...]",
)
def psubscribe(ctx: Context, *patterns: bytes) -> Reply:
    """Subscribes the client to all channels that match a pattern."""
    return _change(ctx, b"psubscribe", ctx.engine.pubsub.psubscribe, patterns)


@command(
    "PUNSUBSCRIBE",
    arity=-1,
    flags="pubsub noscript loading stale",
    since="2.0.0",
    complexity="O(N) to end N subscriptions.",
    usage="[pattern [pattern ...]]",
)
def punsubscribe(ctx: Context, *patterns: bytes) -> Reply:
    """Ends subscriptions to patterns, by default all of them."""
    names = patterns or tuple(ctx.session.patterns)
    return _change(ctx, b"punsubscribe", ctx.engine.pubsub.punsubscribe, names)


@command(
    "SSUBSCRIBE",
    arity=-2,
    flags="denyoom pubsub noscript loading stale",
    keys=span("not_key"),
    since="7.0.0",
    complexity="O(N) for N channels in the request.",
    usage="shardchannel [shardchannel ...]",
)
def ssubscribe(ctx: Context, *channels: bytes) -> Reply:
    """Subscribes the client to shard channels."""
    if ctx.ks.unit.depth:  # in a transaction, where only SUBSCRIBE and PSUBSCRIBE still work
        raise Error("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client")
    return _change(ctx, b"ssubscribe", ctx.engine.pubsub.ssubscribe, channels)


@command(
    "SUNSUBSCRIBE",
    arity=-1,
    flags="pubsub noscript loading stale",
    keys=span("not_key"),
    since="7.0.0",
    complexity="O(N) to end N subscriptions.",
    usage="[shardchannel [shardchannel ...]]",
)
def sunsubscribe(ctx: Context, *channels: bytes) -> Reply:
    """Ends subscriptions to shard channels, by default all of them."""
    names = channels or tuple(ctx.session.shard_channels)
    return _change(ctx, b"sunsubscribe", ctx.engine.pubsub.sunsubscribe, names)


def _tell_replicas(ctx: Context, name: bytes, channel: bytes, message: bytes) -> None:
    """Propagate a message. Most servers have only a journal, and save the work of encoding it."""
    for feed in ctx.engine.feeds:
        if feed.kind == "replicas":
            ctx.propagate(name, channel, message, only="replicas")
            return


@command(
    "PUBLISH",
    arity=3,
    flags="pubsub loading stale fast may_replicate",
    since="2.0.0",
    complexity="O(N+M) to reach N receivers, and to try all M patterns that have subscribers.",
    usage="channel message",
)
def publish(ctx: Context, channel: bytes, message: bytes) -> Reply:
    """Sends a message to a channel; returns how many clients of this server received it."""
    receivers = ctx.engine.pubsub.publish(channel, message)
    _tell_replicas(ctx, b"PUBLISH", channel, message)
    return receivers


@command(
    "SPUBLISH",
    arity=3,
    flags="pubsub loading stale fast may_replicate",
    keys=first("not_key"),
    since="7.0.0",
    complexity="O(N) to reach N receivers.",
    usage="shardchannel message",
)
def spublish(ctx: Context, channel: bytes, message: bytes) -> Reply:
    """Sends a message to a shard channel; returns how many clients of this server received it."""
    receivers = ctx.engine.pubsub.spublish(channel, message)
    _tell_replicas(ctx, b"SPUBLISH", channel, message)
    return receivers


@command("PUBSUB", arity=-2, since="2.8.0", complexity="Depends on subcommand.")
def pubsub(ctx: Context) -> Reply:
    """Shows channels and their subscribers."""
    raise Error("ERR wrong number of arguments for 'pubsub' command")


def _matching(ctx: Context, names: Collection[bytes], pattern: tuple[bytes, ...]) -> Reply:
    if not pattern:
        return list(names)
    if len(pattern) > 1:
        subcommand_error(ctx)
    return list(filter(compile_glob(pattern[0], texts=len(names)), names))


@command(
    "PUBSUB CHANNELS",
    arity=-2,
    flags="pubsub loading stale",
    since="2.8.0",
    complexity="O(N) if N channels have subscribers.",
    usage="[pattern]",
)
def pubsub_channels(ctx: Context, *pattern: bytes) -> Reply:
    """Returns the channels that have subscribers."""
    return _matching(ctx, ctx.engine.pubsub.channels, pattern)


@command(
    "PUBSUB SHARDCHANNELS",
    arity=-2,
    flags="pubsub loading stale",
    since="7.0.0",
    complexity="O(N) if N shard channels have subscribers.",
    usage="[pattern]",
)
def pubsub_shardchannels(ctx: Context, *pattern: bytes) -> Reply:
    """Returns the shard channels that have subscribers."""
    return _matching(ctx, ctx.engine.pubsub.shard_channels, pattern)


@command(
    "PUBSUB NUMSUB",
    arity=-2,
    flags="pubsub loading stale",
    since="2.8.0",
    complexity="O(N) for N channels in the request.",
    usage="[channel [channel ...]]",
)
def pubsub_numsub(ctx: Context, *channels: bytes) -> Reply:
    """Returns the number of subscribers of each channel; patterns do not count."""
    return _counts(ctx.engine.pubsub.channels, channels)


def _counts(subscribed: dict[bytes, dict[Session, None]], channels: tuple[bytes, ...]) -> Reply:
    counts: list[Reply] = []
    for name in channels:
        counts += name, len(subscribed[name]) if name in subscribed else 0
    return counts


@command(
    "PUBSUB SHARDNUMSUB",
    arity=-2,
    flags="pubsub loading stale",
    since="7.0.0",
    complexity="O(N) for N channels in the request.",
    usage="[shardchannel [shardchannel ...]]",
)
def pubsub_shardnumsub(ctx: Context, *channels: bytes) -> Reply:
    """Returns the number of subscribers of each shard channel."""
    return _counts(ctx.engine.pubsub.shard_channels, channels)


@command(
    "PUBSUB NUMPAT",
    arity=2,
    flags="pubsub loading stale",
    since="2.8.0",
    complexity="O(1)",
)
def pubsub_numpat(ctx: Context) -> Reply:
    """Returns the number of distinct patterns subscribed to."""
    return len(ctx.engine.pubsub.patterns)


@command("PUBSUB HELP", arity=2, flags="loading stale", since="6.2.0", complexity="O(1)")
def pubsub_help(ctx: Context) -> Reply:
    """Describes the subcommands."""
    return help_reply(ctx, "PUBSUB")

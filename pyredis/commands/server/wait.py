"""WAIT and WAITAOF: blocking until a client's writes are replicated or fsynced.

Each session records the replication offset after its last write. The primary asks its replicas to
acknowledge their offsets, and rechecks the blocked clients on every acknowledgement. The reply is
the number of acknowledgements, sent when there are enough or the timeout expires. It does not
guarantee durability: a replica that has acknowledged a write can still be lost.
"""

from functools import partial

from pyredis.commands.args import INT64_MAX, integer, integer_in, positive
from pyredis.engine.context import Context
from pyredis.engine.sessions.session import Block
from pyredis.node.context import DataContext
from pyredis.protocol.resp import Error, Reply
from pyredis.protocol.specs.registry import CommandGroup
from pyredis.replication.role import Replication

command = CommandGroup("generic", acl="connection")

_TIPS = "request_policy:all_shards response_policy:agg_min"


@command(
    "WAIT",
    arity=3,
    flags="blocking",
    tips=_TIPS,
    since="3.0.0",
    complexity="O(1)",
    usage="numreplicas timeout",
)
def wait(ctx: DataContext, numreplicas: bytes, timeout: bytes) -> Reply | Block:
    """Blocks until enough replicas have acknowledged the client's writes; returns how many have."""
    node = ctx.node.replication
    if node.address is not None:
        raise Error(
            "ERR WAIT cannot be used with replica instances. Please also note that since Redis "
            "4.0 if a replica is configured to be writable (which is not the default) writes to "
            "replicas are just local and are not propagated."
        )
    wanted = integer(numreplicas)
    deadline_ms = wait_deadline_ms(ctx, timeout)
    offset = _write_offset(ctx)
    confirmed = node.primary.acks.count_acked(offset)
    if confirmed >= wanted:
        return confirmed
    if ctx.session.blocked is None:
        node.request_acks()
    return Block((), deadline_ms, lambda: node.primary.acks.count_acked(offset), on_ack=True)


@command(
    "WAITAOF",
    arity=4,
    flags="blocking",
    tips=_TIPS,
    since="7.2.0",
    complexity="O(1)",
    usage="numlocal numreplicas timeout",
)
def waitaof(ctx: DataContext, numlocal: bytes, numreplicas: bytes, timeout: bytes) -> Reply | Block:
    """Blocks until the client's writes are fsynced to the AOF, locally and/or on replicas."""
    node = ctx.node.replication
    local = integer_in(numlocal, 0, 1)
    replicas = positive(numreplicas)
    deadline_ms = wait_deadline_ms(ctx, timeout)
    if node.address is not None:
        raise Error(
            "ERR WAITAOF cannot be used with replica instances. Please also note that writes to "
            "replicas are just local and are not propagated."
        )
    if local and not ctx.config.appendonly:
        raise Error("ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.")
    offset = _write_offset(ctx)
    here, there = counts = _fsynced(node, offset)
    if here >= local and there >= replicas:
        return counts
    if ctx.session.blocked is None:
        node.request_acks()
    confirmed = partial(_fsynced, node, offset)
    return Block((), deadline_ms, confirmed, on_ack=True, on_sync=here < local)


def _fsynced(node: Replication, offset: int) -> list[int]:
    """Return whether this server has fsynced an offset (0 or 1), and how many replicas have."""
    synced = node.fsynced_offset()
    return [
        1 if synced is not None and synced >= offset else 0,
        node.primary.acks.count_fsynced(offset),
    ]


def _write_offset(ctx: DataContext) -> int:
    """Return the replication offset after the client's last write.

    Inside a transaction or script that has written, the writes have not been propagated yet. The
    result is then one past the current offset, which no replica can have acknowledged.
    """
    if ctx.ks.unit.commands:
        return ctx.node.replication.history.offset + 1
    return ctx.session.write_offset


def wait_deadline_ms(ctx: Context, arg: bytes) -> int:
    """Convert a timeout in ms to a deadline on the monotonic clock; 0 means no deadline.

    Raises Error if the timeout is malformed, negative or too large.
    """
    timeout_ms = integer(arg, "ERR timeout is not an integer or out of range")
    if not timeout_ms:
        return 0
    if timeout_ms < 0:
        raise Error("ERR timeout is negative")
    if timeout_ms > INT64_MAX - ctx.now_ms:
        raise Error("ERR timeout is out of range")
    return ctx.monotonic_ms + timeout_ms

"""SAVE, BGSAVE, BGREWRITEAOF and LASTSAVE. The RDB logic is in ``pyredis.persistence.saver``."""

from pyredis.commands.args import syntax_error
from pyredis.node.context import DataContext
from pyredis.protocol.resp import OK, Reply, Simple
from pyredis.protocol.specs.registry import CommandGroup

command = CommandGroup("server")


@command(
    "SAVE",
    arity=1,
    flags="admin noscript no_async_loading no_multi",
    since="1.0.0",
    complexity="O(N) for a dataset of size N.",
)
def save(ctx: DataContext) -> Reply:
    """Saves the dataset to the RDB file synchronously, blocking all clients."""
    ctx.node.saver.save()
    return OK


@command(
    "BGSAVE",
    arity=-1,
    flags="admin noscript no_async_loading",
    since="1.0.0",
    complexity="O(1)",
    usage="[operation=<SCHEDULE | CANCEL>]",
    history=[("3.2.2", "Takes `SCHEDULE`."), ("8.1.0", "Takes `CANCEL`.")],
)
def bgsave(ctx: DataContext, *option: bytes) -> Reply:
    """Saves the dataset to the RDB file in a child process.

    With SCHEDULE, the save is postponed if another kind of child, such as an AOF rewrite, is
    running. If a save is already in progress, the command fails even with SCHEDULE. CANCEL ends a
    save that is in progress or scheduled.
    """
    words = [word.upper() for word in option]
    if words == [b"CANCEL"]:
        return Simple(ctx.node.saver.cancel().encode())
    if words not in ([], [b"SCHEDULE"]):
        syntax_error()
    in_transaction = ctx.ks.unit.depth > 0
    status = ctx.node.saver.save_in_background(in_transaction=in_transaction, may_wait=bool(option))
    return Simple(status.encode())


@command(
    "BGREWRITEAOF",
    arity=1,
    flags="admin noscript no_async_loading",
    since="1.0.0",
    complexity="O(1)",
)
def bgrewriteaof(ctx: DataContext) -> Reply:
    """Rewrites the append-only file in a child process, to make it as short as possible."""
    in_transaction = ctx.ks.unit.depth > 0
    return Simple(ctx.node.aof.rewrite_now(in_transaction=in_transaction).encode())


@command(
    "LASTSAVE",
    arity=1,
    flags="loading stale fast",
    acl="admin dangerous",
    tips="nondeterministic_output",
    since="1.0.0",
    complexity="O(1)",
)
def lastsave(ctx: DataContext) -> Reply:
    """Returns the Unix time in seconds of the last save, or of the server's start if none."""
    return ctx.node.saver.last_save_s

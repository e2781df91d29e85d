"""General server commands: TIME, INFO, LOLWUT and SHUTDOWN."""

from typing import Final

from pyredis.commands.args import integer, integer_in, syntax_error
from pyredis.engine.context import Context
from pyredis.engine.sessions.session import Block
from pyredis.node.announced_info import as_announced
from pyredis.node.context import NodeContext
from pyredis.node.info import info
from pyredis.node.shutdown import ShutdownOptions
from pyredis.protocol.resp import NO_REPLY, OK, Error, Reply, Verbatim
from pyredis.protocol.specs.registry import CommandGroup

command = CommandGroup("server")

_ART_COLUMNS: Final = 63
_ART_ROWS: Final = 24
_ART_SIZE_MAX: Final = 1000
_ART_RULES: Final = (22, 30, 45, 73, 90, 110, 126, 150)
_SHADES: Final = " ▀▄█"  # each character shows two cells, one above the other


@command(
    "TIME",
    arity=1,
    flags="loading stale fast",
    tips="nondeterministic_output",
    since="2.6.0",
    complexity="O(1)",
)
def time(ctx: Context) -> Reply:
    """Returns the server's time as Unix seconds and microseconds.

    The time is frozen during a transaction or script. In a script that has exceeded its time limit,
    it advances whenever the server pauses to answer other clients.
    """
    unit = ctx.ks.unit
    clock = ctx.engine.clock
    if not unit.depth:
        time_us = clock.now_us()
    else:
        time_us = unit.time_us = unit.time_us or clock.now_us()
    seconds, micros = divmod(time_us, 1_000_000)
    return [b"%d" % seconds, b"%d" % micros]


@command(
    "INFO",
    arity=-1,
    flags="loading stale",
    acl="dangerous",
    tips="nondeterministic_output request_policy:all_shards response_policy:special",
    since="1.0.0",
    complexity="O(1)",
    usage="[section [section ...]]",
    history=[("7.0.0", "Accepts multiple sections.")],
)
def info_(ctx: NodeContext, *sections: bytes) -> Reply:
    """Returns information and statistics about the server, in sections of field:value lines."""
    names = [section.decode("latin-1") for section in sections]
    text = as_announced(info(ctx.node, names), ctx.engine)
    return Verbatim(text.encode("utf-8", "surrogateescape"))


@command(
    "LOLWUT",
    arity=-1,
    flags="readonly fast",
    since="5.0.0",
    complexity="",
    usage="[VERSION version]",
)
def lolwut(ctx: Context, *args: bytes) -> Reply:
    """Draws a picture and shows the version.

    The picture is an elementary cellular automaton, with two generations per line. VERSION selects
    its rule number. Two further numbers set the columns and lines.
    """
    rule = ctx.rng.choice(_ART_RULES)
    numbers = list(args)
    if len(args) >= 2 and args[0].upper() == b"VERSION":
        rule = integer(args[1]) & 0xFF
        numbers = list(args[2:])
    size = [integer_in(number, 1, _ART_SIZE_MAX) for number in numbers if number.isdigit()]
    columns = size[0] if size else _ART_COLUMNS
    rows = size[1] if len(size) > 1 else _ART_ROWS
    art = "\n".join(_automaton(rule, columns, rows))
    caption = f"Stephen Wolfram's rule {rule}, from a single cell."
    version = ctx.engine.release.redis_version
    return Verbatim(f"{art}\n\n{caption} Redis ver. {version}\n".encode())


def _automaton(rule: int, columns: int, rows: int) -> list[str]:
    """Draw LOLWUT's picture: a cellular automaton that grows from one live cell. O(area)."""
    cells = [0] * columns
    cells[columns // 2] = 1
    lines = []
    for _ in range(rows):
        below = _next_generation(rule, cells)
        shades = (_SHADES[up + 2 * down] for up, down in zip(cells, below, strict=True))
        lines.append("".join(shades).rstrip())
        cells = _next_generation(rule, below)
    return lines


def _next_generation(rule: int, cells: list[int]) -> list[int]:
    size = len(cells)
    return [
        rule >> (4 * cells[at - 1] + 2 * cells[at] + cells[(at + 1) % size]) & 1
        for at in range(size)
    ]


@command(
    "SHUTDOWN",
    arity=-1,
    flags="admin noscript loading stale no_multi allow_busy",
    since="1.0.0",
    complexity="O(1), or O(N) if a dataset of size N is saved first.",
    usage="[NOSAVE | SAVE] [NOW] [FORCE] [SAFE] [FAILOVER] [ABORT]",
    history=[
        ("7.0.0", "Takes `NOW`, `FORCE` and `ABORT`."),
        ("9.0.0", "Takes `SAFE` and `FAILOVER`."),
    ],
)
def shutdown(ctx: NodeContext, *options: bytes) -> Reply | Block:
    """Shuts down the server. On success there is no reply; the connection closes.

    The dataset is saved if save points are configured; SAVE and NOSAVE override that. NOW skips
    waiting for replicas, FORCE exits even if saving fails, and ABORT cancels a pending shutdown.
    In a cluster, FAILOVER hands over to a replica first, and with SAFE a node that still has slots
    stays up.
    """
    given = {option.upper() for option in options}
    if not given <= {b"NOSAVE", b"SAVE", b"NOW", b"FORCE", b"SAFE", b"FAILOVER", b"ABORT"}:
        syntax_error()
    if {b"NOSAVE", b"SAVE"} <= given or (b"ABORT" in given and len(given) > 1):
        syntax_error()
    if b"ABORT" in given:
        ctx.node.shutdown.abort()
        return OK
    if b"FAILOVER" in given and not ctx.engine.config.cluster_enabled:
        raise Error("ERR SHUTDOWN FAILOVER is only supported in cluster mode.")
    if ctx.engine.busy_error is not None and b"NOSAVE" not in given:
        raise ctx.engine.busy_error
    wanted = ShutdownOptions.of(word.decode().lower() for word in given)
    if not ctx.node.shutdown.request(wanted):
        return Block((), 0, NO_REPLY)
    return NO_REPLY

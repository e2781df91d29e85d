"""The CONFIG command: reading and changing the configuration at run time.

`Config.set` validates new values and notifies the components that use them. This module checks
permissions and builds the replies.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from pyredis.commands.args import syntax_error
from pyredis.commands.help import help_reply
from pyredis.config.config import BY_NAME, ConfigError, ConfigLoadingError, decode, encode
from pyredis.engine.context import Context
from pyredis.node.context import DataContext, NodeContext
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup, Table

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine

command = CommandGroup("server")


def allowed(permission: str, ctx: Context) -> bool:
    """Return whether an ``enable-*`` setting (``no``, ``yes`` or ``local``) allows this client."""
    if permission == "local":
        address = ctx.session.address
        return address.unix or address.loopback
    return permission == "yes"


@command(
    "CONFIG",
    arity=-2,
    since="2.0.0",
    complexity="Depends on subcommand.",
)
def config(ctx: Context) -> Reply:
    """Reads and changes the configuration."""
    raise Error("ERR wrong number of arguments for 'config' command")


@command(
    "CONFIG GET",
    arity=-3,
    flags="admin noscript loading stale",
    since="2.0.0",
    complexity="O(N) for N patterns. One with a wildcard is tried on every directive.",
    usage="parameter [parameter ...]",
    history=[("7.0.0", "Accepts multiple patterns.")],
)
def config_get(ctx: Context, *patterns: bytes) -> Reply:
    """Returns the settings whose names match any of the patterns."""
    found = {}
    for name, value in ctx.config.get(map(decode, patterns)):
        found[encode(name)] = encode(value)
    return found


def _secret_values(table: Table, argv: Sequence[bytes]) -> Iterator[int]:
    """Yield the indexes of the CONFIG SET arguments to redact in logs.

    These are the values of sensitive parameters, and of unknown ones, which might be sensitive too.
    """
    for at, word in enumerate(argv[2:], 2):
        row = BY_NAME.get(decode(word).lower())
        is_unknown_name = row is None and at % 2 == 0
        if is_unknown_name or (row is not None and row.sensitive):
            yield at + 1


@command(
    "CONFIG SET",
    arity=-4,
    flags="admin noscript loading stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="2.0.0",
    complexity="O(N) for N directives, plus the work of applying them.",
    usage="parameter value [parameter value ...]",
    history=[("7.0.0", "Accepts multiple parameters.")],
    secrets=_secret_values,
)
def config_set(ctx: DataContext, *words: bytes) -> Reply:
    """Changes configuration parameters. If any of them is invalid, nothing is changed."""
    if len(words) % 2:
        syntax_error()
    pairs = [(decode(words[at]), decode(words[at + 1])) for at in range(0, len(words), 2)]
    try:
        ctx.config.set(
            pairs,
            protected=allowed(ctx.config.enable_protected_configs, ctx),
            loading=(ctx.node.loader.loading or ctx.node.replication.receiver.async_loading)
            is not None,
        )
    except ConfigLoadingError as error:
        raise Error(f"LOADING {error}") from error
    except ConfigError as error:
        raise Error(f"ERR {error}") from error
    return OK


@command(
    "CONFIG REWRITE",
    arity=2,
    flags="admin noscript loading stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="2.8.0",
    complexity="O(1)",
)
def config_rewrite(ctx: Context) -> Reply:
    """Brings the configuration file up to date with the settings."""
    rewrite(ctx.engine)
    return OK


def rewrite(engine: Engine, **how: bool) -> None:
    """Rewrite the configuration file and log the outcome. Raises Error on failure."""
    if engine.config_path is None or engine.rewrite_config is None:
        raise Error("ERR The server is running without a config file")
    try:
        engine.rewrite_config(**how)
    except OSError as error:
        engine.log("warning", f"CONFIG REWRITE failed: {error.strerror}")
        raise Error(f"ERR Rewriting config file: {error.strerror}") from error
    engine.log("notice", "CONFIG REWRITE executed with success.")


@command(
    "CONFIG RESETSTAT",
    arity=2,
    flags="admin noscript loading stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="2.0.0",
    complexity="O(1)",
)
def config_resetstat(ctx: NodeContext) -> Reply:
    """Resets the statistics that INFO reports."""
    ctx.node.reset_stats()
    return OK


@command(
    "CONFIG HELP",
    arity=2,
    flags="loading stale",
    since="5.0.0",
    complexity="O(1)",
)
def config_help(ctx: Context) -> Reply:
    """Explains the subcommands."""
    return help_reply(ctx, "CONFIG")

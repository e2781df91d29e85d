"""The MODULE command. This server cannot load modules.

Redis modules are shared libraries that use its C API, which a Python server does not have. MODULE
LIST names the modules whose commands ``pyredis.modules`` implements. If
``enable-module-command`` allows it at all, MODULE LOAD fails with the error that Redis gives for an
invalid module file.
"""

from typing import Final

from pyredis.commands.help import help_reply
from pyredis.commands.server.config import allowed
from pyredis.engine.context import Context
from pyredis.protocol.resp import Error, Reply
from pyredis.protocol.specs.families import FAMILIES, MODULES, why_not_loaded
from pyredis.protocol.specs.registry import CommandGroup
from pyredis.protocol.specs.releases import Release

command = CommandGroup("server", families=FAMILIES)

_NOT_ALLOWED: Final = (
    'ERR MODULE command not allowed. If the enable-module-command option is set to "local", you '
    "can run it from a local connection, otherwise you need to set this option in the "
    "configuration file, and then restart the server."
)
_CHANGES: Final = "admin noscript no_async_loading"


def _guard(ctx: Context) -> None:
    """Raise Error unless ``enable-module-command`` lets this client load or unload modules."""
    if not allowed(ctx.config.enable_module_command, ctx):
        raise Error(_NOT_ALLOWED)


def _refuse(ctx: Context, path: bytes) -> Reply:
    name = path.decode("utf-8", "replace")
    ctx.engine.log("warning", f"Module {name} not loaded: {why_not_loaded(name)}")
    raise Error("ERR Error loading the extension. Please check the server logs.")


@command("MODULE", arity=-2, since="4.0.0", complexity="Depends on subcommand.")
def module(ctx: Context) -> Reply:
    """Manages modules."""
    raise Error("ERR wrong number of arguments for 'module' command")


@command("MODULE HELP", arity=2, flags="loading stale", since="5.0.0", complexity="O(1)")
def module_help(ctx: Context) -> Reply:
    """Lists the subcommands."""
    return help_reply(ctx, "MODULE")


@command(
    "MODULE LIST",
    arity=2,
    flags="admin noscript",
    tips="nondeterministic_output_order",
    since="4.0.0",
    complexity="O(N) to list N modules.",
)
def module_list(ctx: Context) -> Reply:
    """Returns the Redis modules whose commands this server has."""
    return ctx.constant_reply("modules", lambda: modules_of(ctx.engine.release))


def modules_of(release: Release) -> Reply:
    """Return the description of each module, for MODULE LIST and HELLO."""
    return [
        {b"name": name.encode(), b"ver": version, b"path": b"", b"args": []}
        for name, version in release.modules.items()
    ]


@command(
    "MODULE LOAD",
    arity=-3,
    flags=_CHANGES,
    since="4.0.0",
    complexity="O(1)",
    usage="path [arg [arg ...]]",
)
def module_load(ctx: Context, path: bytes, *arguments: bytes) -> Reply:
    """Returns an error, because this server cannot load modules."""
    _guard(ctx)
    return _refuse(ctx, path)


@command(
    "MODULE LOADEX",
    arity=-3,
    flags=_CHANGES,
    since="7.0.0",
    complexity="O(1)",
    usage="path [CONFIG name value [CONFIG name value ...]] [ARGS args [args ...]]",
)
def module_loadex(ctx: Context, path: bytes, *arguments: bytes) -> Reply:
    """Returns an error, because this server cannot load modules, with or without settings."""
    _guard(ctx)
    return _refuse(ctx, path)


@command("MODULE UNLOAD", arity=3, flags=_CHANGES, since="4.0.0", complexity="O(1)", usage="name")
def module_unload(ctx: Context, name: bytes) -> Reply:
    """Returns an error, because the modules of this server are part of it."""
    _guard(ctx)
    if name.decode("latin-1") in MODULES:
        raise Error(
            "ERR Error unloading module: the module exports one or more module-side data types, "
            "can't unload"
        )
    raise Error("ERR Error unloading module: no such module with that name")

"""The COMMAND command: information about the server's own commands.

Everything is derived from the specs in the ``@command`` decorators: key positions by
``pyredis.protocol.specs.keys``, argument trees by ``pyredis.protocol.specs.synopsis``. Many clients
request all of it on every connect, so each command's reply is encoded on first use and cached in
the command table, which never changes.

In RESP3, unordered lists (flags, categories, tips, history) are sets, and name-value lists are
maps. RESP2 clients get both as flat arrays.
"""

from collections.abc import Iterable
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from pyredis.base.starting import importing, load
from pyredis.commands.args import syntax_error
from pyredis.commands.help import help_reply
from pyredis.engine.acl.rules import CATEGORIES
from pyredis.engine.context import Context
from pyredis.node.context import DataContext
from pyredis.protocol.glob import compile_glob
from pyredis.protocol.resp import Error, Reply, SetReply, Simple
from pyredis.protocol.specs.keys import (
    AfterKeyword,
    AtIndex,
    KeyArg,
    KeyCount,
    KeyRange,
    find_keys,
    has_keys,
    legacy_range,
    movable,
)
from pyredis.protocol.specs.registry import CommandGroup, Entry, KeySpec, Table
from pyredis.protocol.specs.secrets import of_request

if TYPE_CHECKING:
    from pyredis.protocol.specs.synopsis import Argument

command = CommandGroup("server", acl="connection")

_FLAGS: Final = tuple(
    "write readonly denyoom module admin pubsub noscript blocking loading stale skip_monitor "
    "skip_slowlog asking fast no_auth no_mandatory_keys no_async_loading no_multi movablekeys "
    "allow_busy script_runner".split()
)
"""The flags that COMMAND reports, in Redis' order. ``may_replicate`` is internal and omitted."""


@command(
    "COMMAND",
    arity=-1,
    flags="loading stale",
    tips="nondeterministic_output_order",
    since="2.8.13",
    complexity="O(N) for a server with N commands.",
)
def command_(ctx: DataContext) -> Reply:
    """Describes all commands of the server."""
    return _all_info(ctx)


@command(
    "COMMAND COUNT",
    arity=2,
    flags="loading stale",
    since="2.8.13",
    complexity="O(1)",
)
def command_count(ctx: Context) -> Reply:
    """Counts the commands, without their subcommands."""
    return ctx.constant_reply("count", lambda: len(list(ctx.engine.table.served())))


@command(
    "COMMAND LIST",
    arity=-2,
    flags="loading stale",
    tips="nondeterministic_output_order",
    since="7.0.0",
    complexity="O(N) for a server with N commands.",
    usage="[FILTERBY <MODULE module-name | ACLCAT category | PATTERN pattern>]",
)
def command_list(ctx: Context, *words: bytes) -> Reply:
    """Lists the names of all commands, of an ACL category, or that match a pattern."""
    table = ctx.engine.table
    entries = filter(table.shows, table.all(with_families=True))
    if not words:
        return ctx.constant_reply("list", lambda: [_name(entry) for entry in entries])
    if len(words) != 3 or words[0].upper() != b"FILTERBY":
        syntax_error()
    kind = words[1].upper()
    value = words[2]
    if kind == b"MODULE":
        return [_name(entry) for entry in entries if _module(ctx, entry) == value]
    if kind == b"ACLCAT":
        category = value.decode("latin-1").lower()
        return [_name(entry) for entry in entries if category in entry.spec.categories]
    if kind == b"PATTERN":
        matches = compile_glob(value, nocase=True)
        return [name for name in map(_name, entries) if matches(name)]
    syntax_error()


@command(
    "COMMAND INFO",
    arity=-2,
    flags="loading stale",
    tips="nondeterministic_output_order",
    since="2.8.13",
    complexity="O(N) to describe N commands.",
    usage="[command-name [command-name ...]]",
    history=[("7.0.0", "Describes all commands if no names are given.")],
)
def command_info(ctx: DataContext, *names: bytes) -> Reply:
    """Describes some commands: arity, flags, keys, categories; null for unknown names."""
    table = ctx.engine.table
    if not names:
        return _all_info(ctx)
    found = [_by_wire_name(table, name) for name in names]
    return [_info(ctx, entry) if entry is not None else None for entry in found]


@command(
    "COMMAND DOCS",
    arity=-2,
    flags="loading stale",
    tips="nondeterministic_output_order",
    since="7.0.0",
    complexity="O(N) to describe N commands.",
    usage="[command-name [command-name ...]]",
)
def command_docs(ctx: DataContext, *names: bytes) -> Reply:
    """Returns the documentation of some or all commands; unknown names are skipped."""
    table = ctx.engine.table
    entries = [_by_wire_name(table, name) for name in names] if names else list(table.served())
    return {_name(entry): _docs(ctx, entry) for entry in entries if entry is not None}


@command(
    "COMMAND GETKEYS",
    arity=-3,
    flags="loading stale",
    since="2.8.13",
    complexity="O(N) for a request of N arguments.",
    usage="command [arg [arg ...]]",
    secrets=of_request(2),
)
def command_getkeys(ctx: Context, *argv: bytes) -> Reply:
    """Returns the arguments of a command that are keys."""
    return [argv[key.at] for key in _keys(ctx, argv)]


@command(
    "COMMAND GETKEYSANDFLAGS",
    arity=-3,
    flags="loading stale",
    since="7.0.0",
    complexity="O(N) for a request of N arguments.",
    usage="command [arg [arg ...]]",
    secrets=of_request(2),
)
def command_getkeysandflags(ctx: Context, *argv: bytes) -> Reply:
    """Returns the arguments of a command that are keys, each with its access flags."""
    found = []
    for key in _keys(ctx, argv):
        found.append([argv[key.at], _key_flags(key.flags)])
    return found


@command("COMMAND HELP", arity=2, flags="loading stale", since="5.0.0", complexity="O(1)")
def command_help(ctx: Context) -> Reply:
    """Explains the subcommands."""
    return help_reply(ctx, "COMMAND")


# Look-up


def _name(entry: Entry) -> bytes:
    return entry.name.encode()


def _module(ctx: Context, entry: Entry) -> bytes | None:
    """Return the name of the Redis module that has this command; None for a built-in command."""
    family = ctx.engine.table.catalog.family_of.get(entry.spec.name)
    return family.module.encode() if family is not None and family.module else None


def _by_wire_name(table: Table, name: bytes) -> Entry | None:
    """Return the table entry for a name such as ``get`` or ``config|get``, or None if unknown."""
    parts = name.split(b"|")
    entry = table.find_shown(parts[:1])
    if entry is not None and len(parts) > 1:
        entry = entry.children.get(parts[1].upper()) if len(parts) == 2 else None
    return entry if entry is not None and table.shows(entry) else None


def _children(ctx: Context, entry: Entry) -> list[Entry]:
    return list(filter(ctx.engine.table.shows, entry.children.values()))


def _keys(ctx: Context, argv: tuple[bytes, ...]) -> list[KeyArg]:
    entry = ctx.engine.table.find_shown(argv)
    if entry is None or (entry.subcommands and len(argv) > 1):
        raise Error("ERR Invalid command specified")
    if not has_keys(entry.spec):
        raise Error("ERR The command has no key arguments")
    if not entry.arity_min <= len(argv) <= entry.arity_max:
        raise Error("ERR Invalid number of arguments specified for command")
    found = find_keys(entry.spec, argv)
    if not found and "no_mandatory_keys" not in entry.spec.flags:
        raise Error("ERR Invalid arguments specified for command")
    return found


# COMMAND INFO


def _all_info(ctx: DataContext) -> Reply:
    with importing():  # all families
        return [_info(ctx, entry) for entry in ctx.engine.table.served()]


def _info(ctx: DataContext, entry: Entry) -> Reply:
    return ctx.constant_reply(f"info {entry.name}", lambda: _make_info(ctx, entry))


def _make_info(ctx: DataContext, entry: Entry) -> Reply:
    spec = entry.spec
    flags = spec.flags | {"movablekeys"} if movable(spec) else spec.flags
    return [
        _name(entry),
        spec.arity,
        _in_order(flags, _FLAGS),
        *legacy_range(spec),
        _in_order(spec.categories, CATEGORIES, "@"),
        SetReply(tip.encode() for tip in spec.tips),
        SetReply(map(_key_spec, spec.keys)),
        # Redis sends a set if there are none, an array otherwise.
        [_info(ctx, child) for child in _children(ctx, entry)] or SetReply(),
    ]


def _statuses(names: Iterable[str]) -> SetReply:
    return SetReply(Simple(name.encode()) for name in names)


# Commands have few combinations of flags, categories and key specs, so these are built once.
@cache
def _in_order(names: frozenset[str], order: tuple[str, ...], prefix: str = "") -> SetReply:
    return _statuses(prefix + name for name in order if name in names)


_key_flags: Final = cache(_statuses)


@cache
def _key_spec(key: KeySpec) -> Reply:
    reply: dict[bytes, Any] = {b"notes": key.notes.encode()} if key.notes else {}
    reply[b"flags"] = _statuses(key.flags)
    reply[b"begin_search"] = _step(key.begin)
    reply[b"find_keys"] = _step(key.find)
    return reply


def _step(step: AtIndex | AfterKeyword | KeyRange | KeyCount | None) -> Reply:
    fields: dict[bytes, int | bytes]
    match step:
        case AtIndex(index):
            kind = b"index"
            fields = {b"index": index}
        case AfterKeyword(keyword, start):
            kind = b"keyword"
            fields = {b"keyword": keyword.encode(), b"startfrom": start}
        case KeyRange(last, key_step, limit):
            kind = b"range"
            fields = {b"lastkey": last, b"keystep": key_step, b"limit": limit}
        case KeyCount(count_at, first_at, key_step):
            kind = b"keynum"
            fields = {b"keynumidx": count_at, b"firstkey": first_at, b"keystep": key_step}
        case None:
            kind = b"unknown"
            fields = {}
    return {b"type": kind, b"spec": fields}


# COMMAND DOCS


def _docs(ctx: DataContext, entry: Entry) -> Reply:
    return ctx.constant_reply(f"docs {entry.name}", lambda: _make_docs(ctx, entry))


def _make_docs(ctx: DataContext, entry: Entry) -> Reply:
    spec = entry.spec
    reply: dict[bytes, Any] = {b"summary": spec.summary.encode(), b"since": spec.since.encode()}
    module = _module(ctx, entry)
    reply[b"group"] = b"module" if module else spec.group.encode()
    if spec.complexity:
        reply[b"complexity"] = spec.complexity.encode()
    if module:
        reply[b"module"] = module
    if spec.doc_flags:
        reply[b"doc_flags"] = _statuses(spec.doc_flags)
    if spec.deprecated_since:
        reply[b"deprecated_since"] = spec.deprecated_since.encode()
    if spec.replaced_by:
        reply[b"replaced_by"] = spec.replaced_by.encode()
    if spec.history:
        reply[b"history"] = SetReply([a.encode(), b.encode()] for a, b in spec.history)
    if spec.usage:
        arguments = load("pyredis.protocol.specs.synopsis").arguments
        reply[b"arguments"] = [_argument(argument) for argument in arguments(spec)]
    if entry.children:
        children = _children(ctx, entry)
        reply[b"subcommands"] = {_name(child): _docs(ctx, child) for child in children}
    return reply


def _argument(argument: Argument) -> Reply:
    reply: dict[bytes, Any] = {b"name": argument.name.encode(), b"type": argument.type.encode()}
    if argument.display:
        reply[b"display_text"] = argument.display.encode()
    if argument.key_spec is not None:
        reply[b"key_spec_index"] = argument.key_spec
    if argument.token is not None:
        reply[b"token"] = argument.token.strip('"').encode()
    if argument.since:
        reply[b"since"] = argument.since.encode()
    flags = [name for name in ("optional", "multiple", "multiple_token") if getattr(argument, name)]
    if flags:
        reply[b"flags"] = _statuses(flags)
    if argument.children:
        reply[b"arguments"] = [_argument(child) for child in argument.children]
    return reply

"""The ACL command: inspecting and changing users and their permissions at run time.

`pyredis.engine.acl.rules` interprets the rules, and `pyredis.engine.acl.enforcer` applies changes
to connected clients. Arguments that could reveal user names or passwords are redacted in the slow
log.
"""

from itertools import islice
from typing import Final

from pyredis.commands.args import c_string, integer, subcommand_error
from pyredis.commands.help import help_reply
from pyredis.config.kinds import encode
from pyredis.engine.acl.enforcer import denial_text
from pyredis.engine.acl.log import AclLogEntry
from pyredis.engine.acl.rules import CATEGORIES, Selector
from pyredis.engine.acl.user import User
from pyredis.engine.acl.users import DEFAULT, AclError
from pyredis.engine.context import Context
from pyredis.node.context import NodeContext
from pyredis.protocol.resp import OK, Error, Reply, SetReply
from pyredis.protocol.specs.families import FAMILIES
from pyredis.protocol.specs.registry import CommandGroup, Entry
from pyredis.protocol.specs.secrets import all_from, of_request

command = CommandGroup("server")

_PASSWORD_BITS: Final = 256
_PASSWORD_BITS_MAX: Final = 4096
_LOG_COUNT: Final = 10


def _error(reason: object) -> Error:
    return Error(b"ERR " + encode(str(reason)))


@command("ACL", arity=-2, since="6.0.0", complexity="Depends on subcommand.")
def acl(ctx: Context) -> Reply:
    """Manages users and what they are allowed to do."""
    raise Error("ERR wrong number of arguments for 'acl' command")


# Users


@command(
    "ACL SETUSER",
    arity=-3,
    flags="admin noscript loading stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="6.0.0",
    complexity="O(N) to apply N rules, plus a check of the connected clients.",
    usage="username [rule [rule ...]]",
    history=[
        ("6.2.0", "Added rules for Pub/Sub channels."),
        ("7.0.0", "Added selectors, and read-only and write-only key permissions."),
    ],
    secrets=all_from(2),
)
def acl_setuser(ctx: NodeContext, name: bytes, *rules: bytes) -> Reply:
    """Creates or modifies a user. If any rule is invalid, nothing is changed."""
    try:
        user = ctx.node.acl.changed_user(name, rules)
    except AclError as error:
        raise _error(error) from error
    ctx.node.enforcer.install([user])
    return OK


@command(
    "ACL DELUSER",
    arity=-3,
    flags="admin noscript loading stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="6.0.0",
    complexity="O(1) per user, plus a check of the connected clients.",
    usage="username [username ...]",
    secrets=all_from(2),
)
def acl_deluser(ctx: NodeContext, *names: bytes) -> Reply:
    """Deletes users and closes their connections; returns the number of users deleted."""
    if DEFAULT in names:
        raise Error("ERR The 'default' user cannot be removed")
    return ctx.node.enforcer.remove(names)


@command(
    "ACL GETUSER",
    arity=3,
    flags="admin noscript loading stale",
    since="6.0.0",
    complexity="O(N) for a user with N rules and passwords.",
    usage="username",
    history=[
        ("6.2.0", "The reply includes channel patterns."),
        ("7.0.0", "The reply includes selectors, and lists keys and channels as rules."),
    ],
    secrets=all_from(2),
)
def acl_getuser(ctx: NodeContext, name: bytes) -> Reply:
    """Returns the flags, password hashes and rules of a user, null if there is none."""
    user = ctx.node.acl.users.get(name)
    if user is None:
        return None
    root, *others = user.selectors
    return {
        b"flags": SetReply(user.flags()),
        b"passwords": list(user.passwords),
        **_selector(ctx, root),
        b"selectors": [_selector(ctx, selector) for selector in others],
    }


def _selector(ctx: NodeContext, selector: Selector) -> dict[bytes, Reply]:
    # Redis has no such field, so it appears only if it says something, or as since Valkey 9.1.
    has_databases = selector.databases is not None or ctx.engine.release.is_valkey("9.1")
    databases = selector.describe_databases() or b"alldbs"
    return {
        b"commands": selector.describe_commands(),
        b"keys": selector.describe_keys(),
        b"channels": selector.describe_channels(),
        **({b"databases": databases.replace(b"resetdbs", b"")} if has_databases else {}),
    }


@command(
    "ACL LIST",
    arity=2,
    flags="admin noscript loading stale",
    since="6.0.0",
    complexity="O(N) for N users, after sorting them by name.",
)
def acl_list(ctx: NodeContext) -> Reply:
    """Returns the users with their rules, as lines of an ACL file."""
    users = ctx.node.acl.users
    return [users[name].describe() for name in ctx.node.acl.names()]


@command(
    "ACL USERS",
    arity=2,
    flags="admin noscript loading stale",
    since="6.0.0",
    complexity="O(N) for N users, after sorting them by name.",
)
def acl_users(ctx: NodeContext) -> Reply:
    """Returns the names of all users."""
    return ctx.node.acl.names()


@command("ACL WHOAMI", arity=2, flags="noscript loading stale", since="6.0.0", complexity="O(1)")
def acl_whoami(ctx: Context) -> Reply:
    """Returns the name of the user that the connection is authenticated as."""
    return ctx.session.user


# What users may do


@command(
    "ACL CAT",
    arity=-2,
    flags="noscript loading stale",
    since="6.0.0",
    complexity="O(1): at most one pass over the command table.",
    usage="[category]",
)
def acl_cat(ctx: NodeContext, *category: bytes) -> Reply:
    """Returns the categories, or the commands of one of them."""
    if len(category) > 1:
        subcommand_error(ctx)
    if not category:
        return ctx.constant_reply("categories", lambda: _categories(ctx))
    wanted = category[0].lower()
    if wanted not in ctx.node.acl.vocabulary.categories:
        raise Error(b"ERR Unknown category '%b'" % category[0][:128])
    word = wanted.decode()
    table = ctx.engine.table
    entries = filter(table.shows, table.all(with_families=True))
    return [entry.name.encode() for entry in entries if word in entry.spec.categories]


def _categories(ctx: Context) -> list[bytes]:
    hidden = () if ctx.engine.release.has_modules else [family.name for family in FAMILIES]
    return [name.encode() for name in CATEGORIES if name not in hidden]


@command(
    "ACL DRYRUN",
    arity=-4,
    flags="admin noscript loading stale",
    since="7.0.0",
    complexity="O(1).",
    usage="username command [arg [arg ...]]",
    secrets=of_request(3),
)
def acl_dryrun(ctx: NodeContext, name: bytes, *argv: bytes) -> Reply:
    """Checks whether a user may run a command, without running it. Returns OK or the reason."""
    user = _user(ctx, name)
    entry = _dry_entry(ctx, argv)
    denial = user.examine(entry, argv, ctx.db.index)
    return OK if denial is None else denial_text(name, denial, entry, argv, verbose=True)


def _user(ctx: NodeContext, name: bytes) -> User:
    user = ctx.node.acl.users.get(name)
    if user is None:
        raise Error(b"ERR User '%b' not found" % c_string(name))
    return user


def _dry_entry(ctx: Context, argv: tuple[bytes, ...]) -> Entry:
    entry = ctx.engine.table.find_shown(argv)
    if entry is None or (entry.subcommands and len(argv) > 1):
        raise Error(b"ERR Command '%b' not found" % c_string(argv[0]))
    if not entry.arity_min <= len(argv) <= entry.arity_max:
        raise Error(f"ERR wrong number of arguments for '{entry.name}' command")
    return entry


# The ACL log


@command(
    "ACL LOG",
    arity=-2,
    flags="admin noscript loading stale",
    since="6.0.0",
    complexity="O(N) to list N entries.",
    usage="[count | RESET]",
    history=[("7.2.0", "Entries include an ID and the times of creation and last update.")],
)
def acl_log(ctx: NodeContext, *option: bytes) -> Reply:
    """Returns recent denials and authentication failures, newest first, or clears the log."""
    if len(option) > 1:
        subcommand_error(ctx)
    log = ctx.node.enforcer.log
    if option and option[0].upper() == b"RESET":
        log.clear()
        return OK
    count = max(0, integer(option[0])) if option else _LOG_COUNT
    return [_log_entry(ctx, entry) for entry in islice(log.entries, min(count, len(log.entries)))]


def _log_entry(ctx: Context, entry: AclLogEntry) -> dict[bytes, Reply]:
    return {
        b"count": entry.count,
        b"reason": entry.reason.encode(),
        b"context": entry.context.encode(),
        b"object": entry.object,
        b"username": entry.user,
        b"age-seconds": (ctx.monotonic_ms - entry.monotonic_ms) / 1000,
        b"client-info": entry.client,
        b"entry-id": entry.number,
        b"timestamp-created": entry.created_ms,
        b"timestamp-last-updated": entry.updated_ms,
    }


# The ACL file


@command(
    "ACL LOAD",
    arity=2,
    flags="admin noscript loading stale",
    since="6.0.0",
    complexity="O(N) for N users, plus a check of the connected clients.",
)
def acl_load(ctx: NodeContext) -> Reply:
    """Reloads the users from the ACL file. If the file has an error, nothing is changed."""
    try:
        ctx.node.enforcer.load()
    except AclError as error:
        raise _error(error) from error
    return OK


@command(
    "ACL SAVE",
    arity=2,
    flags="admin noscript loading stale",
    tips="request_policy:all_nodes response_policy:all_succeeded",
    since="6.0.0",
    complexity="O(N) for N users, after sorting them by name.",
)
def acl_save(ctx: NodeContext) -> Reply:
    """Writes the users to the ACL file."""
    try:
        ctx.node.enforcer.save()
    except AclError as error:
        raise _error(error) from error
    return OK


@command(
    "ACL GENPASS",
    arity=-2,
    flags="noscript loading stale",
    since="6.0.0",
    complexity="O(1)",
    usage="[bits]",
)
def acl_genpass(ctx: Context, *bits: bytes) -> Reply:
    """Generates a random hexadecimal password of the given number of bits (default 256)."""
    if len(bits) > 1:
        subcommand_error(ctx)
    count = integer(bits[0]) if bits else _PASSWORD_BITS
    if not 0 < count <= _PASSWORD_BITS_MAX:
        raise Error(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a "
            f"positive number up to {_PASSWORD_BITS_MAX}"
        )
    digits = (count + 3) // 4
    return ctx.engine.random_bytes((digits + 1) // 2).hex()[:digits].encode()


@command("ACL HELP", arity=2, flags="loading stale", since="6.0.0", complexity="O(1)")
def acl_help(ctx: Context) -> Reply:
    """Describes the subcommands."""
    return help_reply(ctx, "ACL")

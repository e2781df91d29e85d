"""The filters of CLIENT LIST and CLIENT KILL. A client must match all that are given.

Redis has ID, TYPE, ADDR, LADDR, USER, MAXAGE and SKIPME, most of them only for CLIENT KILL. As in
Valkey, both commands take all of them here, and also NAME, LIB-NAME, LIB-VER, IP, DB, IDLE, FLAGS
and CAPA. ID takes several IDs. A filter on anything but a time can be negated, as in NOT-TYPE.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import filterfalse
from typing import Final

from pyredis.commands.args import INT64_MAX, canonical_integer, integer, integer_in, syntax_error
from pyredis.config.kinds import decode
from pyredis.engine.sessions.description import flags
from pyredis.engine.sessions.session import Session
from pyredis.node.context import NodeContext
from pyredis.protocol.resp import Error

Test = Callable[[Session], bool]

_KINDS: Final = {
    b"normal": "normal",
    b"slave": "replica",
    b"replica": "replica",
    b"pubsub": "pubsub",
    b"master": "master",
    b"primary": "master",
}
"""The values of ``Session.kind`` by the argument of TYPE."""

_TEXTS: Final[dict[bytes, Callable[[Session], str]]] = {
    b"ADDR": lambda session: session.address.peer,
    b"LADDR": lambda session: session.address.local,
    b"IP": lambda session: session.address.peer.rpartition(":")[0].strip("[]"),
    b"NAME": lambda session: decode(session.name),
    b"LIB-NAME": lambda session: decode(session.lib_name),
    b"LIB-VER": lambda session: decode(session.lib_ver),
}
"""The filters that compare a text. They accept any value, unlike the others in ``_test``."""

_NEGATABLE: Final = (*_TEXTS, b"ID", b"TYPE", b"USER", b"DB", b"FLAGS", b"CAPA")
_NAMES: Final = frozenset(
    (*_NEGATABLE, *[b"NOT-" + name for name in _NEGATABLE], b"MAXAGE", b"IDLE", b"SKIPME")
)
_INVALID_ID: Final = "ERR client-id should be greater than 0"
_FLAGS: Final = frozenset("OSMPxbtRBdcuAUreTIiEN")


@dataclass(slots=True, eq=False, repr=False)
class _Filters:
    """The filters of one request."""

    skips_me: bool
    ids: set[int] | None = None  # The filter ID names these clients, so they need no search.
    tests: dict[bytes, Test] = field(default_factory=dict)  # by the filter's name, such as NOT-DB


def has_filter(args: Sequence[bytes]) -> bool:
    """Return whether any argument is the name of a filter."""
    return not _NAMES.isdisjoint(map(bytes.upper, args))


def matching(ctx: NodeContext, args: Sequence[bytes], *, skips_me: bool) -> list[Session]:
    """Return the sessions that match all filters. If a filter is repeated, the last one counts.

    ``skips_me`` is the default of SKIPME. Raises Error for an invalid filter.
    """
    filters = _parse(ctx, args, skips_me=skips_me)
    sessions = ctx.engine.sessions
    if filters.ids is None:
        found = list(sessions.values())
    else:
        found = [sessions[number] for number in sorted(filters.ids) if number in sessions]
    for word, test in filters.tests.items():
        found = list(filterfalse(test, found) if word.startswith(b"NOT-") else filter(test, found))
    if filters.skips_me and ctx.session in found:
        found.remove(ctx.session)
    return found


def _parse(ctx: NodeContext, args: Sequence[bytes], *, skips_me: bool) -> _Filters:
    """Parse filters, each of which is a name and a value. Raises Error."""
    filters = _Filters(skips_me)
    at = 0
    while at < len(args):
        word = args[at].upper()
        end = at + 2
        if word not in _NAMES or end > len(args):
            syntax_error()
        name = word.removeprefix(b"NOT-")
        if name == b"ID":
            while end < len(args) and canonical_integer(args[end]) is not None:
                end += 1
            ids = {integer_in(arg, 1, INT64_MAX, _INVALID_ID) for arg in args[at + 1 : end]}
            if word == name:
                filters.ids = ids
            else:
                filters.tests[word] = _has_id(ids)
        elif name == b"SKIPME":
            if args[at + 1].upper() not in (b"YES", b"NO"):
                syntax_error()
            filters.skips_me = args[at + 1].upper() == b"YES"
        else:
            filters.tests[word] = _test(ctx, name, args[at + 1])
        at = end
    return filters


def _has_id(ids: set[int]) -> Test:
    return lambda session: session.id in ids


def _test(ctx: NodeContext, name: bytes, value: bytes) -> Test:
    """Return the test for a filter with one value. Raises Error if the value is invalid."""
    text = decode(value)
    if name in _TEXTS:
        return lambda session: _TEXTS[name](session) == text
    if name == b"TYPE":
        kind = _KINDS.get(value.lower())
        if kind is None:
            raise Error(f"ERR Unknown client type '{text}'")
        return lambda session: session.kind == kind
    if name == b"USER":
        if value not in ctx.node.acl.users:
            raise Error(f"ERR No such user '{text}'")
        return lambda session: session.user == value
    if name == b"DB":
        index = integer(value, "ERR DB is not an integer or out of range")
        if not 0 <= index < ctx.config.databases:
            raise Error(f"ERR DB number should be between 0 and {ctx.config.databases - 1}")
        return lambda session: session.db.index == index
    if name == b"FLAGS":
        letters = set(text)
        if not letters <= _FLAGS:
            raise Error(f"ERR Unknown flags found in the provided filter: {text}")
        return lambda session: letters.issubset(flags(session))
    if name == b"CAPA":
        if set(text) != {"r"}:
            raise Error(f"ERR Unknown capa found in the provided filter: {text}")
        return lambda session: session.follows_redirects
    return _is_older(ctx, name.decode().lower(), value)


def _is_older(ctx: NodeContext, name: str, value: bytes) -> Test:
    """Return the test for MAXAGE or IDLE, both of which give a minimum in seconds."""
    seconds = integer(value, f"ERR {name} is not an integer or out of range")
    if seconds <= 0:
        raise Error(f"ERR {name} should be greater than 0")
    latest_ms = ctx.monotonic_ms - 1000 * seconds
    return lambda session: (session.last_ms if name == "idle" else session.created_ms) <= latest_ms

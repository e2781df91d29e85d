"""The JSON commands that only read."""

from collections.abc import Callable, Sequence
from typing import Any, Final

from pyredis.commands.args import INT64_MAX, integer
from pyredis.engine.context import Context
from pyredis.modules.family import FamilyCommands, arity_error
from pyredis.modules.json.budget import Budget
from pyredis.modules.json.document import Document, Location
from pyredis.modules.json.editing import NO_KEY
from pyredis.modules.json.paths import Path, parse_path
from pyredis.modules.json.text import Json, Layout, name_size, parse, serialize, size_of
from pyredis.protocol.resp import Error, Reply, Simple
from pyredis.protocol.specs.registry import first, span

command = FamilyCommands("json", since="1.0.0")

_ROOT: Final = b"."
_LAYOUT_BYTES_PER_STEP: Final = 256
_TYPE_NAMES: Final = {
    type(None): "null",
    bool: "boolean",
    int: "integer",
    float: "number",
    str: "string",
    list: "array",
    dict: "object",
}
PER_MATCH: Final = "O(1) for each match, plus O(N) for a query on a document of size N"
BY_SIZE: Final = "O(M) for values of size M, plus O(N) for a query on a document of size N"
_OPEN_OBJECT: Final = Simple(b"{")
_OPEN_ARRAY: Final = Simple(b"[")
_TRUE: Final = Simple(b"true")
_FALSE: Final = Simple(b"false")


def optional_path(name: str, rest: Sequence[bytes]) -> Path:
    """Parse the last argument of the command ``name``, which defaults to the root.

    Raises Error for an invalid path, or if further arguments follow.
    """
    if len(rest) > 1:
        raise arity_error(name)
    return parse_path(rest[0] if rest else _ROOT)


def wrong_type(kind: type, value: Json) -> Error:
    """Return the error for a value that should be of the Python type ``kind``."""
    expected = _TYPE_NAMES[kind]
    found = _TYPE_NAMES[type(value)]
    return Error(f"WRONGTYPE wrong type of path value - expected {expected} but found {found}")


def _selected(document: Document, path: Path, budget: Budget, *, is_legacy: bool) -> list[Location]:
    nodes = path.select(document, budget)
    if is_legacy and not nodes:
        raise path.missing()
    return nodes[:1] if is_legacy else nodes


def _values(nodes: list[Location], budget: Budget, *, is_legacy: bool) -> Json:
    values = [budget.read(node.value) for node in nodes]
    return values[0] if is_legacy else values


def _text(nodes: list[Location], budget: Budget, *, is_legacy: bool) -> bytes:
    return serialize(_values(nodes, budget, is_legacy=is_legacy))


def _laid_out(value: Json, layout: Layout, budget: Budget) -> bytes:
    pieces: list[bytes] = []

    def output(piece: bytes) -> None:
        budget.spend(len(piece) / _LAYOUT_BYTES_PER_STEP)  # an indentation can be of any length
        pieces.append(piece)

    layout.write(value, output)
    return b"".join(pieces)


def expanded(value: Json) -> Reply:
    """Return a value in the types of RESP3. Its integers have a sign and 64 bits."""
    if type(value) is dict:
        return {name.encode(): expanded(child) for name, child in value.items()}
    if type(value) is list:
        return list(map(expanded, value))
    if type(value) is str:
        return value.encode()
    return float(value) if type(value) is int and value > INT64_MAX else value


def _expanded_once(value: Json) -> Reply:
    return serialize(value) if type(value) in (str, list, dict) else expanded(value)


def reply_format(ctx: Context, name: bytes, plain: bytes) -> Callable[[Json], Reply] | None:
    """Return the conversion of a match for the option FORMAT; None for the default, ``plain``.

    Raises Error for an unknown format, and in RESP2.
    """
    if not ctx.resp3:
        raise Error("ERR FORMAT argument is not supported on RESP2")
    formats = {plain: None, b"EXPAND1": _expanded_once, b"EXPAND": expanded}
    if name.upper() not in formats:
        raise Error("ERR wrong reply format")
    return formats[name.upper()]


@command.read(
    "JSON.GET",
    -2,
    "key [INDENT indent] [NEWLINE newline] [SPACE space] "
    "[FORMAT format=<STRING | EXPAND1 | EXPAND>] [path [path ...]]",
    BY_SIZE,
)
def json_get(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Returns the values at one or more paths as JSON text."""
    if len(words) < 2 and (not words or words[0] in (b"$", _ROOT)):  # most requests
        document = ctx.db.read_as(key, Document)
        if document is None:
            return None
        return b"[%b]" % serialize(document.root) if b"$" in words else serialize(document.root)
    options: dict[str, bytes] = {}
    paths: list[tuple[bytes, Path]] = []
    left = iter(words)
    for word in left:
        if word.upper() in (b"INDENT", b"NEWLINE", b"SPACE", b"FORMAT"):
            if (value := next(left, None)) is None:
                raise arity_error("JSON.GET")
            options[word.decode().lower()] = value
        elif word.upper() != b"NOESCAPE":  # obsolete: text is never escaped
            paths.append((word, parse_path(word)))
    convert = reply_format(ctx, options.pop("format"), b"STRING") if "format" in options else None
    document = ctx.db.read_as(key, Document)
    if document is None:
        return None
    budget = Budget()
    paths = paths or [(_ROOT, parse_path(_ROOT))]
    if convert is not None:  # a list of matches for each path, also for a legacy path
        matches = (
            _values(path.select(document, budget), budget, is_legacy=False) for _, path in paths
        )
        return [list(map(convert, values)) for values in matches]
    is_legacy = all(path.is_legacy for _, path in paths)
    found = {
        word.decode(): _selected(document, path, budget, is_legacy=is_legacy)
        for word, path in paths
    }
    if any(options.values()):
        values = {
            word: _values(nodes, budget, is_legacy=is_legacy) for word, nodes in found.items()
        }
        whole = values if len(paths) > 1 else values.popitem()[1]
        return _laid_out(whole, Layout(**options), budget)
    if len(paths) == 1:
        return _text(found.popitem()[1], budget, is_legacy=is_legacy)
    members = (
        serialize(word) + b":" + _text(found[word], budget, is_legacy=is_legacy) for word in found
    )
    return b"{%b}" % b",".join(members)


@command.read("JSON.MGET", -3, "key [key ...] path", BY_SIZE, keys=span("RO access", last=-2))
def json_mget(ctx: Context, *words: bytes) -> Reply:
    """Returns the values at a path in several documents; null for a key without a document."""
    path = parse_path(words[-1])
    budget = Budget()
    replies: list[bytes | None] = []
    for key in words[:-1]:
        document = ctx.db.read(key)
        if type(document) is not Document:
            replies.append(None)
        elif not path.is_legacy:
            replies.append(_text(path.select(document, budget), budget, is_legacy=False))
        else:
            nodes = path.select(document, budget)
            replies.append(_text(nodes[:1], budget, is_legacy=True) if nodes else None)
    return replies


@command.read("JSON.TYPE", -2, "key [path]", PER_MATCH)
def json_type(ctx: Context, key: bytes, *rest: bytes) -> Reply:
    """Returns the types of the values at a path."""
    path = optional_path("JSON.TYPE", rest)
    document = ctx.db.read_as(key, Document)
    reply: Any = None
    if document is not None:
        reply = [_TYPE_NAMES[type(node.value)].encode() for node in path.select(document, Budget())]
        if path.is_legacy:
            reply = reply[0] if reply else None
    return [reply] if ctx.resp3 else reply


def _as_resp(value: Json) -> Reply:
    if type(value) is dict:
        pairs = ((name.encode(), _as_resp(child)) for name, child in value.items())
        return [_OPEN_OBJECT, *(part for pair in pairs for part in pair)]
    if type(value) is list:
        return [_OPEN_ARRAY, *map(_as_resp, value)]
    if type(value) is bool:
        return _TRUE if value else _FALSE
    if type(value) is int and value > INT64_MAX:
        return float(value)
    return value.encode() if type(value) is str else value


def _convert(document: Document, path: Path, convert: Callable[[Json], Reply]) -> Reply:
    """Reply with a function of each match, which takes time in proportion to its size."""
    budget = Budget()
    values = _values(
        _selected(document, path, budget, is_legacy=path.is_legacy),
        budget,
        is_legacy=path.is_legacy,
    )
    return convert(values) if path.is_legacy else list(map(convert, values))


@command.read("JSON.RESP", -2, "key [path]", BY_SIZE)
def json_resp(ctx: Context, key: bytes, *rest: bytes) -> Reply:
    """Returns the values at a path as nested RESP arrays."""
    path = optional_path("JSON.RESP", rest)
    document = ctx.db.read_as(key, Document)
    return None if document is None else _convert(document, path, _as_resp)


@command.read(
    "JSON.DEBUG",
    -2,
    "subcommand=<MEMORY key | HELP> [path]",
    BY_SIZE,
    flags="no_mandatory_keys",
    keys=first("RO", at=2),
)
def json_debug(ctx: Context, subcommand: bytes, *rest: bytes) -> Reply:
    """Returns the estimated memory of the values at a path, in bytes."""
    if subcommand.upper() == b"HELP":
        return [
            b"MEMORY <key> [path] - estimates the memory of the values at a path",
            b"HELP - lists the subcommands",
        ]
    if subcommand.upper() != b"MEMORY":
        raise Error("ERR unknown subcommand - try `JSON.DEBUG HELP`")
    if not rest:
        raise arity_error("JSON.DEBUG")
    path = optional_path("JSON.DEBUG", rest[1:])
    document = ctx.db.read_as(rest[0], Document)
    if document is None:
        return 0 if path.is_legacy else []
    return _convert(document, path, size_of)


def _inspect(
    ctx: Context, key: bytes, path: Path, kind: type, result: Callable[[Any, Budget], Reply]
) -> Reply:
    """Reply with a function of each match of the Python type ``kind``."""
    document = ctx.db.read_as(key, Document)
    budget = Budget()
    if document is None:
        if path.is_legacy:
            return None
        raise Error(NO_KEY)
    values = [node.value for node in path.select(document, budget)]
    if not path.is_legacy:
        return [result(value, budget) if type(value) is kind else None for value in values]
    if not values:
        if kind is dict:  # Redis is lenient only in the commands for objects
            return None
        raise path.missing()
    if type(values[0]) is not kind:
        raise wrong_type(kind, values[0])
    return result(values[0], budget)


def _length(value: Any, budget: Budget) -> int:
    if type(value) is str and not value.isascii():
        return len(budget.read(value).encode())
    return len(value)


@command.read("JSON.STRLEN", -2, "key [path]", PER_MATCH)
def json_strlen(ctx: Context, key: bytes, *rest: bytes) -> Reply:
    """Returns the lengths of the strings at a path, in bytes."""
    return _inspect(ctx, key, optional_path("JSON.STRLEN", rest), str, _length)


@command.read("JSON.ARRLEN", -2, "key [path]", PER_MATCH)
def json_arrlen(ctx: Context, key: bytes, *rest: bytes) -> Reply:
    """Returns the lengths of the arrays at a path."""
    return _inspect(ctx, key, optional_path("JSON.ARRLEN", rest), list, _length)


@command.read("JSON.OBJLEN", -2, "key [path]", PER_MATCH)
def json_objlen(ctx: Context, key: bytes, *rest: bytes) -> Reply:
    """Returns the number of members of the objects at a path."""
    return _inspect(ctx, key, optional_path("JSON.OBJLEN", rest), dict, _length)


@command.read("JSON.OBJKEYS", -2, "key [path]", BY_SIZE)
def json_objkeys(ctx: Context, key: bytes, *rest: bytes) -> Reply:
    """Returns the member names of the objects at a path."""

    def names(value: dict[str, Json], budget: Budget) -> Reply:
        budget.spend_bytes(sum(map(name_size, value)))
        return [name.encode() for name in value]

    return _inspect(ctx, key, optional_path("JSON.OBJKEYS", rest), dict, names)


def _is_same(one: Json, other: Json) -> bool:
    """Compare two values, for which 1, 1.0 and true all differ."""
    if type(one) is not type(other) or one != other:
        return False
    if type(one) is dict:
        return all(_is_same(value, other[name]) for name, value in one.items())
    return type(one) is not list or all(map(_is_same, one, other))


@command.read("JSON.ARRINDEX", -4, "key path value [range=<start [stop]>]", BY_SIZE)
def json_arrindex(ctx: Context, key: bytes, where: bytes, text: bytes, *bounds: bytes) -> Reply:
    """Returns the first index of a value in the arrays at a path, or -1."""
    if len(bounds) > 2:
        raise arity_error("JSON.ARRINDEX")
    path = parse_path(where)
    wanted = parse(text).value
    start = integer(bounds[0]) if bounds else 0
    stop = integer(bounds[1]) if len(bounds) == 2 else 0

    def index(array: list[Json], budget: Budget) -> int:
        budget.read(array)
        # Indexes beyond the ends are moved to them, and a ``stop`` of 0 means the end.
        for at in range(len(array))[min(start, len(array) - 1) : stop or None]:
            if _is_same(array[at], wanted):
                return at
        return -1

    if ctx.db.peek(key) is None:
        raise path.missing() if path.is_legacy else Error(NO_KEY)
    return _inspect(ctx, key, path, list, index)

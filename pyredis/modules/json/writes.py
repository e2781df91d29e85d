"""The JSON commands that change a document. ``editing.py`` has their common steps."""

import math
import operator
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from pyredis.commands.args import INT64_MAX, INT64_MIN, integer, syntax_error
from pyredis.engine.context import Context
from pyredis.modules.family import FamilyCommands, arity_error
from pyredis.modules.json.budget import Budget
from pyredis.modules.json.document import Document, Location
from pyredis.modules.json.editing import Edit
from pyredis.modules.json.paths import Path, parse_path
from pyredis.modules.json.reads import (
    BY_SIZE,
    PER_MATCH,
    expanded,
    optional_path,
    reply_format,
    wrong_type,
)
from pyredis.modules.json.text import (
    FLOAT_TYPES,
    VALUE_BYTES,
    Json,
    Parsed,
    clone,
    parse,
    serialize,
    size_of,
    with_float_arrays,
)
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import first, span

command = FamilyCommands("json", since="1.0.0")

Operation = Callable[[float, float], float]

_NOT_AT_ROOT: Final = "ERR new objects must be created at the root"
_OVERFLOW: Final = "ERR numeric overflow"
_EMPTY: Final[dict[type, Callable[[], Json]]] = {list: list, dict: dict, int: int, float: int}


# Setting and deleting values


def _store(ctx: Context, key: bytes, document: Document, event: str) -> None:
    ctx.require_memory_for(key, document)
    ctx.db.put(key, document)
    ctx.db.changed(key, event)


def _set_options(words: Sequence[bytes]) -> tuple[bytes, str]:
    """Return the condition (NX or XX) and the type for arrays of numbers; each may be empty."""
    condition = b""
    float_type = ""
    left = map(bytes.upper, words)
    for word in left:
        if word in (b"NX", b"XX") and not condition:
            condition = word
        elif word == b"FPHA" and not float_type:
            if (name := next(left, None)) is None:
                raise arity_error("JSON.SET")
            if name not in FLOAT_TYPES:
                raise Error("ERR invalid FPHA type")
            float_type = FLOAT_TYPES[name]
        else:
            syntax_error()
    return condition, float_type


@command.write(
    "JSON.SET",
    -4,
    "key path value [condition=<NX | XX>] [FPHA fpha=<FP16 | BF16 | FP32 | FP64>]",
    BY_SIZE,
)
def json_set(ctx: Context, key: bytes, where: bytes, text: bytes, *options: bytes) -> Reply:
    """Replaces the values at a path, adds a member to an object, or creates a document."""
    condition, float_type = _set_options(options) if options else (b"", "")
    path = parse_path(where)
    parsed = parse(text)
    if float_type:
        try:
            parsed = Parsed(with_float_arrays(parsed.value, float_type), parsed.size)
        except OverflowError:
            problem = f"value out of range for {float_type} at line 1 column {len(text)}"
            raise Error(f"ERR {problem}") from None
        text = serialize(parsed.value)
    document = ctx.db.write_as(key, Document)
    if document is None and condition == b"XX":
        return None
    if path.is_root:
        if document is not None and condition == b"NX":
            return None
        _store(ctx, key, Document(*parsed), "json.set")
        return OK
    if document is None:
        raise Error(_NOT_AT_ROOT)
    edit = Edit(ctx, key, document, path, Budget())
    if edit.matches and condition == b"NX":
        return None
    if condition != b"XX":
        edit.allow_new_member()
    edit.drop_nested()
    edit.check_growth(parsed, replaces=True)
    edit.apply(b"JSON.SET", [text], lambda node: document.put(node, clone(parsed.value)))
    return OK if edit.targets else None


@command.write(
    "JSON.MSET",
    -4,
    "key path value [key path value ...]",
    BY_SIZE,
    keys=span("RW update", step=3),
    since="2.6.0",
)
def json_mset(ctx: Context, *words: bytes) -> Reply:
    """Sets values in one or more documents, in order; after an error nothing is changed."""
    if len(words) % 3:
        raise arity_error("JSON.MSET")
    budget = Budget()
    documents: dict[bytes, Document | None] = {}
    edits: list[tuple[Edit, bytes]] = []
    undo: list[Callable[[], None]] = []
    try:
        for key, where, text in zip(words[::3], words[1::3], words[2::3], strict=True):
            path = parse_path(where)
            parsed = parse(text)
            budget.allow_bytes(parsed.size)  # a later path may search this value
            document = documents.get(key) or ctx.db.write_as(key, Document)
            if document is None and not path.is_root:
                raise Error(_NOT_AT_ROOT)
            documents[key] = document = document or Document(None, VALUE_BYTES)
            edit = Edit(ctx, key, document, path, budget)
            edit.allow_new_member()
            if not edit.targets:
                raise path.missing()
            edit.drop_nested()
            edit.check_growth(parsed, replaces=True)
            for node in edit.ordered_targets([text]):
                is_new = not edit.matches
                put_back = partial(document.put, node, node.value)
                undo.append(partial(document.remove, node) if is_new else put_back)
                document.put(node, clone(parsed.value))
            edits.append((edit, text))
    except Error:
        for step in reversed(undo):
            step()
        raise
    for key, document in documents.items():
        if key not in ctx.db.data:
            ctx.db.put(key, document)
    for edit, text in edits:
        edit.publish(b"JSON.MSET", [text])
    return OK


@command.write("JSON.MERGE", 4, "key path value", BY_SIZE, since="2.6.0")
def json_merge(ctx: Context, key: bytes, where: bytes, text: bytes) -> Reply:
    """Merges a value into the values at a path, as a JSON Merge Patch."""
    path = parse_path(where)
    parsed = parse(text)
    document = ctx.db.write_as(key, Document)
    if document is None:
        if not path.is_root:
            raise Error(_NOT_AT_ROOT)
        _store(ctx, key, Document(*parsed), "json.merge")
        return OK
    edit = Edit(ctx, key, document, path, Budget())
    if parsed.value is not None:
        edit.allow_new_member()
    edit.check_growth(parsed)

    def merge(node: Location) -> None:
        if parsed.value is None and isinstance(node.key, str):
            document.remove(node)
        elif edit.matches:
            document.merge(node, parsed.value)
        else:
            document.put(node, parsed.value)

    edit.apply(b"JSON.MERGE", [text], merge)
    return OK if edit.targets or parsed.value is None else None


@command.write("JSON.DEL", -2, "key [path]", BY_SIZE, flags="", keys=first("RW delete"))
@command.write("JSON.FORGET", -2, "key [path]", BY_SIZE, flags="", keys=first("RW delete"))
def json_del(ctx: Context, key: bytes, *rest: bytes) -> Reply:
    """Deletes the values at a path, and the key if nothing is left; returns their number."""
    path = optional_path("JSON.DEL", rest)
    document = ctx.db.write_as(key, Document)
    if document is None:
        return 0
    if path.is_root:
        ctx.db.remove(key)
        ctx.db.changed(key, "json.del")
        return 1
    edit = Edit(ctx, key, document, path, Budget())
    edit.drop_nested()
    arrays = [node.parent for node in edit.targets if node.parent and isinstance(node.key, int)]
    removed = Counter(id(array.value) for array in arrays)
    # Each removal may move all elements that stay.
    edit.budget.spend(sum(len(array.value) - removed[id(array.value)] for array in arrays) // 4096)
    edit.apply(b"JSON.DEL", [], document.remove)
    if edit.targets and not document.root:
        ctx.db.remove(key)
    return len(edit.targets)


@command.write("JSON.CLEAR", -2, "key [path]", BY_SIZE, flags="", since="2.0.0")
def json_clear(ctx: Context, key: bytes, *rest: bytes) -> Reply:
    """Empties the containers and zeroes the numbers at a path; returns how many changed."""
    edit = Edit.of(ctx, key, optional_path("JSON.CLEAR", rest))
    edit.targets = [node for node in edit.targets if type(node.value) in _EMPTY and node.value]
    edit.drop_nested()
    edit.apply(b"JSON.CLEAR", [], lambda node: edit.document.put(node, _EMPTY[type(node.value)]()))
    return len(edit.targets)


# Booleans, numbers and strings


@command.write("JSON.TOGGLE", 3, "key path", PER_MATCH, flags="", since="2.0.0")
def json_toggle(ctx: Context, key: bytes, where: bytes) -> Reply:
    """Negates the booleans at a path, and returns their new values."""
    edit = Edit.of(ctx, key, parse_path(where))
    edit.restrict([bool], "or not a bool")

    def toggle(node: Location) -> Reply:
        edit.document.put(node, not node.value)
        return serialize(node.value) if edit.path.is_legacy else int(node.value)

    return edit.reply(edit.apply(b"JSON.TOGGLE", [], toggle))


def _power(base: float, exponent: float) -> float:
    if type(base) is not int or type(exponent) is not int:
        return math.pow(base, exponent)
    if not 0 <= exponent < (1 << 32 if abs(base) <= 1 else 64):
        raise Error(_OVERFLOW)
    return int(base**exponent)


def _computed(operation: Operation, node: Location, operand: float) -> float:
    """Return an integer if both numbers are integers, otherwise a float."""
    value = node.value
    # Redis stores an array with such an element as unsigned numbers, and computes in that type.
    is_unsigned = isinstance(node.key, int) and node.parent is not None and value > INT64_MAX
    low, high = (0, (1 << 64) - 1) if is_unsigned else (INT64_MIN, INT64_MAX)
    try:
        result = operation(value, operand)
    except OverflowError, ValueError:
        result = math.nan
    if type(result) is int and not low <= result <= high:
        raise Error(_OVERFLOW)
    if not math.isfinite(result):
        raise Error("ERR result is not a number")
    return result


def _arithmetic(
    ctx: Context, name: bytes, operation: Operation, key: bytes, where: bytes, text: bytes
) -> Reply:
    """Reply with the new numbers: as JSON text in RESP2, as an array in RESP3."""
    path = parse_path(where)
    operand = parse(text).value
    if type(operand) not in (int, float):
        raise Error("ERR bad input number")
    # In RESP3 a legacy path gets the reply of a JSONPath.
    edit = Edit.of(ctx, key, path._replace(is_legacy=False) if ctx.resp3 else path)
    edit.restrict([int, float], "or does not contains a number")
    numbers = {node: _computed(operation, node, operand) for node in edit.targets}
    edit.apply(name, [text], lambda node: edit.document.put(node, numbers[node]))
    results = [numbers.get(node) for node in edit.matches]
    return list(map(expanded, results)) if ctx.resp3 else serialize(edit.reply(results))


@command.write("JSON.NUMINCRBY", 4, "key path value:double", PER_MATCH, flags="")
def json_numincrby(ctx: Context, key: bytes, where: bytes, text: bytes) -> Reply:
    """Adds to the numbers at a path, and returns the results."""
    return _arithmetic(ctx, b"JSON.NUMINCRBY", operator.add, key, where, text)


@command.write("JSON.NUMMULTBY", 4, "key path value:double", PER_MATCH, flags="")
def json_nummultby(ctx: Context, key: bytes, where: bytes, text: bytes) -> Reply:
    """Multiplies the numbers at a path, and returns the results."""
    return _arithmetic(ctx, b"JSON.NUMMULTBY", operator.mul, key, where, text)


@command.write("JSON.NUMPOWBY", 4, "key path value:double", PER_MATCH, flags="")
def json_numpowby(ctx: Context, key: bytes, where: bytes, text: bytes) -> Reply:
    """Raises the numbers at a path to a power, and returns the results."""
    return _arithmetic(ctx, b"JSON.NUMPOWBY", _power, key, where, text)


@command.write("JSON.STRAPPEND", -3, "key [path] value", BY_SIZE)
def json_strappend(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Appends a JSON string to the strings at a path; returns their new lengths in bytes."""
    path = optional_path("JSON.STRAPPEND", words[:-1])
    suffix = parse(words[-1]).value
    edit = Edit.of(ctx, key, path)
    edit.restrict([str], "or not a string")
    if type(suffix) is not str:
        raise wrong_type(str, suffix)
    edit.pay_for_copies(len(suffix))

    def append(node: Location) -> int:
        edit.document.put(node, node.value + suffix)
        return len(node.value.encode())

    return edit.reply(edit.apply(b"JSON.STRAPPEND", words[-1:], append))


# Arrays


def _arrays(ctx: Context, key: bytes, path: Path) -> Edit:
    edit = Edit.of(ctx, key, path)
    edit.restrict([list], "or not an array")
    return edit


def _elements(texts: Sequence[bytes]) -> Parsed:
    """Parse the arguments, and return them as one array."""
    values = []
    size = size_of([])
    for text in texts:
        parsed = parse(text)
        values.append(parsed.value)
        size += parsed.size
    return Parsed(values, size)


@command.write("JSON.ARRAPPEND", -4, "key path value [value ...]", BY_SIZE)
def json_arrappend(ctx: Context, key: bytes, where: bytes, *texts: bytes) -> Reply:
    """Appends values to the arrays at a path, and returns their new lengths."""
    added = _elements(texts)
    edit = _arrays(ctx, key, parse_path(where))
    edit.check_growth(added)

    def append(node: Location) -> int:
        edit.document.splice(node.value, len(node.value), len(node.value), clone(added.value))
        return len(node.value)

    return edit.reply(edit.apply(b"JSON.ARRAPPEND", texts, append))


@command.write("JSON.ARRINSERT", -5, "key path index value [value ...]", BY_SIZE)
def json_arrinsert(ctx: Context, key: bytes, where: bytes, position: bytes, *texts: bytes) -> Reply:
    """Inserts values before an index of the arrays at a path; returns their new lengths."""
    index = integer(position)
    added = _elements(texts)
    edit = _arrays(ctx, key, parse_path(where))
    if any(abs(index) > len(node.value) for node in edit.targets):
        raise Error("ERR index out of bounds")
    edit.check_growth(added)

    def insert(node: Location) -> int:
        edit.document.splice(node.value, index, index, clone(added.value))
        return len(node.value)

    return edit.reply(edit.apply(b"JSON.ARRINSERT", [position, *texts], insert))


@command.write(
    "JSON.ARRPOP",
    -2,
    "key [FORMAT format=<STRINGS | EXPAND1 | EXPAND>] [position=<path [index]>]",
    BY_SIZE,
    flags="",
)
def json_arrpop(ctx: Context, key: bytes, *rest: bytes) -> Reply:
    """Removes an element, by default the last, of the arrays at a path; returns it as JSON text."""
    convert: Callable[[Json], Reply] = serialize
    if len(rest) > 1 and rest[0].upper() == b"FORMAT":
        convert = reply_format(ctx, rest[1], b"STRINGS") or serialize
        rest = rest[2:]
    if len(rest) > 2:
        raise arity_error("JSON.ARRPOP")
    index = integer(rest[1]) if len(rest) == 2 else -1
    path = optional_path("JSON.ARRPOP", rest[:1])
    edit = _arrays(ctx, key, path if convert is serialize else path._replace(is_legacy=False))
    arrays = edit.targets

    def pop(node: Location) -> Reply:
        length = len(node.value)
        at = max(0, length + index) if index < 0 else min(index, length - 1)
        element = convert(node.value[at])
        edit.document.splice(node.value, at, at + 1, [])
        return element

    edit.targets = [node for node in arrays if node.value]
    results = edit.apply(b"JSON.ARRPOP", [b"%d" % index], pop)
    edit.targets = arrays  # an empty array counts for the reply, with null
    return edit.reply(results)


@command.write("JSON.ARRTRIM", 5, "key path start stop", BY_SIZE, flags="")
def json_arrtrim(ctx: Context, key: bytes, where: bytes, *bounds: bytes) -> Reply:
    """Keeps an inclusive range of the arrays at a path, and returns their new lengths."""
    start, stop = map(integer, bounds)
    edit = _arrays(ctx, key, parse_path(where))

    def trim(node: Location) -> int:
        array = node.value
        begin = max(0, len(array) + start) if start < 0 else start
        end = (max(0, len(array) + stop) if stop < 0 else stop) + 1
        edit.document.splice(array, min(end, len(array)), len(array), [])
        edit.document.splice(array, 0, begin, [])
        return len(array)

    return edit.reply(edit.apply(b"JSON.ARRTRIM", bounds, trim))

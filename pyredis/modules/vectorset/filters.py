"""The FILTER expressions of VSIM, such as ``.year >= 1980 and .genre in ["drama", "crime"]``.

An expression is translated to postfix order with Dijkstra's shunting-yard algorithm, and runs on a
stack, so its depth needs no limit. Values are converted loosely, as in JavaScript. An element does
not match if its attributes are not a JSON object, or lack a field that the expression names.
"""

import json
import math
import operator
import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final, NamedTuple, NoReturn

from pyredis.modules.vectorset.graph import GraphNode
from pyredis.protocol.doubles import parse_range_double
from pyredis.protocol.resp import Error

# A step is one token for one element, with up to _STEP_BYTES of attributes or of a string.
_STEP_BYTES: Final = 2048
_BASE_STEPS: Final = 300_000
_STEPS_PER_ELEMENT: Final = 256
_NUMBER_CHARS_MAX: Final = 255

_NUMBER: Final = r"-?[0-9][0-9.eE]*+"
_STRING: Final = r""""(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'"""
_SCALAR: Final = re.compile(rf"{_NUMBER}|{_STRING}", re.DOTALL)
_TOKEN: Final = re.compile(
    rf"""(?P<scalar>{_SCALAR.pattern})|(?P<null>null)|\.(?P<field>[\w-]+)"""
    rf"""|\[\s*+(?P<list>(?:(?:{_SCALAR.pattern})\s*+(?:,\s*+|(?=\])))*)\]"""
    r"""|\*\*|[<>=!]=|&&|\|\||and|or|not|in|[-+*/%<>!()]""",
    re.DOTALL | re.ASCII,
)
_SPACE: Final = re.compile(r"\s*", re.ASCII)
_DECODER: Final = json.JSONDecoder(parse_int=float, strict=False)


class _List:
    """A list of scalars, indexed so that ``in`` takes constant time."""

    def __init__(self, items: Sequence[Any]) -> None:
        self._items = frozenset(items)
        self._as_numbers = frozenset(_number(item) for item in items if item is not None)

    def has(self, value: Any) -> bool:
        """Return whether an item equals ``value`` in the sense of ``==``."""
        if value is None or isinstance(value, str):
            return value in self._items or (value is not None and _number(value) in self._items)
        return _number(value) in self._as_numbers


def _number(value: Any) -> float:
    """Convert a value to a number; 0 if it does not look like one."""
    if isinstance(value, float | bool):
        return float(value)
    if isinstance(value, str) and len(value) <= _NUMBER_CHARS_MAX:
        try:
            return parse_range_double(value.encode())
        except ValueError:
            pass
    return 0.0


def _equal(one: Any, other: Any) -> bool:
    if one is None or other is None or (isinstance(one, str) and isinstance(other, str)):
        return bool(one == other)
    return _number(one) == _number(other)


def _within(one: Any, other: Any) -> bool:
    if isinstance(other, _List):
        return other.has(one)
    return isinstance(one, str) and isinstance(other, str) and one in other


# Where Python raises an exception, these return an infinity or NaN, as IEEE 754 specifies.


def _divide(one: float, other: float) -> float:
    return one / other if other else one * math.copysign(math.inf, other)


def _remainder(one: float, other: float) -> float:
    return math.fmod(one, other) if other and math.isfinite(one) else math.nan


def _power(base: float, exponent: float) -> float:
    try:
        return math.pow(base, exponent)
    except OverflowError, ValueError:
        if base < 0 and exponent % 1:
            return math.nan
        return math.copysign(math.inf, base) if exponent % 2 == 1 else math.inf


class _Operator(NamedTuple):
    precedence: int
    apply: Callable[..., Any]
    arity: int = 2


def _numeric(precedence: int, apply: Callable[[float, float], Any]) -> _Operator:
    return _Operator(precedence, lambda one, other: apply(_number(one), _number(other)))


_OPEN: Final = _Operator(-1, bool)
_OPERATORS: Final = {
    **dict.fromkeys(("or", "||"), _Operator(0, lambda one, other: bool(one or other))),
    **dict.fromkeys(("and", "&&"), _Operator(1, lambda one, other: bool(one and other))),
    "==": _Operator(2, _equal),
    "!=": _Operator(2, lambda one, other: not _equal(one, other)),
    "in": _Operator(2, _within),
    "<": _numeric(2, operator.lt),
    "<=": _numeric(2, operator.le),
    ">": _numeric(2, operator.gt),
    ">=": _numeric(2, operator.ge),
    "+": _numeric(3, operator.add),
    "-": _numeric(3, operator.sub),
    "*": _numeric(4, operator.mul),
    "/": _numeric(4, _divide),
    "%": _numeric(4, _remainder),
    "**": _numeric(5, _power),
    **dict.fromkeys(("not", "!"), _Operator(6, operator.not_, arity=1)),
}
_RIGHT_ASSOCIATIVE: Final = ("**", "not", "!")


class _Field(NamedTuple):
    name: str


def _scalar(text: str) -> float | str:
    """Convert a literal. As in Redis, a backslash stays in the string. Raises ValueError."""
    return text[1:-1] if text[0] in "'\"" else float(text)


def _operand(token: re.Match[str]) -> Any:
    if token["field"]:
        return _Field(token["field"])
    if token["list"] is not None:
        return _List([_scalar(item) for item in _SCALAR.findall(token["list"])])
    return None if token["null"] else _scalar(token[0])


class Filter:
    """A compiled expression. Raises Error if the expression is invalid."""

    def __init__(self, expression: bytes) -> None:
        self._text = expression.decode(errors="surrogateescape")
        self._program = list(self._postfix())
        self._fields = {step.name for step in self._program if isinstance(step, _Field)}
        depth = 0
        for step in self._program:
            depth += 1 - step.arity if isinstance(step, _Operator) else 1
            if depth < 1 or step is _OPEN:
                self._fail()
        if depth != 1:
            self._fail()

    def _fail(self, at: int = 0) -> NoReturn:
        near = self._text[at : at + 128].encode(errors="surrogateescape")
        raise Error(b"ERR syntax error in FILTER expression near: " + near)

    def _postfix(self) -> Iterator[Any]:
        text = self._text
        at = 0
        waiting: list[_Operator] = []
        follows_value = False
        while (at := _SPACE.match(text, at).end()) < len(text):  # type: ignore[union-attr]
            # After a value, a minus sign is an operator and does not begin a number.
            end = at + 1 if follows_value and text[at] == "-" else len(text)
            token = _TOKEN.match(text, at, end) or self._fail(at)
            word = token[0]
            if token.lastgroup:
                try:
                    yield _operand(token)
                except ValueError:
                    self._fail(at)
            elif word == "(":
                waiting.append(_OPEN)
            else:
                lowest = 0 if word == ")" else _OPERATORS[word].precedence
                if word in _RIGHT_ASSOCIATIVE:
                    lowest += 1
                while waiting and waiting[-1].precedence >= lowest:
                    yield waiting.pop()
                if word != ")":
                    waiting.append(_OPERATORS[word])
                elif not waiting or waiting.pop() is not _OPEN:
                    self._fail()
            at = token.end()
            follows_value = bool(token.lastgroup) or word == ")"
        yield from reversed(waiting)

    def select(self, nodes: Iterable[GraphNode]) -> list[GraphNode]:
        """Return the elements that match. Raises Error, at once, if that takes too many steps."""
        nodes = [node for node in nodes if node.attributes]
        size = len(nodes) + sum(len(node.attributes) for node in nodes) // _STEP_BYTES
        # A string may be searched for each element, whereas a list of any length takes one lookup.
        string_bytes = sum(len(step) for step in self._program if type(step) is str)
        steps = len(self._program) * size + len(nodes) * string_bytes // _STEP_BYTES
        if steps > _BASE_STEPS + _STEPS_PER_ELEMENT * size:
            raise Error(
                "ERR the FILTER expression is too long for a set of this size; "
                "replace alternatives with a list, as in '.n in [1, 2]'"
            )
        return [node for node in nodes if self._matches(node.attributes)]

    def _matches(self, attributes: bytes) -> bool:
        try:
            document = _DECODER.decode(attributes.decode(errors="surrogateescape"))
            values = {name: document[name] for name in self._fields}
            for name, value in values.items():
                if isinstance(value, dict):
                    return False
                if isinstance(value, list):
                    values[name] = _List(value)  # a TypeError if it is nested
        except ValueError, KeyError, TypeError, RecursionError:
            if self._fields:
                return False
        stack: list[Any] = []
        for step in self._program:
            if type(step) is _Operator:
                stack[-step.arity :] = [step.apply(*stack[-step.arity :])]
            else:
                stack.append(values[step.name] if type(step) is _Field else step)
        return bool(stack[0])

"""Evaluation of the JSONPath queries that python-jsonpath has parsed, within a budget.

A query is a sequence of *segments*, each of which maps a list of nodes to the next one. A segment
has one or more *selectors*: a name, an index, a slice, ``*`` or a filter (RFC 9535, section 2).

Each part of the syntax tree is translated to a function, which pays for its steps before it takes
them. The library's own evaluator cannot be limited, and is several times slower. ``=~`` uses RE2,
which like the engine in Redis runs in linear time, whereas ``re`` can backtrack for hours.
"""

from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Any, Final, NamedTuple

import re2
from jsonpath import JSONPath
from jsonpath import filter as syntax
from jsonpath.segments import JSONPathRecursiveDescentSegment
from jsonpath.selectors import (
    Filter,
    IndexSelector,
    JSONPathSelector,
    NameSelector,
    SliceSelector,
    WildcardSelector,
)

from pyredis.modules.json.budget import Budget
from pyredis.modules.json.document import Location
from pyredis.modules.json.text import Json


class Scope(NamedTuple):
    """The root of the document, the budget of the command, and the matches of ``$`` queries."""

    root: Json
    budget: Budget
    absolute_matches: dict[Selector, list[Location]]


Selector = Callable[[list[Location], Scope], list[Location]]
Expression = Callable[[Json, Scope], Any]
"""A part of a filter, as a function of the current value (``@``)."""

_CONTAINERS: Final = (list, dict)
_NOTHING: Final = object()  # the value of a query that has no match, or several
_REGEX_STEPS: Final = 4000
_ORDINARY_STATES: Final = 128  # A search with up to this many counts as reading the text once.
_REGEX_OPTIONS: Final = re2.Options()
_REGEX_OPTIONS.log_errors = False
_REGEX_OPTIONS.max_mem = 1 << 18


def translate(query: JSONPath) -> Selector:
    """Return the function for a whole query. Raises ValueError for syntax that Redis lacks."""
    stages: list[Selector] = []
    for segment in query.segments:
        if isinstance(segment, JSONPathRecursiveDescentSegment):
            stages.append(_with_descendants)
        stages.append(_union([_selector(selector) for selector in segment.selectors]))

    def select(nodes: list[Location], scope: Scope) -> list[Location]:
        for stage in stages:
            scope.budget.spend(1 + len(nodes) / 2)
            if not (nodes := stage(nodes, scope)):
                break
        return nodes

    return select


# Selectors


def _children(container: Json) -> Iterable[tuple[Any, Json]]:
    return container.items() if type(container) is dict else enumerate(container)


def _with_descendants(nodes: list[Location], scope: Scope) -> list[Location]:
    """Return the containers among the nodes and below them, in document order."""
    found: list[Location] = []
    for node in nodes:
        if type(node.value) in _CONTAINERS:
            _descend(node, found, scope.budget)
    return found


def _descend(node: Location, found: list[Location], budget: Budget) -> None:
    budget.spend(1.5 + len(node.value) / 8)
    found.append(node)
    for key, child in _children(node.value):
        if type(child) in _CONTAINERS:
            _descend(Location(child, node, key), found, budget)


def _union(selectors: list[Selector]) -> Selector:
    def select(nodes: list[Location], scope: Scope) -> list[Location]:
        scope.budget.spend(1.5 * len(nodes) * len(selectors))
        return [new for old in nodes for select in selectors for new in select([old], scope)]

    return select if len(selectors) > 1 else selectors[0]


def _selector(parsed: JSONPathSelector) -> Selector:
    match parsed:
        case NameSelector(name=name):
            return lambda nodes, scope: [
                Location(node.value[name], node, name)
                for node in nodes
                if type(node.value) is dict and name in node.value
            ]
        case IndexSelector(index=index):
            return lambda nodes, scope: [
                Location(node.value[index], node, index % len(node.value))
                for node in nodes
                if type(node.value) is list and -len(node.value) <= index < len(node.value)
            ]
        case SliceSelector():
            return _slice(parsed.slice)
        case WildcardSelector():
            return _filter(lambda value, scope: True, 0.75)
        case Filter(expression=condition):
            return _filter(_test(condition.expression), 0.5 + _size(condition) / 8)
    raise ValueError("a path cannot be used as an index")


def _slice(part: slice) -> Selector:
    def select(nodes: list[Location], scope: Scope) -> list[Location]:
        found = []
        for node in nodes:
            if type(node.value) is list and part.step != 0:
                indexes = range(len(node.value))[part]
                scope.budget.spend(1 + len(indexes) / 2)
                found += [Location(node.value[at], node, at) for at in indexes]
        return found

    return select


def _filter(test: Expression, steps_per_child: float) -> Selector:
    def select(nodes: list[Location], scope: Scope) -> list[Location]:
        parents = [node for node in nodes if type(node.value) in _CONTAINERS]
        scope.budget.spend(sum(0.5 + steps_per_child * len(node.value) for node in parents))
        return [
            Location(child, node, key)
            for node in parents
            for key, child in _children(node.value)
            if test(child, scope)
        ]

    return select


def _size(condition: syntax.BaseExpression) -> int:
    """Return the number of operators, operands and segments in a filter."""
    return sum(
        1 + len(part.path.segments) if isinstance(part, syntax.FilterQuery) else 1
        for part in syntax.walk(condition)
        if not isinstance(part, syntax.GroupExpression)
    )


# Filters


def _test(parsed: syntax.BaseExpression) -> Expression:
    """Translate a condition. A query alone tests whether it has a match."""
    match parsed:
        case syntax.GroupExpression():
            return _test(parsed.expr)
        case syntax.PrefixExpression(operator="!"):
            negated = _test(parsed.right)
            return lambda value, scope: not negated(value, scope)
        case syntax.InfixExpression(operator="&&" | "||"):
            left, right = _test(parsed.left), _test(parsed.right)
            if parsed.operator == "&&":
                return lambda value, scope: left(value, scope) and right(value, scope)
            return lambda value, scope: left(value, scope) or right(value, scope)
        case syntax.InfixExpression():
            return _comparison(parsed)
        case syntax.FilterQuery():
            matches = _matches(parsed)
            return lambda value, scope: bool(matches(value, scope))
    raise ValueError("a filter needs a comparison or a path")


def _matches(query: syntax.FilterQuery) -> Expression:
    select = translate(query.path)

    def relative(value: Json, scope: Scope) -> list[Location]:
        scope.budget.spend(2)
        return select([Location(value)], scope)

    def absolute(value: Json, scope: Scope) -> list[Location]:
        """The result is the same for every value that the filter tests, so it is computed once."""
        if select not in scope.absolute_matches:
            scope.absolute_matches[select] = relative(scope.root, scope)
        return scope.absolute_matches[select]

    return relative if isinstance(query, syntax.RelativeFilterQuery) else absolute


def _operand(parsed: syntax.BaseExpression) -> Expression:
    match parsed:
        case syntax.GroupExpression():
            return _operand(parsed.expr)
        case syntax.Nil():
            return lambda value, scope: None
        case syntax.FilterExpressionLiteral(value=literal):
            return lambda value, scope: literal
        case syntax.RelativeFilterQuery() if (names := _names(parsed.path)) is not None:
            return _member(names)
        case syntax.FilterQuery():
            matches = _matches(parsed)
            return lambda value, scope: (
                nodes[0].value if len(nodes := matches(value, scope)) == 1 else _NOTHING
            )
        case syntax.PrefixExpression() | syntax.InfixExpression():
            return _test(parsed)
    raise ValueError("only paths, strings, numbers, booleans and null can be compared")


def _names(query: JSONPath) -> list[str] | None:
    """Return the names of a query like ``@.a.b``; None if it has any other selector."""
    selectors = [selector for segment in query.segments for selector in segment.selectors]
    names = [selector.name for selector in selectors if isinstance(selector, NameSelector)]
    return names if query.singular_query() and len(names) == len(selectors) else None


def _member(names: list[str]) -> Expression:
    """Return the usual operand, which is five times faster without nodes."""

    def member(value: Json, scope: Scope) -> Json:
        for name in names:
            value = value.get(name, _NOTHING) if type(value) is dict else _NOTHING
        return value

    return member


def _is_equal(one: Json, other: Json) -> bool:
    return one == other and one is not _NOTHING and (type(one) is bool) == (type(other) is bool)


def _is_less(one: Json, other: Json) -> bool:
    return type(other) in _COMPARABLE.get(type(one), ()) and one < other


_COMPARABLE: Final = {int: (int, float), float: (int, float), str: (str,)}
_RELATIONS: Final[dict[str, Callable[[Json, Json], bool]]] = {
    "==": _is_equal,
    "!=": lambda one, other: not _is_equal(one, other),
    "<": _is_less,
    ">": lambda one, other: _is_less(other, one),
    "<=": lambda one, other: _is_less(one, other) or _is_equal(one, other),
    ">=": lambda one, other: _is_less(other, one) or _is_equal(one, other),
}


def _comparison(parsed: syntax.InfixExpression) -> Expression:
    left, right = _operand(parsed.left), _operand(parsed.right)
    if parsed.operator == "=~":
        return lambda value, scope: _search(left(value, scope), right(value, scope), scope.budget)
    relation = _RELATIONS.get(parsed.operator)
    if relation is None:
        raise ValueError(f"unknown operator {parsed.operator}")
    if not all(isinstance(operand, syntax.FilterQuery) for operand in parsed.children()):
        return lambda value, scope: relation(left(value, scope), right(value, scope))

    def compare_values(value: Json, scope: Scope) -> bool:
        """Without a literal, the length of the path does not limit the cost."""
        scope.budget.spend(1)
        return relation(scope.budget.read(left(value, scope)), right(value, scope))

    return compare_values


@lru_cache(maxsize=64)
def _regex(pattern: str) -> Any:
    try:
        return re2.compile(pattern, _REGEX_OPTIONS)
    except re2.error, UnicodeError:  # UTF-8 has no encoding of a lone surrogate
        return None


def _search(text: Json, pattern: Json, budget: Budget) -> bool:
    """Return whether ``text`` contains a match. An invalid pattern matches nothing."""
    if type(text) is not str or type(pattern) is not str:
        return False
    regex = budget.compiled(pattern, _regex, _REGEX_STEPS + len(pattern))
    states = max(1, regex.programsize - _ORDINARY_STATES) if regex else 0
    budget.spend(5 + len(pattern) / 1024 + len(text) * states / 32)
    try:
        return regex is not None and regex.search(text) is not None
    except UnicodeError:  # a literal with a lone surrogate
        return False

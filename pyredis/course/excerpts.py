"""The function that has made a decision: its source, the lines that ran, and the values in them.

A caption names a function of the server, the node that calls it, and expressions from its source:

    code: pyredis/sentinel/rules/election.py::votes_needed on s2
    values: voters; quorum; majority(voters)

During the run, each such call is traced as a debugger would do it. An expression is evaluated just
before each line that contains it runs, so it must have no side effects. Its last value is shown.
The lesson holds neither the code nor the numbers, so both follow any change of the server.
"""

import ast
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import Enum
from functools import reduce
from importlib import import_module
from itertools import groupby
from textwrap import dedent
from traceback import walk_stack
from types import CodeType, FrameType
from typing import Any, Final, TypedDict

from pyredis.course.captions import CodeRequest
from pyredis.course.document import CourseError
from pyredis.course.library import find_code, repository_path
from pyredis.lab.nodes.node import SimNode
from pyredis.lab.run.safeguards import Patch
from pyredis.lab.story import recorder

_SKIPPED_LINES_MAX: Final = 4  # A longer stretch of lines that did not run is left out.
_LONG_ID: Final = re.compile(r"\b([0-9a-f]{4})[0-9a-f]{36}\b")  # The cards show four digits, too.


class Line(TypedDict):
    """A line of an excerpt."""

    number: int  # in the file
    text: str
    has_run: bool
    values: list[str]  # such as "quorum = 1"


class Excerpt(TypedDict):
    """A function as one node has run it at one instant."""

    node: str
    time: int  # in microseconds; it can be before the moment of the caption
    file: str  # its path in the repository
    lines: list[Line]  # without the docstring
    result: str  # "" if the function is not meant to return anything
    missing: list[str]  # the requested expressions that have got no value


@dataclass
class _Call:
    """What was seen of one call."""

    time_us: int
    lines: set[int] = field(default_factory=set)
    values: dict[str, str] = field(default_factory=dict)  # by expression
    value_lines: dict[str, int] = field(default_factory=dict)  # by expression
    result: str = ""


class Tracer:
    """The record of one node's calls of one function."""

    def __init__(self, request: CodeRequest, servers: Callable[[], Mapping[str, SimNode]]) -> None:
        """``servers`` returns those of the run. Raises CourseError if there is no such function."""
        self._servers = servers
        self._request = request
        self._path, _, self._name = request["target"].partition("::")
        code = find_code(request["target"])
        source = dedent(code["text"])
        self._texts = dict(enumerate(source.split("\n"), code["line"]))
        [definition] = ast.increment_lineno(ast.parse(source), code["line"] - 1).body
        if not isinstance(definition, ast.FunctionDef):
            raise CourseError(f"{request['target']}: expected a function or a method")
        self._definition = definition
        self._expressions = _find_expressions(definition, request["values"])
        self._calls: list[_Call] = []

    def patch(self) -> Patch:
        """Return the replacement that has the function traced, in its own module or class."""
        module = import_module(self._path.removesuffix(".py").replace("/", "."))
        *classes, name = self._name.split(".")
        place = reduce(getattr, classes, module)
        original = getattr(place, name)
        if isinstance(original, property) and original.fget is not None:
            return place, name, property(self._traced(original.fget))
        return place, name, self._traced(original)

    def _traced(self, function: Callable[..., object]) -> Callable[..., object]:
        def traced(*arguments: object, **keywords: object) -> object:
            node = self._servers().get(self._request["node"])
            if node is None or not node.in_batch or _is_for_story():
                return function(*arguments, **keywords)
            call = _Call(node.world.now_us)
            self._calls.append(call)
            outer = sys.gettrace()
            sys.settrace(self._on_event)
            try:
                result = function(*arguments, **keywords)
            finally:
                sys.settrace(outer)
            call.result = _show(result)
            return result

        return traced

    def _on_event(self, frame: FrameType, event: str, argument: object) -> Any:
        """Note a line that is about to run, and its values. This is for ``sys.settrace``."""
        if frame.f_code.co_qualname != self._name:
            return None
        if event == "line":
            call = self._calls[-1]
            call.lines.add(frame.f_lineno)
            for text, code in self._expressions.get(frame.f_lineno, {}).items():
                with suppress(Exception):  # The line may guard it, as in "x and x.size".
                    call.values[text] = _show(eval(code, frame.f_globals, frame.f_locals))
                    call.value_lines[text] = frame.f_lineno
        return self._on_event

    def excerpt(self, time_us: int, expressions: list[str]) -> Excerpt | None:
        """Return the first call of the last instant up to ``time_us`` that has one, or None.

        Further calls of that instant add their values, if they have run the same lines.
        """
        past = [call for call in self._calls if call.time_us <= time_us and call.lines]
        if not past:
            return None
        latest = [call for call in past if call.time_us == past[-1].time_us]
        first = latest[0]
        calls = [call for call in latest if call.lines == first.lines]
        lines = {line["number"]: line for line in self._lines(first.lines)}
        for text in filter(first.values.get, expressions):
            values = _in_turn(call.values[text] for call in calls if text in call.values)
            lines[first.value_lines[text]]["values"].append(f"{text} = {values}")
        parts = ast.walk(self._definition)
        has_result = any(isinstance(each, ast.Return) and each.value for each in parts)
        return {
            "node": self._request["node"],
            "time": first.time_us,
            "file": repository_path(self._path),
            "lines": list(_abridged(lines.values())),
            "result": _in_turn(call.result for call in calls) if has_result else "",
            "missing": [text for text in expressions if text not in first.values],
        }

    def _lines(self, executed: set[int]) -> Iterator[Line]:
        """Yield the lines of the function, without its docstring."""
        definition = self._definition
        docstring = _line_numbers(definition.body[0]) if ast.get_docstring(definition) else ()
        skipped: set[int] = set()
        for part in ast.walk(definition):
            is_statement = isinstance(part, ast.stmt | ast.ExceptHandler)
            if is_statement and executed.isdisjoint(_line_numbers(part)):
                skipped.update(_line_numbers(part))
        for number, text in reversed(self._texts.items()):
            # These lines belong to the statement below them.
            if text.lstrip().startswith(("#", "else:")) and number + 1 in skipped:
                skipped.add(number)
        for number, text in self._texts.items():
            if text and number not in docstring:
                yield Line(number=number, text=text, has_run=number not in skipped, values=[])


def _is_for_story() -> bool:
    """Return whether the recorder is calling. It asks the rules what a node would decide."""
    modules = (str(frame.f_globals.get("__name__")) for frame, _ in walk_stack(sys._getframe()))
    for module in modules:  # The search ends where the node's batch has begun.
        if module in (recorder.__name__, SimNode.__module__):
            return module == recorder.__name__
    return False


def _find_expressions(function: ast.AST, wanted: list[str]) -> dict[int, dict[str, CodeType]]:
    """Return the wanted expressions that each line reads, compiled."""
    found = {
        (part.lineno, ast.unparse(part))
        for part in ast.walk(function)
        if isinstance(part, ast.expr) and not isinstance(getattr(part, "ctx", None), ast.Store)
    }
    return {
        line: {text: compile(text, "<value>", "eval") for text in wanted if (line, text) in found}
        for line, _ in found
    }


def _line_numbers(statement: Any) -> range:
    return range(statement.lineno, statement.end_lineno + 1)


def _abridged(lines: Iterable[Line]) -> Iterator[Line]:
    """Yield the lines, with "..." for each long stretch that did not run."""
    for has_run, group in groupby(lines, key=lambda line: line["has_run"]):
        stretch = list(group)
        if has_run or len(stretch) <= _SKIPPED_LINES_MAX:
            yield from stretch
        else:
            first = stretch[0]
            yield {**first, "text": re.sub(r"\S.*", "...", first["text"])}


def _show(value: object) -> str:
    return str(value) if isinstance(value, Enum) else _LONG_ID.sub(r"\1...", repr(value))


def _in_turn(values: Iterable[str]) -> str:
    return ", then ".join(dict.fromkeys(values))

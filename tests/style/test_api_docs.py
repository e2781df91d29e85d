"""The Python API documents its arguments, their units, and its errors.

Arguments are in the section ``Args`` of a docstring, and errors in ``Raises``. A docstring that
begins with "See" and the name of another method shares the sections of that method.
"""

import contextlib
import dataclasses
import inspect
import re
import sys
import typing
from collections.abc import Iterator
from types import ModuleType
from typing import NamedTuple

import pytest

from pyredis import caching, local, testing
from pyredis.caching.decorator import CachedFunction
from pyredis.protocol.client.blocking import ClientError, TransportError
from pyredis.testing import plugin
from tests.support import ROOT
from tests.support.exceptions import Callee, CallGraph, constructor_of, method_of, modules_of

CREATED_BY_THE_PACKAGE = {"Fault", "Faults", "GroupNode", "SlotMove", "Time"}
"""The public classes whose constructors are not public."""

UNEXPORTED = {caching: [CachedFunction]}
"""The classes that a caller uses without importing them."""

IMPOSSIBLE = {
    # A group that closes itself because it cannot form has no faults yet.
    "MissedFault": ["Cluster.__init__", "RaftGroup.__init__", "SentinelGroup.__init__"],
    # These use ``Process.popen`` only if the process has been started.
    "StartError": [
        "Process.close",
        "Process.has_failed",
        "Process.kill",
        "Process.pause",
        "Process.paused",
        "Process.resume",
        "Process.state",
        "Process.terminate",
        "Shard.fail_over",
    ],
    # A group forms on a clock of its own, which needs no time-machine.
    "ImportError": ["InProcessGroup.reset"],
    # Its port is never bound a second time.
    "UsageError": ["TcpFakeServer.serve_forever"],
}
"""The exceptions that the call graph finds in these functions, but that cannot occur there."""

DURATION = re.compile(r"_m?s\b|timeout|interval|timedelta")


class Entry(NamedTuple):
    """A public function, method, property or constructor."""

    name: str
    callee: Callee | None
    parameters: dict[str, str]  # The values are the annotations.
    docstring: str


def section(docstring: str, title: str) -> dict[str, str]:
    """Return the descriptions in a section of a docstring, by name."""
    body = "".join(re.findall(rf"(?m)^{title}:\n((?: {{4}}.*\n?)+)", docstring))
    return dict(re.findall(r"(?m)^ {4}\**([\w.]+): (.+(?:\n {8}.+)*)", body))


def function_entry(callee: Callee) -> Entry:
    function = callee.function
    docstring = inspect.cleandoc(function.__doc__ or "")
    if other := re.match(r"See ``(\w+)\.(\w+)``", docstring):
        docstring = inspect.getdoc(getattr(function.__globals__[other[1]], other[2]))
    parameters = {
        name: str(parameter.annotation)
        for name, parameter in inspect.signature(function).parameters.items()
        if name not in ("self", "cls")
    }
    return Entry(function.__qualname__, callee, parameters, docstring)


def class_entries(owner: type) -> Iterator[Entry]:
    docstring = inspect.cleandoc(owner.__doc__ or "")
    constructor = constructor_of(owner)
    if dataclasses.is_dataclass(owner) or typing.is_typeddict(owner) or issubclass(owner, tuple):
        fields = {name: str(kind) for name, kind in inspect.get_annotations(owner).items()}
        yield Entry(owner.__name__, constructor, fields, docstring.replace("Attributes:", "Args:"))
    elif is_ours(constructor) and owner.__name__ not in CREATED_BY_THE_PACKAGE:
        entry = function_entry(constructor)
        yield entry._replace(docstring=f"{docstring}\n\n{entry.docstring}")
    methods = (method_of(owner, name) for name in dir(owner) if not name.startswith("_"))
    yield from map(function_entry, filter(is_ours, methods))


def is_ours(callee: Callee | None) -> bool:
    return callee is not None and callee.function.__module__.startswith("pyredis.")


def entries(package: ModuleType) -> Iterator[Entry]:
    exported = [getattr(package, name) for name in package.__all__]
    for value in exported + UNEXPORTED.get(package, []):
        if inspect.isclass(value):
            yield from class_entries(value)
        elif inspect.isfunction(value):
            yield function_entry(Callee(value))


def omissions(entry: Entry, graph: CallGraph) -> Iterator[str]:
    """Yield what is missing from a docstring, or is outdated in it."""
    if not entry.docstring:
        yield "has no docstring"
    described = section(entry.docstring, "Args")
    for name in described.keys() - entry.parameters.keys():
        yield f"has no argument {name}"
    for name, annotation in entry.parameters.items():
        if name not in described:
            yield f"does not describe {name}"
        elif DURATION.search(f"{name} {annotation}") and "second" not in described[name].lower():
            yield f"gives no unit for {name}"
    known = set(section(entry.docstring, "Raises"))
    known |= {error for error, names in IMPOSSIBLE.items() if entry.name in names}
    for error in graph.errors_of(entry.callee) if entry.callee else ():
        # ``Exception`` stands for the errors of a callback, and does not cover those of pyredis.
        bases = {base.__name__ for base in error.__mro__} - {"Exception"}
        if error.__name__ not in known and known.isdisjoint(bases):
            yield f"does not mention {error.__name__}"


@pytest.mark.parametrize("package", [caching, local, testing], ids=lambda each: each.__name__)
def test_arguments_units_and_errors_are_documented(package: ModuleType) -> None:
    graph = CallGraph(modules_of(package), foreign=[ClientError, TransportError])
    found = {f"{each.name} {what}" for each in entries(package) for what in omissions(each, graph)}
    assert not found, "\n".join(sorted(found))


@pytest.mark.parametrize("name", [name for name in vars(plugin) if name.startswith("pyredis_")])
def test_a_fixture_documents_its_errors(name: str) -> None:
    assert section(inspect.getdoc(getattr(plugin, name)), "Raises")


@pytest.mark.parametrize("package", [caching, local, testing], ids=lambda each: each.__name__)
def test_the_page_of_the_api_has_each_name(package: ModuleType) -> None:
    page = (ROOT / "docs/api.md").read_text("utf-8")
    assert [name for name in package.__all__ if f"`{name}`" not in page] == []


class Neglected:
    def wait(self, key: str, timeout_s: float) -> None:
        """Wait.

        Args:
            name: A former argument.
            timeout_s: How long.

        Raises:
            OSError: This includes its subclasses.
        """
        with contextlib.suppress(LookupError):
            self._check(key)
        raise TimeoutError

    def _check(self, key: str) -> None:
        if not key:
            raise ValueError("empty")
        raise KeyError(key)


def test_omissions_are_found() -> None:
    entry = function_entry(method_of(Neglected, "wait"))
    assert list(omissions(entry, CallGraph([sys.modules[__name__]]))) == [
        "has no argument name",
        "does not describe key",
        "gives no unit for timeout_s",
        "does not mention ValueError",
    ]

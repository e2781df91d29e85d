"""What differs when a module is compiled (see ARCHITECTURE.md), and how to do without it.

A compiled function has no docstring, and a compiled class has no ``__slots__`` and another size.
The functions here give the same answers in both builds.
"""

from __future__ import annotations

import ast
import inspect
import sys
from collections.abc import Callable
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Final

_HEAD_BYTES: Final = 32  # of an object, with the part for the garbage collector
_ATTRIBUTE_BYTES: Final = 8


def is_compiled() -> bool:
    """Whether this is the compiled build."""
    return find_spec("pyredis.compiled__mypyc") is not None


def build_name() -> str:
    """Which build this is, in one word."""
    return "compiled" if is_compiled() else "pure"


def docstring(function: Callable[..., object]) -> str:
    """The docstring of a function of a module, without indentation; empty if it has none.

    That of a compiled one is read from the source, which is installed beside it. Raises OSError.
    """
    if inspect.isfunction(function):
        return inspect.cleandoc(function.__doc__ or "")
    return _docstrings(function.__module__)[function.__name__]


@cache
def _docstrings(module: str) -> dict[str, str]:
    source = Path(__file__).parent.parent.joinpath(*module.split(".")).with_suffix(".py")
    return {
        node.name: ast.get_docstring(node) or ""
        for node in ast.parse(source.read_bytes()).body
        if isinstance(node, ast.FunctionDef)
    }


@cache
def _count_slots(kind: type) -> int:
    names = set(getattr(kind, "__mypyc_attrs__", ()))
    for each in kind.__mro__:
        names.update(vars(each).get("__slots__", ()))
    return len(names)


def size_of(thing: object) -> int:
    """``sys.getsizeof`` as it is in pure Python, so that both builds evict the same keys."""
    kind: type = type(thing)
    slots = _count_slots(kind)
    return _HEAD_BYTES + _ATTRIBUTE_BYTES * slots if slots else sys.getsizeof(thing)

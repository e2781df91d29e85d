"""Helpers that hide the differences between the pure and the compiled build (see ARCHITECTURE.md).

A compiled function has no docstring, and a compiled class has no ``__slots__`` and a different
instance size. ``docstring`` and ``size_of`` return the same results in both builds.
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

_HEAD_BYTES: Final = 32  # the object header, including the garbage collector's header
_ATTRIBUTE_BYTES: Final = 8


def is_compiled() -> bool:
    """Return whether this is the compiled build."""
    return find_spec("pyredis.compiled__mypyc") is not None


def build_name() -> str:
    """Return "compiled" or "pure"."""
    return "compiled" if is_compiled() else "pure"


def docstring(function: Callable[..., object]) -> str:
    """Return the dedented docstring of a module-level function, or "" if it has none.

    For a compiled function it is read from the installed source file, which may raise OSError.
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


def size_of(obj: object) -> int:
    """Return ``sys.getsizeof`` as in the pure build, so that both builds evict the same keys."""
    kind: type = type(obj)
    slots = _count_slots(kind)
    return _HEAD_BYTES + _ATTRIBUTE_BYTES * slots if slots else sys.getsizeof(obj)

"""Helpers that hide the differences between the pure and the compiled build (see CONTRIBUTING.md).

A compiled function has no docstring, and a compiled class has no ``__slots__`` and a different
instance size. ``docstring`` and ``size_of`` return the same results in both builds.
``portable_sizes`` also hides the differences between interpreters, for the simulator.
"""

from __future__ import annotations

import ast
import inspect
import sys
from collections.abc import Callable, Iterator, Sized
from contextlib import contextmanager
from functools import cache
from importlib.util import find_spec
from pathlib import Path
from typing import Final

_HEAD_BYTES: Final = 32  # the object header, including the garbage collector's header
_ATTRIBUTE_BYTES: Final = 8
_CONTAINER_BYTES: Final = 56

_measure: Callable[[object], int] = sys.getsizeof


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
    source = Path(__file__).parents[2].joinpath(*module.split(".")).with_suffix(".py")
    return {
        node.name: ast.get_docstring(node) or ""
        for node in ast.parse(source.read_bytes()).body
        if isinstance(node, ast.FunctionDef)
    }


@cache
def instance_size(kind: type) -> int:
    """Return the size of an instance of a class with slots in the pure build; 0 without slots."""
    names = set(getattr(kind, "__mypyc_attrs__", ()))
    for each in kind.__mro__:
        names.update(vars(each).get("__slots__", ()))
    return _HEAD_BYTES + _ATTRIBUTE_BYTES * len(names) if names else 0


def size_of(obj: object) -> int:
    """Return ``sys.getsizeof`` as in the pure build, so that both builds evict the same keys."""
    kind: type = type(obj)
    return instance_size(kind) or _measure(obj)


def estimate_size(obj: object) -> int:
    """Return about the shallow size in 64-bit CPython, from the object's type and length alone."""
    if isinstance(obj, (bytes, bytearray)):
        item_bytes = 1
    else:
        item_bytes = _ATTRIBUTE_BYTES * (5 if isinstance(obj, (dict, set)) else 1)
    return _CONTAINER_BYTES + (item_bytes * len(obj) if isinstance(obj, Sized) else 0)


def is_portable() -> bool:
    """Return whether the caller is in a ``portable_sizes`` block."""
    return _measure is estimate_size


@contextmanager
def portable_sizes() -> Iterator[None]:
    """Make ``size_of`` use ``estimate_size`` in a ``with`` block, in the whole process.

    Real sizes depend on the Python version and the word size. They appear in INFO and in RDB files
    and decide about evictions, so a simulation with real sizes would differ between machines. For
    the same reason, strings are compressed without liblzf in the block (``codec/lzf.py``).
    """
    global _measure
    previous, _measure = _measure, estimate_size
    try:
        yield
    finally:
        _measure = previous

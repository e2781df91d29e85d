"""Large and late imports. Whatever a running server imports, it imports through this module."""

import gc
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cache
from importlib import import_module
from typing import Any, Final

guards: Final[list[Callable[[], AbstractContextManager[None]]]] = []
"""What encloses each such import. ``pyredis.testing`` adds a guard against the mocks of tests."""


@contextmanager
def importing(*, freeze: bool = False, is_guarded: bool = True) -> Iterator[None]:
    """Enter the ``guards`` and pause the garbage collector, in a ``with`` block that imports.

    Imports create many objects and hardly any garbage, so searching them again and again would be
    a tenth of their cost. ``freeze`` also exempts all objects from later collections, which is for
    a program to decide, never for a library. Without ``is_guarded``, only the collector is paused.
    """
    with ExitStack() as stack:
        if gc.isenabled():
            gc.disable()
            stack.callback(gc.enable)
        if is_guarded:  # a guard may hold a lock, under which no finalizer must run
            for guard in guards:
                stack.enter_context(guard())
        yield
        if freeze:
            gc.freeze()


@cache
def load(name: str) -> Any:
    """Return a module, which the first call imports. Raises ImportError, and then tries again."""
    with importing():
        return import_module(name)

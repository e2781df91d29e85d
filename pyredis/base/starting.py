"""Large and late imports. Whatever a running server imports, it imports through this module."""

import gc
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import cache
from importlib import import_module
from typing import Any, Final

from pyredis.base.system.shortage import can_allocate

_IMPORT_BYTES: Final = 8 << 20  # This much address space is enough for any one library but numpy.

guards: Final[list[Callable[..., AbstractContextManager[None]]]] = []
"""What encloses each such import. ``pyredis.testing`` adds a guard against the mocks of tests."""


@contextmanager
def importing(
    *, freeze: bool = False, is_guarded: bool = True, only: Sequence[str] = ()
) -> Iterator[None]:
    """Enter the ``guards`` and pause the garbage collector, in a ``with`` block that imports.

    Imports create many objects and hardly any garbage, so searching them again and again would be
    a tenth of their cost. ``freeze`` also exempts all objects from later collections, which is for
    a program to decide, never for a library. Without ``is_guarded``, only the collector is paused.

    A guard searches all modules for mocks, which takes a millisecond or more. So a block that many
    requests reach belongs in a cached function, such as ``load``. If it imports nothing, and needs
    the guards for the real functions, it can instead name the ``only`` modules that it uses.
    """
    with ExitStack() as stack:
        if gc.isenabled():
            gc.disable()
            stack.callback(gc.enable)
        if is_guarded:  # a guard may hold a lock, under which no finalizer must run
            for guard in guards:
                stack.enter_context(guard(*only))
        yield
        if freeze:
            gc.freeze()


@cache
def load(name: str) -> Any:
    """Return a module, which the first call imports.

    Raises ImportError or MemoryError, and then the next call tries again.
    """
    with importing():
        # An import that runs out of memory raises any error, and can leave a module half built.
        if name not in sys.modules and not can_allocate(_IMPORT_BYTES):
            raise MemoryError
        return import_module(name)

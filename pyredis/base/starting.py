"""Keeps the cyclic garbage collector out of large imports."""

from __future__ import annotations

import gc
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def importing(freeze: bool = False) -> Iterator[None]:
    """Pause the garbage collector in a ``with`` block that imports many modules.

    Imports create many objects and hardly any garbage, so searching them again and again would be
    a tenth of their cost. ``freeze`` also exempts all objects from later collections, which is for
    a program to decide, never for a library.
    """
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if freeze:
            gc.freeze()
        if was_enabled:
            gc.enable()

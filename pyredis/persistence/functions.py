"""The interface through which persistence saves and loads function libraries (FUNCTION LOAD)."""

from collections.abc import Callable
from enum import Enum
from typing import Protocol


class Policy(Enum):
    """How to treat existing libraries when loading others, as in FUNCTION RESTORE."""

    APPEND = b"APPEND"  # a library of the same name is an error
    REPLACE = b"REPLACE"  # a library of the same name is replaced
    FLUSH = b"FLUSH"  # all existing libraries are deleted first


class Functions(Protocol):
    """The function libraries of a server."""

    def texts(self) -> list[bytes]:
        """Return the source code of each library."""
        ...

    def put_all(self, texts: list[bytes], policy: Policy) -> None:
        """Load several libraries atomically. Raises Error on failure, with nothing changed."""
        ...

    def undo(self) -> Callable[[], None]:
        """Return a callback that restores the libraries to their current state."""
        ...

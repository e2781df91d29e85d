"""Redaction of secret arguments, such as credentials, in MONITOR output and the slow log.

A command's specification has a function that returns the positions of the secrets in a request, and
code that displays a request calls ``redacted``. Redaction is thus independent of execution: secrets
stay hidden even if the command failed early or parsed them as something else. For a malformed
request, redaction errs on the side of hiding too much.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Table

Secrets = Callable[["Table", Sequence[bytes]], Iterable[int]]
"""A function that returns the indexes of a request's secret arguments (0 is the command name)."""


def all_from(start: int) -> Secrets:
    """Return a ``Secrets`` function that hides all arguments from index ``start`` on."""
    return lambda table, argv: range(start, len(argv))


def after_words(**counts: int) -> Secrets:
    """Return a ``Secrets`` function that hides the given number of arguments after each keyword."""
    wanted = {word.replace("_", "-").upper().encode(): count for word, count in counts.items()}

    def find(table: Table, argv: Sequence[bytes]) -> Iterable[int]:
        for at, word in enumerate(argv):
            yield from range(at + 1, at + 1 + wanted.get(word.upper(), 0))

    return find


def of_request(start: int) -> Secrets:
    """Return a ``Secrets`` function for a nested request that begins at index ``start``."""

    def find(table: Table, argv: Sequence[bytes]) -> Iterable[int]:
        return (start + at for at in secret_positions(table, argv[start:]))

    return find


def secret_positions(table: Table, argv: Sequence[bytes]) -> frozenset[int]:
    """Return the indexes of a request's secret arguments."""
    entry = table.find(argv) if argv else None
    if entry is None or entry.spec.secrets is None:
        return frozenset()
    return frozenset(entry.spec.secrets(table, argv))


def redacted(table: Table, argv: Sequence[bytes]) -> Sequence[bytes]:
    """Return the request with each secret argument replaced by "(redacted)"."""
    secrets = secret_positions(table, argv)
    if not secrets:
        return argv
    return [b"(redacted)" if at in secrets else arg for at, arg in enumerate(argv)]

"""Paths: the two syntaxes, and the evaluation of those that have only names and indexes.

Such a *static* path, like ``$.users[0]["first name"]``, selects at most one value and needs no
library. A legacy path is translated to JSONPath: ``.`` is ``$``; ``.a`` and ``a`` are ``$.a``.
"""

import re
from functools import lru_cache
from json import loads
from typing import Final, NamedTuple

from pyredis.base.starting import load
from pyredis.modules.json.budget import Budget
from pyredis.modules.json.document import Document, Location
from pyredis.protocol.resp import Error

NAME: Final = r"""[^\s.\[\]*?()'",]++"""
"""A member name after a dot. Redis allows more characters than RFC 9535, as in ``$.1st-name``."""
QUOTED: Final = r""""(?:[^"\\]|\\.)*+"|'(?:[^'\\]|\\.)*+'"""

_STEP: Final = re.compile(rf"\.({NAME})|\.?\[ *+(?:(-?[0-9]{{1,18}})|({QUOTED})) *+\]", re.DOTALL)
_ESCAPE_OR_QUOTE: Final = re.compile(r"""\\.|\"""", re.DOTALL)
_REQUOTED: Final = {"\\'": "'", '"': '\\"'}
_CACHED_BYTES_MAX: Final = 256


class Path(NamedTuple):
    """A parsed path. ``text`` is in JSONPath syntax; ``steps`` is None unless it is static."""

    text: str
    is_legacy: bool
    steps: tuple[str | int, ...] | None

    @property
    def is_root(self) -> bool:
        """Whether the path selects the whole document."""
        return self.steps == ()

    def select(self, document: Document, budget: Budget) -> list[Location]:
        """Return the matches. Raises Error if the path is invalid or exhausts the budget."""
        budget.allow_for(document)
        if self.steps is not None:
            node = _follow(document, self.steps)
            return [] if node is None else [node]
        try:
            queries = load("pyredis.modules.json.queries")
        except ImportError:
            raise Error(
                "ERR paths with wildcards, slices or filters need the extra 'json' in the "
                "server's environment: pip install python-jsonpath google-re2"
            ) from None
        return list(queries.select(self.text, document, budget))

    def new_member(self, document: Document) -> Location | None:
        """Return the position that a path without matches would add; None if it has no parent.

        Raises Error unless the path is static and ends with a name.
        """
        if not self.steps:
            raise Error("ERR wrong static path")
        parent = _follow(document, self.steps[:-1])
        key = self.steps[-1]
        if isinstance(key, int):
            raise Error("ERR array index out of range")
        return Location(None, parent, key) if parent and type(parent.value) is dict else None

    def missing(self, alternative: str = "") -> Error:
        """Return the error for a legacy path without a suitable match."""
        return Error(f"ERR Path '{self.text[:256]}' does not exist {alternative}".rstrip())


def parse_path(argument: bytes) -> Path:
    """Parse a path. The syntax of one that is not static is checked when it is evaluated.

    Raises Error if the argument or one of its steps cannot be decoded.
    """
    return _parse_cached(argument) if len(argument) <= _CACHED_BYTES_MAX else _parse(argument)


def _parse(argument: bytes) -> Path:
    try:
        text = argument.decode()
        is_legacy = text[:2] not in ("$", "$.", "$[")
        if text == ".":
            text = "$"
        elif is_legacy:
            text = f"${text}" if text.startswith((".", "[")) else f"$.{text}"
        steps: list[str | int] = []
        at = 1
        while found := _STEP.match(text, at):
            name, index, quoted = found.groups()
            steps.append(name or (int(index) if index else _unquote(quoted)))
            at = found.end()
    except ValueError:
        raise Error("ERR the path has an invalid escape sequence or is not valid Unicode") from None
    return Path(text, is_legacy, tuple(steps) if at == len(text) else None)


_parse_cached: Final = lru_cache(maxsize=1024)(_parse)


def _unquote(quoted: str) -> str:
    content = _ESCAPE_OR_QUOTE.sub(lambda found: _REQUOTED.get(found[0], found[0]), quoted[1:-1])
    name: str = loads(f'"{content}"', strict=False)
    name.encode()  # fails for half of a surrogate pair
    return name


def _follow(document: Document, steps: tuple[str | int, ...]) -> Location | None:
    node = Location(document.root)
    for key in steps:
        value = node.value
        if isinstance(key, str):
            if type(value) is not dict or key not in value:
                return None
        elif type(value) is list and -len(value) <= key < len(value):
            key %= len(value)
        else:
            return None
        node = Location(value[key], node, key)
    return node

"""A brute-force reference implementation of search, which reads and tests every key.

It imports nothing of pyredis and none of its libraries. It has no index, and no parser either: a
query is a tree that can print itself. The stems of its few words are written out below.
"""

import json
import math
import struct
from collections.abc import Callable
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from itertools import pairwise
from typing import Any, Final, Protocol

Call = Callable[..., Any]
"""Sends a command, and returns its reply in RESP2."""

STEMS: Final = {
    "run": "run",
    "runs": "run",
    "running": "run",
    "river": "river",
    "rivers": "river",
    "ring": "ring",
    "cat": "cat",
    "cats": "cat",
    "catalog": "catalog",
    "dog": "dog",
}
STOP_WORDS: Final = ("the", "of")
TEXT_FIELDS: Final = ("title", "body")
_KM_PER_DEGREE: Final = 111.2


@dataclass
class Document:
    """The values of a key. All places are on the equator."""

    words: dict[str, list[str]]
    tags: set[str] | None
    price: float | None
    longitude: float | None
    vector: tuple[float, ...] | None


Matches = Callable[[], dict[str, Document]]
"""Returns the documents that a query must find, by key."""


@dataclass
class Index:
    """A definition. ``price_min`` is its FILTER, and FT.ALTER adds the field ``body``."""

    name: str
    source: str
    prefixes: list[str]
    price_min: int | None
    text_fields: list[str] = field(default_factory=lambda: ["title"])

    def documents(self, call: Call) -> dict[str, Document]:
        """Return the documents that belong to the index, by key."""
        found = {}
        for key in map(bytes.decode, call("KEYS", "*")):
            values = self._read(call, key) if key.startswith(tuple(self.prefixes)) else None
            document = None if values is None else self._convert(values)
            if document is not None and self._passes_filter(document):
                found[key] = document
        return found

    def _read(self, call: Call, key: str) -> dict[str, Any] | None:
        """Return the values of a key. A command's error means that it has another type."""
        if self.source == "JSON":
            text = call("JSON.GET", key)
            return json.loads(text) if text.startswith(b"{") else None
        reply = call("HGETALL", key)
        if not isinstance(reply, list) or not reply:
            return None
        texts = [each.decode("latin-1") for each in reply]
        values = dict(zip(texts[::2], texts[1::2], strict=True))
        if "tags" in values:
            values["tags"] = [tag.strip() for tag in values["tags"].split(",")]
        if "vector" in values:
            packed = values["vector"].encode("latin-1")
            values["vector"] = struct.unpack(f"<{len(packed) // 4}f", packed)
        return values

    def _convert(self, values: dict[str, Any]) -> Document | None:
        """Return a document, or None if a bad value keeps it out of the index."""
        if values.get("price") == "unknown" or len(values.get("vector", (0, 0))) != 2:
            return None
        return Document(
            words={name: _words(values.get(name, "")) for name in self.text_fields},
            tags={tag.lower() for tag in values["tags"]} if "tags" in values else None,
            price=float(values["price"]) if "price" in values else None,
            longitude=float(values["place"].split(",")[0]) if "place" in values else None,
            vector=tuple(values["vector"]) if "vector" in values else None,
        )

    def _passes_filter(self, document: Document) -> bool:
        if self.price_min is None:
            return True
        return document.price is not None and document.price >= self.price_min


def _words(text: str) -> list[str]:
    return [word for word in text.lower().replace(",", " ").split() if word not in STOP_WORDS]


class Query(Protocol):
    """A condition on a document. ``str`` gives it in dialect 2."""

    def matches(self, document: Document) -> bool: ...


class Everything:
    def __str__(self) -> str:
        return "*"

    def matches(self, document: Document) -> bool:
        return True


@dataclass
class Word:
    """Any form of a word, in one text field or in all."""

    word: str
    field: str | None

    def __str__(self) -> str:
        return f"@{self.field}:{self.word}" if self.field else self.word

    def matches(self, document: Document) -> bool:
        names = [self.field] if self.field else list(document.words)
        return STEMS[self.word] in {STEMS[word] for name in names for word in document.words[name]}


@dataclass
class Pattern:
    """A prefix, suffix or infix of a word of the title, such as ``ri*``."""

    pattern: str

    def __str__(self) -> str:
        return f"@title:{self.pattern}"

    def matches(self, document: Document) -> bool:
        return any(fnmatchcase(word, self.pattern) for word in document.words["title"])


@dataclass
class Phrase:
    first: str
    second: str

    def __str__(self) -> str:
        return f'@title:"{self.first} {self.second}"'

    def matches(self, document: Document) -> bool:
        return (self.first, self.second) in pairwise(document.words["title"])


@dataclass
class AnyTag:
    tags: list[str]

    def __str__(self) -> str:
        return "@tags:{" + "|".join(self.tags).replace("-", "\\-") + "}"

    def matches(self, document: Document) -> bool:
        return any(tag.lower() in (document.tags or ()) for tag in self.tags)


@dataclass
class PriceRange:
    """From ``low`` up to ``high``, which is excluded."""

    low: float
    high: float

    def __str__(self) -> str:
        return f"@price:[{self.low} ({self.high}]"

    def matches(self, document: Document) -> bool:
        return document.price is not None and self.low <= document.price < self.high


class NoPrice:
    def __str__(self) -> str:
        return "ismissing(@price)"

    def matches(self, document: Document) -> bool:
        return document.price is None


@dataclass
class Near:
    longitude: int
    radius_km: int

    def __str__(self) -> str:
        return f"@place:[{self.longitude} 0 {self.radius_km} km]"

    def matches(self, document: Document) -> bool:
        if document.longitude is None:
            return False
        return abs(document.longitude - self.longitude) * _KM_PER_DEGREE <= self.radius_km


@dataclass
class Not:
    operand: Query

    def __str__(self) -> str:
        return f"-({self.operand})"

    def matches(self, document: Document) -> bool:
        return not self.operand.matches(document)


@dataclass
class Both:
    left: Query
    right: Query

    def __str__(self) -> str:
        return f"({self.left}) ({self.right})"

    def matches(self, document: Document) -> bool:
        return self.left.matches(document) and self.right.matches(document)


@dataclass
class Either:
    left: Query
    right: Query

    def __str__(self) -> str:
        return f"({self.left}) | ({self.right})"

    def matches(self, document: Document) -> bool:
        return self.left.matches(document) or self.right.matches(document)


def squared_distances(documents: dict[str, Document], point: list[int]) -> dict[str, int]:
    """Return the L2 distance of each document that has a vector. All coordinates are integers."""
    return {
        key: round(math.dist(document.vector, point) ** 2)
        for key, document in documents.items()
        if document.vector is not None
    }

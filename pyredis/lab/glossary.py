"""The definitions of ``glossary.md``, and the mark with which an author refers to one.

A mark is a Markdown link to the anchor of a heading, as in ``[ID](term:replication-id)``. No word
is defined because of its spelling, since "report" or "ID" can mean something else in the next
sentence.
"""

import re
from collections.abc import Iterator
from functools import cache
from importlib.resources import files
from typing import Final, TypedDict

SCHEME: Final = "term:"
_MARK: Final = re.compile(rf"\[([^\[\]]+)\]\({SCHEME}([^()]*)\)")


class Definition(TypedDict):
    """An entry of the glossary, as plain text."""

    name: str
    text: str


@cache
def definitions() -> dict[str, Definition]:
    """Return the entries of the glossary, by the anchors of their headings."""
    source = (files("pyredis.lab") / "glossary.md").read_text("utf-8")
    entries: dict[str, Definition] = {}
    for section in source.split("\n## ")[1:]:
        name, _, text = section.partition("\n")
        anchor = name.lower().replace(" ", "-")
        entries[anchor] = {"name": name, "text": " ".join(text.replace("`", "").split())}
    return entries


def marked_terms(text: str) -> dict[str, str]:
    """Return the anchor of each term that is marked in a text, by the marked words."""
    return dict(_MARK.findall(text))


def marks_in(text: str) -> Iterator[tuple[str, int]]:
    """Yield the anchor and the position of each mark in a text."""
    return ((mark[2], mark.start()) for mark in _MARK.finditer(text))


def without_marks(text: str) -> str:
    """Return a text in which only the words of each mark remain."""
    return _MARK.sub(r"\1", text)

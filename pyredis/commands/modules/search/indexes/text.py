"""The full-text index: an inverted index for each TEXT field, and the statistics for ranking.

The positions of a document's words are counted through all of its fields, as in Redis. A stem is a
term of its own, at the position of its word. It begins with ``STEM_MARK``, so that an exact search
for "run" does not find "running".
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from pyredis.commands.modules.search.analysis import stem_of, stop_words_of, words_of
from pyredis.commands.modules.search.indexes.inverted import InvertedIndex, Positions
from pyredis.commands.modules.search.schema import Definition, TextField

STEM_MARK: Final = "\0"
"""No word begins with this, since analysis drops control characters."""

_STEMMED_LENGTH_MIN: Final = 4
_ELEMENT_GAP: Final = 100  # positions between the strings of an array, which no phrase spans
_TERM_BYTES: Final = 40
_DOCUMENT_BYTES: Final = 110


class Size(NamedTuple):
    """How many words a document has, and how often it has the most frequent; both are weighted."""

    length: int
    frequency_max: int


_NO_TEXT: Final = Size(0, 0)


def frequency_weight(field: TextField, term: str) -> int:
    """Return how much one occurrence of a term in a field adds to its frequency.

    Like Redis, this gives a stem a fifth of the field's weight, and rounds down, but not to 0.
    """
    weight = field.weight / 5 if term.startswith(STEM_MARK) else field.weight
    return max(1, int(weight))


class TextIndex:
    """The words of all TEXT fields of an index."""

    def __init__(self, definition: Definition) -> None:
        self._fields = definition.text_fields
        self._sizes: dict[int, Size] = {}
        self.stop_words = stop_words_of(definition)
        self.by_field = {field.name: InvertedIndex() for field in self._fields}
        self.document_frequencies: Counter[str] = Counter()
        """For each term, the number of documents that have it in any field."""
        self.total_length = 0

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory in use. O(fields)."""
        own = _TERM_BYTES * len(self.document_frequencies) + _DOCUMENT_BYTES * len(self._sizes)
        return own + sum(inverted.memory_bytes for inverted in self.by_field.values())

    def size_of(self, document: int) -> Size:
        """Return the size of a document's text."""
        return self._sizes.get(document, _NO_TEXT)

    def add(self, document: int, texts: Mapping[bytes, list[str]], language: str) -> None:
        """Add a new document, given the strings of its fields by name."""
        frequencies: defaultdict[str, int] = defaultdict(int)
        next_position = 0
        for field in self._fields:
            words = self._words_by_position(field, texts.get(field.name, ()), next_position)
            if not words:
                continue
            next_position = max(words) + 1
            terms = _terms(field, words, language)
            self.by_field[field.name].add(document, terms)
            for term, positions in terms.items():
                frequencies[term] += frequency_weight(field, term) * len(positions)
        if frequencies:
            length = sum(n for term, n in frequencies.items() if not term.startswith(STEM_MARK))
            self._sizes[document] = Size(length, max(frequencies.values()))
            self.total_length += length
            self.document_frequencies.update(frequencies.keys())

    def discard(self, document: int) -> None:
        """Remove a document if it is present."""
        self.total_length -= self._sizes.pop(document, _NO_TEXT).length
        terms: set[str] = set()
        for inverted in self.by_field.values():
            terms.update(inverted.terms_of(document))
            inverted.discard(document)
        for term in terms:
            self.document_frequencies[term] -= 1
            if not self.document_frequencies[term]:
                del self.document_frequencies[term]

    def _words_by_position(
        self, field: TextField, texts: Iterable[str], start: int
    ) -> dict[int, str]:
        found: dict[int, str] = {}
        for text in texts:
            words = [word for word in words_of(text) if word not in self.stop_words]
            if not text and field.indexes_empty:
                words = [""]
            found.update(enumerate(words, start))
            start += len(words) - 1 + _ELEMENT_GAP
        return found


def _terms(field: TextField, words: Mapping[int, str], language: str) -> dict[str, Positions]:
    """Return the positions of each word, and of each stem that differs from its word."""
    positions: defaultdict[str, list[int]] = defaultdict(list)
    for position, word in words.items():
        positions[word].append(position)
        if not field.is_unstemmed and len(word) >= _STEMMED_LENGTH_MIN:
            stem = stem_of(word, language)
            if stem != word:
                positions[STEM_MARK + stem].append(position)
    return {term: tuple(found) for term, found in positions.items()}

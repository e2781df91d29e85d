"""The full-text index: an inverted index for each TEXT field, and the statistics for ranking.

The positions of a document's words are counted through all of its fields, as in Redis. A stem is a
term of its own, at the position of its word. It begins with ``STEM_MARK``, so that an exact search
for "run" does not find "running".
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Generator, Iterable, Mapping
from typing import Final, NamedTuple

from pyredis.modules.search.analysis import stem_of, stop_words_of, words_of
from pyredis.modules.search.arguments import encode
from pyredis.modules.search.indexes.inverted import InvertedIndex
from pyredis.modules.search.schema import Definition, TextField
from pyredis.modules.search.work import Work

STEM_MARK: Final = "\0"
"""No word begins with this, since analysis drops control characters."""

_STEMMED_BYTES_MIN: Final = 4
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

    def add(self, document: int, texts: Mapping[bytes, list[str]], language: str) -> Work:
        """Add a new document, given the strings of its fields by name."""
        reader = _Reader(self.stop_words, language)
        frequencies: defaultdict[str, int] = defaultdict(int)
        length = 0
        for field in self._fields:
            terms = yield from reader.read(field, texts.get(field.name, ()))
            if terms:
                yield from self.by_field[field.name].add(document, terms)
            word_weight = frequency_weight(field, "")
            stem_weight = frequency_weight(field, STEM_MARK)
            for term, positions in terms.items():
                if term.startswith(STEM_MARK):
                    frequencies[term] += stem_weight * len(positions)
                else:
                    frequencies[term] += word_weight * len(positions)
                    length += word_weight * len(positions)
                yield
        if frequencies:
            self._sizes[document] = Size(length, max(frequencies.values()))
            self.total_length += length
            self.document_frequencies.update(frequencies.keys())

    def discard(self, document: int) -> Work:
        """Remove a document if it is present."""
        self.total_length -= self._sizes.pop(document, _NO_TEXT).length
        terms: set[str] = set()
        for inverted in self.by_field.values():
            terms.update(inverted.terms_of(document))
            yield from inverted.discard(document)
        for term in terms:
            self.document_frequencies[term] -= 1
            if not self.document_frequencies[term]:
                del self.document_frequencies[term]
            yield


class _Reader:
    """Finds the terms of one document, and numbers its words through all of its fields."""

    def __init__(self, stop_words: frozenset[str], language: str) -> None:
        self._stop_words = stop_words
        self._language = language
        self._next_position = 0

    def read(
        self, field: TextField, texts: Iterable[str]
    ) -> Generator[None, None, Mapping[str, list[int]]]:
        """``Work`` that returns the positions of each word, and of each stem that differs."""
        positions: defaultdict[str, list[int]] = defaultdict(list)
        position = self._next_position
        for text in texts:
            words = [""] if field.indexes_empty and not text else words_of(text)
            for word in words:
                yield
                if word is None or word in self._stop_words:
                    continue
                positions[word].append(position)
                if not field.is_unstemmed and len(encode(word)) >= _STEMMED_BYTES_MIN:
                    stem = stem_of(word, self._language)
                    if stem != word:
                        positions[STEM_MARK + stem].append(position)
                position += 1
                self._next_position = position
            position += _ELEMENT_GAP - 1
            yield  # An array may have any number of strings without words.
        return positions

"""The full-text index: an inverted index for each TEXT field, and the statistics for ranking.

The positions of a document's words are counted through all of its fields, as in Redis. A stem is a
term of its own, at the position of its word. It begins with ``STEM_MARK``, so that an exact search
for "run" does not find "running".
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Generator, Iterable, Mapping
from functools import lru_cache
from typing import Final, NamedTuple

from pyredis.modules.search.analysis import STEMMED_LENGTH_MAX, stem_of, stop_words_of, words_of
from pyredis.modules.search.arguments import encode
from pyredis.modules.search.indexes.inverted import InvertedIndex, Positions
from pyredis.modules.search.schema import Definition, TextField
from pyredis.modules.search.work import Work, in_groups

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
        frequencies: dict[str, int] = {}
        length = 0
        for field in self._fields:
            words, stems = yield from reader.read(field, texts.get(field.name, ()))
            if not words:
                continue
            yield from self.by_field[field.name].add(document, words | stems)
            for terms, mark in ((words, ""), (stems, STEM_MARK)):
                weight = frequency_weight(field, mark)
                for group in in_groups(terms):
                    for term in group:
                        frequencies[term] = frequencies.get(term, 0) + weight * len(terms[term])
                    yield
            length += frequency_weight(field, "") * sum(map(len, words.values()))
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
        for group in in_groups(terms):
            for term in group:
                self.document_frequencies[term] -= 1
                if not self.document_frequencies[term]:
                    self.document_frequencies.pop(term)
            yield


class _Reader:
    """Finds the terms of one document, and numbers its words through all of its fields."""

    def __init__(self, stop_words: frozenset[str], language: str) -> None:
        self._stop_words = stop_words
        self._language = language
        self._next_position = 0

    def read(
        self, field: TextField, texts: Iterable[str]
    ) -> Generator[None, None, tuple[dict[str, Positions], dict[str, Positions]]]:
        """``Work`` that returns the positions of each word, and those of each stem that differs."""
        found = yield from self._number_words(field, texts)
        words: dict[str, Positions] = {}
        stems: dict[str, Positions] = {}
        is_stemmed = not field.is_unstemmed
        for group in in_groups(found):
            for word in group:
                positions = words[word] = tuple(found[word])
                if not is_stemmed or len(word) > STEMMED_LENGTH_MAX:
                    continue
                if stem := _stem_term(word, self._language):
                    if stem in stems:
                        positions = tuple(sorted(stems[stem] + positions))
                    stems[stem] = positions
            yield
        return words, stems

    def _number_words(
        self, field: TextField, texts: Iterable[str]
    ) -> Generator[None, None, Mapping[str, list[int]]]:
        positions: defaultdict[str, list[int]] = defaultdict(list)
        position = self._next_position
        for text in texts:
            for group in in_groups([""] if field.indexes_empty and not text else words_of(text)):
                for word in group:
                    if word is not None and word not in self._stop_words:
                        positions[word].append(position)
                        position += 1
                        self._next_position = position
                yield
            position += _ELEMENT_GAP - 1
            yield  # An array may have any number of strings without words.
        return positions


@lru_cache(maxsize=65_536)  # the vocabulary of a large collection of texts
def _stem_term(word: str, language: str) -> str:
    """Return the term for the stem of a word, or "" if the word needs none."""
    stem = stem_of(word, language) if len(encode(word)) >= _STEMMED_BYTES_MIN else word
    return "" if stem == word else STEM_MARK + stem

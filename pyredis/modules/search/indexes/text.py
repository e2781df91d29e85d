"""The full-text index: an inverted index for each TEXT field, and the statistics for ranking.

The positions of a document's words are counted through all of its fields, as in Redis. A stem is a
term of its own, at the position of its word. It begins with ``STEM_MARK``, so that an exact search
for "run" does not find "running".
"""

from collections import Counter, defaultdict
from collections.abc import Generator, Iterable, Mapping
from typing import Final, NamedTuple

from pyredis.modules.search.analysis import (
    LANGUAGES,
    STEMMED_LENGTH_MAX,
    stem_of,
    stop_words_of,
    words_of,
)
from pyredis.modules.search.arguments import encode
from pyredis.modules.search.indexes.inverted import InvertedIndex, Positions, count_down
from pyredis.modules.search.schema import Definition, TextField
from pyredis.modules.search.work import Work, in_groups

STEM_MARK: Final = "\0"
"""No word begins with this, since analysis drops control characters."""

_STEMMED_BYTES_MIN: Final = 4
_ELEMENT_GAP: Final = 100  # positions between the strings of an array, which no phrase spans
_KNOWN_WORDS_MAX: Final = 65_536  # the vocabulary of a large collection of texts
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
        self.vocabulary: Counter[str] = Counter()
        """For each term, the number of fields that have it."""
        self.by_field = {field.name: InvertedIndex(self.vocabulary) for field in self._fields}
        # For each term, its postings that are of a document which has it in an earlier field, too.
        self._repeats: Counter[str] = Counter()
        self.total_length = 0

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory in use. O(fields)."""
        own = _TERM_BYTES * len(self.vocabulary) + _DOCUMENT_BYTES * len(self._sizes)
        return own + sum(inverted.memory_bytes for inverted in self.by_field.values())

    def document_frequency(self, term: str) -> int:
        """Return the number of documents that have a term in any field. O(fields)."""
        postings = sum(len(inverted.postings(term)) for inverted in self.by_field.values())
        return postings - self._repeats[term]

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
                        if term in frequencies:
                            frequencies[term] += weight * len(terms[term])
                            self._repeats[term] += 1
                        else:
                            frequencies[term] = weight * len(terms[term])
                    yield
            length += frequency_weight(field, "") * sum(map(len, words.values()))
        if frequencies:
            self._sizes[document] = Size(length, max(frequencies.values()))
            self.total_length += length

    def discard(self, document: int) -> Work:
        """Remove a document if it is present."""
        self.total_length -= self._sizes.pop(document, _NO_TEXT).length
        earlier: set[str] = set()
        for inverted in self.by_field.values():
            for group in in_groups(earlier.intersection(inverted.terms_of(document))):
                for term in group:
                    count_down(self._repeats, term)
                yield
            earlier.update(inverted.terms_of(document))
            yield from inverted.discard(document)


class _Reader:
    """Finds the terms of one document, and numbers its words through all of its fields."""

    def __init__(self, stop_words: frozenset[str], language: str) -> None:
        self._stop_words = stop_words
        self._terms = _KNOWN_WORDS[language]
        self._next_position = 0

    def read(
        self, field: TextField, texts: Iterable[str]
    ) -> Generator[None, None, tuple[dict[str, Positions], dict[str, Positions]]]:
        """``Work`` that returns the positions of each word, and those of each stem that differs."""
        found = yield from self._number_words(field, texts)
        words: dict[str, Positions] = {}
        stems: dict[str, Positions] = {}
        terms, is_stemmed = self._terms, not field.is_unstemmed
        for group in in_groups(found):
            for word in group:
                term, stem = terms[word] if is_stemmed else (word, "")
                positions = words[term] = tuple(found[word])
                if stem in stems:
                    stems[stem] = tuple(sorted(stems[stem] + positions))
                elif stem:
                    stems[stem] = positions
            yield
        return words, stems

    def _number_words(
        self, field: TextField, texts: Iterable[str]
    ) -> Generator[None, None, Mapping[str, list[int]]]:
        positions: defaultdict[str, list[int]] = defaultdict(list)
        position, stop_words = self._next_position, self._stop_words
        for text in texts:
            start = position
            for group in in_groups([""] if field.indexes_empty and not text else words_of(text)):
                for word in group:
                    if word is not None and word not in stop_words:
                        positions[word].append(position)
                        position += 1
                yield
            if position > start:
                self._next_position = position
            position += _ELEMENT_GAP - 1
            yield  # An array may have any number of strings without words.
        return positions


class _KnownWords(dict[str, tuple[str, str]]):
    """For each word of a language, its own term and that of its stem, or "" if it needs none.

    All documents thus share the strings, which saves memory and makes later lookups faster.
    """

    def __init__(self, language: str) -> None:
        self._language = language

    def __missing__(self, word: str) -> tuple[str, str]:
        if len(word) > STEMMED_LENGTH_MAX:
            return word, ""
        if sum(map(len, _KNOWN_WORDS.values())) >= _KNOWN_WORDS_MAX:
            for known in _KNOWN_WORDS.values():
                known.clear()
        stem = stem_of(word, self._language) if len(encode(word)) >= _STEMMED_BYTES_MIN else word
        terms = self[word] = word, "" if stem == word else STEM_MARK + stem
        return terms


_KNOWN_WORDS: Final = {language: _KnownWords(language) for language in LANGUAGES}

"""The inverted index of one TEXT or TAG field.

It maps each term to its *postings*: the documents that contain the term, each with the positions
at which it does. For the documents 1, "red fish, blue fish", and 2, "red wine":

    blue -> {1: (2,)}    fish -> {1: (1, 3)}    red -> {1: (0,), 2: (0,)}    wine -> {2: (1,)}

The textbook keeps postings in sorted lists, and merges them. Here they are hash tables, so that an
intersection costs only as much as its smaller side, and a document is removed at once.

Source: Manning, Raghavan and Schütze, sections 1.2 and 2.4.2.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from itertools import takewhile
from typing import Final

from sortedcontainers import SortedList

from pyredis.modules.search.work import Work, in_groups

type Positions = tuple[int, ...]
"""Where a document has a term, counted in words and in ascending order. A tag has none."""
type Postings = Mapping[int, Positions]

POSITION_BYTES: Final = 8
_TERM_BYTES: Final = 230
_POSTING_BYTES: Final = 150
_DOCUMENT_BYTES: Final = 90


def count_down(counts: Counter[str], term: str) -> None:
    """Subtract 1 from the count of a term, and forget the term at 0."""
    counts[term] -= 1
    if not counts[term]:
        counts.pop(term)


class InvertedIndex:
    """The postings of each term, and the sorted *vocabulary* of all terms.

    Several indexes can keep a ``shared_vocabulary``, which counts those of them that have a term.
    """

    def __init__(self, shared_vocabulary: Counter[str] | None = None) -> None:
        self._shared_vocabulary = shared_vocabulary
        self._postings: dict[str, dict[int, Positions]] = {}
        self._vocabulary = SortedList()
        self._terms_by_document: dict[int, tuple[str, ...]] = {}
        self._character_count = 0
        self.posting_count = 0
        self.position_count = 0

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory in use. O(1)."""
        return (
            _TERM_BYTES * len(self._postings)
            + _DOCUMENT_BYTES * len(self._terms_by_document)
            + _POSTING_BYTES * self.posting_count
            + POSITION_BYTES * self.position_count
            + self._character_count
        )

    def add(self, document: int, terms: Mapping[str, Positions]) -> Work:
        """Add a new document. O(its terms), and O(log vocabulary) for each new term."""
        self._terms_by_document[document] = tuple(terms)
        self.posting_count += len(terms)
        self.position_count += sum(map(len, terms.values()))
        self._character_count += sum(map(len, terms))
        postings = self._postings
        for group in in_groups(terms):
            for term in group:
                try:
                    postings[term][document] = terms[term]
                except KeyError:
                    postings[term] = {document: terms[term]}
                    self._vocabulary.add(term)
                    if self._shared_vocabulary is not None:
                        self._shared_vocabulary[term] += 1
            yield

    def discard(self, document: int) -> Work:
        """Remove a document if it is present, and the terms that no other document has."""
        for group in in_groups(self._terms_by_document.pop(document, ())):
            for term in group:
                postings = self._postings[term]
                self.position_count -= len(postings.pop(document))
                if not postings:
                    del self._postings[term]
                    self._vocabulary.remove(term)
                    if self._shared_vocabulary is not None:
                        count_down(self._shared_vocabulary, term)
            self.posting_count -= len(group)
            self._character_count -= sum(map(len, group))
            yield

    def postings(self, term: str) -> Postings:
        """Return the postings of a term, which are empty if it is unknown. O(1)."""
        return self._postings.get(term, {})

    def terms_of(self, document: int) -> tuple[str, ...]:
        """Return the distinct terms of a document. O(1)."""
        return self._terms_by_document.get(document, ())

    def terms(self, prefix: str = "") -> Iterator[str]:
        """Iterate in order over the terms that have a prefix. O(log vocabulary) to begin."""
        return takewhile(lambda term: term.startswith(prefix), self._vocabulary.irange(prefix))

"""The formulas that rank documents by their relevance to a query.

A term counts more the more often a document has it (its *frequency*), and the fewer documents have
it (its *inverse document frequency*, IDF). The operators add up the scores of the terms, and the
scorer then finishes the sum. The default is BM25STD:

    IDF * frequency * (k1 + 1) / (frequency + k1 * (1 - b + b * length / average length))

``k1`` limits what repetition can gain, and ``b`` is the penalty for long documents.

Sources: Robertson and Zaragoza, "The Probabilistic Relevance Framework: BM25 and Beyond" (2009);
redis.io, "Scoring documents"; for the older formulas, the replies of Redis to EXPLAINSCORE.
"""

import math
from collections.abc import Callable
from typing import Final

from pyredis.modules.search.index import Index
from pyredis.modules.search.limits import QueryLimits

type Scores = dict[int, float]
type Spreads = Callable[[], dict[int, int]]
"""Tells how far apart the parts of the query are in each document; 1 for those that it omits."""

_K1: Final = 1.2000000476837158  # 1.2 in single precision, as Redis has it
_B: Final = 0.75  # since Redis 8.0; see pull request 5849 of RediSearch
_LEGACY_B: Final = 0.5
_TANH_STRETCH: Final = 4


class Scorer:
    """The parts of a formula. ``payload`` is the query's argument of that name."""

    def __init__(self, index: Index, payload: bytes, limits: QueryLimits) -> None:
        self._limits = limits
        self._index = index
        self._payload = payload
        self._average_length = index.text.total_length / max(1, len(index))

    def idf(self, document_frequency: int) -> float:
        """Return the weight of a term that so many documents have, at least one."""
        return math.floor(math.log2(1 + (len(self._index) + 1) / document_frequency))

    def of_term(self, document: int, frequency: int, idf: float) -> float:
        """Return the score for one term of a document."""
        return frequency * idf

    def of_filter(self, document: int) -> float:
        """Return the score for satisfying a condition without terms, such as a range."""
        return self.of_term(document, 1, 1.0)

    def of_alternatives(self, first: float, second: float) -> float:
        """Return the score for matching two parts of a union."""
        return first + second

    def finish(self, sums: Scores, spreads: Spreads) -> Scores:
        """Return the final scores of all hits, given those of the query's root."""
        entries = self._index.entries
        return {document: total * entries[document].score for document, total in sums.items()}


class Bm25(Scorer):
    """BM25STD: Okapi BM25."""

    def idf(self, document_frequency: int) -> float:
        others = len(self._index) - document_frequency
        return math.log(1 + (others + 0.5) / (document_frequency + 0.5))

    def of_term(self, document: int, frequency: int, idf: float) -> float:
        length = self._index.text.size_of(document).length
        relative_length = length / self._average_length if self._average_length else 1
        return idf * frequency * (_K1 + 1) / (frequency + _K1 * (1 - _B + _B * relative_length))

    def of_filter(self, document: int) -> float:
        return 0.0


class NormalizedBm25(Bm25):
    """BM25STD.NORM: BM25 as a fraction of the best score."""

    def finish(self, sums: Scores, spreads: Spreads) -> Scores:
        scores = super().finish(sums, spreads)
        best = max(scores.values(), default=0) or 1
        return {document: score / best for document, score in scores.items()}


class TanhBm25(Bm25):
    """BM25STD.TANH: BM25, mapped to the range from 0 to 1."""

    def finish(self, sums: Scores, spreads: Spreads) -> Scores:
        scores = super().finish(sums, spreads)
        return {document: math.tanh(score / _TANH_STRETCH) for document, score in scores.items()}


class TfIdf(Scorer):
    """TFIDF: frequency times IDF, divided by the document's highest frequency and by the spread."""

    def finish(self, sums: Scores, spreads: Spreads) -> Scores:
        scores = super().finish(sums, spreads)
        spread_by_document = spreads()
        return {
            document: score / max(1, self._norm(document)) / spread_by_document.get(document, 1)
            for document, score in scores.items()
        }

    def _norm(self, document: int) -> int:
        return self._index.text.size_of(document).frequency_max


class TfIdfByLength(TfIdf):
    """TFIDF.DOCNORM: like TFIDF, but divided by the document's length."""

    def _norm(self, document: int) -> int:
        return self._index.text.size_of(document).length


class LegacyBm25(TfIdf):
    """BM25: Redis' earlier variant, which disregards the document's own length."""

    def of_term(self, document: int, frequency: int, idf: float) -> float:
        saturation = _K1 * (1 - _LEGACY_B + _LEGACY_B * self._average_length)
        return idf * frequency / (frequency + saturation)

    def _norm(self, document: int) -> int:
        return 1


class DisMax(Scorer):
    """DISMAX: the sum of the frequencies, in which a union counts only its best part."""

    def idf(self, document_frequency: int) -> float:
        return 1.0

    def of_alternatives(self, first: float, second: float) -> float:
        return max(first, second)

    def finish(self, sums: Scores, spreads: Spreads) -> Scores:
        return sums


class DocumentScore(Scorer):
    """DOCSCORE: only the document's own score."""

    def finish(self, sums: Scores, spreads: Spreads) -> Scores:
        return {document: self._index.entries[document].score for document in sums}


class Hamming(Scorer):
    """HAMMING: 1 / (1 + the number of bits in which the payloads differ), if they have one size."""

    def finish(self, sums: Scores, spreads: Spreads) -> Scores:
        return {document: self._similarity(document) for document in self._limits.timed(sums)}

    def _similarity(self, document: int) -> float:
        payload = self._index.entries[document].payload
        if not payload or len(payload) != len(self._payload):
            return 0.0
        differences = int.from_bytes(payload) ^ int.from_bytes(self._payload)
        return 1 / (1 + differences.bit_count())


SCORERS: Final[dict[str, type[Scorer]]] = {
    "BM25STD": Bm25,
    "BM25STD.NORM": NormalizedBm25,
    "BM25STD.TANH": TanhBm25,
    "BM25": LegacyBm25,
    "TFIDF": TfIdf,
    "TFIDF.DOCNORM": TfIdfByLength,
    "DISMAX": DisMax,
    "DOCSCORE": DocumentScore,
    "HAMMING": Hamming,
}

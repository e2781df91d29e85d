"""The operators that read the data structures of an index."""

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pyredis.data.structures import geohash
from pyredis.modules.search.index import Index
from pyredis.modules.search.indexes.inverted import InvertedIndex, Positions
from pyredis.modules.search.indexes.ordered import Interval, OrderedIndex
from pyredis.modules.search.indexes.text import STEM_MARK, frequency_weight
from pyredis.modules.search.limits import QueryLimits
from pyredis.modules.search.query.operators import Documents, Operator, common
from pyredis.modules.search.query.scoring import Scorer, Scores
from pyredis.modules.search.schema import TextField

if TYPE_CHECKING:
    from pyredis.modules.search.indexes.vectors import Array


class AllDocuments(Operator):
    """Every document. It scores like a term that each has once."""

    def _select(self, candidates: Documents) -> Documents:
        return candidates

    def _scores(self, matches: Documents, scorer: Scorer) -> Scores:
        return {document: scorer.of_term(document, 1, 1.0) for document in matches}


class Members(Operator):
    """The documents of a set that the index keeps, such as those that lack a field."""

    def __init__(self, limits: QueryLimits, documents: Documents) -> None:
        super().__init__(limits, len(documents))
        self._documents = documents

    def _select(self, candidates: Documents) -> Documents:
        return common(candidates, self._documents, self.limits)

    def _scores(self, matches: Documents, scorer: Scorer) -> Scores:
        idf = scorer.idf(len(self._documents))
        return {document: scorer.of_term(document, 1, idf) for document in matches}


class Tagged(Members):
    """The documents that have a tag."""

    def __init__(self, limits: QueryLimits, tags: InvertedIndex, tag: str) -> None:
        super().__init__(limits, tags.postings(tag).keys())
        self._tag = tag

    def terms(self, document: int) -> list[str]:
        return [self._tag]


class Term(Operator):
    """The documents that have a term in one of some text fields."""

    def __init__(
        self, limits: QueryLimits, index: Index, term: str, fields: Iterable[TextField]
    ) -> None:
        by_field = (index.text.by_field[field.name].postings(term) for field in fields)
        self._postings = [postings for postings in by_field if postings]
        super().__init__(limits, sum(map(len, self._postings)))
        self._index = index
        self._term = term

    def terms(self, document: int) -> list[str]:
        return [self._term.replace(STEM_MARK, "+")]  # which is how Redis shows a stem

    def positions(self, document: int) -> Sequence[int]:
        if self._index.definition.omits_positions:
            return ()
        positions: Positions = ()
        for postings in self._postings:
            self.limits.check_time()
            positions += postings.get(document, ())
        return positions

    def _select(self, candidates: Documents) -> Documents:
        found: set[int] = set()
        for postings in self._postings:
            found.update(common(candidates, postings.keys(), self.limits))
        return found

    def _scores(self, matches: Documents, scorer: Scorer) -> Scores:
        idf = scorer.idf(self._index.text.document_frequency(self._term))
        return {
            document: scorer.of_term(document, frequency, idf)
            for document, frequency in self._frequencies(matches).items()
        }

    def _frequencies(self, matches: Documents) -> dict[int, int]:
        """Count the term in all fields, as Redis does, and not only in those of the query."""
        if self._index.definition.omits_frequencies:
            return dict.fromkeys(matches, 1)
        frequencies = dict.fromkeys(matches, 0)
        for field in self._index.definition.text_fields:
            postings = self._index.text.by_field[field.name].postings(self._term)
            weight = frequency_weight(field, self._term)
            for document in common(matches, postings.keys(), self.limits):
                frequencies[document] += weight * len(postings[document])
        return frequencies


class _IntervalScan(Operator):
    """The documents with a number that passes a test. Only numbers in ``intervals`` can."""

    def __init__(
        self,
        limits: QueryLimits,
        numbers: OrderedIndex,
        intervals: Sequence[Interval],
        test: Callable[[float], bool],
    ) -> None:
        super().__init__(limits, sum(map(numbers.count, intervals)))
        self._numbers = numbers
        self._intervals = intervals
        self._test = test

    def _select(self, candidates: Documents) -> Documents:
        if len(candidates) < self.estimate:
            # It is cheaper to look at each candidate than at each number in the intervals.
            return set(filter(self._matches, candidates))
        return {
            document
            for interval in self._intervals
            for number, document in self.limits.timed(self._numbers.scan(interval))
            if document in candidates and self._test(number)
        }

    def _matches(self, document: int) -> bool:
        for number in self._numbers.numbers_of(document):
            self.limits.check_time()
            if self._test(number):
                return True
        return False

    def _scores(self, matches: Documents, scorer: Scorer) -> Scores:
        return {document: scorer.of_filter(document) for document in matches}


class InInterval(_IntervalScan):
    """The documents with a number in an interval."""

    def __init__(self, limits: QueryLimits, numbers: OrderedIndex, interval: Interval) -> None:
        low, high = interval
        super().__init__(limits, numbers, [interval], lambda number: low <= number <= high)


class InCircle(_IntervalScan):
    """The documents with a place in a circle."""

    def __init__(
        self, limits: QueryLimits, places: OrderedIndex, center: geohash.Position, radius_m: float
    ) -> None:
        def is_inside(place: float) -> bool:
            return geohash.distance_m(center, geohash.position_of(place)) <= radius_m

        cells = geohash.Circle(center, radius_m, unit_m=1).cells()
        super().__init__(limits, places, [Interval(*cell) for cell in cells], is_inside)


class VectorTarget(NamedTuple):
    """The vector of a query, and the field of an index that it is compared with."""

    searched: Index
    field_name: bytes
    vector: Array


class VectorSearch(Operator):
    """An operator that also finds the ``distances`` of its matches, in ascending order."""

    def __init__(self, limits: QueryLimits, target: VectorTarget) -> None:
        super().__init__(limits)
        self._vectors = target.searched.vectors[target.field_name]
        self._query = target.vector
        self._document_count = len(target.searched)
        self.distances: dict[int, float] = {}

    def _among(self, candidates: Documents) -> Documents | None:
        """Return None in place of all documents, whose rows then need not be looked up."""
        return None if len(candidates) == self._document_count else candidates


class WithinDistance(VectorSearch):
    """The documents with a vector within a radius."""

    def __init__(self, limits: QueryLimits, target: VectorTarget, radius: float) -> None:
        super().__init__(limits, target)
        self._radius = radius

    def _select(self, candidates: Documents) -> Documents:
        among = self._among(candidates)
        self.distances = self._vectors.within(self._query, self._radius, among, self.limits)
        return self.distances.keys()


class NearestNeighbors(VectorSearch):
    """Of the documents that match the child, the ``count`` with the nearest vectors."""

    def __init__(
        self, limits: QueryLimits, target: VectorTarget, count: int, child: Operator
    ) -> None:
        super().__init__(limits, target)
        self._count = count
        self._child = child

    def terms(self, document: int) -> list[str]:
        return self._child.terms(document)

    def _select(self, candidates: Documents) -> Documents:
        among = self._among(self._child.select(candidates))
        self.distances = self._vectors.nearest(self._query, self._count, among, self.limits)
        return self.distances.keys()

    def _scores(self, matches: Documents, scorer: Scorer) -> Scores:
        if isinstance(self._child, AllDocuments):
            return {}  # the star before KNN only stands for the absence of a filter
        return self._child.scores(matches, scorer)

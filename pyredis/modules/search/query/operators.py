"""The operators that combine sets of documents. ``lookups.py`` has the leaves of their tree.

An operator is not asked for all of its matches, but for those *among some candidates*. The root
gets every document. An intersection asks its most selective child first, and each further child
only about the documents that remain. So "rare common" costs as much as "rare" alone, however many
documents have the common word. A negation needs no special case: it subtracts from its candidates.

Scores are computed afterwards, and only for the hits, one term at a time.

Source: Manning, Raghavan and Schütze, sections 1.3 and 6.3.3.
"""

import math
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Sequence, Set

from pyredis.modules.search.limits import QueryLimits
from pyredis.modules.search.query.proximity import Proximity, least_distance
from pyredis.modules.search.query.scoring import Scorer, Scores

type Documents = Set[int]


def common(first: Documents, second: Documents, limits: QueryLimits) -> Documents:
    """Return the intersection of two sets. O(the smaller one)."""
    limits.check_time()
    smaller, larger = sorted((first, second), key=len)
    return set(filter(larger.__contains__, smaller))


class Operator(ABC):
    """A node of a query plan. It is used once: ``select``, and then the other methods.

    ``estimate`` is an upper bound on the number of its matches. All methods raise Error after the
    deadline.
    """

    def __init__(self, limits: QueryLimits, estimate: float = math.inf) -> None:
        limits.check_time()
        self.limits = limits
        self.estimate = estimate
        self.weight = 1.0
        self.selected: Documents = frozenset()

    def select(self, candidates: Documents) -> Documents:
        """Return the candidates that match, and remember them."""
        if candidates:
            self.selected = self._select(candidates)
            self.limits.check_time()
        return self.selected

    def scores(self, hits: Documents, scorer: Scorer) -> Scores:
        """Return the scores of those hits that this operator has selected. It may omit zeros."""
        matches = common(hits, self.selected, self.limits)
        if not matches:
            return {}
        scores = self._scores(matches, scorer)
        self.limits.check_time()
        if self.weight == 1:
            return scores
        return {document: self.weight * score for document, score in scores.items()}

    def positions(self, document: int) -> Sequence[int]:
        """Return where a selected document has the matching words, in ascending order."""
        return ()

    def terms(self, document: int) -> list[str]:
        """Return the terms by which a selected document matches."""
        return []

    def spreads(self) -> dict[int, int]:
        """Return how far apart the children match in each selected document. It may omit ones."""
        return {}

    @abstractmethod
    def _select(self, candidates: Documents) -> Documents: ...

    def _scores(self, matches: Documents, scorer: Scorer) -> Scores:
        return {}


class _Compound(Operator):
    """An operator whose words and score are those of its children."""

    def __init__(self, limits: QueryLimits, children: Sequence[Operator], estimate: float) -> None:
        super().__init__(limits, estimate)
        self._children = children

    def positions(self, document: int) -> Sequence[int]:
        words = self._words(document)
        if len(words) == 1:
            return words[0]
        return sorted({position for word in self.limits.timed(words) for position in word})

    def terms(self, document: int) -> list[str]:
        return [term for child in self._matching(document) for term in child.terms(document)]

    def spreads(self) -> dict[int, int]:
        # A spread is the Euclidean norm of the least distances between successive words.
        squares = dict.fromkeys(self.selected, 0)
        matching_children: Counter[int] = Counter()
        previous: dict[int, Sequence[int]] = {}
        for child in self._children:
            matches = common(self.selected, child.selected, self.limits)
            matching_children.update(matches)
            for document in matches:
                if positions := child.positions(document):
                    if document in previous:
                        distance = least_distance(previous[document], positions, self.limits)
                        squares[document] += distance * distance
                    previous[document] = positions
        return {
            document: math.isqrt(squares[document]) or count - 1
            for document, count in matching_children.items()
            if count > 1
        }

    def _matching(self, document: int) -> list[Operator]:
        self.limits.check_time()
        return [child for child in self._children if document in child.selected]

    def _words(self, document: int) -> list[Sequence[int]]:
        """Return the positions of each child that has some in a document."""
        words = [child.positions(document) for child in self._matching(document)]
        return [positions for positions in words if positions]

    def _scores(self, matches: Documents, scorer: Scorer) -> Scores:
        sums = dict.fromkeys(matches, 0.0)
        for child in self._children:
            for document, score in child.scores(matches, scorer).items():
                sums[document] += score
        return sums


class Intersection(_Compound):
    """The documents that match all children, of which there is at least one, closely enough."""

    def __init__(
        self, limits: QueryLimits, children: Sequence[Operator], closeness: Proximity
    ) -> None:
        super().__init__(limits, children, min(child.estimate for child in children))
        self._closeness = closeness

    def _select(self, candidates: Documents) -> Documents:
        for child in sorted(self._children, key=lambda child: child.estimate):
            candidates = child.select(candidates)
        if not self._closeness.is_restrictive:
            return candidates
        return {
            document
            for document in candidates
            if self._closeness.holds(self._words(document), self.limits)
        }


class Union(_Compound):
    """The documents that match any child. Without children, it matches nothing."""

    def __init__(self, limits: QueryLimits, children: Sequence[Operator]) -> None:
        super().__init__(limits, children, sum(child.estimate for child in children))

    def _select(self, candidates: Documents) -> Documents:
        found: set[int] = set()
        for child in self._children:
            matches = child.select(candidates)
            found.update(matches)
        return found

    def _scores(self, matches: Documents, scorer: Scorer) -> Scores:
        combined = dict.fromkeys(matches, 0.0)
        for child in self._children:
            for document, score in child.scores(matches, scorer).items():
                combined[document] = scorer.of_alternatives(combined[document], score)
        return combined


def any_of(limits: QueryLimits, operators: Sequence[Operator]) -> Operator:
    """Return the union of some operators, or the only one of them that can match anything."""
    possible = [operator for operator in operators if operator.estimate]
    return possible[0] if len(possible) == 1 else Union(limits, possible)


class Expansion(Union):
    """The terms that a pattern stands for. As in Redis, only a document's first one scores."""

    def spreads(self) -> dict[int, int]:
        return {}

    def _scores(self, matches: Documents, scorer: Scorer) -> Scores:
        first_scores: Scores = {}
        for child in reversed(self._children):
            first_scores |= child.scores(matches, scorer)
        return first_scores


class Boost(_Compound):
    """All documents. Those that match the child get its score."""

    def __init__(self, limits: QueryLimits, child: Operator) -> None:
        super().__init__(limits, [child], math.inf)

    def _select(self, candidates: Documents) -> Documents:
        self._children[0].select(candidates)
        return candidates


class Complement(Operator):
    """The documents that do not match the child, including those that lack its field."""

    def __init__(self, limits: QueryLimits, child: Operator) -> None:
        super().__init__(limits)
        self._child = child

    def _select(self, candidates: Documents) -> Documents:
        return candidates - self._child.select(candidates)

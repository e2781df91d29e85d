"""Running a query: parse it, plan it, and select the documents that match."""

from collections.abc import Mapping
from functools import cached_property
from typing import NamedTuple

from pyredis.modules.search.access import check_database
from pyredis.modules.search.arguments import encode, left_out
from pyredis.modules.search.index import Index, SortValue
from pyredis.modules.search.libraries import PARSER, require
from pyredis.modules.search.limits import QueryLimits
from pyredis.modules.search.query.grammar import GRAMMARS
from pyredis.modules.search.query.lookups import NearestNeighbors, VectorSearch
from pyredis.modules.search.query.operators import Documents, Operator
from pyredis.modules.search.query.options import QueryOptions
from pyredis.modules.search.query.planner import Planner
from pyredis.modules.search.query.scope import Scope
from pyredis.modules.search.query.scoring import SCORERS, Scores
from pyredis.modules.search.schema import Field
from pyredis.node.context import DataContext


class Hit(NamedTuple):
    """A document that matches a query. ``distances`` are those of its vectors, by their names."""

    document: int
    key: bytes
    distances: dict[bytes, float]
    found_in: Index

    def sort_value(self, field: Field) -> SortValue | None:
        """Return the value that the index keeps for a sortable or numeric field, if any."""
        return self.found_in.sort_values.get(field.name, {}).get(self.document)


class Result:
    """The documents that a query has found. It is valid until the index changes.

    Hits and scores are computed on demand, which raises Error after the deadline.
    """

    def __init__(
        self,
        scope: Scope,
        root: Operator,
        searches: Mapping[bytes, VectorSearch],
        documents: Documents,
    ) -> None:
        self._options = scope.options
        self._root = root
        self.index = scope.index
        self.limits = scope.limits
        self.warnings = sorted(scope.warnings)
        self.documents = documents
        self.distances = {name: search.distances for name, search in searches.items()}
        self.distance_names = list(searches)

    def hit(self, document: int) -> Hit:
        """Return the hit for one of the documents."""
        self.limits.check_time()
        key = self.index.entries[document].key
        return Hit(document, key, self.distances_of(document), self.index)

    def distances_of(self, document: int) -> dict[bytes, float]:
        """Return the distances of a document's vectors, by their names."""
        distances = {}
        for name, found in self.distances.items():
            if document in found:
                distances[name] = found[document]
        return distances

    def ordered(self) -> list[int]:
        """Return the documents: by distance after KNN, and otherwise by their last writes."""
        if isinstance(self._root, NearestNeighbors):
            return list(self._root.distances)
        return sorted(self.documents, key=self.index.last_writes.__getitem__)

    @cached_property
    def scores(self) -> Scores:
        """The relevance of each document."""
        scorer = SCORERS[self._options.scorer](self.index, self._options.payload, self.limits)
        sums = dict.fromkeys(self.documents, 0.0) | self._root.scores(self.documents, scorer)
        return scorer.finish(sums, self._root.spreads)

    def score(self, hit: Hit) -> float:
        """Return the relevance of a hit."""
        return self.scores[hit.document]

    def matched_terms(self, document: int) -> list[bytes]:
        """Return the words, stems and tags by which a document matches the query."""
        return [encode(term) for term in self._root.terms(document)]


def run_query(
    ctx: DataContext, index: Index, query: bytes, options: QueryOptions, limits: QueryLimits
) -> Result:
    """Return what a query finds. Raises Error if it is invalid or exceeds its limits."""
    check_database(ctx)
    if options.dialect not in GRAMMARS:
        raise left_out(f"DIALECT {options.dialect}")
    scope = Scope(index, options, limits)
    planner = Planner(scope)
    syntax_tree = require(PARSER).parse(query, options.dialect, limits)
    root = planner.plan(syntax_tree)
    index.query_count += 1

    candidates: Documents = index.entries.keys()
    if options.keys is not None or ctx.ks.hidden_slots:
        keys = list(index if options.keys is None else options.keys)
        candidates = {index.ids[key] for key in ctx.ks.visible(keys) if key in index}
    return Result(scope, root, planner.distances, root.select(candidates))

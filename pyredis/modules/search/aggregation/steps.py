"""The steps of a pipeline. Each is a generator of rows, and charges them to the query's budget.

GROUPBY and SORTBY need all their rows before they yield one. The other steps pass each row on at
once, so a cursor reads a document only when its page is asked for.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice, product
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.modules.search.aggregation.expressions import Expression, Scope
from pyredis.modules.search.aggregation.properties import KEY, read_properties
from pyredis.modules.search.aggregation.values import Value, cost_of, sort_key
from pyredis.modules.search.documents import Content, load_all
from pyredis.modules.search.live_index import content_of
from pyredis.modules.search.query.execution import Hit, run_query

if TYPE_CHECKING:
    from pyredis.modules.search.aggregation.request import GroupBy, Request, SortKey
    from pyredis.modules.search.index import Index
    from pyredis.modules.search.schema import Field
    from pyredis.node.context import DataContext

SCORE: Final = b"__score"

_HIT_STEPS: Final = 6
_EVALUATION_STEPS: Final = 3
_DOCUMENT_STEPS: Final = 9
_GROUP_STEPS: Final = 8
_REDUCER_STEPS: Final = 6


class Row(NamedTuple):
    """Some properties, and the document that they are about. A group has none."""

    properties: dict[bytes, Value]
    hit: Hit | None = None


Rows = Iterator[Row]


class _Group(NamedTuple):
    values: Sequence[Value]  # of the properties of GROUPBY
    members: list[dict[bytes, Value]]


class Execution:
    """One run of a request. Creating it runs the query, and the other methods are the steps.

    ``total`` is the number of hits or groups, less the rows that FILTER has rejected so far.
    """

    def __init__(self, ctx: DataContext, index: Index, request: Request) -> None:
        self._ctx = ctx
        self._index = index
        self._request = request
        self._run_query()
        self.total = len(self.result.documents)

    def _run_query(self) -> None:
        self.result = run_query(self._ctx, self._index, self._request.query, self._request.options)
        self.budget = self.result.budget
        self._hits = self.result.hits
        self._scores = self.result.scores if self._request.adds_scores else None

    def hits(self) -> Rows:
        """Yield a row for each document that the query has found, and that still matches."""
        waiting = deque(self._hits)
        while waiting:
            document = self._index.ids.get(waiting[0].key)
            if document is None:
                waiting.popleft()
            elif document == waiting[0].document:
                yield self._row_of(waiting.popleft())
            else:
                # The document has changed between two pages of a cursor, so it may not match.
                self._run_query()
                current = {hit.key: hit for hit in self._hits}
                waiting = deque(current[hit.key] for hit in waiting if hit.key in current)

    def _row_of(self, hit: Hit) -> Row:
        self.budget.spend(_HIT_STEPS)
        row = Row(dict(hit.distances), hit)
        if self._scores is not None:
            row.properties[SCORE] = self._scores[hit.document]
        return row

    # Getting properties

    def load(self, rows: Rows, sources: Mapping[bytes, bytes]) -> Rows:
        """Add properties from each row's document; see ``read_properties``."""
        definition = self._index.definition
        needs_content = any(source != KEY for source in sources.values())
        for row in rows:
            assert row.hit is not None
            content = self._content_of(row) if needs_content else {}
            found = read_properties(definition, row.hit.key, content, sources, self.budget)
            row.properties.update(found)
            yield row

    def load_all(self, rows: Rows, kept: Container[bytes]) -> Rows:
        """Add the fields of each row's hash, except those named ``kept``, or its JSON text."""
        for row in rows:
            for name, value in load_all(self._content_of(row), self.budget).items():
                if name not in kept:
                    row.properties[name] = value
            yield row

    def load_sort_values(self, rows: Rows, fields: Sequence[Field]) -> Rows:
        """Add the values that the index keeps for some fields, without reading documents."""
        for row in rows:
            assert row.hit is not None
            self.budget.spend(len(fields))
            for field in fields:
                if (value := row.hit.sort_value(field)) is not None:
                    row.properties[field.name] = value
            yield row

    def _content_of(self, row: Row) -> Content:
        assert row.hit is not None
        self.budget.spend(_DOCUMENT_STEPS)
        content = content_of(self._ctx.ks.dbs[0], row.hit.key, self._index.definition.source)
        if isinstance(content, dict):
            # A small hash may have been unpacked for this, field by field.
            self.budget.spend(min(len(content), self._ctx.config.hash_max_listpack_entries))
        return {} if content is None else content

    # Expressions

    def apply(self, rows: Rows, expression: Expression, name: bytes) -> Rows:
        """Set a property of each row."""
        for row in rows:
            row.properties[name] = self._evaluate(expression, row)
            yield row

    def filter(self, rows: Rows, expression: Expression) -> Rows:
        """Yield the rows for which an expression is true."""
        for row in rows:
            if self._evaluate(expression, row):
                yield row
            else:
                self.total -= 1

    def _evaluate(self, expression: Expression, row: Row) -> Value:
        self.budget.spend(_EVALUATION_STEPS + 2 * expression.size)
        scope = Scope(row.properties, self.budget, partial(self._matched_terms, row))
        return expression.evaluate(scope)

    def _matched_terms(self, row: Row) -> Sequence[bytes]:
        return () if row.hit is None else self.result.matched_terms(row.hit)

    # Grouping and ordering

    def group(self, rows: Rows, step: GroupBy) -> Rows:
        """Yield a row for each combination of values, in the order of their first appearance."""
        groups: dict[object, _Group] = {}
        groups_by_values: dict[tuple[Value, ...], list[_Group]] = {}
        for properties, _ in rows:
            values = tuple(map(properties.get, step.names))
            if values not in groups_by_values:
                groups_by_values[values] = list(self._groups_for(values, groups))
            its_groups = groups_by_values[values]
            self.budget.spend(cost_of(values) + len(its_groups))
            for group in its_groups:
                group.members.append(properties)

        self.total = len(groups)
        for group in groups.values():
            properties = dict(zip(step.names, group.values, strict=True))
            for name, reducer in step.reducers.items():
                inputs = (row.get(each) for each in reducer.names for row in group.members)
                self.budget.spend(_REDUCER_STEPS + 2 * sum(map(cost_of, inputs)))
                properties[name] = reducer.compute(group.members)
            yield Row(properties)

    def _groups_for(
        self, values: tuple[Value, ...], groups: dict[object, _Group]
    ) -> Iterator[_Group]:
        """Find or add the groups of a row. One with a list is in the group of each element."""
        for combination in product(*map(_elements, values)):
            self.budget.spend(_GROUP_STEPS + 2 * cost_of(combination))
            yield groups.setdefault(sort_key(combination), _Group(combination, []))

    def sort(self, rows: Rows, keys: Sequence[SortKey]) -> Rows:
        """Sort the rows. Those that lack a property come last, in both directions."""
        ordered = list(rows)
        if keys[-1].is_descending:
            ordered.reverse()  # As in Redis, the last direction also applies to ties.
        # Each pass keeps the order of equal rows, so the most significant key is the last one.
        for key in reversed(keys):
            ordered = self._sorted_by(ordered, key)
        yield from ordered

    def _sorted_by(self, rows: list[Row], key: SortKey) -> list[Row]:
        self.budget.spend(sum(3 * cost_of(row.properties.get(key.name)) for row in rows))
        having = [row for row in rows if key.name in row.properties]
        lacking = [row for row in rows if key.name not in row.properties]
        having.sort(key=lambda row: sort_key(row.properties[key.name]), reverse=key.is_descending)
        return having + lacking

    def limit(self, rows: Rows, offset: int, count: int) -> Rows:
        """Skip ``offset`` rows, and yield ``count`` more."""
        if count == 0:
            # This asks for the total alone, which is known only after the last row.
            deque(rows, maxlen=0)
        yield from islice(rows, offset, offset + count)


def _elements(value: Value) -> Sequence[Value]:
    if isinstance(value, tuple):
        return value or (None,)
    return (value,)

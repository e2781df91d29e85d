"""The steps of a pipeline. Each is a generator of rows, and checks the query's deadline.

GROUPBY and SORTBY need all their rows before they yield one. The other steps pass each row on at
once, so a cursor reads a document only when its page is asked for. Between two pages, all rows wait
in one queue: the hits, or else the output of the last GROUPBY or SORTBY.
"""

from collections import deque
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice, product
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.modules.search.aggregation.expressions import Expression, Scope
from pyredis.modules.search.aggregation.properties import KEY, read_property
from pyredis.modules.search.aggregation.reducers import State
from pyredis.modules.search.aggregation.values import Value, size_of, sort_key
from pyredis.modules.search.documents import MISSING, Content, load_all
from pyredis.modules.search.limits import VALUE_BYTES, QueryLimits
from pyredis.modules.search.live_index import content_of
from pyredis.modules.search.query.execution import Result, run_query

if TYPE_CHECKING:
    from pyredis.modules.search.aggregation.request import Arrange, GroupBy, Request, SortKey
    from pyredis.modules.search.index import Index
    from pyredis.modules.search.schema import Field
    from pyredis.node.context import DataContext

SCORE: Final = b"__score"


_ROW_BYTES: Final = 200  # without its values


@dataclass(slots=True)
class Row:
    """Some properties, with the ID and the key of their document. A group has the ID 0."""

    properties: dict[bytes, Value]
    document: int = 0
    key: bytes = b""


Rows = Iterator[Row]


class _Group(NamedTuple):
    values: Sequence[Value]  # the values of the properties that GROUPBY names
    states: list[State]  # one for each reducer


class _RowScope(Scope):
    def __init__(self, execution: Execution, row: Row) -> None:
        self.properties = row.properties
        self._execution = execution
        self._document = row.document

    def admit(self, operands: Sequence[Value]) -> None:
        self._execution.limits.check_time()

    def matched_terms(self) -> Sequence[bytes]:
        return self._execution.result().matched_terms(self._document) if self._document else ()


class Execution:
    """One run of a request. Creating it runs the query, and most other methods are the steps.

    ``total`` is the number of hits or groups, less the rows that FILTER has rejected so far.
    """

    def __init__(self, ctx: DataContext, index: Index, request: Request) -> None:
        self._ctx = ctx
        self._index = index
        self._request = request
        self.limits = QueryLimits(ctx.engine.clock_ns, request.options.timeout_ms)
        self._result: Result | None = None
        self._queue = deque(self._rows_of_hits())
        self.total = len(self._queue)

    def result(self) -> Result:
        """Return what the query finds. It runs at most once for each page."""
        if self._result is None:
            query, options = self._request.query, self._request.options
            self._result = run_query(self._ctx, self._index, query, options, self.limits)
        return self._result

    def end_page(self) -> None:
        """Free the query's result, which is large, and valid only until the index changes."""
        self._result = None

    def queued_bytes(self) -> int:
        """Return about the memory of the rows that wait for later pages. O(their values)."""
        return sum(map(self._bytes_of, self.limits.timed(self._queue)))

    def _bytes_of(self, row: Row) -> int:
        size_bytes = _ROW_BYTES
        for value in row.properties.values():
            self.limits.check_time()
            size_bytes += size_of(value)
        return size_bytes

    def _dequeued(self) -> Rows:
        while self._queue:
            self.limits.check_time()
            yield self._queue.popleft()

    def hits(self) -> Rows:
        """Yield a row for each document that the query has found, and that still matches."""
        for row in self._dequeued():
            document = self._index.ids.get(row.key)
            if document == row.document:
                yield row
            elif document is not None:
                # The document has changed between two pages of a cursor, so it may not match.
                self._queue.appendleft(row)
                self._update_queued_hits()

    def _update_queued_hits(self) -> None:
        current = {row.key: row for row in self._rows_of_hits()}
        self._queue = deque(current[row.key] for row in self._queue if row.key in current)

    def _rows_of_hits(self) -> Rows:
        result = self.result()
        for document in self.limits.timed(result.ordered()):
            properties: dict[bytes, Value] = {**result.distances_of(document)}
            if self._request.adds_scores:
                properties[SCORE] = result.scores[document]
            yield Row(properties, document, self._index.entries[document].key)

    # Getting properties

    def load(self, rows: Rows, sources: Mapping[bytes, bytes]) -> Rows:
        """Add properties from each row's document; see ``read_property`` for their sources."""
        needs_content = any(source != KEY for source in sources.values())
        for row in rows:
            self._load_row(row, self._content_of(row) if needs_content else {}, sources)
            yield row

    def _load_row(self, row: Row, content: Content, sources: Mapping[bytes, bytes]) -> None:
        for name, source in sources.items():
            self.limits.check_time()
            value = read_property(self._index.definition, row.key, content, source)
            if value is not MISSING:
                row.properties[name] = value

    def load_all(self, rows: Rows, kept: Container[bytes]) -> Rows:
        """Add the fields of each row's hash, except those named ``kept``, or its JSON text."""
        for row in self.limits.timed(rows):
            row.properties |= {
                name: value
                for name, value in load_all(self._content_of(row)).items()
                if name not in kept
            }
            yield row

    def load_sort_values(self, rows: Rows, fields: Sequence[Field]) -> Rows:
        """Add the values that the index keeps for some fields, without reading documents."""
        for row in rows:
            for field in fields:
                if (value := self._index.sort_values[field.name].get(row.document)) is not None:
                    row.properties[field.name] = value
            yield row

    def _content_of(self, row: Row) -> Content:
        content = content_of(self._ctx.ks.dbs[0], row.key, self._index.definition.source)
        return {} if content is None else content

    # Expressions

    def apply(self, rows: Rows, expression: Expression, name: bytes) -> Rows:
        """Set a property of each row."""
        for row in rows:
            row.properties[name] = expression.evaluate(_RowScope(self, row))
            yield row

    def filter(self, rows: Rows, expression: Expression) -> Rows:
        """Yield the rows for which an expression is true."""
        for row in rows:
            if expression.holds(_RowScope(self, row)):
                yield row
            else:
                self.total -= 1

    # Grouping and ordering

    def group(self, rows: Rows, step: GroupBy) -> Rows:
        """Yield a row for each combination of values, in the order of their first appearance."""
        self._queue = deque(self._row_of_group(group, step) for group in self._groups(rows, step))
        self.total = len(self._queue)
        yield from self._dequeued()

    def _groups(self, rows: Rows, step: GroupBy) -> Iterator[_Group]:
        limits = self.limits
        groups: dict[object, _Group] = {}
        for row in rows:
            # A row with a list is in the group of each element.
            for values in product(*[_elements(row.properties.get(name)) for name in step.names]):
                key = tuple(map(sort_key, limits.timed(values)))
                group = groups.get(key)
                if group is None:
                    limits.hold(size_of(values) + VALUE_BYTES * len(step.reducers))
                    states = [reducer.new_state() for reducer in step.reducers.values()]
                    group = groups[key] = _Group(values, states)
                for state in group.states:
                    limits.check_time()
                    state.add(row.properties, limits)
        return limits.timed(groups.values())

    def _row_of_group(self, group: _Group, step: GroupBy) -> Row:
        properties = dict(zip(step.names, group.values, strict=True))
        for name, state in zip(step.reducers, group.states, strict=True):
            properties[name] = state.result()
        return Row(properties)

    def sort(self, rows: Rows, step: Arrange) -> Rows:
        """Sort the rows, and keep those up to the end of LIMIT."""
        self._queue = deque(self._sorted(rows, step.keys)[: step.offset + step.count])
        yield from self._dequeued()

    def _sorted(self, rows: Rows, keys: Sequence[SortKey]) -> list[Row]:
        ordered = []
        for row in rows:
            self.limits.hold(self._bytes_of(row))
            ordered.append(row)
        if keys[-1].is_descending:
            ordered.reverse()  # As in Redis, the last direction also applies to ties.
        # Each pass keeps the order of equal rows, so the most significant key is the last one.
        for key in self.limits.timed(reversed(keys)):
            ordered = self._sorted_by(ordered, key)
        return ordered

    def _sorted_by(self, rows: list[Row], key: SortKey) -> list[Row]:
        """Sort by one property. The rows that lack it come last, in both directions."""

        def key_of(row: Row) -> tuple[int, object]:
            self.limits.check_time()
            return sort_key(row.properties[key.name])

        having = [row for row in rows if key.name in row.properties]
        lacking = [row for row in rows if key.name not in row.properties]
        having.sort(key=key_of, reverse=key.is_descending)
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

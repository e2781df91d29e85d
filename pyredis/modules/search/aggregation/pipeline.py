"""Joining the steps of a request, and checking that each has the properties that it reads.

A step may name a field of the schema that no LOAD has asked for. A step that fetches it is then
inserted, and the field appears in the reply. As in Redis, SORTBY and GROUPBY can do that with any
field, and expressions only with a sortable one. After GROUPBY, the documents are out of reach.

Differs from RediSearch 2.10: the numbers of a hash are sorted as numbers after ``LOAD *`` too.
"""

from collections.abc import Iterable
from enum import Enum, auto
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple, assert_never

from pyredis.data.structures.allocation import object_bytes
from pyredis.modules.search.aggregation import request as syntax
from pyredis.modules.search.aggregation.expressions import GRAMMAR, Expression, parse_expression
from pyredis.modules.search.aggregation.steps import SCORE, Execution, Row
from pyredis.modules.search.aggregation.values import as_reply, size_of
from pyredis.modules.search.libraries import require
from pyredis.modules.search.schema import Field, NumericField, Source
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.modules.search.index import Index
    from pyredis.node.context import DataContext
    from pyredis.protocol.resp import Reply


_ARGUMENT_BYTES: Final = 250  # the most that is made of a word of the request, apart from its text
_NODE_BYTES: Final = 250  # the size of one node of an expression
_PIPELINE_BYTES: Final = 4000


class Page(NamedTuple):
    """The content of one reply. ``Execution`` explains ``total``."""

    total: int
    rows: list[dict[bytes, Reply]]
    warnings: list[bytes]


class _Origin(Enum):
    """Where the value of a property comes from."""

    COMPUTED = auto()
    LOADED = auto()
    SORT_VALUE = auto()  # from the index, and perhaps in lower case
    HASH_FIELD = auto()  # from ``LOAD *``, as a string even if the field is numeric


class Pipeline:
    """The rows of one request. The constructor and ``read`` raise Error."""

    def __init__(self, ctx: DataContext, index: Index, request: syntax.Request) -> None:
        self._definition = index.definition
        self.execution = Execution(ctx, index, request)
        self._rows = self.execution.hits()
        # The properties after the steps so far, in the order of the reply.
        self._origins = dict.fromkeys(self.execution.result().distance_names, _Origin.COMPUTED)
        if request.adds_scores:
            self._origins[SCORE] = _Origin.COMPUTED
        self._has_all_hash_fields = False
        self._is_grouped = False
        self._warnings = self.execution.result().warnings
        self._request_bytes = sum(_ARGUMENT_BYTES + len(word) for word in ctx.argv)
        for step in self.execution.limits.timed(request.steps):
            self._add(step)

    def read(self, count: int) -> Page:
        """Return the next rows; fewer than ``count`` only at the end."""
        rows = [self._shown(row) for row in islice(self._rows, count)]
        self.execution.end_page()
        return Page(self.execution.total, rows, self._warnings)

    def measure_bytes(self) -> int:
        """Return about the memory that is held after the first page. Later pages only lower it."""
        return _PIPELINE_BYTES + self._request_bytes + self.execution.queued_bytes()

    def _shown(self, row: Row) -> dict[bytes, Reply]:
        properties = row.properties
        ordered = {name: properties[name] for name in self._origins if name in properties}
        shown = {}
        for name, value in (ordered | properties).items():
            if name not in self._definition.hidden_names:
                self.execution.limits.hold(len(name) + size_of(value))
                shown[name] = as_reply(value, self.execution.limits)
        properties.clear()  # The suspended steps still refer to their last row.
        return shown

    def _add(self, step: syntax.Step) -> None:
        execution = self.execution
        match step:
            case syntax.Load():
                self._load(step.sources)
            case syntax.LoadAll():
                self._load_all()
            case syntax.Apply():
                expression = self._expression(step.expression)
                self._rows = execution.apply(self._rows, expression, step.name)
                self._origins[step.name] = _Origin.COMPUTED
            case syntax.Filter():
                expression = self._expression(step.expression)
                self._rows = execution.filter(self._rows, expression)
            case syntax.GroupBy():
                reduced = [name for reducer in step.reducers.values() for name in reducer.names]
                self._fetch(
                    self._fields(step.names, b"No such property `%b`")
                    + self._fields(reduced, b"Property `%b` not present in document or pipeline")
                )
                self._rows = execution.group(self._rows, step)
                self._origins = dict.fromkeys([*step.names, *step.reducers], _Origin.COMPUTED)
                self._is_grouped = True
            case syntax.Arrange():
                self._arrange(step)
            case _:
                assert_never(step)

    def _arrange(self, step: syntax.Arrange) -> None:
        names = [key.name for key in step.keys]
        fields = self._fields(names, b"Property `%b` not loaded nor in schema")
        self._fetch(fields)
        if step.keys:
            self._rows = self.execution.sort(self._rows, step)
        self._rows = self.execution.limit(self._rows, step.offset, step.count)
        if fields and self._has_all_hash_fields:
            # Numbers were sorted as such, but the client has asked for them as they are stored.
            self._load_all()

    def _load_all(self) -> None:
        computed = {name for name, origin in self._origins.items() if origin is _Origin.COMPUTED}
        self._request_bytes += object_bytes(computed)
        self._rows = self.execution.load_all(self._rows, kept=computed)
        if self._definition.source is Source.HASH:
            self._has_all_hash_fields = True
            for name in self._origins.keys() - computed:
                if (field := self._definition.field(name)) is not None and field.path == name:
                    self._origins[name] = _Origin.HASH_FIELD

    def _load(self, sources: dict[bytes, bytes]) -> None:
        wanted = {
            name: source
            for name, source in sources.items()
            if self._origins.get(name) not in (_Origin.COMPUTED, _Origin.LOADED)
        }
        if wanted:
            self._rows = self.execution.load(self._rows, wanted)
            self._origins |= dict.fromkeys(wanted, _Origin.LOADED)

    def _expression(self, text: bytes) -> Expression:
        """Parse an expression, and provide for the properties that it reads."""
        self.execution.limits.untimed(require, GRAMMAR)
        expression = parse_expression(text)
        self._request_bytes += len(text) + _NODE_BYTES * expression.size
        message = b"Property `%b` not loaded nor in pipeline"
        sortable = []
        for field in self._fields(expression.names(), message):
            if self._has_all_hash_fields and field.path == field.name:
                self._origins[field.name] = _Origin.HASH_FIELD
            elif field.is_sortable:
                sortable.append(field)
            else:
                raise Error(message % field.name)
        self._fetch(sortable)
        return expression

    def _fields(self, names: Iterable[bytes], message: bytes) -> list[Field]:
        """Return the fields for the names that the rows lack, or have without their type.

        Raises Error with ``message`` for a name that is neither a property nor a field.
        """
        fields = []
        for name in dict.fromkeys(names):
            if self._origins.get(name) in (None, _Origin.HASH_FIELD):
                field = None if self._is_grouped else self._definition.field(name)
                if field is None:
                    raise Error(message % name)
                fields.append(field)
        return fields

    def _fetch(self, fields: list[Field]) -> None:
        """Add fields to the rows: from the index if it keeps them, and else from the documents."""
        self._origins |= {field.name: _Origin.SORT_VALUE for field in fields}
        # A value that the client has loaded must not be replaced by its form in lower case.
        stored = [
            field
            for field in fields
            if isinstance(field, NumericField)
            or (field.is_sortable and not self._has_all_hash_fields)
        ]
        if stored:
            self._rows = self.execution.load_sort_values(self._rows, stored)
        stored_names = {field.name for field in stored}
        self._load({field.name: field.name for field in fields if field.name not in stored_names})

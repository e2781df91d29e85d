"""The properties that are read from a document, and the FILTER of FT.CREATE, which tests them."""

from collections.abc import Generator, Sequence
from typing import Final

from pyredis.modules.search import documents
from pyredis.modules.search.aggregation.expressions import Scope, parse_expression
from pyredis.modules.search.aggregation.values import Value, as_number, size_of
from pyredis.modules.search.documents import MISSING, Content, Missing
from pyredis.modules.search.schema import Definition, NumericField
from pyredis.protocol.resp import Error

KEY: Final = b"__key"

FILTER_BYTES_MAX: Final = 32 << 20


def read_property(
    definition: Definition, key: bytes, content: Content, source: bytes
) -> Value | Missing:
    """Read a field of the schema, a path or ``__key``. Raises Error if a path is too costly."""
    if source == KEY:
        return key
    field = definition.field(source)
    value = documents.first_at(content, source if field is None else field.path)
    if isinstance(value, bytes):
        return as_number(value) if isinstance(field, NumericField) else value
    if isinstance(value, int | float):
        return float(value)
    return MISSING if value is MISSING else documents.format_value(value)


class _FilterScope(Scope):
    """A document under a FILTER. All servers must agree on it, so its limit is a size."""

    tolerates_missing = True

    def __init__(self) -> None:
        self.properties: dict[bytes, Value] = {}
        self._operands_bytes = 0

    def admit(self, operands: Sequence[Value]) -> None:
        self._operands_bytes += sum(map(size_of, operands))
        if self._operands_bytes > FILTER_BYTES_MAX:
            raise Error(f"the operands can have {FILTER_BYTES_MAX} bytes in total")


class Condition:
    """The FILTER of an index, if it has one. The constructor raises Error if that is invalid."""

    def __init__(self, definition: Definition) -> None:
        self._definition = definition
        self._expression = None
        if definition.filter is not None:
            self._expression = parse_expression(definition.filter)

    def holds_for(self, key: bytes, content: Content) -> Generator[None, None, bool]:
        """``Work`` that returns whether a document belongs in the index. Raises Error."""
        if self._expression is None:
            return True
        scope = _FilterScope()
        for name in dict.fromkeys(self._expression.names()):
            value = read_property(self._definition, key, content, name)
            if value is not MISSING:
                scope.properties[name] = value
            yield
        return self._expression.holds(scope)

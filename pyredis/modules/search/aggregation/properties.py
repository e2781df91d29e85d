"""The properties that are read from a document, and the FILTER of FT.CREATE, which tests them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pyredis.modules.search import documents
from pyredis.modules.search.aggregation.expressions import Scope, parse_expression
from pyredis.modules.search.aggregation.values import Value, as_number, cost_of
from pyredis.modules.search.budget import Budget
from pyredis.modules.search.schema import Definition, NumericField
from pyredis.protocol.resp import Error

KEY: Final = b"__key"

_PROPERTY_STEPS: Final = 3
_SERIALIZING_FACTOR: Final = 10
_CONDITION_LIMIT_MS: Final = 25  # no setting, since all servers of a group must agree


def read_properties(
    definition: Definition,
    key: bytes,
    content: documents.Content,
    sources: Mapping[bytes, bytes],
    budget: Budget,
) -> dict[bytes, Value]:
    """Return those of some properties that a document has. Raises Error if the budget ends.

    ``sources`` has a field of the schema, a path or ``__key`` for the name of each property.
    """
    properties: dict[bytes, Value] = {}
    for name, source in sources.items():
        field = definition.field(source)
        path = source if field is None else field.path
        if source == KEY:
            properties[name] = key
        elif (value := documents.first_at(content, path, budget)) is not documents.Missing.VALUE:
            if isinstance(value, int | float):
                properties[name] = float(value)
            elif isinstance(value, bytes) and isinstance(field, NumericField):
                properties[name] = as_number(value)
            else:
                properties[name] = documents.format_value(value)
            if isinstance(value, list | dict):
                budget.spend(_SERIALIZING_FACTOR * cost_of(properties[name]))
        budget.spend(_PROPERTY_STEPS + cost_of(properties.get(name)))
    return properties


class Condition:
    """The FILTER of an index, if it has one. The constructor raises Error if that is invalid."""

    def __init__(self, definition: Definition) -> None:
        self._definition = definition
        self._expression = None
        if definition.filter is not None:
            self._expression = parse_expression(definition.filter, Budget())

    def holds_for(self, key: bytes, content: documents.Content) -> bool:
        """Return whether a document belongs in the index. It does not if the expression fails."""
        if self._expression is None:
            return True
        sources = {name: name for name in self._expression.names()}
        budget = Budget(_CONDITION_LIMIT_MS)
        try:
            budget.spend(self._expression.size)
            properties = read_properties(self._definition, key, content, sources, budget)
            return bool(self._expression.evaluate(Scope(properties, budget)))
        except Error:
            return False

"""The tree of an expression, and its evaluation for one row. ``grammar.py`` builds it from text.

A property that a row lacks is an error, unless it is the argument of ``exists``. The operators
``&&`` and ``||`` and the function ``case`` evaluate only the operands that they need.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from pyredis.modules.search.aggregation.functions import Function
from pyredis.modules.search.aggregation.operators import Operator
from pyredis.modules.search.aggregation.values import Value, as_number, cost_of
from pyredis.modules.search.budget import Budget
from pyredis.modules.search.libraries import require
from pyredis.protocol.resp import Error

DEPTH_MAX: Final = 100
_GRAMMAR: Final = "pyredis.modules.search.aggregation.grammar"  # imports lark
_PARSING_STEPS_PER_BYTE: Final = 30
_MATCHED_TERMS_MAX: Final = 100


class Scope(NamedTuple):
    """What an expression can see of a row, and the budget that it works on."""

    properties: Mapping[bytes, Value]
    budget: Budget
    matched_terms: Callable[[], Sequence[bytes]] = tuple


class Expression(ABC):
    """A node of the tree. Creating one raises Error if the tree is too deep."""

    def __init__(self, *operands: Expression) -> None:
        self.operands = operands
        self.size: int = 1 + sum(operand.size for operand in operands)
        self.depth: int = 1 + max((operand.depth for operand in operands), default=0)
        if self.depth > DEPTH_MAX:
            raise Error(f"ERR an expression cannot have more than {DEPTH_MAX} levels")

    @abstractmethod
    def evaluate(self, scope: Scope) -> Value:
        """Return the value for a row. Raises Error."""

    def names(self) -> Iterator[bytes]:
        """Yield the names of the properties that the expression reads, from left to right."""
        for operand in self.operands:
            yield from operand.names()


def parse_expression(text: bytes, budget: Budget) -> Expression:
    """Parse an expression. Raises Error if it is invalid, or if the extra is missing."""
    budget.spend(len(text) * _PARSING_STEPS_PER_BYTE)
    expression: Expression = require(_GRAMMAR).parse(text)
    return expression


class Literal(Expression):
    """A number, a string or NULL."""

    def __init__(self, value: Value) -> None:
        super().__init__()
        self._value = value
        self.size = cost_of(value)

    def evaluate(self, scope: Scope) -> Value:
        return self._value


class Property(Expression):
    """``@name``."""

    def __init__(self, name: bytes) -> None:
        super().__init__()
        self.name = name

    def evaluate(self, scope: Scope) -> Value:
        if self.name not in scope.properties:
            raise Error(b"%b: has no value, consider using EXISTS if applicable" % self.name)
        value = scope.properties[self.name]
        scope.budget.spend(cost_of(value))
        return value

    def names(self) -> Iterator[bytes]:
        yield self.name


class Chain(Expression):
    """Binary operators of one precedence, applied from left to right: ``a + b - c``."""

    def __init__(self, operators: Sequence[Operator], *operands: Expression) -> None:
        super().__init__(*operands)
        self._operators = operators

    def evaluate(self, scope: Scope) -> Value:
        result = self.operands[0].evaluate(scope)
        for operator, operand in zip(self._operators, self.operands[1:], strict=True):
            result = operator(result, operand.evaluate(scope))
        return result


class And(Expression):
    """``a && b``. False are 0, NULL, and the empty string and list."""

    def evaluate(self, scope: Scope) -> Value:
        return float(all(operand.evaluate(scope) for operand in self.operands))


class Or(Expression):
    """``a || b``."""

    def evaluate(self, scope: Scope) -> Value:
        return float(any(operand.evaluate(scope) for operand in self.operands))


class Not(Expression):
    """``!a``."""

    def evaluate(self, scope: Scope) -> Value:
        return float(not self.operands[0].evaluate(scope))


class Call(Expression):
    """A call of one of ``functions.FUNCTIONS``."""

    def __init__(self, function: Function, *operands: Expression) -> None:
        super().__init__(*operands)
        self._function = function

    def evaluate(self, scope: Scope) -> Value:
        arguments = [operand.evaluate(scope) for operand in self.operands]
        scope.budget.spend(sum(map(cost_of, arguments)) + self._function.steps(*arguments))
        return self._function.compute(*arguments)


class Exists(Expression):
    """``exists(@name)``: whether the row has a property, even if its value is NULL."""

    def evaluate(self, scope: Scope) -> Value:
        [operand] = self.operands
        if isinstance(operand, Property):
            return float(operand.name in scope.properties)
        operand.evaluate(scope)
        return 1.0


class Case(Expression):
    """``case(condition, if_true, if_false)``."""

    def evaluate(self, scope: Scope) -> Value:
        condition, if_true, if_false = self.operands
        return (if_true if condition.evaluate(scope) else if_false).evaluate(scope)


class MatchedTerms(Expression):
    """``matched_terms([count])``: the terms of the query that the document has, or NULL."""

    def evaluate(self, scope: Scope) -> Value:
        count = as_number(self.operands[0].evaluate(scope)) if self.operands else None
        if count is None or not 1 <= count <= _MATCHED_TERMS_MAX:
            count = _MATCHED_TERMS_MAX
        return tuple(scope.matched_terms()[: int(count)]) or None

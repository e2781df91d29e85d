"""The tree of an expression, and its evaluation for one row. ``grammar.py`` builds it from text.

A property that a row lacks is an error, unless it is the argument of ``exists``. The operators
``&&`` and ``||`` and the function ``case`` evaluate only the operands that they need.

The FILTER of an index is more lenient, as in Redis 8.8: a comparison with a missing property is
false, and so is that property as a condition.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from pyredis.modules.search.aggregation.functions import Function
from pyredis.modules.search.aggregation.operators import Operator
from pyredis.modules.search.aggregation.values import Value, as_number, string_argument
from pyredis.modules.search.libraries import require
from pyredis.protocol.resp import Error

DEPTH_MAX: Final = 100
EXPRESSION_BYTES_MAX: Final = 32 << 10
GRAMMAR: Final = "pyredis.modules.search.aggregation.grammar"  # imports lark
_MATCHED_TERMS_MAX: Final = 100


class Scope(ABC):
    """What an expression can see of a row or a document, and the limit on its evaluation."""

    properties: Mapping[bytes, Value]
    tolerates_missing = False

    @abstractmethod
    def admit(self, operands: Sequence[Value]) -> None:
        """Raise Error if the evaluation must end before an operation on these values."""

    def matched_terms(self) -> Sequence[bytes]:
        """Return the terms of the query that the document has."""
        return ()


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

    def is_missing(self, scope: Scope) -> bool:
        """Return whether this is a property that the row lacks, and may lack."""
        return False

    def holds(self, scope: Scope) -> bool:
        """Evaluate a condition. False are 0, NULL, and the empty string and list."""
        return not self.is_missing(scope) and bool(self.evaluate(scope))

    def names(self) -> Iterator[bytes]:
        """Yield the names of the properties that the expression reads, from left to right."""
        for operand in self.operands:
            yield from operand.names()


def parse_expression(text: bytes) -> Expression:
    """Parse an expression. Raises Error if it is invalid, or if the extra is missing."""
    if len(text) > EXPRESSION_BYTES_MAX:
        raise Error(f"ERR an expression can have {EXPRESSION_BYTES_MAX} bytes")
    expression: Expression = require(GRAMMAR).parse(text)
    return expression


class Literal(Expression):
    """A number, a string or NULL."""

    def __init__(self, value: Value) -> None:
        super().__init__()
        self._value = value

    def evaluate(self, scope: Scope) -> Value:
        return self._value


class Property(Expression):
    """``@name``."""

    def __init__(self, name: bytes) -> None:
        super().__init__()
        self.name = name

    def evaluate(self, scope: Scope) -> Value:
        """Return the property's value. Raises Error if it has none."""
        if self.name not in scope.properties:
            raise Error(b"%b: has no value, consider using EXISTS if applicable" % self.name)
        return scope.properties[self.name]

    def is_missing(self, scope: Scope) -> bool:
        return scope.tolerates_missing and self.name not in scope.properties

    def names(self) -> Iterator[bytes]:
        yield self.name


class Chain(Expression):
    """Binary operators of one precedence, applied from left to right: ``a + b - c``."""

    def __init__(self, operators: Sequence[Operator], *operands: Expression) -> None:
        super().__init__(*operands)
        self._following = list(zip(operators, operands[1:], strict=True))

    def evaluate(self, scope: Scope) -> Value:
        result = self.operands[0].evaluate(scope)
        for operator, operand in self._following:
            value = operand.evaluate(scope)
            scope.admit((result, value))
            result = operator(result, value)
        return result


class Comparison(Chain):
    """``a < b``."""

    def evaluate(self, scope: Scope) -> Value:
        for operand in self.operands:
            if operand.is_missing(scope):
                return 0.0
        return super().evaluate(scope)


class And(Expression):
    """``a && b``."""

    def evaluate(self, scope: Scope) -> Value:
        return float(all(operand.holds(scope) for operand in self.operands))


class Or(Expression):
    """``a || b``."""

    def evaluate(self, scope: Scope) -> Value:
        return float(any(operand.holds(scope) for operand in self.operands))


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
        scope.admit(arguments)
        return self._function.compute(*arguments)


class Contains(Expression):
    """``contains(text, part)``: the number of occurrences, which may overlap."""

    def evaluate(self, scope: Scope) -> Value:
        text, part = [
            string_argument(operand.evaluate(scope), "contains") for operand in self.operands
        ]
        scope.admit((text, part))
        can_overlap = len(part) > 1 and part[0] in part[1:]
        if not can_overlap:
            return float(text.count(part))
        count = 0
        position = text.find(part)
        while position >= 0:
            scope.admit((part,))  # It is compared again for each occurrence.
            count += 1
            position = text.find(part, position + 1)
        return float(count)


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

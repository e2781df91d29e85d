"""The right side of a condition, such as ``>= 3`` or ``in "a|b"``."""

import operator
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Final, Self

from pyredis.lab.scenario.tokenizer import NUMBER, Fail, quote, unquote
from pyredis.lab.scenario.vocabulary import OPERATORS, Operator
from pyredis.protocol.client.replies import show

ORDERINGS: Final[dict[Operator, Callable[[float, float], bool]]] = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
"""The operators that compare nothing but numbers."""


@dataclass(frozen=True)
class Unmet:
    """Why a condition does not hold."""

    reason: str
    found: str | None = None  # the value that is not as expected, if there is one
    category: str = ""  # what similar failures share, if their reasons list different details

    @classmethod
    def by_value(cls, found: str) -> Self:
        """Return the result for a value that fails its comparison."""
        return cls(f"found {found!r}", found)


def parse_operator(word: str, allowed: Sequence[Operator], fail: Fail) -> Operator:
    """Return ``word`` if it is one of the allowed operators."""
    for candidate in allowed:
        if candidate == word:
            return candidate
    fail("one of " + " ".join(allowed), word)


@dataclass(frozen=True)
class Comparison:
    """An operator, and the value with which it compares what a run has produced."""

    operator: Operator
    value: str

    @classmethod
    def parse(cls, words: list[str], fail: Fail, allowed: Sequence[Operator] = OPERATORS) -> Self:
        """Parse an operator and a value, which consists of all other words."""
        sign = parse_operator(words[0] if words else "", allowed, fail)
        if len(words) < 2:
            fail(f"a value after {sign}", "")
        comparison = cls(sign, " ".join(unquote(words[1:])))
        if sign in ORDERINGS:
            comparison.require_numbers(fail)
        return comparison

    def __str__(self) -> str:
        return f"{self.operator} {quote(self.value)}"

    @property
    def values(self) -> list[str]:
        """The alternatives of ``in``, or the single value of another operator."""
        return self.value.split("|") if self.operator == "in" else [self.value]

    def require_numbers(self, fail: Fail) -> None:
        """Fail unless all values are numbers."""
        for value in self.values:
            if not NUMBER.fullmatch(value):
                fail("a number", value or '""')

    def check(self, found: str) -> Unmet | None:
        """Return None if ``found`` satisfies the comparison, and the reason otherwise."""
        try:
            holds = self._holds(found)
        except ValueError:
            return Unmet(f"found {show(found)!r}, which cannot be compared with {self.value}")
        return None if holds else Unmet.by_value(show(found))

    def check_number(self, found: int) -> Unmet | None:
        """Like ``check``, but equality is that of numbers, so that 0 equals 0.0."""
        if self.operator not in ("==", "!=", "in"):
            return self.check(str(found))
        is_equal = any(found == Decimal(value) for value in self.values)
        holds = not is_equal if self.operator == "!=" else is_equal
        return None if holds else Unmet.by_value(str(found))

    def _holds(self, found: str) -> bool:
        match self.operator:
            case "==" | "in":
                return found in self.values
            case "!=":
                return found != self.value
            case "contains":
                return self.value in found
            case "lacks":
                return self.value not in found
            case "<" | "<=" | ">" | ">=":
                return ORDERINGS[self.operator](float(found), float(self.value))

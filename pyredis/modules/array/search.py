"""The predicates of ARGREP, and the limit on their cost."""

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from pyredis.commands.args import integer, syntax_error
from pyredis.modules.array.regex import compile_regex
from pyredis.modules.array.sparse import SparseArray
from pyredis.protocol.glob import compile_glob
from pyredis.protocol.resp import Error

_PREDICATES_MAX: Final = 250
_REGEX_BYTES_MAX: Final = 2048

# A step is one simple predicate on one element of up to _STEP_BYTES: about a microsecond.
_STEP_BYTES: Final = 64
_BASE_STEPS: Final = 200_000
_PASSES: Final = 64  # over the whole array, in addition to the base
# One step covers this many states of a regular expression, or bytes of a glob pattern.
_STATES_PER_STEP: Final = 16


def positive_limit(word: bytes) -> int:
    """Parse the argument of LIMIT. Raises Error unless it is a positive integer."""
    limit = integer(word)
    if limit <= 0:
        raise Error("ERR LIMIT must be positive")
    return limit


class Search:
    """The predicates and options of one ARGREP request. Raises Error if they are invalid."""

    def __init__(self, words: Sequence[bytes]) -> None:
        self.limit: int | None = None
        self.with_values = self._nocase = False
        self._combine = any
        self._steps = _BASE_STEPS
        self._cost = 0  # the steps of all predicates for a short element
        patterns: list[tuple[bytes, bytes]] = []
        rest = iter(words)
        for word in map(bytes.upper, rest):
            if word in (b"AND", b"OR"):
                self._combine = all if word == b"AND" else any
            elif word == b"WITHVALUES":
                self.with_values = True
            elif word == b"NOCASE":
                self._nocase = True
            elif (argument := next(rest, None)) is None:
                syntax_error()
            elif word == b"LIMIT":
                self.limit = positive_limit(argument)
            elif word not in (b"EXACT", b"MATCH", b"GLOB", b"RE"):
                syntax_error()
            elif len(patterns) == _PREDICATES_MAX:
                raise Error(f"ERR too many predicates, maximum is {_PREDICATES_MAX}")
            elif word == b"RE" and len(argument) > _REGEX_BYTES_MAX:
                raise Error(
                    f"ERR regular expression is too long, maximum is {_REGEX_BYTES_MAX} bytes"
                )
            else:
                patterns.append((word, argument))
        if not patterns:
            syntax_error()
        self._predicates = [self._predicate(kind, pattern) for kind, pattern in patterns]

    def _predicate(self, kind: bytes, pattern: bytes) -> Callable[[bytes], object]:
        self._cost += 1
        if kind == b"RE":
            regex = compile_regex(pattern, nocase=self._nocase)
            self._spend(4 * len(pattern) + regex.programsize)
            self._cost += 1 + regex.programsize // _STATES_PER_STEP
            search: Callable[[bytes], object] = regex.search
            return search
        if kind == b"GLOB":
            self._cost += len(pattern) // _STATES_PER_STEP
            return compile_glob(pattern, nocase=self._nocase)
        if not self._nocase:
            return pattern.__eq__ if kind == b"EXACT" else lambda text: pattern in text
        lower = pattern.lower()
        if kind == b"EXACT":
            return lambda text: lower == text.lower()
        return lambda text: lower in text.lower()

    def _spend(self, steps: int) -> None:
        self._steps -= steps
        if self._steps < 0:
            raise Error(
                "ERR the search needs too much work; use a smaller range, or fewer or simpler "
                "patterns"
            )

    def matches(self, array: SparseArray, start: int, end: int) -> Iterator[tuple[int, bytes]]:
        """Yield the matching (index, value) pairs. Raises Error if that takes too many steps."""
        self._steps += _PASSES * (array.count + array.payload // _STEP_BYTES)
        for index, text in array.items(start, end):
            self._spend(self._cost * (1 + len(text) // _STEP_BYTES))
            if self._combine(predicate(text) for predicate in self._predicates):
                yield index, text

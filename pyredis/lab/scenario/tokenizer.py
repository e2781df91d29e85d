"""The tokenizer of scenario files: it splits a line into words and parses times.

Words are separated by whitespace. ``"..."`` is one word, with Redis' escapes, and so is ``{...}``.
``#`` after whitespace begins a comment. A time is a number with a unit: ``5s``, ``200ms``,
``1.5m``, ``1h``. Keywords may have capitals, and ``quantities.py`` has the other spellings of a
number.

``Words`` is a cursor over the words of one statement. On a syntax error it calls ``fail`` with what
was expected and what was found; ``fail`` raises an exception.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from decimal import Decimal
from typing import Final, NoReturn

from pyredis.lab.quantities import (
    SIZE_UNITS,
    TIME_UNITS,
    AmbiguousError,
    Quantity,
    fold,
    read_quantity,
)
from pyredis.lab.scenario.vocabulary import OPERATORS
from pyredis.protocol.quoting import split_args

Fail = Callable[[str, str], NoReturn]

TIME_MAX_US: Final = 10_000 * TIME_UNITS["h"]
NUMBER: Final = re.compile(r"-?\d+(\.\d+)?")
_ARROW: Final = re.compile("(->|→)")
_UNITS: Final = {*TIME_UNITS, *SIZE_UNITS, "%"}
_STRING: Final = r'"(?:[^"\\]|\\.)*"'
_UNQUOTED: Final = r'(?:\{[^{}]*\}|[^\s"])+'  # may have spaces between braces
_WORD: Final = re.compile(rf"(?:{_STRING}|{_UNQUOTED})(?=\s|$)")
_STRING_OR_COMMENT: Final = re.compile(rf"{_STRING}|(?<!\S)#")
_UNPRINTABLE: Final = re.compile("[\x00-\x1f\udc80-\udcff]")  # the latter: bytes that are no UTF-8


def split_words(line: str) -> list[str] | None:
    """Split a line into words, keeping quotes. Return None if a quote is unclosed or misplaced."""
    line = without_comment(line)
    return None if _WORD.sub("", line).strip() else _WORD.findall(line)


def unquote(words: Iterable[str]) -> Iterator[str]:
    """Yield the words with quotes removed and escapes decoded."""
    for word in words:
        if word.startswith('"'):
            wire = word.encode("utf-8", "surrogateescape")
            yield from (arg.decode("utf-8", "surrogateescape") for arg in split_args(wire))
        else:
            yield word


def quote(word: str) -> str:
    """Return a word as a scenario file must spell it: in quotes, if it would be misread."""
    is_plain = not re.search(r'[\s"#\\]|^->$', word) and not _UNPRINTABLE.search(word)
    if word and is_plain and word not in OPERATORS:
        return word
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    escaped = _UNPRINTABLE.sub(lambda found: f"\\x{ord(found[0]) & 0xFF:02x}", escaped)
    return f'"{escaped}"'


def show_time(time_us: int) -> str:
    """Format a time in the largest unit that gives a whole number."""
    for unit in ("h", "m", "s", "ms"):
        if time_us and time_us % TIME_UNITS[unit] == 0:
            return f"{time_us // TIME_UNITS[unit]}{unit}"
    return f"{time_us}us" if time_us else "0s"


def parse_time(text: str) -> int:
    """Parse a time such as ``1.5s`` to microseconds. Raises ValueError with what was expected."""

    def fail(expected: str, found: str) -> NoReturn:
        raise ValueError(f"expected {expected}")

    return Words([text], fail).time()


def without_comment(line: str) -> str:
    """Return a line up to the ``#`` that begins its comment, if it has one."""
    for match in _STRING_OR_COMMENT.finditer(line):
        if match[0] == "#":
            return line[: match.start()]
    return line


class Words:
    """A cursor over the words of one statement."""

    def __init__(self, words: list[str], fail: Fail) -> None:
        self._words = words
        self._fail = fail
        self._at = 0

    @property
    def left(self) -> bool:
        """Whether unread words remain."""
        return self._at < len(self._words)

    def peek(self) -> str:
        """Return the next word without consuming it; "" at the end of the statement."""
        return self._words[self._at] if self.left else ""

    def next(self, expected: str) -> str:
        """Consume and return the next word. If there is none, fail, naming ``expected``."""
        if not self.left:
            self._fail(expected, "the end of the line")
        self._at += 1
        return self._words[self._at - 1]

    def keyword(self, expected: str) -> str:
        """Like ``next``, but return the word in lower case."""
        return fold(self.next(expected))

    def is_at(self, word: str) -> bool:
        """Return whether the next word is the keyword ``word``."""
        return fold(self.peek()) == word.lower()

    def accept(self, word: str) -> bool:
        """Consume the next word if it is the keyword ``word``, and return whether it did."""
        if not self.is_at(word):
            return False
        self._at += 1
        return True

    def require(self, word: str) -> None:
        """Consume the next word, and fail unless it is the keyword ``word``."""
        found = self.next(f"'{word}'")
        if fold(found) != word.lower():
            self._fail(f"'{word}'", found)

    def split_colon(self) -> None:
        """Turn the first colon into a word of its own. One at the end of its word goes first."""
        for at, word in enumerate(self._words[self._at :], self._at):
            if ":" in word and not word.startswith('"'):
                parts = word.rpartition(":") if word.endswith(":") else word.partition(":")
                self._words[at : at + 1] = filter(None, parts)
                return

    def has_colon_next(self) -> bool:
        """Return whether a colon is in the next word, or directly follows it."""
        following = "".join(self._words[self._at + 1 : self._at + 2])
        return ":" in self.peek() or following.startswith(":")

    def split_arrows(self) -> None:
        """Turn each arrow among the unread words into the word ``->``."""
        parts = (part for word in self._words[self._at :] for part in _ARROW.split(word))
        self._words[self._at :] = [_ARROW.sub("->", part) for part in parts if part]

    def rest(self) -> list[str]:
        """Consume and return all remaining words."""
        words = self._words[self._at :]
        self._at = len(self._words)
        return words

    def end(self) -> None:
        """Fail if there are more words."""
        if self.left:
            self._fail("the end of the line", self.peek())

    # Numbers and times

    def number(self, expected: str, unit: str = "") -> Decimal:
        """Parse a number that is not negative, and has exactly this unit."""
        text = self._with_unit(expected)
        found = self._quantity(text)
        if found is None or found.unit != unit:
            self._fail(expected, text)
        return found.number

    def size(self, least: int) -> int:
        """Parse a number of bytes, which must not be below ``least``."""
        expected = "a size such as 64kb or 10mb"
        text = self._with_unit(expected)
        found = self._quantity(text)
        if found is None or (found.unit or "b") not in SIZE_UNITS:
            self._fail(expected, text)
        size = int(found.number * SIZE_UNITS[found.unit or "b"])
        if size < least:
            self._fail(expected, text)
        return size

    @property
    def last(self) -> str:
        """The word that has been consumed last."""
        return self._words[self._at - 1]

    def _with_unit(self, expected: str) -> str:
        """Consume a word. If a unit follows a space, it becomes a part of that word."""
        word = self.next(expected)
        unit = fold(self.peek()).partition("..")[0]
        if word[-1:].isdecimal() and unit in _UNITS:
            self._words[self._at - 1] += " " + self._words.pop(self._at)
            self._at -= 1
            return self._with_unit(expected)  # A range has a second unit.
        return word

    def _quantity(self, text: str) -> Quantity | None:
        try:
            return read_quantity(text)
        except AmbiguousError as error:
            self._fail(f"{error.readings}, since the comma has two meanings", text)

    def time(self) -> int:
        """Parse the next word as a time or duration, in microseconds."""
        return self._time(self._with_unit("a time such as 5s or 200ms"))

    def positive_time(self) -> int:
        """Parse the next word as a duration greater than zero, in microseconds."""
        time_us = self.time()
        if not time_us:
            self._fail("a time greater than 0", self.last)
        return time_us

    def change(self) -> int:
        """Parse the next word as a signed duration such as ``-5s``, in microseconds."""
        word = self._with_unit("an offset such as +1h or -5s")
        if word[:1] in ("+", "-"):
            return self._time(word[1:]) * (-1 if word[0] == "-" else 1)
        return self._time(word)

    def until(self, start_us: int) -> int:
        """Parse ``until TIME`` and return the time, which must not be before ``start_us``."""
        self.require("until")
        end_us = self.time()
        if end_us < start_us:
            self._fail("an end that is not before the start", self.last)
        return end_us

    def range(self) -> tuple[int, int]:
        """Parse the next word as a range such as ``1s..3s``; return its bounds in microseconds."""
        word = self._with_unit("a time range such as 1s..3s")
        low, dots, high = word.partition("..")
        if not dots:
            self._fail("a time range such as 1s..3s", word)
        low_us = self._time(low)
        high_us = self._time(high)
        if high_us < low_us:
            self._fail("the smaller time first", word)
        return low_us, high_us

    def _time(self, word: str) -> int:
        has_sign = word.startswith(("+", "-"))
        found = self._quantity(word[1:] if has_sign else word)
        if found is None or found.unit not in TIME_UNITS:
            self._fail("a time such as 5s, 200ms or 1.5m", word)
        time_us = int(found.number * TIME_UNITS[found.unit])
        if has_sign or time_us > TIME_MAX_US:
            self._fail(f"a time from 0s to {show_time(TIME_MAX_US)}", word)
        return time_us

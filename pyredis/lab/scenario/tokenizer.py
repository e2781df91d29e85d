"""The tokenizer of scenario files: it splits a line into words and parses times.

Words are separated by whitespace. ``"..."`` is one word, with Redis' escapes, and so is ``{...}``.
``#`` after whitespace begins a comment. A time is a number with a unit: ``5s``, ``200ms``,
``1.5m``, ``1h``.

``Words`` is a cursor over the words of one statement. On a syntax error it calls ``fail`` with what
was expected and what was found; ``fail`` raises an exception.
"""

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final, NoReturn

from pyredis.lab.scenario.vocabulary import OPERATORS
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.protocol.quoting import split_args

Fail = Callable[[str, str], NoReturn]

UNITS_US: Final = {
    "us": 1,
    "ms": US_PER_MS,
    "s": US_PER_S,
    "m": 60 * US_PER_S,
    "h": 3600 * US_PER_S,
}
TIME_MAX_US: Final = 10_000 * UNITS_US["h"]
NUMBER: Final = re.compile(r"-?\d+(\.\d+)?")
_TIME: Final = re.compile(r"([+-]?)(\d{1,15})(?:\.(\d{1,9}))?(us|ms|s|m|h)")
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
        if time_us and time_us % UNITS_US[unit] == 0:
            return f"{time_us // UNITS_US[unit]}{unit}"
    return f"{time_us}us" if time_us else "0s"


def parse_time(text: str) -> int:
    """Parse a time such as ``1.5s`` to microseconds. Raises ValueError with what was expected."""

    def fail(expected: str, found: str) -> NoReturn:
        raise ValueError(f"expected {expected}")

    return Words([text], fail).time()


def parse_number(text: str) -> float:
    """Parse a decimal number; return -1 if the text is not one."""
    return float(text) if len(text) < 20 and NUMBER.fullmatch(text) else -1.0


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

    def accept(self, word: str) -> bool:
        """Consume the next word if it equals ``word``, and return whether it did."""
        if self.peek() != word:
            return False
        self._at += 1
        return True

    def require(self, word: str) -> None:
        """Consume the next word, and fail unless it equals ``word``."""
        found = self.next(f"'{word}'")
        if found != word:
            self._fail(f"'{word}'", found)

    def split_colon(self) -> None:
        """Turn the first colon that ends a word into a word of its own."""
        for at, word in enumerate(self._words[self._at :], self._at):
            if word.endswith(":") and not word.startswith('"'):
                self._words[at : at + 1] = [word[:-1], ":"] if word != ":" else [":"]
                return

    def rest(self) -> list[str]:
        """Consume and return all remaining words."""
        words = self._words[self._at :]
        self._at = len(self._words)
        return words

    def end(self) -> None:
        """Fail if there are more words."""
        if self.left:
            self._fail("the end of the line", self.peek())

    # Times

    def time(self) -> int:
        """Parse the next word as a time or duration, in microseconds."""
        return self._time(self.next("a time such as 5s or 200ms"))

    def positive_time(self) -> int:
        """Parse the next word as a duration greater than zero, in microseconds."""
        time_us = self.time()
        if not time_us:
            self._fail("a time greater than 0", self._words[self._at - 1])
        return time_us

    def change(self) -> int:
        """Parse the next word as a signed duration such as ``-5s``, in microseconds."""
        word = self.next("an offset such as +1h or -5s")
        if word[:1] in ("+", "-"):
            return self._time(word[1:]) * (-1 if word[0] == "-" else 1)
        return self._time(word)

    def until(self, start_us: int) -> int:
        """Parse ``until TIME`` and return the time, which must not be before ``start_us``."""
        self.require("until")
        end_us = self.time()
        if end_us < start_us:
            self._fail("an end that is not before the start", self._words[self._at - 1])
        return end_us

    def range(self) -> tuple[int, int]:
        """Parse the next word as a range such as ``1s..3s``; return its bounds in microseconds."""
        word = self.next("a time range such as 1s..3s")
        low, dots, high = word.partition("..")
        if not dots:
            self._fail("a time range such as 1s..3s", word)
        low_us = self._time(low)
        high_us = self._time(high)
        if high_us < low_us:
            self._fail("the smaller time first", word)
        return low_us, high_us

    def _time(self, word: str) -> int:
        match = _TIME.fullmatch(word)
        if match is None:
            self._fail("a time such as 5s, 200ms or 1.5m", word)
        sign, whole, part, unit = match.groups()
        time_us = int(whole) * UNITS_US[unit]
        if part:
            time_us += int(part) * UNITS_US[unit] // 10 ** len(part)
        if sign or time_us > TIME_MAX_US:
            self._fail(f"a time from 0s to {TIME_MAX_US // UNITS_US['h']}h", word)
        return time_us

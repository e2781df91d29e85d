"""Numbers, times and sizes as people type them: with capitals, spaces and decimal commas.

Scenarios, tasks, predictions and exercises all read them here, so that a student who has learned
one spelling can use it everywhere.
"""

import re
import unicodedata
from decimal import Decimal
from typing import Final, NamedTuple

from pyredis.lab.world.world import US_PER_MS, US_PER_S

_TIME_WORDS: Final = {
    1: "us μs microsecond microseconds",
    US_PER_MS: "ms msec millisecond milliseconds",
    US_PER_S: "s sec secs second seconds",
    60 * US_PER_S: "m min mins minute minutes",
    3600 * US_PER_S: "h hour hours",
}
_SIZE_WORDS: Final = {  # As in Redis, "k" is 1000 bytes, and "kb" is 1024.
    1: "b byte bytes",
    10**3: "k",
    2**10: "kb kib kilobyte kilobytes",
    10**6: "m",
    2**20: "mb mib megabyte megabytes",
    10**9: "g",
    2**30: "gb gib gigabyte gigabytes",
}
TIME_UNITS: Final = {word: us for us, words in _TIME_WORDS.items() for word in words.split()}
"""The length of each unit, in microseconds."""
SIZE_UNITS: Final = {word: size for size, words in _SIZE_WORDS.items() for word in words.split()}
"""The size of each unit, in bytes."""

_COUNT_WORDS: Final = {"never": 0, "none": 0, "no": 0, "once": 1, "twice": 2}
_NUMERALS: Final = "zero one two three four five six seven eight nine ten eleven twelve".split()

_QUANTITY: Final = re.compile(r"(\d{0,20}[.,]\d{1,20}|\d{1,20}) ?([^\W\d]*|%)")
_THOUSANDS_OR_DECIMALS: Final = re.compile(r"[1-9]\d{0,2},\d{3}")


class AmbiguousError(ValueError):
    """A number can be read in two ways."""

    def __init__(self, text: str, readings: str) -> None:
        super().__init__(f"{text} has two meanings; write {readings}.")
        self.readings = readings


class Quantity(NamedTuple):
    """A number that is not negative, and the word after it."""

    number: Decimal
    unit: str  # in lower case, or ""


def fold(text: str) -> str:
    """Return a text in lower case, with plain forms in place of wide letters and special spaces."""
    return unicodedata.normalize("NFKC", text).lower()


def read_quantity(text: str) -> Quantity | None:
    """Read a text such as ``2``, ``2,5 S`` or ``64kB``; return None if it is no such text.

    Raises AmbiguousError for a number such as 1,500.
    """
    found = _QUANTITY.fullmatch(" ".join(fold(text).split()))
    if found is None:
        return None
    digits, unit = found.groups()
    number = Decimal(digits.replace(",", "."))
    if _THOUSANDS_OR_DECIMALS.fullmatch(digits):
        raise AmbiguousError(digits, f"{digits.replace(',', '')} or {show_number(number)}")
    return Quantity(number, unit)


def read_answer(text: str, unit: str, question: str) -> Decimal | None:
    """Read the answer to a question that asks for a number in ``unit``, which may be "".

    A time can be given in any unit, and a count can repeat a noun of the question, as in "80
    writes". A small number can be a word, as in "two seconds" or "never". Return None for any other
    text. Raises AmbiguousError.
    """
    first, *rest = fold(text).strip().rstrip(".").split() or [""]
    if first in _NUMERALS:
        first = str(_NUMERALS.index(first))
    elif first in _COUNT_WORDS and not unit:  # To a question for a time, "never" is not 0.
        first = str(_COUNT_WORDS[first])
    given = read_quantity(" ".join([first, *rest]))
    if given is None:
        return None
    if given.unit in TIME_UNITS:
        # A question for a count may mention seconds, but its answer is no time.
        return in_unit(given, unit) if unit in TIME_UNITS else None
    nouns = [] if unit in TIME_UNITS else ["times", *re.findall(r"\w+", fold(question))]
    is_known = given.unit in ("", fold(unit), *nouns) or f"{given.unit}s" in nouns
    return given.number if is_known else None


def in_unit(time: Quantity, unit: str) -> Decimal:
    """Convert a time to another of ``TIME_UNITS``."""
    return time.number * TIME_UNITS[time.unit] / TIME_UNITS[unit]


def show_number(number: Decimal) -> str:
    """Format a number without an exponent, and without zeros at the end of its decimals."""
    return f"{number.normalize():f}"

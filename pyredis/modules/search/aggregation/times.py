"""The functions of expressions for times, which are Unix seconds and are shown in UTC.

A value that is no time between the years 1 and 9999 gives NULL. Formats are those of C's
``strftime``. Only the directives that all platforms have are passed on to Python.
"""

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Final

from pyredis.modules.search.aggregation.values import Value, as_number, string_argument

DEFAULT_FORMAT: Final = b"%FT%TZ"

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND: Final = timedelta(seconds=1)
_FORMAT_BYTES_MAX: Final = 128
_TIME_BYTES_MAX: Final = 4096  # ``parsetime`` looks at no more of a text than this.
_DIRECTIVE: Final = re.compile("%(.)", re.DOTALL)
_PORTABLE: Final = frozenset("aAbBGIjpuUVwWyz%")
_ABBREVIATIONS: Final = {
    "c": "%a %b %e %H:%M:%S %Y",
    "D": "%m/%d/%y",
    "F": "%Y-%m-%d",
    "h": "%b",
    "n": "\n",
    "r": "%I:%M:%S %p",
    "R": "%H:%M",
    "t": "\t",
    "T": "%H:%M:%S",
    "x": "%m/%d/%y",
    "X": "%H:%M:%S",
}
_COMPUTED: Final[dict[str, Callable[[datetime], str]]] = {
    "Y": lambda time: str(time.year),
    "m": lambda time: f"{time.month:02}",
    "d": lambda time: f"{time.day:02}",
    "H": lambda time: f"{time.hour:02}",
    "M": lambda time: f"{time.minute:02}",
    "S": lambda time: f"{time.second:02}",
    "C": lambda time: f"{time.year // 100:02}",
    "e": lambda time: f"{time.day:2}",
    "g": lambda time: f"{time.isocalendar().year % 100:02}",
    "k": lambda time: f"{time.hour:2}",
    "l": lambda time: f"{time.hour % 12 or 12:2}",
    "P": lambda time: "am" if time.hour < 12 else "pm",
    "s": lambda time: f"{time.timestamp():.0f}",
    "Z": lambda time: "GMT",
}

# What ``parsetime`` reads for each directive
_TOKEN: Final = re.compile("%(.)|.", re.DOTALL)
_DIGITS: Final = re.compile("[0-9]+")
_PARSED_AS: Final = {"e": "d", "k": "H", "l": "I", "A": "a", "B": "b"}
_RANGES: Final = {
    "Y": range(1, 10_000),
    "y": range(100),
    "m": range(1, 13),
    "d": range(1, 32),
    "j": range(1, 367),
    "H": range(24),
    "I": range(1, 13),
    "M": range(60),
    "S": range(62),
    "s": range(10**15),
}
_NAMES: Final = {
    "a": "sunday monday tuesday wednesday thursday friday saturday".split(),
    "b": (
        "january february march april may june july august september october november december"
    ).split(),
    "p": ["am", "pm"],
}
_ZONES: Final = {"z": re.compile(r"Z|[-+]\d\d(:?\d\d)?"), "Z": re.compile(r"\S*")}
"""Redis reads a time zone, but takes the time as UTC."""

PARTS: Final[dict[str, Callable[[datetime], float]]] = {
    "minute": lambda time: time.timestamp() // 60 * 60,
    "hour": lambda time: time.timestamp() // 3600 * 3600,
    "day": lambda time: time.timestamp() // 86_400 * 86_400,
    "month": lambda time: time.replace(day=1, hour=0, minute=0, second=0).timestamp(),
    "year": lambda time: time.year,
    "dayofweek": lambda time: time.isoweekday() % 7,
    "dayofmonth": lambda time: time.day,
    "dayofyear": lambda time: time.timetuple().tm_yday - 1,
    "monthofyear": lambda time: time.month - 1,
}
"""The functions that round a time down, or take one part of it."""


def part_of(name: str, value: Value) -> Value:
    """Apply one of ``PARTS``. They give NULL for a time before 1970."""
    seconds = as_number(value)
    time = None if seconds is None or seconds < 0 else _time_at(seconds)
    return None if time is None else float(PARTS[name](time))


def timefmt(value: Value, layout: Value = DEFAULT_FORMAT) -> Value:
    """Return a time as text. An unknown directive is copied."""
    directives = _expanded(string_argument(layout, "timefmt"))
    seconds = as_number(value)
    time = None if seconds is None else _time_at(seconds)
    if time is None or not directives:
        return None

    def fill(directive: re.Match[str]) -> str:
        letter = directive[1]
        if letter in _COMPUTED:
            return _COMPUTED[letter](time)
        return time.strftime(directive[0]) if letter in _PORTABLE else directive[0]

    return _DIRECTIVE.sub(fill, directives).encode("latin-1", "replace")


def parsetime(value: Value, layout: Value) -> Value:
    """Return the time at the start of a text, or NULL if that does not have the format.

    Python's ``strptime`` is of no use here. It refuses text after the time, and compiles each
    format, which takes so long that a query with many formats would stall the server.
    """
    text = string_argument(value, "parsetime")[:_TIME_BYTES_MAX].decode("latin-1")
    directives = _expanded(string_argument(layout, "parsetime"))
    parts = None if directives is None else _scan(text, directives)
    if parts is None:
        return None
    if "s" in parts:
        return float(parts["s"])
    year = parts.get("Y", 1900)
    if "y" in parts:
        year = parts["y"] + (1900 if parts["y"] >= 69 else 2000)
    hour = parts["I"] % 12 + 12 * parts.get("p", 0) if "I" in parts else parts.get("H", 0)
    month = parts.get("m", parts.get("b", 0) + 1)
    day = parts.get("d", parts.get("j", 0))  # As in C, the default is the day before the first.
    into_month = timedelta(day - 1, parts.get("S", 0), minutes=parts.get("M", 0), hours=hour)
    return datetime(year, month, 1, tzinfo=UTC).timestamp() + into_month.total_seconds()


def _scan(text: str, directives: str) -> dict[str, int] | None:
    """Return the number that a text has for each directive, or None if it does not match."""
    parts: dict[str, int] = {}
    for token in _TOKEN.finditer(directives):
        letter = _PARSED_AS.get(token[1], token[1])
        if token[0].isspace():
            text = text.lstrip()
        elif letter in (None, "%") and text.startswith(token[0][0]):
            text = text[1:]
        elif found := _read_part(letter, text.lstrip()):
            parts[letter], text = found
        else:
            return None
    return parts


def _read_part(letter: str, text: str) -> tuple[int, str] | None:
    """Return the value of a directive at the start of a text, and the rest; None if it has none."""
    if letter in _RANGES:
        digits = _DIGITS.match(text, endpos=len(str(_RANGES[letter][-1])))
        if digits and int(digits[0]) in _RANGES[letter]:
            return int(digits[0]), text[digits.end() :]
    elif letter in _ZONES and (zone := _ZONES[letter].match(text)):
        return 0, text[zone.end() :]
    for number, name in enumerate(_NAMES.get(letter, ())):
        for form in (name, name[:3]):
            if text[: len(form)].lower() == form:
                return number, text[len(form) :]
    return None


def _time_at(seconds: float) -> datetime | None:
    try:
        return _EPOCH + int(seconds) * _SECOND
    except ValueError, OverflowError:
        return None


def _expanded(layout: bytes) -> str | None:
    """Return a format without abbreviations such as %F, or None if it is too long."""
    if len(layout) > _FORMAT_BYTES_MAX:
        return None
    directives = _without_abbreviations(layout)
    return None if len(directives) > _FORMAT_BYTES_MAX else directives


@lru_cache(maxsize=256)
def _without_abbreviations(layout: bytes) -> str:
    directives = layout.decode("latin-1")
    return _DIRECTIVE.sub(lambda match: _ABBREVIATIONS.get(match[1], match[0]), directives)

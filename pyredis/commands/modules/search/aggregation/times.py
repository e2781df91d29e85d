"""The functions of expressions for times, which are Unix seconds and are shown in UTC.

A value that is no time between the years 1 and 9999 gives NULL. Formats are those of C's
``strftime``. Only the directives that all platforms have are passed on to Python.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Final

from pyredis.base.starting import load
from pyredis.commands.modules.search.aggregation.values import Value, as_number, string_argument

_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_FORMAT_BYTES_MAX: Final = 128
_DIRECTIVE: Final = re.compile("%(.)", re.DOTALL)
_PORTABLE: Final = frozenset("aAbBdGHIjmMpSuUVwWyYz%")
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
    "C": lambda time: f"{time.year // 100:02}",
    "e": lambda time: f"{time.day:2}",
    "g": lambda time: f"{time.isocalendar().year % 100:02}",
    "k": lambda time: f"{time.hour:2}",
    "l": lambda time: f"{time.hour % 12 or 12:2}",
    "P": lambda time: "am" if time.hour < 12 else "pm",
    "s": lambda time: f"{time.timestamp():.0f}",
    "Z": lambda time: "GMT",
}
_DAY_DIRECTIVES: Final = frozenset("dejUVW")
_TEXT_REMAINS: Final = "unconverted data remains: "
_DAY_S: Final = 86_400
_PARSED_AS: Final = {"e": "%d", "k": "%H", "l": "%I"}

PARTS: Final[dict[str, Callable[[datetime], float]]] = {
    "minute": lambda time: time.replace(second=0).timestamp(),
    "hour": lambda time: time.replace(minute=0, second=0).timestamp(),
    "day": lambda time: time.replace(hour=0, minute=0, second=0).timestamp(),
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


def timefmt(value: Value, layout: Value = b"%FT%TZ") -> Value:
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
    """Return the time that a text names, or NULL if the text does not have the format."""
    text = string_argument(value, "parsetime").decode("latin-1")
    directives = _expanded(string_argument(layout, "parsetime"))
    if directives is None:
        return None
    if directives == "%s":
        return as_number(value)
    try:
        time = _parse_start(text, _replaced(directives, _PARSED_AS))
    except (ValueError, re.error):  # The second is raised for a directive that is repeated.
        return None
    seconds = time.replace(tzinfo=time.tzinfo or UTC).timestamp()
    if _DAY_DIRECTIVES.isdisjoint(_DIRECTIVE.findall(directives)):
        seconds -= _DAY_S  # In C, and so in Redis, the day of the month defaults to 0.
    return seconds


def _parse_start(text: str, directives: str) -> datetime:
    """Parse a time, and ignore what follows it, as C does. Raises ValueError."""
    load("_strptime")  # which ``strptime`` would otherwise import by itself
    try:
        return datetime.strptime(text, directives)
    except ValueError as error:
        if not str(error).startswith(_TEXT_REMAINS):
            raise
        rest = str(error).removeprefix(_TEXT_REMAINS)
        return datetime.strptime(text.removesuffix(rest), directives)


def _time_at(seconds: float) -> datetime | None:
    try:
        return _EPOCH + timedelta(seconds=int(seconds))
    except (ValueError, OverflowError):
        return None


def _expanded(layout: bytes) -> str | None:
    """Return a format without abbreviations such as %F, or None if it is too long."""
    if len(layout) > _FORMAT_BYTES_MAX:
        return None
    return _replaced(layout.decode("latin-1"), _ABBREVIATIONS)


def _replaced(directives: str, by_letter: dict[str, str]) -> str:
    return _DIRECTIVE.sub(lambda each: by_letter.get(each[1], each[0]), directives)

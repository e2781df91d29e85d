"""Text answers as people type them: with capitals, units, decimal commas, tabs and comments.

What has no clear meaning raises UnclearError, whose message says what to write.
"""

import re
import unicodedata
from collections.abc import Collection, Iterator
from decimal import Decimal
from typing import Final, NamedTuple

from pyredis.course.exercises.model import VALUE, Question, drawing_name
from pyredis.course.exercises.submission import SubmissionError
from pyredis.lab.scenario.tokenizer import UNITS_US

_TIME_WORDS: Final = {
    "us": "us μs microsecond microseconds",
    "ms": "ms msec millisecond milliseconds",
    "s": "s sec secs second seconds",
    "m": "m min mins minute minutes",
    "h": "h hour hours",
}
_TIME_UNITS: Final = {word: unit for unit, words in _TIME_WORDS.items() for word in words.split()}
_NUMBER: Final = r"[0-9]{0,9}[.,][0-9]{1,20}|[0-9]{1,9}"
_QUANTITY: Final = re.compile(rf"({_NUMBER}) ?([^\W\d]*|%)")
_TIME: Final = re.compile(rf"(?<!\S)({_NUMBER}) ?({'|'.join(_TIME_UNITS)})(?!\S)")
_IN_SECONDS: Final = ("min-replicas-max-lag", "repl-backlog-ttl", "repl-timeout", "timeout")
"""Directives whose value is a time, but has no unit."""
_STUDENT_LINE: Final = re.compile(r"\s*student(?:\s*[=:]|\s|$)(.*)", re.IGNORECASE)
_NAME_WORDS_MAX: Final = 50
_TWO_LETTERS: Final = str.maketrans({"ä": "ae", "ö": "oe", "ü": "ue", "ø": "oe", "å": "aa"})
_PLAIN_LETTERS: Final = str.maketrans(
    {"ł": "l", "\u0131": "i", "ø": "o", "đ": "d", "ð": "d", "þ": "th", "æ": "ae", "œ": "oe"}
)
"""Letters that Unicode does not split into a plain letter and an accent."""


class UnclearError(SubmissionError):
    """A line has no clear meaning. The answer may be right, so its file gets no mark."""


class Line(NamedTuple):
    """A line of a student's file, or a value in it."""

    place: str  # the file and the line's number
    text: str

    def unclear(self, problem: str) -> UnclearError:
        """Return an error for this line."""
        return UnclearError(f"{self.place}: {problem}")


def lines_of(text: str, filename: str) -> Iterator[Line]:
    """Yield each line that has more than a comment, with single spaces between its words."""
    for number, line in enumerate(text.splitlines(), 1):
        if words := unicodedata.normalize("NFKC", line).partition("#")[0].split():
            yield Line(f"{filename}, line {number}", " ".join(words))


def values_of(text: str, filename: str, names: Collection[str]) -> dict[str, Line]:
    """Parse lines of the form NAME VALUE, NAME=VALUE or NAME: VALUE. Raises UnclearError.

    A name that has only the template's question mark is left out.
    """
    by_spelling = {name.lower().replace("_", "-"): name for name in names}
    found: dict[str, Line] = {}
    for line in lines_of(text, filename):
        word, _, value = re.sub(r"^([\w-]+) ?[=:] ?", r"\1 ", line.text).partition(" ")
        name = word if word in names else by_spelling.get(word.lower().replace("_", "-"))
        if name is None:
            problem = f"expected one of {', '.join(names)}, found {word[:40]!r}"
            raise line.unclear(f"{problem}; a comment begins with #")
        if value := value.strip("? ").rstrip(".;"):
            if name in found:
                raise line.unclear(f"{name} is given twice; keep one line")
            found[name] = line._replace(text=value)
    return found


def answer_to(question: Question, given: Line) -> str:
    """Return one of a question's choices, or a number in its unit. Raises UnclearError."""
    if question.choices:
        by_spelling = {each.lower(): each for each in question.choices}
        choice = (
            given.text if given.text in question.choices else by_spelling.get(given.text.lower())
        )
        if choice is None:
            raise given.unclear(f"expected one of {', '.join(question.choices)}.")
        return choice
    if found := _QUANTITY.fullmatch(given.text.lower()):
        number, unit = _number(found[1], given), found[2]
        if unit in _TIME_UNITS and question.unit in UNITS_US:
            return _plain(number * UNITS_US[_TIME_UNITS[unit]] / UNITS_US[question.unit])
        nouns = re.findall(r"\w+", question.text.lower())  # as in "80 writes"
        if unit in ("", question.unit.lower(), *nouns) or f"{unit}s" in nouns:
            return _plain(number)
    example = f"{question.name} 2.5{question.unit}" if question.unit else f"{question.name} 12"
    raise given.unclear(f"expected a number after {question.name}, as in '{example}'.")


def setting(name: str, given: Line) -> str:
    """Return the value of a setting as a scenario spells it. Raises UnclearError."""
    value = given.text
    if found := _QUANTITY.fullmatch(value.lower()):
        number, unit = _number(found[1], given), found[2]
        if name in _IN_SECONDS and unit in _TIME_UNITS:
            return _plain(number * UNITS_US[_TIME_UNITS[unit]] / UNITS_US["s"])
        # "m" also abbreviates megabytes, and is spelled the same for both.
        value = _plain(number) + _TIME_UNITS.get(unit, unit)
    if not VALUE.fullmatch(value):
        raise given.unclear(f"expected one word or number after {name}; a comment begins with #")
    return value


def step(given: Line, names: Collection[str]) -> str:
    """Return a step as a scenario spells it. ``names`` keep their capitals. Raises UnclearError."""

    def word(found: re.Match[str]) -> str:
        return found[0] if found[0] in names else found[0].lower()

    def time(found: re.Match[str]) -> str:
        return _plain(_number(found[1], given)) + _TIME_UNITS[found[2]]

    action, colon, command = given.text.partition(":")
    return _TIME.sub(time, re.sub(r"[\w-]+", word, action)) + colon + command


def _number(text: str, given: Line) -> Decimal:
    number = Decimal(text.replace(",", "."))
    if re.fullmatch(r"[1-9]\d{0,2},\d{3}", text):
        readings = f"{text.replace(',', '')} or {_plain(number)}"
        raise given.unclear(f"{text} has two meanings; write {readings}.")
    return number


def _plain(number: Decimal) -> str:
    return f"{number.normalize():f}"


# The student's name


def split_student(text: str, filename: str) -> tuple[list[str], str]:
    """Return the names that the line ``student NAME`` can stand for, and the text without it.

    The first name is the one that ``start`` would write. A second one is the name as it stands, if
    pyredis 1.0 could have written it: that version drew a task for decomposed accents, or for a
    name with a number sign, as they were. Raises UnclearError.
    """
    names: list[str] = []
    lines = text.splitlines()
    for at, line in enumerate(lines):
        if found := _STUDENT_LINE.fullmatch(line):
            given = Line(f"{filename}, line {at + 1}", drawing_name(found[1]))
            if names:
                raise given.unclear("student is given twice; keep one line")
            if re.search("[?\ufffd]", given.text):
                raise given.unclear("the name has lost letters; write it again, and save as UTF-8")
            names = [given.text] if given.text else []
            literal = " ".join(line.lower().split()[1:])
            if line == f"student {literal}" and literal != given.text:
                names.append(literal)
            lines[at] = ""
    return names, "\n".join(lines)


def is_same_student(typed: str, listed: str) -> bool:
    """Return whether a name that a student has typed is the one in the name of their file.

    Learning platforms drop spaces, punctuation and accents, and may put the family name first.
    """
    return typed == listed or not _spellings(typed).isdisjoint(_spellings(listed))


def _spellings(name: str) -> set[str]:
    """Return the letters of a name, beginning with each of its words, as ASCII may spell them."""
    name = unicodedata.normalize("NFC", name.casefold()).replace(",", " ")
    found: set[str] = set()
    for table in ({}, _TWO_LETTERS):
        plain = unicodedata.normalize("NFKD", name.translate(table)).translate(_PLAIN_LETTERS)
        words = ["".join(filter(str.isalnum, word)) for word in plain.split(None, _NAME_WORDS_MAX)]
        found.update("".join(words[at:] + words[:at]) for at in range(len(words)))
    return found - {""}

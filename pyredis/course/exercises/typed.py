"""Text answers as people type them: with capitals, tabs and comments, and the student's name.

``lab/quantities.py`` reads their numbers. What has no clear meaning raises
UnclearError, whose message says what to write.
"""

import re
import unicodedata
from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from pyredis.course.exercises.model import VALUE, Question, drawing_name
from pyredis.course.exercises.submission import SubmissionError
from pyredis.lab.quantities import AmbiguousError, read_answer, read_quantity, show_number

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
    try:
        number = read_answer(given.text, question.unit, question.text)
    except AmbiguousError as error:
        raise given.unclear(str(error)) from None
    if number is not None:
        return show_number(number)
    example = f"{question.name} 2.5{question.unit}" if question.unit else f"{question.name} 12"
    raise given.unclear(f"expected a number after {question.name}, as in '{example}'.")


def setting(name: str, given: Line) -> str:
    """Return the value of a setting, for a scenario to read. Raises UnclearError."""
    try:
        if read_quantity(given.text) or VALUE.fullmatch(given.text):
            return given.text
    except AmbiguousError as error:
        raise given.unclear(str(error)) from None
    raise given.unclear(f"expected one word or number after {name}; a comment begins with #")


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

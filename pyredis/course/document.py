"""The format of a lesson or pitfall, and its parser. docs/reference/teaching.md describes it.

A document is Markdown: a ``# Title``, a paragraph with the problem that somebody has, and then
prose and fenced blocks. The blocks ``scenario`` and ``task`` each define an *experiment*, which is
a named scenario. ``watch`` and ``predict`` lead through the run of the latest experiment, with the
captions of ``captions.py``, and ``compare`` refers to two named ones. ``reading`` lists code and
documentation, and ``view`` says what the page draws of the experiments that follow. Any other
fenced block is part of the prose.
"""

import re
from collections.abc import Callable, Collection, Iterable
from typing import Final, Literal, NoReturn, TypedDict

from pyredis.course.captions import Caption, parse_code, parse_moment, parse_subjects
from pyredis.course.frames import Check, parse_checks
from pyredis.lab.glossary import definitions, marks_in
from pyredis.lab.scenario.tokenizer import parse_time, without_comment

_FENCE: Final = re.compile(
    r"^```(scenario|predict|watch|task|compare|reading|view)\b([^\n]*)\n(.*?)^```$", re.M | re.S
)
_HEADER: Final = re.compile(r"([\w-]+)(?: from ([\w-]+))?(?: without ([\w,-]+))?")
_REASON: Final = re.compile(r' \| (?=[^"]*$)')  # A bar within quotes belongs to the goal.
_EXPECTATIONS: Final = ("expect", "eventually", "always")


class CourseError(Exception):
    """An error in a document, or in a request for one. The message is one sentence."""

    def __init__(self, problem: str, place: str = "") -> None:
        super().__init__(f"{place}: {problem}" if place else problem)
        self.problem = problem


class Experiment(TypedDict):
    """A scenario of a document."""

    text: str  # the complete scenario, without expectations
    expectations: list[str]  # the author's claims about the run; they would give answers away
    without: list[str]  # the disabled safeguards
    view: str  # the words of a ``view`` statement, or ""


class Text(TypedDict):
    """Prose."""

    type: Literal["text"]
    markdown: str


class Listing(TypedDict):
    """A scenario as the student reads it."""

    type: Literal["scenario"]
    experiment: str
    base: str  # the experiment that it varies, or ""
    lines: list[str]  # with a base, only the changes: each begins with "- " or "+ "


class Choice(TypedDict):
    """A possible answer. It is right if its condition holds; without one it never is."""

    text: str
    condition: str
    why: str  # why it seems plausible, and why it is wrong; "" for the right choice


class Mistake(TypedDict):
    """A wrong number to which a misconception leads."""

    value: float
    highest: float  # greater than ``value`` if the misconception leads to a range of numbers
    why: str  # why it seems plausible, and why it is wrong


class Prediction(TypedDict):
    """A question that the run answers. It has either choices or a measure."""

    type: Literal["predict"]
    experiment: str
    question: Caption  # its moment is the one at which the run stops to ask
    choices: list[Choice]
    measure: str
    tolerance: float  # the greatest difference from the measured number that counts as right
    mistakes: list[Mistake]


class Watch(TypedDict):
    """A part of an experiment's run. At its end, the open predictions are answered."""

    type: Literal["watch"]
    experiment: str
    captions: list[Caption]


class FinalCheck(TypedDict):
    """A goal about the last picture of an attempt."""

    checks: list[Check]
    reason: str  # what the student is told if one fails


class Task(TypedDict):
    """A goal that the student reaches by adding lines to the experiment ``base``."""

    type: Literal["task"]
    experiment: str  # the base with the solution; its expectations are the goal
    base: str
    question: str
    allowed: list[str]  # patterns for the beginning of the student's lines
    after_us: int  # the earliest time of a student's step
    lines_max: int | None
    hint: str
    solution: list[str]
    reasons: list[str]  # for each goal, what the student is told if it is missed; or ""
    checks: list[FinalCheck]
    right: list[str]  # templates of the answers that the question allows: see ``sweep.py``
    wrong: list[str]


class Row(TypedDict):
    """A quantity that is measured in both runs of a comparison."""

    label: str
    measure: str


class Comparison(TypedDict):
    """Two experiments side by side."""

    type: Literal["compare"]
    experiments: list[str]
    rows: list[Row]
    simulator_only: str  # why real processes cannot show the difference, or ""


class Reference(TypedDict):
    """Something to read."""

    target: str  # a URL, or "pyredis/FILE.py::NAME" for a function, class or method
    note: str


class Reading(TypedDict):
    """The code and the documentation that belong to a document."""

    type: Literal["reading"]
    code: list[Reference]
    docs: list[Reference]


type Block = Text | Listing | Prediction | Watch | Task | Comparison | Reading


class Document(TypedDict):
    """A lesson or a pitfall."""

    name: str
    title: str
    summary: str  # the problem with which it opens
    blocks: list[Block]
    experiments: dict[str, Experiment]


def parse_document(text: str, name: str) -> Document:
    """Parse a document; ``name`` identifies it, also in errors. Raises CourseError.

    Scenarios and conditions are checked only when they are run.
    """
    return _Parser(name).parse(text.replace("\r\n", "\n"))


def with_lines(scenario: str, lines: Iterable[str]) -> list[str]:
    """Return the lines of a task's scenario, followed by a student's.

    A client can be declared only once, so a student's ``load`` line replaces the scenario's.
    """
    result = scenario.splitlines()
    clients = {_head(line): at for at, line in enumerate(result) if line.startswith("load ")}
    for line in lines:
        if _head(line) in clients:
            result[clients.pop(_head(line))] = line
        else:
            result.append(line)
    return result


def _head(line: str) -> str:
    return " ".join(line.lower().split()[:2])


def _statement(line: str) -> str:
    """Return a line of a scenario without its comment and extra spaces."""
    return " ".join(without_comment(line).split())


def _is_expectation(line: str) -> bool:
    return line.removeprefix("+ ").partition(" ")[0] in _EXPECTATIONS


def _joined(lines: Iterable[str]) -> str:
    return " ".join(" ".join(lines).split())


def _items(lines: list[str]) -> list[list[str]]:
    """Group lines into items: one that is not indented, and the indented ones below it."""
    items: list[list[str]] = []
    for line in lines:
        if line[0].isspace() and items:
            items[-1].append(line.strip())
        else:
            items.append([line.strip()])
    return items


def _choice(item: list[str]) -> Choice:
    text, _, condition = item[0].removeprefix("* ").partition(" | ")
    return {"text": text.strip(), "condition": condition, "why": _joined(item[1:])}


class _Parser:
    """A parser with one method for each kind of fenced block."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._line = 1  # of the block that is being parsed
        self._experiments: dict[str, Experiment] = {}
        self._view = ""

    def parse(self, text: str) -> Document:
        """Parse the whole text. Raises CourseError."""
        text = "".join(f"{line.rstrip()}\n" for line in text.split("\n"))
        head = re.match(r"\s*# (.+)\n\s*((?:(?!```|#).+\n)+)", text)
        if head is None:
            self._fail("expected a line '# Title', and a paragraph that states the problem")
        title, summary = head.groups()
        self._check_terms(text)
        parsers: dict[str, Callable[[str, list[str]], Block]] = {
            "scenario": self._scenario,
            "predict": self._predict,
            "watch": self._watch,
            "task": self._task,
            "compare": self._compare,
            "reading": self._reading,
        }
        blocks: list[Block] = []
        at = head.end()
        for fence in _FENCE.finditer(text, at):
            blocks += self._prose(text, at, fence.start())
            self._line = text.count("\n", 0, fence.start()) + 1
            at = fence.end()
            kind, header, body = fence.groups()
            lines = [line for line in body.splitlines() if line]
            if any(line.startswith("```") for line in lines):
                self._fail("this block is not closed")
            if kind == "view":
                self._view = _joined(lines)
            else:
                blocks.append(parsers[kind](header.strip(), lines))
        blocks += self._prose(text, at, len(text))
        return {
            "name": self._name,
            "title": title.strip(),
            "summary": _joined([summary]),
            "blocks": blocks,
            "experiments": self._experiments,
        }

    def _fail(self, problem: str) -> NoReturn:
        raise CourseError(f"{self._name}, line {self._line}: {problem}")

    def _check_terms(self, text: str) -> None:
        for anchor, position in marks_in(text):
            if anchor not in definitions():
                self._line = text.count("\n", 0, position) + 1
                self._fail(f"the glossary has no heading with the anchor {anchor!r}")

    def _prose(self, text: str, start: int, end: int) -> list[Text]:
        """Return the prose between two positions, with a new block at each heading."""
        if len(re.findall(r"^```", text[start:end], re.M)) % 2:
            self._line = text.count("\n", 0, text.rindex("```", start, end)) + 1
            self._fail("this block is not closed")
        parts = map(str.strip, re.split(r"^(?=## )", text[start:end], flags=re.M))
        return [{"type": "text", "markdown": part} for part in parts if part]

    def _fields(self, lines: list[str], keys: Collection[str]) -> dict[str, list[str]]:
        """Group the values of ``key: value`` lines by key; all other lines have the key ""."""
        fields: dict[str, list[str]] = {key: [] for key in ("", *keys)}
        last = ""
        for line in lines:
            key, _, value = line.partition(": ")
            if line[0].isspace() and fields[last]:  # a continuation line
                fields[last][-1] += " " + line.strip()
            else:
                last = key if key in keys else ""
                fields[last].append(value.strip() if last else line)
        return fields

    def _known(self, name: str) -> Experiment:
        if name not in self._experiments:
            self._fail(f"no scenario named {name!r} precedes this block")
        return self._experiments[name]

    def _latest(self) -> str:
        if not self._experiments:
            self._fail("no scenario precedes this block")
        return next(reversed(self._experiments))

    def _define(self, header: str, lines: list[str]) -> tuple[str, str]:
        """Add the experiment ``NAME [from BASE] [without SAFEGUARDS]``; return NAME and BASE."""
        match = _HEADER.fullmatch(header)
        if match is None:
            self._fail("expected NAME [from NAME] [without SAFEGUARD] on this line")
        name, base, without = match.groups("")
        if name in self._experiments:
            self._fail(f"the name {name!r} is already in use")
        statements = [line for line in lines if not _is_expectation(line)]
        if base:
            statements = self._changed(self._known(base)["text"].splitlines(), statements)
        self._experiments[name] = {
            "text": "\n".join(statements) + "\n",
            "expectations": [line.removeprefix("+ ") for line in lines if _is_expectation(line)],
            "without": without.split(",") if without else [],
            "view": self._view,
        }
        return name, base

    def _changed(self, lines: list[str], changes: list[str]) -> list[str]:
        """Apply changes. An added line goes where the last one was removed, or else to the end."""
        at = len(lines)
        for change in changes:
            if change.startswith("+ "):
                lines.insert(at, change[2:])
                at += 1
            elif change.startswith("- "):
                at = self._index_of(_statement(change[2:]), lines)
                del lines[at]
            else:
                self._fail(f"expected '+ ' or '- ' before {change!r}")
        return lines

    def _index_of(self, statement: str, lines: list[str]) -> int:
        for at, line in enumerate(lines):
            if _statement(line) == statement:
                return at
        self._fail(f"cannot remove {statement!r}: the scenario has no such line")

    # Blocks

    def _scenario(self, header: str, lines: list[str]) -> Listing:
        name, base = self._define(header, lines)
        shown = [line for line in lines if not _is_expectation(line)]
        return {"type": "scenario", "experiment": name, "base": base, "lines": shown}

    def _predict(self, header: str, lines: list[str]) -> Prediction:
        if not lines:
            self._fail("expected a question")
        first, *answers = _items(lines)
        question = self._caption(first)
        if question["code"]:
            self._fail("only a caption of a 'watch' block can show code")
        choices = [_choice(item) for item in answers if item[0].startswith("* ")]
        others = [_joined(item) for item in answers if not item[0].startswith("* ")]
        fields = self._fields(others, ("measure", "tolerance", "mistake"))
        if fields[""] or bool(choices) == bool(fields["measure"]):
            self._fail("expected either a line 'measure: ...' or choices that begin with '* '")
        mistakes = self._pairs(fields["mistake"])
        return {
            "type": "predict",
            "experiment": self._latest(),
            "question": question,
            "choices": choices,
            "measure": _joined(fields["measure"]),
            "tolerance": self._number(_joined(fields["tolerance"]) or "0"),
            "mistakes": [self._mistake(numbers, why) for numbers, why in mistakes],
        }

    def _mistake(self, numbers: str, why: str) -> Mistake:
        lowest, _, highest = numbers.partition("..")
        value = self._number(lowest)
        return {"value": value, "highest": max(value, self._number(highest or lowest)), "why": why}

    def _number(self, text: str) -> float:
        if not re.fullmatch(r"\d+(\.\d+)?", text):
            self._fail(f"expected a number, found {text!r}")
        return float(text)

    def _watch(self, header: str, lines: list[str]) -> Watch:
        captions = [self._caption(item) for item in _items(lines)]
        return {"type": "watch", "experiment": self._latest(), "captions": captions}

    def _caption(self, item: list[str]) -> Caption:
        moment, *body = item
        fields = self._fields(body, ("mark", "check", "code", "values"))
        try:
            caption: Caption = {
                "moment": parse_moment(moment),
                "text": _joined(fields[""]),
                "subjects": parse_subjects(_joined(fields["mark"])),
                "checks": [check for line in fields["check"] for check in parse_checks(line)],
                "code": parse_code(_joined(fields["code"]), ";".join(fields["values"])),
            }
        except ValueError as error:
            self._fail(str(error))
        if not (fields[""] and fields["mark"] and fields["check"]):
            self._fail(f"{moment!r} needs indented lines: a sentence, 'mark: ...' and 'check: ...'")
        return caption

    def _task(self, header: str, lines: list[str]) -> Task:
        keys = ("allow", "after", "lines", "goal", "check", "hint", "solution", "right", "wrong")
        fields = self._fields(lines, keys)
        for key in ("allow", "goal", "solution"):
            if not fields[key]:
                self._fail(f"a task needs a line '{key}: ...'")
        if not all(map(_is_expectation, fields["goal"])):
            self._fail("a goal must begin with " + " or ".join(_EXPECTATIONS))
        if " from " not in header:
            self._fail("expected 'task NAME from NAME'")
        goals = [_REASON.split(line) for line in fields["goal"]]
        name, base = self._define(header, [goal for goal, *_ in goals])
        solved = with_lines(self._known(base)["text"], fields["solution"])
        self._experiments[name]["text"] = "\n".join(solved) + "\n"
        try:
            after_us = parse_time(_joined(fields["after"]) or "0s")
        except ValueError as error:
            self._fail(str(error))
        return {
            "type": "task",
            "experiment": name,
            "base": base,
            "question": _joined(fields[""]),
            "allowed": fields["allow"],
            "after_us": after_us,
            "lines_max": int(self._number(_joined(fields["lines"]))) if fields["lines"] else None,
            "hint": _joined(fields["hint"]),
            "solution": fields["solution"],
            "reasons": [" | ".join(reason) for _, *reason in goals],
            "checks": [self._final_check(*pair) for pair in self._pairs(fields["check"])],
            "right": fields["right"],
            "wrong": fields["wrong"],
        }

    def _final_check(self, checks: str, reason: str) -> FinalCheck:
        try:
            return {"checks": list(parse_checks(checks)), "reason": reason}
        except ValueError as error:
            self._fail(str(error))

    def _compare(self, header: str, lines: list[str]) -> Comparison:
        names = header.split()
        fields = self._fields(lines, ("simulator only",))
        if len(names) != 2:
            self._fail("expected 'compare NAME NAME'")
        for name in names:
            self._known(name)
        return {
            "type": "compare",
            "experiments": names,
            "rows": [
                {"label": label, "measure": measure} for label, measure in self._pairs(fields[""])
            ],
            "simulator_only": _joined(fields["simulator only"]),
        }

    def _reading(self, header: str, lines: list[str]) -> Reading:
        fields = self._fields(lines, ("code", "docs"))
        if fields[""]:
            self._fail(f"expected 'code: ...' or 'docs: ...', found {fields[''][0]!r}")

        def references(key: str) -> list[Reference]:
            return [{"target": target, "note": note} for target, note in self._pairs(fields[key])]

        return {"type": "reading", "code": references("code"), "docs": references("docs")}

    def _pairs(self, lines: list[str]) -> list[tuple[str, str]]:
        """Split each line at its " | "."""
        pairs = []
        for line in lines:
            first, bar, second = line.partition(" | ")
            if not bar:
                self._fail(f"expected two parts with ' | ' between them, found {line!r}")
            pairs.append((first.strip(), second.strip()))
        return pairs

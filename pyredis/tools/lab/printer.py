"""A lesson or pitfall as text, with the results of its runs and the answers to its questions."""

import re
from collections.abc import Iterator
from string import ascii_lowercase
from typing import TYPE_CHECKING, Final

from rich.console import Console, RenderableType
from rich.markdown import Markdown
from rich.padding import Padding
from rich.segment import Segments
from rich.table import Table
from rich.text import Text
from rich.theme import Theme

from pyredis.base.printing import echo, escaped
from pyredis.course.differences import contradictions
from pyredis.course.experiments import (
    PAGE_SEED,
    Result,
    Scene,
    judge,
    numbered_captions,
    run_experiment,
)
from pyredis.course.frames import role_of
from pyredis.course.library import find_code
from pyredis.lab.checks.losses import seconds
from pyredis.lab.glossary import without_marks
from pyredis.lab.story.queries import is_raft_member, states_at
from pyredis.lab.story.summary import format_line, summary_text

if TYPE_CHECKING:
    from pyredis.course.document import (
        Comparison,
        Document,
        Listing,
        Prediction,
        Reading,
        Task,
        Watch,
    )
    from pyredis.course.excerpts import Excerpt
    from pyredis.lab.story.format import State, Story

_WIDTH_MAX: Final = 100
_TIME_WIDTH: Final = 10
_LISTING_INDENT: Final = 4
_OPERATIONS_MAX: Final = 20
_THEME: Final = Theme({"markdown.code": "cyan", "markdown.item.number": "none"})
_CHANGE_STYLES: Final = {"+": "green", "-": "red"}
_HARM_KINDS: Final = ("outage", "loss-total", "cache")
_VERDICT_KINDS: Final = ("guarantee", "broken-guarantee", "culprit")


class Printer:
    """One pass through a document."""

    def __init__(self, document: Document, address: str, seed: int) -> None:
        """``address`` is the prefix with which ``lab run`` finds the document's scenarios."""
        self._document = document
        self._address = address
        self._seed = seed
        self._console = Console(theme=_THEME, highlight=False, markup=False, emoji=False)
        terminal_width = self._console.width if self._console.is_terminal else _WIDTH_MAX
        self._console.width = min(terminal_width, _WIDTH_MAX)
        self._results: dict[str, Result] = {}
        self._open: list[Prediction] = []  # to be answered after the next captions
        self._roles: dict[str, list[str]] = {}  # by experiment: those that were printed last
        self._differences: dict[str, list[str]] = {}  # by experiment
        self._omits_text = False  # whether this section has had a run that contradicts it

    def result(self, name: str) -> Result:
        """Return the result of an experiment, which is run at the first call."""
        if name not in self._results:
            self._results[name] = run_experiment(
                self._document, name, self._seed, finds_causes=True
            )
        return self._results[name]

    def print_document(self) -> None:
        """Print the title and all blocks."""
        self._print(Text(self._document["title"], "bold underline"))
        self._print(self._markdown(self._document["summary"]))
        if self._seed != PAGE_SEED:
            self._print(f"The names and numbers in the text are those of the seed {PAGE_SEED}.")
        for index, block in enumerate(self._document["blocks"]):
            if block["type"] == "text":
                self._text(block["markdown"])
            elif block["type"] == "scenario":
                self._listing(block)
            elif block["type"] == "predict":
                self._predict(block, index)
            elif block["type"] == "watch":
                self._watch(block, index)
            elif block["type"] == "task":
                self._task(block)
            elif block["type"] == "compare":
                self._compare(block)
            else:
                self._reading(block)
        self._reveal()

    # Output

    def _print(self, *parts: RenderableType, indent: int = 0, end: str = "\n") -> None:
        """Print the parts, one below the other, and by default an empty line."""
        with self._console.capture() as capture:
            for part in parts:
                pieces = self._console.render(Padding(part, (0, 0, 0, indent), expand=False))
                safe = (each._replace(text=escaped(each.text)) for each in pieces)
                self._console.print(Segments(safe), crop=False)
        lines = (line.rstrip() for line in capture.get().splitlines())
        print("\n".join(lines).strip("\n") + end)

    def _markdown(self, text: str) -> Markdown:
        """Return prose for printing. Without colors, code keeps its backticks."""
        text = without_marks(text)
        if self._console.color_system is None or self._console.no_color:
            text = re.sub(r"(?<!`)`[^`]+`(?!`)", r"`` \g<0> ``", text)
        return Markdown(text, hyperlinks=False)

    def _command(self, name: str, options: str) -> str:
        """Return the command that runs an experiment on its own."""
        without = ",".join(self._document["experiments"][name]["without"])
        command = f"pyredis lab run {self._address}/{name}"
        if without:
            command += f" --without {without}"
        if self._seed != 1:
            command += f" --seed {self._seed}"
        return f"{command} {options}"

    def _check_run(self, name: str) -> bool:
        """Return whether a run fits the text. If not, print once what has happened instead."""
        if name not in self._differences:
            result = self.result(name)
            self._differences[name] = list(contradictions(self._document, name, result))
            if self._differences[name]:
                head = f"The run '{name}' DIFFERS from the lesson's, whose text on it is left out:"
                sentences = (f"- {each}" for each in self._differences[name])
                self._print(Text(head, "bold"), *sentences, indent=2)
                echo(*summary_text(result["story"]), "", sep="\n")
        if self._differences[name]:
            self._omits_text = True
        return not self._differences[name]

    # Blocks

    def _text(self, markdown: str) -> None:
        if markdown.startswith("## "):
            heading, _, markdown = markdown[3:].partition("\n")
            self._print(Text(heading, "bold"), "-" * len(heading))
            self._omits_text = False
        if markdown and not self._omits_text:
            self._print(self._markdown(markdown))

    def _listing(self, block: Listing) -> None:
        head = f"Scenario '{block['experiment']}'"
        if block["base"]:
            head += f", like '{block['base']}'"
        for name in self._document["experiments"][block["experiment"]]["without"]:
            head += f", without the safeguard '{name}'"
        lines = []
        for line in block["lines"]:
            statement, _, comment = line.partition("  # ")
            if comment and len(line) > self._console.width - _LISTING_INDENT:
                lines.append(Text(f"# {comment}"))  # a wrapped comment would look like a statement
                line = statement.rstrip()
            lines.append(Text(line, _CHANGE_STYLES.get(line[0], "")))
        for text in lines:
            text.highlight_regex(r"(^|\s)#.*", "dim")
        self._print(
            Text(head + (":" if lines else "."), "bold"),
            *(Padding(each, (0, 0, 0, 2), expand=False) for each in lines),
            indent=2,
        )

    def _predict(self, block: Prediction, index: int) -> None:
        if not self._check_run(block["experiment"]):
            return
        scenes = self._scenes(block["experiment"], index)
        when = f", at {seconds(scenes[0]['time'])}" if scenes else ""
        choices = zip(ascii_lowercase, block["choices"], strict=False)
        self._print(
            self._markdown(f"**Predict{when}.** {block['question']['text']}"),
            *(f"  {letter}) {without_marks(choice['text'])}" for letter, choice in choices),
        )
        self._open.append(block)

    def _scenes(self, name: str, block_index: int) -> list[Scene]:
        return [each for each in self.result(name)["scenes"] if each["block"] == block_index]

    def _watch(self, block: Watch, index: int) -> None:
        name = block["experiment"]
        if not self._check_run(name):
            return
        scenes = self._scenes(name, index)
        for scene in scenes:
            self._scene(name, scene, block["captions"][scene["caption"]]["text"])
        if len(scenes) < len(block["captions"]):
            self._print("Captions that are not true of this run are left out.", indent=2)
        # The result of the run would give away the answers to later questions.
        later_blocks = self._document["blocks"][index + 1 :]
        if not any(each.get("experiment") == name for each in later_blocks):
            picture = Text(f"As a picture: {self._command(name, '--html run.html')}", "dim")
            self._print(*self._result_lines(name), picture, indent=2)
        self._reveal()

    def _result_lines(self, name: str) -> list[str]:
        """Return the headlines of a run's summary, and the verdicts unless the page hides them."""
        captions = (caption for _, _, caption in numbered_captions(self._document, name))
        parts = {subject["part"] for caption in captions for subject in caption["subjects"]}
        kinds = _HARM_KINDS if "calls" in parts else (*_HARM_KINDS, *_VERDICT_KINDS)
        summary = self.result(name)["story"]["summary"]
        return [format_line(line) for line in summary if line["kind"] in kinds]

    def _scene(self, name: str, scene: Scene, caption: str) -> None:
        """Print a caption, and in place of the picture its event and the roles that are new."""
        row = Table.grid(padding=(0, 2))
        row.add_column(no_wrap=True)  # versions of rich disagree on what a width includes
        row.add_row(seconds(scene["time"]).rjust(_TIME_WIDTH), self._markdown(caption))
        if scene["sentence"]:
            row.add_row("", Text(f"[{scene['sentence']}]", "dim"))
        known = self._roles.get(name, [])
        self._roles[name] = _roles(self.result(name)["story"], scene["time"])
        if changed := [each for each in self._roles[name] if each not in known]:
            row.add_row("", Text(f"[{'now ' if known else ''}{', '.join(changed)}]", "dim"))
        self._print(row)
        if scene["excerpt"] is not None:
            self._excerpt(scene["excerpt"])

    def _excerpt(self, excerpt: Excerpt) -> None:
        """Print a function, with ">" before the lines that have run, and their values below."""
        rows = Table.grid(padding=(0, 1))
        rows.add_column(justify="right", no_wrap=True, style="dim")
        rows.add_column(overflow="fold")
        for line in excerpt["lines"]:
            text = line["text"]
            margin = (0, 0, 0, len(text) - len(text.lstrip()))
            sign, style = (">", "") if line["has_run"] else (" ", "dim")
            rows.add_row(f"{sign} {line['number']:3}", Padding(Text(text.lstrip(), style), margin))
            if values := "; ".join(line["values"]):
                rows.add_row("", Padding(Text(f"^ {values}", "cyan"), margin))
        if excerpt["result"]:
            rows.add_row("", Text(f"It returns {excerpt['result']}.", "cyan"))
        when = seconds(excerpt["time"])
        head = f"At {when}, {excerpt['node']} ran the lines with '>' in {excerpt['file']}:"
        self._print(Text(head, "bold"), rows, indent=2)

    def _reveal(self) -> None:
        """Print the answers to the open predictions, and what is wrong with the other answers."""
        for block in self._open:
            answer = judge(block, self.result(block["experiment"]), None)["answer"]
            self._print(
                Text(without_marks(block["question"]["text"]).replace("*", ""), "dim"),
                Text.assemble(("Answer", "bold"), f": {without_marks(answer)}"),
                *map(self._markdown, _wrong_answers(block)),
                indent=2,
            )
        self._open.clear()

    def _task(self, block: Task) -> None:
        if not (self._check_run(block["base"]) and self._check_run(block["experiment"])):
            return
        self._print(self._markdown(f"**Your turn.** {block['question']}"))
        self._print(
            Text("One solution:", "bold"), *(f"  {line}" for line in block["solution"]), indent=2
        )

    def _compare(self, block: Comparison) -> None:
        for name in block["experiments"]:
            self._check_run(name)
        results = [self.result(name) for name in block["experiments"]]
        stories = Table(box=None, pad_edge=False, expand=True, padding=(0, 2))
        for name in block["experiments"]:
            stories.add_column(name, ratio=1)
        stories.add_row(*(_timeline(result["story"]) for result in results))
        self._print(stories)
        if all(result["story"].get("history") for result in results):
            histories = Table(box=None, pad_edge=False, expand=True, padding=(0, 2))
            for name in block["experiments"]:
                histories.add_column(f"The history of '{name}'", ratio=1)
            histories.add_row(*(_operations(result["story"]) for result in results))
            histories.add_row(*(_verdict(result["story"]) for result in results))
            self._print(histories)
        values = Table("", *block["experiments"], box=None, pad_edge=False, padding=(0, 2))
        for row in block["rows"]:
            values.add_row(row["label"], *(result["values"][row["measure"]] for result in results))
        self._print(values)
        if block["simulator_only"]:
            self._print(Text(f"Only the simulator shows this: {block['simulator_only']}", "dim"))
            return
        if results[0]["story"]["kind"] == "raft":  # Redis has no such groups.
            return
        options = "--real --patience 30 --server redis-server"
        if results[0]["story"]["kind"] == "sentinels":
            options += " --server sentinels=redis-sentinel"
        self._print(Text("On Redis itself:", "dim"), end="")
        echo(f"  {self._command(block['experiments'][0], options)}\n")

    def _reading(self, block: Reading) -> None:
        for reference in block["code"]:
            code = find_code(reference["target"])
            name = reference["target"].partition("::")[2]
            self._reference(f"`{name}`: {reference['note']}", f"{code['file']}:{code['line']}")
        for reference in block["docs"]:
            is_redis = reference["target"].startswith("https://redis.io/")
            source = "Redis documentation: " if is_redis else ""
            self._reference(source + reference["note"], reference["target"])

    def _reference(self, note: str, place: str) -> None:
        self._print(self._markdown(note), indent=2, end="")
        print(f"    {place}\n")  # never wrapped, so that a terminal can open it


def _wrong_answers(prediction: Prediction) -> Iterator[str]:
    for letter, choice in zip(ascii_lowercase, prediction["choices"], strict=False):
        if choice["why"]:
            yield f"Why not {letter})? {choice['why']}"
    for mistake in prediction["mistakes"]:
        ends = dict.fromkeys(f"{number:g}" for number in (mistake["value"], mistake["highest"]))
        yield f"Why not {' to '.join(ends)}? {mistake['why']}"


def _roles(story: Story, time_us: int) -> list[str]:
    """Return the role of each data node at a time, such as "n2: replica of n1"."""
    states = states_at(story, time_us)
    names = (node["name"] for node in story["nodes"] if node["type"] == "data")
    return [f"{name}: {_describe_role(states[name])}" for name in names]


def _describe_role(state: State) -> str:
    role = role_of(state)
    if role == "replica":
        return f"replica of {state['primary']}"
    if is_raft_member(state) and state["status"] == "up":
        return f"{role} in term {state['epoch']}"
    return role


def _timeline(story: Story) -> Table:
    """Return the events of a story's summary as a table that can be wrapped to any width."""
    table = Table.grid(padding=(0, 1))
    table.add_column(justify="right", no_wrap=True)
    for line in story["summary"]:
        if line["kind"] == "event":
            table.add_row(Text(line["label"], "dim"), line["text"])
    return table


def _operations(story: Story) -> Text:
    """Return the operations from just before the first step on, and all that the verdict names."""
    bars = story["history"]["bars"]
    step_us = next((each["time"] for each in story["events"] if each["type"] == "fault"), 0)
    before_step = sum((bar["call_time"] or 0) < step_us for bar in bars)
    first = max(0, before_step - 2)
    lines = []
    for at, bar in enumerate(bars):
        if bar["marked"] or first <= at < first + _OPERATIONS_MAX:
            line = f"{seconds(bar['call_time'] or 0):>8} {bar['client']}: "
            if bar["status"] == "info":
                line += f"{bar['call_label']}: no reply"
            else:
                line += f"{bar['label']}, at {bar['node']}"
            lines.append(Text(f"{line} (!)", "bold red") if bar["marked"] else Text(line))
        elif not lines or lines[-1].plain.strip() != "...":
            lines.append(Text("...".rjust(8), "dim"))
    return Text("\n").join(lines)


def _verdict(story: Story) -> Text:
    """Return the first line of the first verdict on a story's client history."""
    return Text(story["history"]["verdicts"][0]["headline"], "bold")

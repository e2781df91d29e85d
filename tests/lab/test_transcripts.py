"""The lab prints what the files in ``transcripts/`` show.

After an intended change, ``make rewrite`` records the new output; review it with ``git diff``. A
change in what servers send, or when, changes the hashes of traces and stories.

A transcript runs in an empty folder. A line that begins with ``$`` is a command, one with ``>`` is
input for the last command, and one with ``|`` is output. All other lines are comments. Except for
``write``, " ; " in a line of input stands for a line break.

    pyredis lab ...    runs the program. It may end with "> FILE", or with "| head N", which shows
                       the first N lines and a hash of all. A file in tests/ can be an argument.
    campaign ...       runs ``python -m tests.soak campaign`` in the same way
    write FILE         saves its input
    cat FILE           prints a file
    story FILE         prints the size and a hash of each part of a story
    answer NAME [HOW]  saves the solution of an exercise, or a typical mistake
    grade FILE         grades each line of input as a submission to this exercise
    vary FILE          validates the exercise after each replacement "OLD => NEW"
    parse FILE         prints how each line of input changes the scenario, or the error
    observe FILE       runs the scenario. The input is "at TIME", or a condition to evaluate.
    shrink FILE        minimizes the scenario as if it failed while it has each part of the input
    sandbox            answers requests. "@FILE" stands for the text of a file.
    document FILE      prints the block that each line of input adds to a lesson, or the error
"""

import io
import json
import re
import shlex
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import redirect_stderr, redirect_stdout
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest

from pyredis.course.document import CourseError, parse_document
from pyredis.course.exercises import grading
from pyredis.course.exercises.library import find_exercise, parse_exercise
from pyredis.course.exercises.model import ExerciseError, parse_condition
from pyredis.course.web.api import with_course
from pyredis.lab.checks.outcome import Outcome, Violation
from pyredis.lab.run.shrink import Shrinker
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.expect import check_condition
from pyredis.lab.scenario.model import Scenario, ScenarioError
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.scenario.render import render
from pyredis.lab.scenario.tokenizer import parse_time
from pyredis.lab.simulator import KINDS
from pyredis.lab.story.explanation import overview
from pyredis.lab.story.summary import summary_text
from pyredis.lab.web.api import Sandbox
from pyredis.tools import lab as cli
from tests.course.exercises.answers import ANSWERS
from tests.soak.campaign import main as campaign_main
from tests.support import ROOT
from tests.support.transcripts import compare

SLOW = ("campaign-", "cluster", "commands", "exercises", "sentinels")  # each takes seconds
TRANSCRIPTS = [
    pytest.param(path, marks=[pytest.mark.slow] * path.name.startswith(SLOW), id=path.stem)
    for path in sorted(Path(__file__).with_name("transcripts").glob("*.txt"))
]
Reader = Callable[[str], None]

# What depends on the machine, the folder or the layout of the source code
UNSTABLE = {
    r"(?m)^\d+ s, [\d.]+ ms per seed$": "DURATION",
    r"file://\S+/": "file://FOLDER/",
    r"\S+[/\\](\w+\.py):\d+": r"FOLDER/\1:N",
    r"(?<=\.py, line )\d+": "N",
}


def short_hash(value: object) -> str:
    return sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:8]


def read(name: str) -> str:
    return Path(name).read_text("utf-8")


def write(name: str) -> Reader:
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_bytes(b"")
    return lambda line: Path(name).write_bytes(f"{read(name)}{line}\n".encode())


def cat(name: str) -> None:
    print(Path(name).read_text("utf-8-sig"), end="")


def pyredis(_: str, *words: str) -> None:
    run_program(cli.main, words)


def campaign(*words: str) -> None:
    run_program(campaign_main, words)


def run_program(main: Callable[..., int], words: tuple[str, ...]) -> None:
    for name in (word for word in words if word.startswith("tests/")):
        write(name)((ROOT / name).read_text("utf-8"))
    end = next((at for at, word in enumerate(words) if word in (">", "|")), len(words))
    status, text = captured(main, words[:end])
    lines = text.splitlines()
    if ">" in words:
        write(words[-1])(text)
    elif "|" in words:
        print(*lines[: int(words[-1])], f"[{len(lines)} lines: {short_hash(lines)}]", sep="\n")
    else:
        print(text, end="")
    if status:
        print(f"[exit status {status}]")


def outline(story: Any) -> str:
    """Return the size and a hash of each part of a story, without places in the source code."""
    parts = defaultdict(list)
    for event in story["events"]:
        places = ("file", "line", "function") if event["type"] == "decision" else ()
        parts[event["type"]].append({key: event[key] for key in event if key not in places})
    for name in ("nodes", "heartbeats", "states", "outages", "losses", "unavailable"):
        parts[name] = story[name]
    parts["summary"] = summary_text(story)
    parts["overview"] = list(overview(story))
    parts["conditions"] = [(each["name"], each["automatic"]) for each in story["conditions"]]
    parts["header"] = [story[name] for name in ("seed", "scenario", "without", "end", "passed")]
    return ", ".join(f"{name} {len(of)} {short_hash(of)[:4]}" for name, of in parts.items() if of)


def story(name: str) -> None:
    print(outline(json.loads(read(name))))


def answer(name: str, mistake: str = "") -> None:
    text = ANSWERS[name].mistaken(mistake) if mistake else ANSWERS[name].solution
    write(name + find_exercise(name).suffix)(text)


def grade(name: str) -> Reader:
    exercise = find_exercise(name)

    def submit(line: str) -> None:
        result = grading.grade(exercise, line.replace(" ; ", "\n"), explain=False)
        checks = " ".join(f"{each['seed']}:{each['calls']}" for each in result["checks"])
        print(
            f"{result['passed']} [{checks} of {result['total']}]", result["message"], result["hint"]
        )

    return submit


def vary(name: str) -> Reader:
    def validate(line: str) -> None:
        old, _, new = line.replace(" ; ", "\n").partition(" =>")
        assert old in read(name)
        try:
            parse_exercise(read(name).replace(old, new.strip()), name).validate()
        except (ExerciseError, ScenarioError) as error:
            print(error)
        else:
            print("valid")

    return validate


def parse(name: str) -> Reader:
    base = read(name)
    before = render(parse_scenario(base)).splitlines() if base else []

    def add(line: str) -> None:
        try:
            text = render(parse_scenario(base + line.replace(" ; ", "\n"), "file"))
        except ScenarioError as error:
            print(error)
            return
        assert render(parse_scenario(text)) == text, "rendering and parsing do not match"
        changes = [each for each in text.splitlines() if each and each not in before]
        print(" ; ".join(changes[:6]) + f" ... [{len(changes)} lines]" * (len(changes) > 6))

    return add


def observe(name: str) -> Reader:
    scenario = parse_scenario(read(name))
    run = Simulation(scenario, 1, kind=KINDS[scenario.kind])
    run.start()

    def evaluate(line: str) -> None:
        if line.startswith("at "):
            run.advance(parse_time(line[3:]))
        else:
            print(check_condition(parse_condition(read(name), line), run) or "holds")

    return evaluate


def shrink(name: str) -> Reader:
    def minimize(line: str) -> None:
        tried = []

        def run(scenario: Scenario) -> Outcome:
            tried.append(render(scenario))
            has_failed = all(part in tried[-1] for part in line.split(" ; "))
            return Outcome(1, scenario, [Violation("wait", "text", 5_500_000)] * has_failed)

        found = render(Shrinker(parse_scenario(read(name)), 1, run).shrink())
        parse_scenario(found)
        print(*filter(None, found.splitlines()), sep=" ; ")
        print(f"[{len(tried)} runs: {short_hash(tried)}]")

    return minimize


def sandbox() -> Reader:
    box = with_course(Sandbox())

    def ask(line: str) -> None:
        request = re.sub(r"@([\w.-]+)", lambda found: json.dumps(read(found[1])), line)
        responses = [json.loads(box.handle_json(request))]
        while responses[-1].get("progress", 1) < 1:
            responses.append(json.loads(box.handle_json(request)))
        if responses[-1].get("story"):
            responses[-1]["story"] = outline(responses[-1]["story"])
        print(*map(json.dumps, responses), sep="\n")

    return ask


def document(name: str) -> Reader:
    def add(line: str) -> None:
        try:
            found = parse_document(read(name) + line.replace(" ; ", "\n") + "\n", "file")
        except CourseError as error:
            print(error)
        else:
            print(json.dumps([found["blocks"][-1], [*found["experiments"].values()][-1]]))

    return add


COMMANDS: dict[str, Callable[..., Reader | None]] = {
    each.__name__: each
    for each in (
        pyredis,
        campaign,
        write,
        cat,
        story,
        answer,
        grade,
        vary,
        parse,
        observe,
        shrink,
        sandbox,
        document,
    )
}


def captured(function: Callable[..., Any], *args: Any) -> tuple[Any, str]:
    """Call a function; return its result, and what it has printed to either stream."""
    stream = io.TextIOWrapper(io.BytesIO(), "utf-8", newline="\n")
    with redirect_stdout(stream), redirect_stderr(stream):
        result = function(*args)
    stream.seek(0)
    text = stream.read()
    for pattern, replacement in UNSTABLE.items():
        text = re.sub(pattern, replacement, text)
    return result, text


def play(lines: list[str]) -> Iterator[str]:
    """Run a transcript; yield its lines with the output that its commands print now."""
    reader: Any = None
    for line in (each for each in lines if not each.startswith("|")):
        yield line
        text = ""
        if line.startswith("$ "):
            name, *words = shlex.split(line[2:])
            reader, text = captured(COMMANDS[name], *words)
        elif line.startswith(">"):
            _, text = captured(reader, line[2:])
        yield from (f"| {each}".rstrip() for each in text.splitlines())


@pytest.mark.parametrize("path", TRANSCRIPTS)
def test_transcript(path: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    # The warnings about the isolation of a submission differ by system.
    monkeypatch.setattr(
        "pyredis.course.exercises.isolation.IsolatedModule._shortcomings", lambda *_: ()
    )
    for name in ("FORCE_COLOR", "TTY_COMPATIBLE"):
        monkeypatch.delenv(name, raising=False)
    printed = play(path.read_text("utf-8").splitlines())
    compare(path, "\n".join([*printed, ""]))

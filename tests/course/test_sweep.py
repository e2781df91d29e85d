"""A task's verdict is about the outcome, and ``--check`` finds goals that the words do not mean.

``test_all_claims_hold`` runs the sweeps of the built-in lessons.
"""

import re

import pytest

from pyredis.course.claims import check_document
from pyredis.course.document import Block, CourseError, Document, Task, parse_document
from pyredis.course.experiments import captions_of
from pyredis.course.library import find, installed
from pyredis.course.sweep import cases_of, check_answers, expand
from pyredis.course.tasks import attempt, is_allowed
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from tests.support import ROOT

LESSONS = installed("lesson")
LESSON = """# Durable

A server crashes.

```scenario crash
nodes n1
config n1: appendonly yes
config n1: aof-load-corrupt-tail-max-size 65536
load w1 to n1 rate 10
at 2900ms power-off n1
at 3s start n1
end 5s
```

```task kept from crash
Lose no write.
allow: config
goal: expect outage < 2s | w1 has stopped
goal: expect lost-writes == 0
solution: config n1: appendfsync always
right: config [n1|*]: appendfsync always
wrong: config n1: hz [10..20 by 10]
```
"""
# The lesson that introduces each term
TERMS = {
    r"partial resync|full sync|backlog": 2,
    r"\bWAIT\b|confirmed": 3,
    r"Sentinel": 5,
    r"epoch|SENTINEL FAILOVER": 8,
    r"priority": 9,
    r"\bslots?\b": 11,
    r"(?i)lineariz": 14,
}


def task_of(document: Document) -> Task:
    return next(block for block in document["blocks"] if block["type"] == "task")


def test_a_template_stands_for_each_combination() -> None:
    assert expand("at [1..2 by 0.5]s kill {[n1|n2]}[|!]")[::3] == [
        "at 1s kill {n1}",
        "at 1s kill {n2}!",
        "at 1.5s kill {n2}",
        "at 2s kill {n1}!",
    ]


@pytest.mark.parametrize("template", ["[1..2 by 0]", "[2..1 by 1]", "[1..999999999 by 1]"])
def test_a_template_has_neither_no_answer_nor_too_many(template: str) -> None:
    with pytest.raises(CourseError, match="1 to 500 answers"):
        expand(template)


@pytest.mark.parametrize(
    ("old", "new", "problem"),
    [
        ("", "", "^$"),
        (
            "[n1|*]: appendfsync always",
            "n1: hz 5",
            "'config n1: hz 5' is right, but is not accepted",
        ),
        ("hz [10..20 by 10]", "appendfsync [no|always]", "always' is wrong, but is accepted"),
        ("n1: hz [", "n1: hertz [", "'config n1: hertz 10' is not run"),
    ],
)
def test_the_check_finds_a_wrong_verdict(old: str, new: str, problem: str) -> None:
    text = LESSON.replace(old, new)
    assert re.search(problem, "".join(check_document(parse_document(text, "x"))))


@pytest.mark.slow
def test_the_check_finds_a_task_that_a_stopped_server_solves() -> None:
    text = (ROOT / "pyredis/course/lessons/04-power-cuts.md").read_text()
    document = parse_document(re.sub(r"(goal: expect outage|wrong:).*\n", "", text), "x")
    problems = [*check_answers(document, task_of(document))]
    assert problems == ["the answer 'config n1: maxmemory 1' is wrong, but is accepted"]


@pytest.mark.parametrize("lesson", LESSONS, ids=lambda lesson: lesson["name"])
def test_each_task_states_right_and_wrong_answers(lesson: Document) -> None:
    assert {case.is_right for case in cases_of(lesson, task_of(lesson)) if case.must_run} == {
        False,
        True,
    }


def test_a_task_uses_only_the_terms_that_have_been_taught() -> None:
    for number, lesson in enumerate(LESSONS, 1):
        task = task_of(lesson)
        goals = lesson["experiments"][task["experiment"]]["expectations"]
        # A goal without words of its own is quoted.
        shown = [reason or goal for reason, goal in zip(task["reasons"], goals, strict=True)]
        shown += [task["question"], task["hint"], *task["solution"]]
        shown += [check["reason"] for check in task["checks"]]
        for term, first in TERMS.items():
            assert number >= first or not re.search(term, " ".join(shown)), (number, term)
    epochs = find("lesson", "epochs")["blocks"]
    before = epochs[: epochs.index(task_of(find("lesson", "epochs")))]
    assert "SENTINEL FAILOVER" in str(before)


def test_each_word_of_a_solution_has_been_shown_before_the_hint() -> None:
    shown = ""
    for lesson in LESSONS:
        task = task_of(lesson)
        # The page lists only the scenario of the task. A student need not open the others.
        shown += task["question"] + lesson["experiments"][task["base"]]["text"]
        texts = [
            " ".join([block.get("markdown", ""), *caption_texts(block)])
            for block in lesson["blocks"]
        ]
        at = lesson["blocks"].index(task)
        known = words_of(" ".join([shown, *texts[:at]]))
        assert words_of(" ".join(task["solution"])) <= known, lesson["name"]
        shown += " ".join(texts)


def words_of(text: str) -> set[str]:
    return set(re.findall(r"(?<![\w-])[a-z][a-z-]+(?![\w-])", text.lower()))


def caption_texts(block: Block) -> list[str]:
    has_captions = block["type"] in ("watch", "predict")
    return [caption["text"] for caption in captions_of(block)] if has_captions else []


@pytest.mark.parametrize(
    ("lesson", "line", "expected"),
    [
        ("epochs", "At 22,0 Seconds S1:SENTINEL FAILOVER mymaster", True),
        ("epochs", "at 122s s1: PING", False),
        ("linearizability", "LOAD w1 to n1 rate 1 from 3,5 s register write WAIT 1 2s", True),
        ("empty-restart", "at 5s restart n1", False),
        ("commit-rule", "at 3,9s Release n1->n3", True),
    ],
)
def test_a_line_is_allowed_in_any_spelling(lesson: str, line: str, expected: bool) -> None:
    assert is_allowed(task_of(find("lesson", lesson)), line) == expected


@pytest.mark.parametrize(
    ("line", "problem"),
    [
        ("at 5s kill n2 # start n1", "a line must begin with"),
        ("at 1h start n1", "the last step must come by 84s"),
        ("at 5 start n1", "expected a time such as 5s"),
    ],
)
def test_an_unreadable_answer_is_not_run(line: str, problem: str) -> None:
    lesson = find("lesson", "empty-restart")
    tried = attempt(lesson, task_of(lesson), [line])
    assert tried["story"] is None
    assert problem in tried["problem"]


@pytest.mark.slow
def test_a_run_goes_on_until_a_late_step_has_had_its_effect() -> None:
    lesson = find("lesson", "empty-restart")
    tried = attempt(lesson, task_of(lesson), ["at 30s start n1"])
    assert tried["is_solved"]
    assert tried["story"] is not None
    later = parse_scenario(tried["story"]["scenario"] + "expect n1 INFO replication role == slave")
    assert Runner().run(later, 1).succeeded


@pytest.mark.slow
@pytest.mark.parametrize(("start", "lost"), [("4500ms", 40), ("9s", 0)])
def test_a_write_that_the_chosen_primary_has_is_not_lost(start: str, lost: int) -> None:
    text = find("lesson", "empty-restart")["experiments"]["unsupervised"]["text"]
    text = text.replace("end 24s", f"at {start} start n1\nend 10s")
    outcome = Runner().run(parse_scenario(text + "expect n1 INFO replication role == master"), 1)
    assert outcome.succeeded
    assert outcome.counters["lost-writes"] == lost

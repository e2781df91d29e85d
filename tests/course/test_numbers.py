"""Each number in a lesson's prose is in its scenario, or in a check of its run, or is listed here.

A number that is stated there may still be meant for something else, which only a reader can tell.
"""

import json
import re
from collections.abc import Iterator
from decimal import Decimal
from itertools import combinations

import pytest

from pyredis.course.document import Document
from pyredis.course.experiments import captions_of, run_experiment
from pyredis.course.library import find, installed
from pyredis.lab.quantities import TIME_UNITS

WORDS = dict(enumerate("two three four five six seven eight nine ten eleven twelve".split(), 2))
VALUES = {word: Decimal(value) for value, word in WORDS.items()}
VALUES |= {"twenty": Decimal(20), "half a": Decimal("0.5"), "a": Decimal(1), "one": Decimal(1)}
UNIT = "ms|s|seconds?|minutes?"
NUMBER = re.compile(
    rf"(?<![\w.:-])(?:(\d+(?:[.,]\d+)?|{'|'.join(WORDS.values())}|twenty)(?: ?({UNIT}))?"
    r"|(half a|(?<=for |han |out |ter )a|one) (second|minute))(?:kb)?(?![\w-])",
    re.IGNORECASE,
)
# References, which are no claims about a run
NAMES = re.compile(r"(?i)(lessons?|figure|version|redis) \d+(\.\d+| and \d+)?|`pyredis [^`]*`")

EXAMPLE = "an example of a line or a command"
ARGUMENT = "a part of an argument that holds for any run"
PICTURE = "a count of what the picture shows"
OTHER_SOURCES: dict[str, dict[str, str]] = {
    "lag": {"2000": EXAMPLE, "three": "the steps of a safe switch"},
    "resync": {
        "20kb": EXAMPLE,
        "50": "over 62000 and under 68000 bytes for 1400 writes, rounded up",
        "5": "100 writes of 50 bytes",
        "80": "the goal's 81920 bytes",
    },
    "wait": {"1": EXAMPLE, "500": "a rate of 100 from 2s until 7s", "four": ARGUMENT},
    "power-cuts": {
        "0.1 ms": "SimNode.sync_us",
        "800": "a rate of 200 from 1s until 5s",
        "five": "every 2s from 1800ms until 10s",
        "four": "those five but the first",
        "two": ARGUMENT,
    },
    "empty-restart": {"5s": EXAMPLE},
    "quorum": {
        "1500ms": EXAMPLE,
        "ten": "Sentinel's hz",
        "ten seconds": "from the caption at 8 to 9 s until a second before that at 19 to 20 s",
    },
    "majority": {
        **dict.fromkeys(["three", "four", "five"], ARGUMENT),
        "six minutes": "twice the default of failover-timeout",
    },
    "epochs": {"1": "the epoch of the first election", "twenty seconds": "from 22s to near 44s"},
    "replica-choice": {
        "1": EXAMPLE,
        "5": EXAMPLE,
        "40": "the checked 79 less the checked 39",
        "ten": "the rule in why_ineligible",
    },
    "slots": {
        **dict.fromkeys(["16,384", "16384"], "the checked last slot is 16383"),
        "5 s": "the step of the scenarios that follow",
        "three": PICTURE,
    },
    "gossip": dict.fromkeys(["four", "five", "six"], PICTURE),
    "timeouts": {"three": PICTURE},
    "linearizability": {"two": PICTURE},
    "locks": {"1000": "lock 1s"},
    "raft": {"six seconds": "from 6100ms to 12s", "twelve": "checked in the run 'sentinel'"},
    "elections": {"100 ms": "twice the delay of 40ms..60ms", "two": PICTURE},
    "commit-rule": {"three": PICTURE},
    "consensus-costs": {"five": ARGUMENT, "two": PICTURE},
}

type Quantity = tuple[Decimal, bool]  # a number, and whether it is a time in microseconds


def quantities(text: str) -> Iterator[tuple[str, Quantity]]:
    for found in NUMBER.finditer(NAMES.sub("", " ".join(text.split()))):
        word, unit = (found[1] or found[3]).lower(), found[2] or found[4]
        number = VALUES.get(word) or Decimal(word.replace(",", ""))
        yield found[0], (number * TIME_UNITS[unit.lower()], True) if unit else (number, False)


def stated_by(document: Document, name: str) -> set[Quantity]:
    """Return what an experiment sets up, and what ``--check`` compares with its run."""
    experiment = document["experiments"][name]
    lines = [line.partition("#")[0] for line in experiment["text"].splitlines()]
    texts = [*lines, *experiment["expectations"]]
    for block in document["blocks"]:
        if block["type"] in ("watch", "predict") and block["experiment"] == name:
            for caption in captions_of(block):
                texts += [check["value"].replace(",", " ") for check in caption["checks"]]
                texts += [" ".join(check["fact"].split(".")[2:]) for check in caption["checks"]]
            texts += [choice["condition"] for choice in block.get("choices", ())]
    stated = {quantity for text in texts for _, quantity in quantities(text.replace("..", " "))}
    # "PX 2000" is a time too, and a step comes "two seconds" after another.
    stated |= {(n * scale, True) for n, is_time in stated if not is_time for scale in (1000, 10**6)}
    steps = (line for line in lines if re.match(r"(at|load) ", line))
    times = {n for line in steps for _, (n, is_time) in quantities(line) if is_time}
    stated |= {(abs(one - other), True) for one, other in combinations(times, 2)}
    # The picture shows how many servers of each kind there are.
    groups = (line.split()[1:] for line in lines if re.match(r"(nodes|sentinels) ", line))
    return stated | {(Decimal(len(names)), False) for names in groups}


def unsupported(document: Document) -> Iterator[str]:
    """Yield each number that the scenario beside it does not state."""
    name = next(iter(document["experiments"]))
    blocks = document["blocks"]
    for at, block in enumerate(blocks):
        name = block.get("experiment", name)
        names = [name]
        match block["type"]:
            case "text" if not block["markdown"].startswith(("## Questions", "## Where Redis")):
                texts = [block["markdown"]]
                names += [each["experiment"] for each in blocks[at:] if "experiment" in each][:1]
            case "watch" | "predict":
                texts = [caption["text"] for caption in captions_of(block)]
                texts += [each["text"] + " " + each["why"] for each in block.get("choices", ())]
                texts += [each["why"] for each in block.get("mistakes", ())]
            case "task":
                texts = [block["question"], block["hint"]]
                names.append(block["base"])
            case _:
                texts = []
        stated = set().union(*(stated_by(document, each) for each in names))
        for text in texts:
            yield from (words for words, quantity in quantities(text) if quantity not in stated)


def test_the_check_finds_a_changed_number() -> None:
    lesson = find("lesson", "lag")
    changed = json.loads(json.dumps(lesson).replace("the last 40 writes", "the last 45 writes"))
    assert set(unsupported(changed)) - set(unsupported(lesson)) == {"45"}


@pytest.mark.parametrize("lesson", installed("lesson"), ids=lambda lesson: lesson["name"])
def test_each_number_has_a_source(lesson: Document) -> None:
    assert {words.lower() for words in unsupported(lesson)} == OTHER_SOURCES.get(
        lesson["name"], {}
    ).keys()


def test_a_late_reply_is_an_outage_until_it_arrives() -> None:
    lesson = find("lesson", "timeouts")
    story = run_experiment(lesson, "patient", shows_code=False)["story"]
    [outage] = story["outages"]
    call = story["history"]["bars"][2]
    assert (outage["from"], outage["until"]) == (call["call_time"], call["end_time"])

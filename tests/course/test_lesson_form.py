"""The built-in lessons and pitfalls open with a picture, and their answers cannot be guessed."""

import math
import re
from collections.abc import Callable
from itertools import pairwise

import pytest

from pyredis.course.captions import parse_moment
from pyredis.course.document import Choice, Document
from pyredis.course.experiments import captions_of
from pyredis.course.library import installed

LESSONS = installed("lesson")
PITFALLS = installed("pitfall")
DOCUMENTS = LESSONS + PITFALLS
FIRST_SCREEN_WORDS_MAX = 80
CAPTION_WORDS_MAX = 45
DEVIATIONS_MAX = 2  # standard deviations from the score of a student who guesses at random

Question = list[Choice]
Strategy = Callable[[Question, int], Choice]
"""A guess from the choices and from the place of the previous right answer."""

STRATEGIES: dict[str, Strategy] = {
    "first": lambda choices, previous: choices[0],
    "second": lambda choices, previous: choices[1],
    "last": lambda choices, previous: choices[-1],
    "longest": lambda choices, previous: max(choices, key=lambda each: len(each["text"])),
    "shortest": lambda choices, previous: min(choices, key=lambda each: len(each["text"])),
    "same place": lambda choices, previous: choices[previous % len(choices)],
    "next place": lambda choices, previous: choices[(previous + 1) % len(choices)],
}
PARTS = {
    "lessons 1 to 12": LESSONS[:12],
    "lessons 13 to 19": LESSONS[12:],
    "pitfalls": PITFALLS,
    "all": DOCUMENTS,
}


def name_of(document: Document) -> str:
    return document["name"]


def word_count(text: str) -> int:
    return len(text.split())


@pytest.mark.parametrize("document", DOCUMENTS, ids=name_of)
def test_the_first_screen_has_a_picture_and_few_words(document: Document) -> None:
    first = next(block for block in document["blocks"] if block["type"] != "scenario")
    assert first["type"] == "watch"
    words = word_count(document["summary"]) + word_count(first["captions"][0]["text"])
    assert words <= FIRST_SCREEN_WORDS_MAX


def test_each_caption_is_short_enough_for_a_headline() -> None:
    blocks = (block for document in DOCUMENTS for block in document["blocks"])
    for block in blocks:
        if block["type"] in ("watch", "predict"):
            for caption in captions_of(block):
                assert word_count(caption["text"]) <= CAPTION_WORDS_MAX, caption["text"]


@pytest.mark.parametrize("document", DOCUMENTS, ids=name_of)
def test_the_recap_has_three_lines(document: Document) -> None:
    texts = (block["markdown"] for block in document["blocks"] if block["type"] == "text")
    (recap,) = (text for text in texts if text.startswith("## Recap"))
    assert len(re.findall(r"(?m)^[*-] ", recap)) == 3


@pytest.mark.parametrize("document", DOCUMENTS, ids=name_of)
def test_a_predicted_reply_is_judged_before_the_run_goes_on(document: Document) -> None:
    for prediction, watch in pairwise(document["blocks"]):
        if prediction["type"] != "predict" or watch["type"] != "watch":
            continue
        right = (each["condition"] for each in prediction["choices"] if is_right(each))
        for label in re.findall(r"reply (\S+)", next(right, prediction["measure"])):
            moments = [each["moment"] for each in watch["captions"]]
            *earlier, _ = (each for each in moments if each != parse_moment("then"))
            assert parse_moment(f"on reply {label}") not in earlier


@pytest.mark.parametrize("pitfall", PITFALLS, ids=name_of)
def test_the_harm_is_predicted_and_both_runs_are_watched(pitfall: Document) -> None:
    uses = {(block["type"], block.get("experiment")) for block in pitfall["blocks"]}
    assert uses >= {("predict", "harm"), ("watch", "harm"), ("watch", "cure")}


def questions_of(documents: list[Document]) -> list[Question]:
    blocks = (block for document in documents for block in document["blocks"])
    return [block["choices"] for block in blocks if block.get("choices")]


def is_right(choice: Choice) -> bool:
    """Tell the right choice without a run. ``check_document`` ensures that the run agrees."""
    return not choice["why"]


def patterns(questions: list[Question]) -> list[str]:
    """Return the strategies that do much better than chance, or much worse."""
    chances = [1 / len(choices) for choices in questions[1:]]
    expected_score = sum(chances)
    deviation = math.sqrt(sum(chance * (1 - chance) for chance in chances))
    found = []
    for name, guess in STRATEGIES.items():
        score = 0
        for previous, choices in pairwise(questions):
            (place,) = (at for at, choice in enumerate(previous) if is_right(choice))
            score += is_right(guess(choices, place))
        if abs(score - expected_score) > DEVIATIONS_MAX * deviation:
            found.append(name)
    return found


@pytest.mark.parametrize("part", PARTS)
def test_the_right_choice_has_no_pattern(part: str) -> None:
    assert patterns(questions_of(PARTS[part])) == []


@pytest.mark.parametrize("part", PARTS)
def test_right_choices_in_the_last_place_would_be_noticed(part: str) -> None:
    rigged = [sorted(choices, key=is_right) for choices in questions_of(PARTS[part])]
    assert "last" in patterns(rigged)

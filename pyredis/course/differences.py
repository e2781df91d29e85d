"""How a run differs from its lesson, after a student has changed the server or a setting."""

from collections.abc import Iterator, Sequence

from pyredis.course.captions import MomentError, Position, advance, check_caption
from pyredis.course.document import Document, Experiment, Prediction
from pyredis.course.experiments import PAGE_SEED, Result, judge, numbered_captions, run_experiment
from pyredis.lab.checks.losses import seconds
from pyredis.lab.glossary import without_marks
from pyredis.lab.story.format import Story


def differences(
    document: Document, name: str, seed: int, added: Sequence[str], without: Sequence[str]
) -> Iterator[str]:
    """Run an experiment, and yield a sentence for each way in which it contradicts its lesson.

    The run has the lines ``added``, and lacks the safeguards ``without``. Raises CourseError.
    """
    original = document["experiments"][name]
    text = original["text"] + "".join(f"{line}\n" for line in added)
    changed: Experiment = {**original, "text": text, "without": list(without)}
    result = run_experiment(
        {**document, "experiments": {name: changed}}, name, seed, shows_code=False
    )
    for safeguard in original["without"]:
        if safeguard not in without:
            yield f"The lesson's run has the option --without {safeguard}."
    yield from contradictions(document, name, result)


def contradictions(document: Document, name: str, result: Result) -> Iterator[str]:
    """Yield a sentence for each way in which the run of an experiment contradicts its document."""
    story = result["story"]
    for violation in (each for each in story["events"] if each["type"] == "violation"):
        if violation["kind"] == "expectation":
            yield f"With the lesson's claims added, {violation['text']}"
        elif violation["kind"] == "defect" or not document["experiments"][name]["without"]:
            yield f"The check '{violation['kind']}' fails, at {seconds(violation['time'])}."
        if violation["kind"] == "defect":
            return  # The run may have stopped here, and the questions are about its end.
    for block in document["blocks"]:
        if block["type"] == "predict" and block["experiment"] == name:
            yield from _other_answer(block, result)
    if story["seed"] == PAGE_SEED and (sentence := _first_untrue_caption(document, name, story)):
        yield sentence


def _first_untrue_caption(document: Document, name: str, story: Story) -> str:
    """Return a caption with the first reason against it; "" if all are true."""
    position = Position()
    for _, _, caption in numbered_captions(document, name):
        quotation = f'The lesson says: "{without_marks(caption["text"])}"'
        try:
            position = advance(story, position, caption["moment"])
        except MomentError:
            return f"{quotation} This run has no such moment."
        if reason := next(check_caption(caption, story, position.time_us), ""):
            return f"{quotation} But at {seconds(position.time_us)}: {reason}."
    return ""


def _other_answer(prediction: Prediction, result: Result) -> Iterator[str]:
    """Yield a sentence if an answer that the lesson explains as wrong has become right."""
    question = f'The lesson asks: "{without_marks(prediction["question"]["text"])}"'
    for at, choice in enumerate(prediction["choices"]):
        verdict = judge(prediction, result, at)
        if choice["condition"] and not choice["why"] and not verdict["is_right"]:
            yield f"{question} Its answer: {choice['text']}. Now: {verdict['answer']}."
    for mistake in prediction["mistakes"]:
        verdict = judge(prediction, result, mistake["value"])
        if verdict["is_right"]:
            yield f"{question} Now: {verdict['answer']}, which is a wrong answer in the lesson."

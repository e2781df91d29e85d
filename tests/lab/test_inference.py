"""Which earlier event a story links a decision to, in events built by hand."""

from typing import Any

import pytest

from pyredis.lab.story.inference import CauseFinder


def cause_of_last(text: str) -> int | None:
    """Feed events such as "kill a; down a; s MarkedSdown a g", and return the last one's cause.

    A decision is NODE RULE [SUBJECT [GROUP]]; all nodes take a for the primary. A "message" is
    caused by the event before it, and triggers the one after it.
    """
    events: list[Any] = []
    finder = CauseFinder(events)
    for number, line in enumerate(text.split("; ")):
        first, *words = line.split()
        event: Any = {"id": number, "cause": None, "node": ""}
        triggers = [number - 1] if events and events[-1]["type"] == "message" else []
        events.append(event)
        if first in ("up", "down"):
            event |= {"type": "process", "node": words[0], "status": first}
            finder.on_process(event)
        elif first == "message":
            event |= {"type": "message", "cause": number - 1}
        elif first in "st":
            numbers = dict(zip(("member", "group"), words[1:], strict=False))
            event |= {"type": "decision", "node": first, "rule": words[0], "numbers": numbers}
            if words[0].startswith(("Marked", "Cleared")) and words[0] != "MarkedOdown":
                event["subject"] = words[1]
            if words[0] in ("MarkedSdown", "MarkedPfail"):
                event["phase"] = "detect"
            event["major"] = words[1:2] != ["old"]
            finder.on_decision(event, triggers, {"primary": "a"})
        else:
            nodes = [first[:-1]] if first.endswith(":") else words
            event |= {"type": "fault", "action": line, "nodes": nodes}
            finder.steps.append(event)
    return events[-1]["cause"]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("kill a; kill b; a: GET k; partition a b; down a", 0),
        ("kill a; a: shutdown; down a", 1),
        ("kill a; down a; start a; up a; a: CONFIG GET x; down a", None),
        ("restart a; down a; up a", 0),
        # Only an experiment finds what a suspicion is due to.
        ("kill a; down a; s MarkedSdown a", None),
        ("pause s; resume s; s TiltEntered", None),
        ("s TiltEntered; s Elected; s TiltExited", 0),
        ("partition s a; s MarkedSdown a; heal; s MarkedSdown b; s ClearedSdown a", 1),
        ("s ClearedSdown a", None),
        # Other decisions: the nearest event on the same matter
        ("s MarkedPfail b; s MarkedPfail c; s MarkedFail b", 0),
        ("s MarkedSdown a; s MarkedSdown b; s Elected", 0),
        ("s MarkedSdown a; s MarkedSdown b; s Elected b", 1),
        ("s MarkedSdown a; s MarkedSdown old; s Elected old", 0),
        ("s MarkedSdown a; s MarkedFail old; s Elected old", 1),
        ("s MarkedPfail b; s ClusterStateChanged", 0),
        ("s Elected x g; s Elected x h; s ReplicaSelected x g", 0),
        ("s Elected x g; s ClusterStateChanged", 0),
        ("up s; s MarkedFail b", 0),
        ("s MarkedSdown a g; s MarkedSdown t g; message; s MarkedOdown a g", 0),
        ("s Elected x g; t Elected x g; message; s VoteGranted x g", 2),
        ("s Elected x g; t Elected x h; message; message; s VoteGranted x g", 0),
    ],
)
def test_cause(text: str, cause: int | None) -> None:
    assert cause_of_last(text) == cause

"""Redis' results: one line of JSON for each scenario, with its text and its runs."""

import json
from pathlib import Path
from typing import NamedTuple

from compat.scenarios.measure import Run

PATH = Path(__file__).with_name("redis.jsonl")


class Recorded(NamedTuple):
    """The runs of one scenario on Redis."""

    text: str  # as it was run, so the recording stays valid when a lesson changes
    runs: list[Run]


def load() -> dict[str, Recorded]:
    """Return the recording, by the names of the scenarios."""
    rows = map(json.loads, PATH.read_text("utf-8").splitlines())
    return {row["name"]: Recorded(row["text"], [Run(*run) for run in row["runs"]]) for row in rows}


def save(recording: dict[str, Recorded]) -> None:
    """Replace the recording."""
    rows = (
        {"name": name, "runs": each.runs, "text": each.text}
        for name, each in sorted(recording.items())
    )
    PATH.write_text("".join(json.dumps(row) + "\n" for row in rows), "utf-8")

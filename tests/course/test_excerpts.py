"""A lesson shows the installed source of the deciding function, with the values of its run."""

import pytest

from pyredis.course.claims import check_document
from pyredis.course.document import CourseError, Document, parse_document
from pyredis.course.experiments import run_experiment
from pyredis.course.library import installed
from tests.support import ROOT

LESSON = """# Resync

A replica reconnects.

```scenario cut
nodes n1 n2
config n2: replicaof {n1}
config *: repl-diskless-sync-delay 0
sentinels s1
monitor mymaster n1 quorum 1 down-after 1s
at 500ms n1: SET k v
at 600ms cut n1 n2
end 2s
```

```watch
on message FULLRESYNC
  n1 answers the first request.
  mark: n1
  check: n1.role == primary
  CODE
on message CONTINUE
  n1 answers the second request.
  mark: n1
  check: n1.role == primary
  CODE
```
"""
RESYNC = "pyredis/replication/history.py::ReplicationHistory.why_no_partial_resync"


def lesson(code: str, values: str) -> Document:
    return parse_document(LESSON.replace("CODE", f"code: {code}\n  values: {values}"), "resync")


def test_each_caption_gets_the_call_of_its_moment() -> None:
    result = run_experiment(lesson(f"{RESYNC} on n1", "replid; backlog.first"), "cut")
    full, partial = (scene["excerpt"] for scene in result["scenes"])
    assert (full["result"], partial["result"]) == ("Refusal.FULL_SYNC_REQUESTED", "None")
    assert [value for line in full["lines"] for value in line["values"]] == ["replid = '?'"]
    assert full["lines"][-1]["text"].strip() == "..."

    source = (ROOT / partial["file"]).read_text("utf-8").splitlines()
    for line in partial["lines"]:
        assert source[line["number"] - 1].strip() == line["text"].strip()
        assert line["has_run"] == ("return Refusal" not in line["text"])
        assert ("backlog.first = 1" in line["values"]) == ("backlog.first" in line["text"])


@pytest.mark.parametrize(
    ("code", "values", "problem"),
    [
        (f"{RESYNC} on n2", "replid", "n2 has not called"),
        (f"{RESYNC} on n1", "self.offset", "has a value for 'self.offset'"),
        # Only the recorder calls this one, since there is no failover.
        ("pyredis/sentinel/rules/selection.py::sort_key on s1", "replica", "s1 has not called"),
    ],
)
def test_the_check_finds_code_that_has_not_decided(code: str, values: str, problem: str) -> None:
    first, second = check_document(lesson(code, values))
    assert problem in first
    assert problem in second


@pytest.mark.parametrize(
    "code", [RESYNC, f"{RESYNC}s on n1", "pyredis/replication/history.py::Refusal on n1"]
)
def test_code_must_name_a_function_and_a_node(code: str) -> None:
    with pytest.raises(CourseError):
        run_experiment(lesson(code, "replid"), "cut")


@pytest.mark.slow
@pytest.mark.parametrize("document", installed("lesson"), ids=lambda each: each["name"])
def test_lessons_show_code_and_tracing_leaves_their_runs_unchanged(document: Document) -> None:
    traced = {
        block["experiment"]
        for block in document["blocks"]
        if any(caption["code"] for caption in block.get("captions", ()))
    }
    # These lessons are about the network's delays and losses, which no function decides.
    assert bool(traced) == (document["name"] not in ("lag", "timeouts"))
    for name in traced:
        plain = run_experiment({**document, "blocks": []}, name)
        assert run_experiment(document, name)["story"]["trace"] == plain["story"]["trace"]

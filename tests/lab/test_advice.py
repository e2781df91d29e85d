"""The next step that the sandbox offers."""

from typing import Any

import pytest

from pyredis.lab.web import editing
from pyredis.lab.web.api import Sandbox

PAIR = "nodes a b\nconfig b: replicaof {a}\nset repl-diskless-sync-delay 0\nend 7s\n"
WRITER = "load w to primary rate 5\n"
GROUP = f"{PAIR}sentinels s\nmonitor m a quorum 1 down-after 500ms\nload w to m rate 5\n"
CLUSTER = "cluster 3 x 2\nset node-timeout 1s\nload w to slot 7 rate 5 from 3s\nend 8s\n"


def run(text: str, without: tuple[str, ...] = ()) -> Any:
    sandbox = Sandbox()
    request = {"type": "run", "scenario": text, "seed": 1, "without": list(without)}
    while (response := sandbox.handle(request))["progress"] < 1:
        pass
    return response


def follow(text: str, response: Any) -> str:
    """Return the scenario after a click on the button of the advice."""
    place = {"scenario": text, "time": response["story"]["end"]}
    return str(Sandbox().handle(response["advice"]["request"] | place)["scenario"])


def is_open(response: Any) -> bool:
    return any(line["kind"] == "open" for line in response["story"]["summary"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "label", "has_risk"),
    [
        (f"{GROUP}at 3s partition a", "heal", False),
        (f"{GROUP}at 3s partition {{a,w}}", "heal", True),
        (f"{GROUP}at 3s pause a", "resume a", False),
        (f"{GROUP}at 3s kill a\nat 6s start a", "run longer", False),
        (f"{GROUP}at 3s partition {{a,w}}\nat 6500ms kill s", "heal and start s", True),
        (f"{GROUP}at 3s b: REPLICAOF NO ONE", "run longer", False),
        (f"{PAIR}{WRITER}at 3s b: REPLICAOF NO ONE", "a follows b", None),
        (f"{PAIR}{WRITER}at 3s partition {{a,w}}\nat 4s b: REPLICAOF NO ONE", "a follows b", True),
        (f"{CLUSTER}at 4s partition {{a1,w}}", "heal", True),
        (f"{CLUSTER}at 4s pause a1", "resume a1", False),
    ],
)
def test_one_button_settles_an_open_outcome(text: str, label: str, has_risk: bool | None) -> None:
    response = run(text)
    assert is_open(response)
    assert response["advice"]["label"] == f"Settle it: {label}"
    assert has_risk in (None, "So far" not in response["advice"]["text"])
    assert "at risk" not in response["advice"]["text"]  # The summary says that writes may be lost.
    assert response["notes"] == []
    settled = run(follow(text, response))
    assert not is_open(settled)
    assert not has_risk or settled["story"]["losses"]


@pytest.mark.slow
@pytest.mark.parametrize("text", [f"{PAIR}{WRITER}", GROUP, CLUSTER])
def test_the_advice_alone_leads_to_a_loss(text: str) -> None:
    text += "at 3s heal\n"
    response = run(text)
    assert response["advice"]["text"].startswith("No write is lost. A loss needs")
    for _ in range(2):
        if not response["story"]["losses"]:
            text = follow(text, response)
            response = run(text)
    assert response["advice"]["text"].startswith("The run has lost")


def test_a_replica_of_a_replaced_primary_is_redirected_first() -> None:
    text = "nodes a b c\nconfig {b,c}: replicaof {a}\nset repl-diskless-sync-delay 0\nend 3s\n"
    text += "at 2s kill a\nat 2.5s b: REPLICAOF NO ONE\n"
    response = run(text)
    assert response["advice"]["label"] == "Next: let c follow b"
    assert run(follow(text, response))["advice"]["label"] == "Next: start a"


def test_without_a_client_it_offers_one() -> None:
    assert "load w1" in follow(PAIR, run(PAIR))


def test_a_damaged_aof_has_a_remedy_that_need_not_be_typed() -> None:
    text = "nodes n1\nset appendonly yes\nload w1 to n1 from 1s\nend 6s\n"
    text += "at 5s power-off n1\nat 5.5s start n1\n"
    (note,) = run(text)["notes"]
    assert note["type"] == "damaged-aof"
    assert "Every run checks" in note["text"]
    assert note["text"].endswith("are then lost.")
    assert run(editing.accept_damaged_aof(text))["story"]["passed"]

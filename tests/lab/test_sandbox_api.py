"""The sandbox's API and its commands. test_sandbox.py and test_site.py use the page."""

import json
import socket
import subprocess
import sys
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from pyredis.course.web.worker import Worker
from pyredis.lab.scenario.actions.network import Partition
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.story.recorder import LiveRecording, record
from pyredis.lab.web import editing
from pyredis.lab.web.api import Experiment, Sandbox
from pyredis.tools.lab import main

PAIR = "nodes a b\nconfig b: replicaof {a}\nset repl-diskless-sync-delay 0\n"
GROUP = f"{PAIR}sentinels s\nmonitor m a quorum 1 down-after 300ms\nload w to m mix none\nend 3s\n"
CLUSTER = "cluster 3 x 2\nset node-timeout 500ms\nend 3s\n"


def ask(sandbox: Sandbox, type_: str, **request: Any) -> Any:
    """Send a request as JSON, again and again until it is finished."""
    text = json.dumps({"type": type_, "seed": 1, "without": [], **request})
    while (response := json.loads(sandbox.handle_json(text))).get("progress", 1) < 1:
        pass
    return response


def recorded(text: str, *without: str) -> Any:
    runner = Runner(disabled=without, keeps_going=True)
    return json.loads(json.dumps(record(parse_scenario(text), 1, runner).story))


@pytest.fixture
def boots(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """A list with one item for each simulation that a sandbox starts."""
    started: list[object] = []

    def start(*arguments: Any) -> LiveRecording:
        started.append(arguments)
        return LiveRecording(*arguments)

    monkeypatch.setattr("pyredis.lab.web.api.LiveRecording", start)
    return started


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("text", "action", "without"),
    [
        (GROUP, "kill a", []),
        (GROUP, "partition {a,w}", ["corrections"]),
        (CLUSTER, "kill a1", ["quorum"]),
        (f"{GROUP}at 2s pause b\nat 2500ms resume b\n", "restart b", []),
    ],
    ids=["kill", "partition", "cluster", "same-instant"],
)
def test_a_prepared_run_continues_and_gives_the_story_of_a_fresh_run(
    boots: list[object], text: str, action: str, without: list[str]
) -> None:
    sandbox = Sandbox()
    ask(sandbox, "prepare", scenario=text, without=without, until=1_999_999)
    text += f"at 2s {action}\n"
    first = ask(sandbox, "run", scenario=text, without=without, until=2_000_000)
    assert (first["complete"], first["story"]["end"]) == (False, 2_000_000)
    assert any(each["type"] == "fault" for each in first["story"]["events"])
    expected = recorded(text, *without)  # between two requests, so the patches must not leak
    assert ask(sandbox, "run", scenario=text, without=without)["story"] == expected
    assert len(boots) == 1


@pytest.mark.parametrize(
    "line", ["at 500ms kill b", "at 1s kill b", "load w to a", "config a: appendonly yes"]
)
def test_a_change_of_the_past_starts_a_new_run(line: str) -> None:
    sandbox, text = Sandbox(), f"{PAIR}end 2s\n"
    ask(sandbox, "prepare", scenario=text, until=1_000_000)
    assert ask(sandbox, "run", scenario=text + line)["story"] == recorded(text + line)


def test_a_request_does_a_bounded_amount_of_work() -> None:
    request = {"scenario": "nodes a\nload w to a rate 5000\nend 10m", "seed": 1, "without": []}
    assert 0 < Sandbox().handle({"type": "run", **request})["progress"] < 0.01


def test_a_failed_expectation_is_noted_and_can_be_removed() -> None:
    sandbox, text = Sandbox(), "nodes a\nexpect at 1s down a  # wrong\nend 2s\n"
    response = ask(sandbox, "run", scenario=text)
    assert response["story"] == recorded(text)
    assert [(each["type"], each["line"]) for each in response["notes"]] == [("expectation", 2)]
    assert ask(sandbox, "remove-expectations", scenario=text) == {"scenario": "nodes a\nend 2s\n"}


@pytest.mark.sample(1)
@pytest.mark.parametrize("kind", editing.SIZES)
def test_the_smallest_and_largest_groups_are_valid(kind: str) -> None:
    limits = editing.SIZES[kind]
    for values in product(*((low, high) for low, _, high in limits.values())):
        made = ask(Sandbox(), "new-group", kind=kind, sizes=dict(zip(limits, values, strict=True)))
        text = editing.add_client(editing.add_client(made["scenario"], 0), 1)
        assert Experiment(text).parse().kind == kind


@pytest.mark.parametrize(
    ("time_us", "expected"),
    [
        (0, "end 5s  # short\nat 0s kill a"),
        (1_000_250, "end 5s  # short\nat 1.00025s kill a"),
        (4_000_000, "end 15s  # short\nat 4s kill a"),
    ],
)
def test_a_step_is_appended_and_a_late_one_extends_the_run(time_us: int, expected: str) -> None:
    text = editing.add_steps("nodes a\nend 5s  # short", time_us, ["kill a"])
    assert text == f"nodes a\n{expected}\n"
    assert parse_scenario(text).steps[0].time_us == time_us


@pytest.mark.parametrize(
    "lines",
    ["", 'config a: save ""', "config *: appendonly yes", "set save 1 1\nset ha-extensions all"],
)
def test_a_switch_reaches_each_position_from_any_other_and_moves_no_other(lines: str) -> None:
    text = f"nodes a b  # two\n{lines}\nexpect down b\nexpect up a\n"
    moves = [(name, each) for name, one in editing.SWITCHES.items() for each in one.positions]
    for pair in product(moves, repeat=2):
        changed = text
        for name, position in pair:
            before = editing.choices(parse_scenario(changed))
            changed = editing.choose(changed, name, position)
            assert editing.choices(parse_scenario(changed)) == before | {name: position}
        assert "# two" in changed
        assert "expect down b" in changed
        assert "expect up a" not in changed


def test_lines_that_fit_no_position_choose_none_and_raft_has_no_switches() -> None:
    mixed = parse_scenario('nodes a b\nconfig a: save ""\nset startup-guard yes')
    assert editing.choices(mixed) == {"defaults": "", "persistence": ""}
    assert editing.choices(parse_scenario("raft 3")) == {}


def test_an_earlier_partition_applies_to_a_new_client() -> None:
    (step,) = parse_scenario(editing.add_client("nodes a b\nat 1s partition a", 2_000_000)).steps
    assert step.action == Partition(("a",), ("b", "w1"))


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        ({"type": "other"}, "unknown type"),
        ({"type": []}, "no valid type"),
        ({"scenario": 7}, "no valid scenario"),
        ({"scenario": ""}, "'nodes' statement"),
        ({"scenario": "nodes a\nat 1s kill \ud800"}, "Line 2: "),
        ({"scenario": "nodes a\nconfig a: maxmemory much"}, "Line 2: "),
        ({"scenario": "#" * 30_000}, "20,000 characters"),
        ({"scenario": "cluster 26 x 5"}, "30 hosts"),
        ({"scenario": "nodes a\nend 100h"}, "a length of 10m"),
        ({"scenario": "nodes a\nevery 1ms until 3s heal"}, "2000 steps"),
        ({"scenario": "nodes a\nfaults random every 1ms..1ms until 3s: kill"}, "2000 steps"),
        ({"scenario": "nodes a\nat 0s heal\nevery 1us until 100ms heal"}, "100000 times in all"),
        ({"seed": -1}, "15 digits"),
        ({"seed": 1.5}, "no valid seed"),
        ({"without": [{}]}, "no safeguard"),
        ({"type": "check", "scenario": "raft 3\nwithout one-vot"}, "did you mean 'one-vote'?"),
        ({"type": "choose", "switch": "defaults", "position": "valkey"}, "no valid position"),
        ({"until": "soon"}, "no valid until"),
        ({"type": "add-steps", "time": 1, "actions": ["kill z"]}, "Line 2: "),
        ({"type": "new-group", "kind": "replication", "sizes": {"replicas": 99}}, "from 0 to 4"),
    ],
)
def test_a_wrong_request_gets_one_sentence(request_: dict[str, Any], message: str) -> None:
    valid = {"type": "run", "scenario": "nodes a", "seed": 1, "without": []}
    response = Sandbox().handle({**valid, **request_})
    line = response.pop("line", 0)
    (error,) = response.values()
    assert error.startswith(f"Line {line}: ") if line else not error.startswith("Line")
    assert message in error
    assert "\n" not in error


def test_open_lists_the_given_scenarios_first_and_an_example_for_each_safeguard() -> None:
    response = ask(Sandbox(examples={"mine": PAIR}), "open")
    assert response["examples"][0] == {"name": "mine", "scenario": PAIR}
    assert all(each["scenario"] for each in response["safeguards"]["cluster"])


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("serve missing.txt", "cannot read missing.txt"),
        ("serve --without nothing", "unknown safeguard"),
        ("serve --seed 1000000000000000", "15 digits"),
        ("serve --port {port}", "cannot listen on port"),
        ("site out --pyodide wrong.tgz", "SHA-512 differs"),
        ("site out --pyodide missing.tgz", "missing.tgz"),
        ("site out", "npm is not installed"),
        ("site .", "neither empty nor an earlier site"),
    ],
)
def test_wrong_arguments_get_one_line(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    arguments: str,
    message: str,
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", "")
    Path("wrong.tgz").write_bytes(b"")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        assert main(arguments.format(port=taken.getsockname()[1]).split()) == 2
    (line,) = capsys.readouterr().err.splitlines()
    assert message in line
    assert not Path("out").exists()


@pytest.mark.slow
def test_an_endless_script_ends_only_its_own_run() -> None:
    sandbox, request = Sandbox(), {"type": "run", "seed": 1, "without": []}
    with Worker(sandbox, limit_s=2):
        endless = 'nodes a\nat 1ms a: EVAL "while true do string.rep(1, 1e7) end" 0\nend 1s'
        assert "endless script" in sandbox.handle({**request, "scenario": endless})["error"]
        assert sandbox.handle({**request, "scenario": "nodes a\nend 1s"})["complete"]


@pytest.mark.slow
@pytest.mark.skipif(sys.platform == "win32", reason="Windows counts wall time")
def test_time_without_the_cpu_does_not_count_against_a_run() -> None:
    program = "import time\nfrom pyredis.base.system.limits import ended_after\n"
    program += "with ended_after(0.2):\n    time.sleep(0.5)"
    assert subprocess.run([sys.executable, "-c", program], check=False).returncode == 0


@pytest.mark.parametrize("has_run", [True, False])
def test_the_causes_of_a_run_are_a_request_of_their_own(has_run: bool) -> None:
    sandbox = Sandbox()
    text = "nodes a\nload w to a from 0s\nat 300ms a: PING\nat 500ms kill a\nend 1s\n"
    if has_run:
        assert "because" not in ask(sandbox, "run", scenario=text)["story"]["outages"][0]
    (outage,) = ask(sandbox, "causes", scenario=text)["story"]["outages"]
    assert outage["because"]["text"] == "because of 'kill a'"


@pytest.mark.parametrize(
    ("library", "line"),
    [
        ("lupa", "load w to a mix scripts"),
        ("numpy", "load w to a mix vectors"),
        ("numpy", "at 1s a: vadd v VALUES 1 1 e"),
    ],
)
def test_a_browser_refuses_what_needs_a_compiled_library(monkeypatch, library, line) -> None:
    scenario = f"nodes a\n{line}\nend 2s\n"
    assert "story" in ask(Sandbox(), "run", scenario=scenario)
    monkeypatch.setitem(sys.modules, library, None)
    assert "cannot run in the browser" in ask(Sandbox(), "run", scenario=scenario)["error"]

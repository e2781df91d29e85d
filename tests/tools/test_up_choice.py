"""How a command of ``pyredis up`` selects one of several running groups."""

import shlex
from pathlib import Path

import pytest

from pyredis.tools.console import ToolError
from pyredis.tools.up import command, control
from pyredis.tools.up.control import NodeEntry

GROUPS = {
    "plain": [NodeEntry("node-1", "127.0.0.1", 6379), NodeEntry("node-2", "127.0.0.2", 6379)],
    "same-port": [NodeEntry("node-1", "10.0.0.1", 6379, ["box"])],
    "same-name": [NodeEntry("node-1", "10.0.0.2", 6379, ["box", "10.0.0.1"])],
    "one-lower": [NodeEntry("node-1", "10.0.0.3", 6378), NodeEntry("node-2", "10.0.0.3", 6379)],
    "at-a-sentinel": [NodeEntry("node-1", "10.0.0.4", 27000)],
    "monitored": [
        NodeEntry("node-1", "10.0.0.5", 7000),
        NodeEntry("sentinel-1", "10.0.0.5", 27000),
    ],
}


@pytest.fixture
def groups(monkeypatch: pytest.MonkeyPatch) -> dict[str, list[NodeEntry]]:
    """The running groups, by directory. Each answers an action with the name of that directory."""
    found = dict(GROUPS)
    monkeypatch.delenv(control.HOME_VARIABLE, raising=False)
    monkeypatch.setattr(control, "running", lambda: [*map(Path, found)])
    monkeypatch.setattr(control, "nodes_of", lambda home: found[home.name])
    monkeypatch.setattr(control, "request", lambda home, *_, **__: home.name)
    return found


def up(line: str) -> None:
    command.main(shlex.split(line), "up")


def test_the_advice_selects_each_group(
    groups: dict[str, list[NodeEntry]], capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(ToolError, match="Several groups are running; add ") as raised:
        up("start")
    for choice in str(raised.value).partition("; add ")[2].split(" or "):
        up(f"start {choice}")
    assert sorted(capsys.readouterr().out.split()) == sorted(groups)


@pytest.mark.usefixtures("groups")
def test_the_advice_names_a_host_other_than_the_default_one() -> None:
    """``pyredis doctor --port 27000`` would connect to 127.0.0.1."""
    assert control.options_for(Path("at-a-sentinel")) == "--port 27000 --host 10.0.0.4"


@pytest.mark.usefixtures("groups")
@pytest.mark.parametrize(
    ("line", "name"),
    [
        ("start --host 10.0.0.2", "same-name"),
        ("start --host=127.0.0.2", "plain"),
        ("start --host LOCALHOST", "plain"),
        ("--port 6379 --host 10.0.0.3 start", "one-lower"),
        ("kill 10.0.0.3:6379 --port 6379", "one-lower"),
        ("kill node-2 --port 6379", "plain"),
        ("kill sentinel-1", "monitored"),
    ],
)
def test_other_ways_to_select(line: str, name: str, capsys: pytest.CaptureFixture[str]) -> None:
    up(line)
    assert capsys.readouterr().out == f"{name}\n"


@pytest.mark.usefixtures("groups")
@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("stop --host box", "add --port 6379 --host 10.0.0.1 or --port 6379 --host 10.0.0.2$"),
        ("stop --host 10.0.0.4 --port 6379", "No group is running at 10.0.0.4 on port 6379$"),
        ("stop --host", "--host needs the host"),
    ],
)
def test_no_group_is_guessed(line: str, message: str) -> None:
    with pytest.raises(ToolError, match=message):
        up(line)


def test_groups_with_one_address_are_told_apart_by_their_processes(
    groups: dict[str, list[NodeEntry]], monkeypatch: pytest.MonkeyPatch
) -> None:
    groups["twin"] = groups["monitored"]
    process_ids = {"monitored": 11, "twin": 12}
    monkeypatch.setattr(control, "describe", lambda home: {"process_id": process_ids[home.name]})
    with pytest.raises(ToolError, match=r"To end one: kill 11 or kill 12$"):
        up("stop --port 7000")

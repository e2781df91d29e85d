"""In ``pyredis up``, each verb of the scenario language has its effect, or is refused."""

import json
import re
from urllib.request import Request, urlopen

import pytest

from pyredis.lab.scenario.actions import BY_VERB, Action
from pyredis.lab.scenario.actions.operator import Move
from pyredis.lab.scenario.expect import check_condition
from pyredis.lab.story.format import Story
from pyredis.local import wait_until
from pyredis.protocol.client.blocking import Client, Target
from pyredis.protocol.client.replies import Reply
from pyredis.tools import cli
from tests.lab.action_effects import (
    REPLICAS,
    WRITE,
    declared_states,
    effect_of,
    expanded,
    for_each_action,
    observed_states,
)
from tests.tools.up import HOSTS, LIMIT_S, Start

NAMES = {"a": "node-1", "b": "node-2", "c": "node-3"}
ADDRESSES = dict(zip(NAMES, HOSTS, strict=True))


class RunningGroup:
    """A primary and two replicas under ``pyredis up``, by the names that the examples use."""

    def __init__(self, start: Start) -> None:
        self._up = start("sentinel", "--sentinels=1", "--down-after=10m", "--web")
        self._up.wait_for("?token=")
        assert self._replicate(timeout_ms=1000 * LIMIT_S) == len(REPLICAS)

    def act(self, line: str) -> None:
        for action in expanded(line):
            words = re.sub(r"\b[abc]\b", lambda name: NAMES[name[0]], action).split()
            assert cli.main(["up", *words], "pyredis") == 0
        if line == WRITE:  # A replica that lacks it must have had the chance to get it.
            self._replicate(timeout_ms=1000)

    def _replicate(self, timeout_ms: int) -> int:
        with self._connect("a") as client:
            client.call("INCR", "marker")
            return client.call("WAIT", len(REPLICAS), timeout_ms)

    def _connect(self, node: str) -> Client:
        return Client(Target(ADDRESSES[node], self._up.port), LIMIT_S)

    def ask(self, node: str, argv: list[str]) -> Reply:
        """Answer the query of a condition."""
        with self._connect(node) as client:
            return client.request(*argv)

    def story(self) -> Story:
        ((url, token),) = re.findall(r"(http://\S+/)\?token=(\S+)", self._up.text)
        with urlopen(Request(f"{url}api", b"{}", {"Authorization": f"Bearer {token}"})) as response:
            return json.load(response)["story"]


@for_each_action(lambda each: each in BY_VERB.values() and not each.spec.runs_on.up_command)
def test_an_action_is_refused_with_a_hint(
    action_type: type[Action], capsys: pytest.CaptureFixture[str]
) -> None:
    verb = action_type.spec.verb
    assert cli.main(["up", verb, "node-1"], "pyredis") == 1
    assert f"only the lab's scenarios have '{verb}'" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.linux("the nodes use several loopback addresses")
@for_each_action(lambda each: each.spec.runs_on.up_command and each is not Move)
def test_an_action_has_its_effect(action_type: type[Action], start: Start) -> None:
    effect = effect_of(action_type)
    group = RunningGroup(start)
    for line in (*effect.before, effect.action, *effect.after):
        group.act(line)

    states = declared_states(action_type)
    conditions = [each.condition for each in effect.scenario().expectations if each.time_us is None]

    def has_effect() -> bool:
        if states:
            return all(observed_states(group.story(), NAMES[each]) == states for each in REPLICAS)
        return not any(check_condition(each, group) for each in conditions)

    wait_until(has_effect, LIMIT_S / 2, f"this shows: {states or effect.condition}", poll_s=0.1)


@pytest.mark.slow
@pytest.mark.linux("the nodes use several loopback addresses")
def test_slots_move_atomically(start: Start) -> None:
    up = start("cluster")
    assert cli.main(["up", "move", "0-99", "to", "primary", "of", "slot", "9000"], "pyredis") == 0

    def has_moved() -> bool:
        return "completed" in str(up.ask("CLUSTER", "MIGRATION", "STATUS", "ALL"))

    wait_until(has_moved, LIMIT_S, "node-1 has given the slots away", poll_s=0.1)

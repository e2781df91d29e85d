"""An example of each action of the scenario language, and how its effect can be observed.

The same examples run in the simulator (``test_actions.py``), on real processes
(``tests/testbed/test_actions.py``) and in ``pyredis up`` (``tests/tools/test_up_actions.py``).

A verb that changes the state of a process needs no entry here: its example is made from its syntax,
and the story must show the states of its ``leads_to``. Any other verb needs one in ``EFFECTS``.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

import pytest

from pyredis.lab.scenario.actions import ACTION_TYPES, Action
from pyredis.lab.scenario.actions.base import DOWN, PAUSED, UP, ServerSpec
from pyredis.lab.scenario.actions.cluster import (
    Abort,
    AddNode,
    AddReplica,
    DeleteNode,
    Fix,
    Repair,
    Reshard,
)
from pyredis.lab.scenario.actions.disk import (
    CopyDisk,
    CutWrite,
    DamageSnapshot,
    Erase,
    FillDisk,
    FreeDisk,
    RestoreDisk,
    SlowDisk,
)
from pyredis.lab.scenario.actions.host import (
    BreakResolver,
    ClockJump,
    Drift,
    NewAddress,
    RepairResolver,
    SlowResolver,
)
from pyredis.lab.scenario.actions.network import (
    Cut,
    Delay,
    Heal,
    Hold,
    Partition,
    Release,
    SetNetwork,
    Throttle,
)
from pyredis.lab.scenario.actions.operator import (
    Command,
    Move,
    PauseActor,
    ResumeActor,
    Switch,
    TimeOut,
)
from pyredis.lab.scenario.actions.process import KillChild
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.story.format import Story

REPLICAS: Final = ("b", "c")
_REPLICATION: Final = """\
nodes a b c
config {b,c}: replicaof {a}
config *: repl-diskless-sync-delay 0
expect at 500ms b INFO replication master_link_status == up
expect at 500ms c INFO replication master_link_status == up"""
_CLUSTER: Final = "cluster {a,d} {b} {c}\nset node-timeout 1s"
_CLUSTER_AND_SPARE: Final = "cluster {a,d} {b} {c}\nnodes spare"
_RAFT: Final = "raft a b c\nset election-timeout 1m"
_PLACEHOLDERS: Final = {"NODES": "{b,c}", "TIME": "400ms", "NUMBER": "1"}
_STEP_MS: Final = 200


@dataclass(frozen=True)
class Effect:
    """An action, and a condition that holds two seconds later only because of it.

    By default, a is the primary of b and c. A line with EACH is repeated for b and for c.
    """

    action: str
    condition: str
    before: Sequence[str] = ()  # the actions that prepare for it
    after: Sequence[str] = ()  # those that make its effect visible
    deployment: str = _REPLICATION

    def scenario(self, *, with_action: bool = True) -> Scenario:
        """Return the scenario that shows the effect, or its control without the action."""
        lines = [self.deployment]
        time_ms = 1000
        for action in (*self.before, self.action, *self.after):
            if with_action or action != self.action:
                lines += [f"at {time_ms}ms {each}" for each in expanded(action)]
            time_ms += _STEP_MS
        lines += [f"expect {each}" for each in expanded(self.condition)]
        lines.append(f"end {time_ms + 2000}ms")
        return parse_scenario("\n".join(lines))


def expanded(line: str) -> list[str]:
    return [line.replace("EACH", name) for name in REPLICAS] if "EACH" in line else [line]


WRITE: Final = "a: SET k v"
_ARRIVED: Final = "EACH: GET k == v"
_NOT_ARRIVED: Final = "EACH: GET k == (nil)"
_EXPIRED: Final = "EACH: TTL k == -2"
_BOTH_RECONNECTED: Final = "a INFO stats sync_partial_ok == 2"
_LINK: Final = "EACH INFO replication master_link_status"
_LAST_SAVE: Final = "EACH INFO persistence rdb_last_bgsave_status"
_WENT_BACK: Final = "b INFO raft raft_last_index == 1"
_OPEN_SLOT: Final = "reshard 0 to b steps 2"
_NO_OPEN_SLOT: Final = "a: CLUSTER NODES lacks [0->"

EFFECTS: Final[dict[type[Action], Effect]] = {
    KillChild: Effect(
        "kill-child {b,c}",
        f"{_LAST_SAVE} == err",
        before=[WRITE, "EACH: CONFIG SET rdb-key-save-delay 60000000", "EACH: BGSAVE"],
    ),
    Partition: Effect("partition {b,c} from a", _NOT_ARRIVED, after=[WRITE]),
    Hold: Effect("hold a to {b,c}", _NOT_ARRIVED, after=[WRITE]),
    Release: Effect("release a to {b,c}", _ARRIVED, before=["hold a to {b,c}", WRITE]),
    Delay: Effect("delay a to {b,c} 1m", _NOT_ARRIVED, after=[WRITE]),
    Throttle: Effect("throttle a to {b,c} 5", _NOT_ARRIVED, after=[WRITE]),
    Heal: Effect("heal", _ARRIVED, before=["partition a", WRITE]),
    Cut: Effect("cut {b,c}", _BOTH_RECONNECTED),
    SetNetwork: Effect("network delay 1m..1m", _NOT_ARRIVED, after=[WRITE]),
    FillDisk: Effect("fill-disk {b,c}", f"{_LAST_SAVE} == err", after=["EACH: BGSAVE"]),
    FreeDisk: Effect(
        "free-disk {b,c}", f"{_LAST_SAVE} == ok", before=["fill-disk {b,c}"], after=["EACH: BGSAVE"]
    ),
    Erase: Effect(
        "erase {b,c}",
        "EACH: CONFIG GET hz lacks 20",
        before=["EACH: CONFIG SET hz 20", "EACH: CONFIG REWRITE", "kill {b,c}"],
        after=["start {b,c}"],
    ),
    SlowDisk: Effect(
        "slow-disk {b,c} 1m",
        "reply acks == 0",
        after=["EACH: SAVE", "a/w: SET k v", "a/w: WAIT 2 500 -> acks"],
    ),
    CutWrite: Effect("cut-write {b,c} 1", "down EACH", after=["EACH: CONFIG REWRITE"]),
    CopyDisk: Effect(
        "copy-disk b",
        _WENT_BACK,
        after=[WRITE, "kill {a,b}", "restore-disk b", "start b"],
        deployment=_RAFT,
    ),
    RestoreDisk: Effect(
        "restore-disk b",
        _WENT_BACK,
        before=["copy-disk b", WRITE, "kill {a,b}"],
        after=["start b"],
        deployment=_RAFT,
    ),
    DamageSnapshot: Effect(
        "damage-snapshot a",
        "down a",
        before=[WRITE, "kill a"],
        after=["start a"],
        deployment=f"{_RAFT}\nat 200ms a: BGREWRITEAOF",
    ),
    ClockJump: Effect("clock {b,c} +1h", _EXPIRED, before=["a: SET k v EX 60"]),
    Drift: Effect("drift {b,c} 500000", _EXPIRED, before=["a: SET k v EX 3"]),
    NewAddress: Effect("new-address {b,c}", _BOTH_RECONNECTED),
    SlowResolver: Effect("slow-resolver {b,c} 1m", f"{_LINK} == down", after=["cut a"]),
    BreakResolver: Effect("break-resolver {b,c}", f"{_LINK} == down", after=["cut a"]),
    RepairResolver: Effect(
        "repair-resolver {b,c}", f"{_LINK} == up", before=["break-resolver {b,c}", "cut a"]
    ),
    Switch: Effect("switch b", "b INFO replication role == master"),
    TimeOut: Effect(
        "time-out b",
        "b INFO replication role == master",
        before=["kill a", "time-out c"],
        deployment=_RAFT,
    ),
    Command: Effect(WRITE, _ARRIVED),
    Reshard: Effect("reshard 0-1 to b", "owner 1 == b", deployment=_CLUSTER),
    Move: Effect("move 0-1 to b", "owner 1 == b", deployment=_CLUSTER),
    Abort: Effect("abort 0", _NO_OPEN_SLOT, before=[_OPEN_SLOT], deployment=_CLUSTER),
    Fix: Effect("fix", _NO_OPEN_SLOT, before=[_OPEN_SLOT], deployment=_CLUSTER),
    Repair: Effect("repair", _NO_OPEN_SLOT, before=[_OPEN_SLOT], deployment=_CLUSTER),
    AddNode: Effect(
        "add-node spare", "a: CLUSTER INFO contains known_nodes:5", deployment=_CLUSTER_AND_SPARE
    ),
    AddReplica: Effect(
        "add-replica spare to b",
        "b INFO replication connected_slaves == 1",
        deployment=_CLUSTER_AND_SPARE,
    ),
    DeleteNode: Effect("del-node d", "a: CLUSTER INFO contains known_nodes:3", deployment=_CLUSTER),
    # These two act on the parser alone. An executor must only get past them.
    PauseActor: Effect("pause w", _ARRIVED, before=["a/w: PING"], after=[WRITE]),
    ResumeActor: Effect("resume w", _ARRIVED, before=["a/w: PING", "pause w"], after=[WRITE]),
}


def effect_of(action_type: type[Action]) -> Effect:
    """Return the example of an action; fail the test if there is none."""
    if action_type in EFFECTS:
        return EFFECTS[action_type]
    spec = action_type.spec
    words = [_PLACEHOLDERS.get(word, word) for word in spec.syntax.split()]
    if not declared_states(action_type) or any(word.isupper() for word in words):
        pytest.fail(
            f"Add {action_type.__name__} to EFFECTS in tests/lab/action_effects.py: "
            f"an example of '{spec.syntax}', and a condition that shows its effect."
        )
    conditions = {
        UP: "EACH: PING == PONG",
        PAUSED: 'EACH: PING contains "(error) NOANSWER"',
        DOWN: "down EACH",
    }
    before = []
    if UP not in spec.acts_on:
        before.append("pause {b,c}" if PAUSED in spec.acts_on else "kill {b,c}")
    return Effect(" ".join(words), conditions[spec.leads_to[-1]], before)


def declared_states(action_type: type[Action]) -> list[str]:
    """Return the states that an action claims to lead to, as a story spells them."""
    spec = action_type.spec
    return [state.value for state in spec.leads_to] if isinstance(spec, ServerSpec) else []


def observed_states(story: Story, node: str) -> list[str]:
    """Return the states that a node has entered since the last step on it.

    A state whose cause in the story is not that step is marked.
    """
    events = story["events"]
    steps = [each for each in events if each["type"] == "fault" and node in each["nodes"]]
    if not steps:  # The story of a running group is a little behind.
        return []
    step = steps[-1]
    return [
        each["status"] if each["cause"] == step["id"] else f"{each['status']}, not in leads_to"
        for each in events[step["id"] :]
        if each["node"] == node and "status" in each
    ]


def for_each_action(where: Callable[[type[Action]], bool] = lambda _: True) -> pytest.MarkDecorator:
    """Run a test with each selected member of the union ``Action`` as its ``action_type``."""
    selected = [each for each in ACTION_TYPES if where(each)]
    return pytest.mark.parametrize("action_type", selected, ids=lambda each: each.__name__)

"""The group of real processes that scenarios and ``pyredis up`` share."""

import asyncio
import itertools
import sys
from contextlib import closing
from pathlib import Path

import pytest

from pyredis.lab.scenario.actions.process import Start
from pyredis.local import NodeSpec, StartError, State, free_port
from pyredis.testbed import group as group_module
from pyredis.testbed.actions import Operator
from pyredis.testbed.group import ObservedGroup


class PlainGroup(ObservedGroup):
    def _after_stage(self, stage: int) -> None:
        pass

    def cut(self, *names: str) -> None:
        raise NotImplementedError


@pytest.mark.slow
def test_nodes_that_never_answer_are_killed_and_reported_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A second error would come while ``pyredis up`` is idle, and end the whole group."""
    monkeypatch.setattr(group_module, "START_S", 0)
    silent = (sys.executable, "-c", "import time; time.sleep(600)")
    (home := tmp_path / "home").mkdir()
    with closing(PlainGroup("replication", (), home, None)) as group:
        operator = Operator(group, lambda _, why: pytest.fail(why))
        for name in "ab":
            group.add(NodeSpec(silent, free_port(), name=name), has_probe=False)
            operator.apply(Start(name))
        with pytest.raises(StartError, match="a cannot start"):
            operator.wait(0)
        operator.wait(0)
        assert [each.state for each in group.processes.values()] == [State.KILLED] * 2


def test_a_later_action_is_in_progress_until_it_is_applied(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (home := tmp_path / "home").mkdir()
    with closing(PlainGroup("replication", (), home, None)) as group:
        operator = Operator(group, lambda _, why: pytest.fail(why))
        applied_s: list[float] = []
        monkeypatch.setattr(operator, "apply", lambda _: applied_s.append(group.loop.time()))
        began_s = group.loop.time()
        operator.apply_later(30_000, Start("a"))
        while operator.is_busy:
            operator.wait(0)
        assert len(applied_s) == 1
        assert applied_s[0] >= began_s + 0.03


def interrupt_callback(patch: pytest.MonkeyPatch, number: int, *, has_run: bool) -> None:
    """Raise KeyboardInterrupt just before or after the event loop's callback with this number."""
    run = asyncio.Handle._run
    numbers = itertools.count()

    def run_or_interrupt(handle: asyncio.Handle) -> None:
        is_hit = next(numbers) == number
        if has_run or not is_hit:
            run(handle)
        if is_hit:
            raise KeyboardInterrupt

    patch.setattr(asyncio.Handle, "_run", run_or_interrupt)


@pytest.mark.parametrize("has_run", [False, True])
@pytest.mark.parametrize("number", [1, 2, 3], ids=["timer", "task", "stop"])
def test_a_group_closes_wherever_ctrl_c_has_hit_its_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, number: int, *, has_run: bool
) -> None:
    monkeypatch.setattr(group_module, "_CANCEL_S", 0.01)
    (home := tmp_path / "home").mkdir()
    group = PlainGroup("replication", (), home, None)
    group.loop.run_until_complete(asyncio.to_thread(int))  # The start of a node uses a thread, too.
    interrupt_callback(monkeypatch, number, has_run=has_run)
    with pytest.raises(KeyboardInterrupt), closing(group):
        group.sleep(0.001)
    assert group.loop.is_closed()

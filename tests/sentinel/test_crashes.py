"""A vote that was sent survives a crash of the voter at every step of writing sentinel.conf."""

import itertools
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from pyredis.lab.nodes.host import ProcessEnd
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.sentinel.process import SimSentinelNode
from pyredis.lab.world.network import SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import World
from pyredis.protocol.client.replies import Reply
from tests.support import ROOT


def voter(seed: int) -> SimSentinelNode:
    world, trace = World(seed), Trace()
    node = SimSentinelNode(
        world, SimNetwork(world, trace), trace, "s", 1, ["sentinel monitor m 10.9.9.9 1 2"]
    )
    node.on_defect = pytest.fail
    node.boot()
    return node


def grants_vote(node: SimSentinelNode, candidate: bytes) -> bool:
    """Return whether the Sentinel grants that candidate its vote in epoch 1."""
    replies: list[Reply] = []
    node.ask([*b"SENTINEL IS-MASTER-DOWN-BY-ADDR 10.9.9.9 1 1".split(), candidate], replies.append)
    node.world.run(node.world.now_us + 5000)
    return replies == [[0, candidate, 1]]


def crash_before(node: SimSentinelNode, step: int, loses_power: bool) -> None:
    """Crash the Sentinel after that number of further disk operations."""
    steps = itertools.count()

    def on_action(action: str) -> None:
        if next(steps) == step and node.incarnation == 1:
            raise ProcessEnd("killed")

    if loses_power:
        node.files.disk.cut_in = step
    else:
        node.files.on_action = on_action


@pytest.mark.sample(1)
@pytest.mark.parametrize(("loses_power", "seeds"), [(False, 1), (True, 8)])
def test_a_sent_vote_survives_a_crash_at_each_disk_operation(loses_power: bool, seeds: int) -> None:
    for seed in range(seeds):
        uninterrupted = voter(seed)
        old, before = uninterrupted.files.read(uninterrupted.path), uninterrupted.files.disk.actions
        assert grants_vote(uninterrupted, b"one")
        new, steps = (
            uninterrupted.files.read(uninterrupted.path),
            uninterrupted.files.disk.actions - before,
        )
        assert steps >= 5
        for step in range(steps + 1):
            node = voter(seed)
            crash_before(node, step, loses_power)
            was_told = grants_vote(node, b"one")
            assert was_told is (step == steps) is (node.state is ProcessState.UP)
            if was_told:
                (node.power_off if loses_power else node.kill)()
            found = node.files.read(node.path)
            assert found in ((new,) if was_told else (old, new))
            node.boot()
            assert grants_vote(node, b"other") is (found == old)


def test_a_vote_that_cannot_be_saved_is_kept_in_memory() -> None:
    node = voter(1)
    node.fill_disk(is_full=True)
    assert grants_vote(node, b"one")
    assert not grants_vote(node, b"other")


KILLED_WHILE_WRITING = """
import itertools, os, signal, sys
from pyredis.config.file import DiskFiles

def trace(frame, event, argument):
    if frame.f_code is DiskFiles.replace.__code__:
        if next(lines) == step:
            os.kill(os.getpid(), signal.SIGKILL)
        return trace

for step in itertools.count():
    path, lines = f"{sys.argv[1]}/{step}.conf", itertools.count()
    with open(path, "w") as file:
        file.write("old")
    if not os.fork():
        sys.settrace(trace)
        DiskFiles().replace(path, b"new" * 9999)
        os._exit(0)
    status = os.wait()[1]
    print(status, flush=True)
    if status != signal.SIGKILL:
        break
"""


@pytest.mark.unix("forks")
def test_a_sent_vote_survives_a_real_process_killed_at_each_line(tmp_path: Path) -> None:
    command = [sys.executable, "-c", KILLED_WHILE_WRITING, str(tmp_path)]
    *killed, last = map(int, subprocess.check_output(command, cwd=ROOT).split())
    assert (set(killed), last) == ({signal.SIGKILL}, 0)
    found = [(tmp_path / f"{step}.conf").read_text() for step in range(len(killed))]
    assert [text for text, _ in itertools.groupby(found)] == ["old", "new" * 9999]

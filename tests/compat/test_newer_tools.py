"""The programs redis-cli 8.8 and valkey-cli 9.1 against pyredis."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from compat import omissions
from pyredis import local
from pyredis.cluster.model.slots import slot_of
from pyredis.local.cluster import is_converged

pytestmark = pytest.mark.needs("micromamba")

KEYS = [f"{{3560}}{number}" for number in range(25)]  # more than the tools move with one MIGRATE
SLOT = slot_of(b"3560")


@pytest.fixture(params=["redis-cli", "valkey-cli"])
def tool(request: pytest.FixtureRequest) -> Path:
    redis, valkey = omissions.references()
    server = redis if request.param == "redis-cli" else valkey
    return Path(server).with_name(request.param)


def run(tool: Path, *words: object, stdin: str = "") -> str:
    """Run a tool, assert that it succeeds, and return its output."""
    command = [tool, *map(str, words)]
    end = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=100)
    assert end.returncode == 0, end.stdout + end.stderr
    return end.stdout


@pytest.mark.parametrize("option", ["--ldb", "--ldb-sync-mode"])
def test_a_script_for_the_debugger_is_refused(tool: Path, option: str, tmp_path: Path) -> None:
    script = tmp_path / "delete.lua"
    script.write_text("return redis.call('DEL', KEYS[1])")
    with local.LocalServer() as server:
        server.call("SET", "k", 1)
        words = "-p", server.target.port, "--eval", script, "k"
        output = run(tool, option, *words, stdin="step\ncontinue\n")
        assert server.call("EXISTS", "k") == 1
        assert "no debugger for scripts" in output
        run(tool, *words)
        assert server.call("EXISTS", "k") == 0


@pytest.fixture
def nodes() -> Iterator[list[local.Member]]:
    """Yield three primaries. The first has ``KEYS`` in its lowest slot, which tools move first."""
    # A node that stalls on a slow machine must not count as failed during a move.
    directives = ["cluster-node-timeout 5000"]
    with local.LocalCluster([(local.PYREDIS,)] * 3, directives=directives) as cluster:
        for key in KEYS:
            cluster.members[0].call("SET", key, key)
        yield cluster.members


def node_id(node: local.Member) -> str:
    return str(node.call("CLUSTER", "MYID").decode())


def assert_keys_are_on(owner: local.Member, nodes: list[local.Member], tool: Path) -> None:
    """Assert that a node serves all of ``KEYS``, and that no slot is open."""
    local.wait_until(lambda: is_converged(nodes))
    assert owner.call("MGET", *KEYS) == [key.encode() for key in KEYS]
    assert sum(node.call("DBSIZE") for node in nodes) == len(KEYS)
    run(tool, "--cluster", "check", owner.target.name)


def test_reshard_and_rebalance_move_a_slot(tool: Path, nodes: list[local.Member]) -> None:
    first, second, _ = nodes
    move = "--cluster-from", node_id(first), "--cluster-to", node_id(second), "--cluster-slots", 5
    run(tool, "--cluster", "reshard", first.target.name, *move, "--cluster-yes")
    assert_keys_are_on(second, nodes, tool)
    run(tool, "--cluster", "rebalance", first.target.name, "--cluster-threshold", 0.01)
    assert_keys_are_on(first, nodes, tool)


def test_fix_closes_a_half_moved_slot(tool: Path, nodes: list[local.Member]) -> None:
    source, target, _ = nodes
    target.call("CLUSTER", "SETSLOT", SLOT, "IMPORTING", node_id(source))
    source.call("CLUSTER", "SETSLOT", SLOT, "MIGRATING", node_id(target))
    source.call("MIGRATE", target.target.host, target.target.port, KEYS[0], 0, 5000)
    run(tool, "--cluster", "fix", source.target.name, "--cluster-yes")
    assert_keys_are_on(source, nodes, tool)  # The node with most of the keys gets the slot.

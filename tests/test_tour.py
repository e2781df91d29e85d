"""The functions of docs/tour.md have the lines that it quotes, and are called in its order."""

import ast
import re
import socket
import sys
import textwrap
from pathlib import Path

import pytest

from pyredis import local
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.tools.lab.files import read_scenario
from tests.raft.simulation import TIMEOUT_US, Group
from tests.support import ROOT, EngineClient, Listener, calls

pytestmark = [pytest.mark.slow, pytest.mark.ci]

TOURS = {
    section.partition("\n")[0]: section
    for section in (ROOT / "docs/tour.md").read_text("utf-8").split("\n## ")
}
SET_TOUR = "One SET, from socket to replica"
EVICTION = """
nodes n1 n2
config n2: replicaof {n1}
config *: repl-diskless-sync-delay 0
config n1: maxmemory 8mb
config n1: maxmemory-policy allkeys-lru
at 3s n1: SETRANGE old 3000000 x
at 4s n1: EVAL "redis.call('SET', 'new', string.rep('x', 6000000))" 0
end 5s
"""
[NAME] = re.findall(r"lab run (\S+)", TOURS["One failover"])
FAILOVER, _ = read_scenario(NAME)
CLUSTER_FAILOVER, _ = read_scenario("cluster-failover")
SLOT_MOVE = """
cluster 3 x 1
at 3s a1: SET bar 1
at 3100ms reshard 5061 to b1 steps 2
at 3500ms a1: MIGRATE {b1} bar 0 1000
at 3600ms a1: GET bar -> moved
at 3700ms repair
expect reply moved contains ASK
expect owner 5061 == b1
end 5s
"""
ATOMIC_MOVE = """
cluster 3 x 1
at 3s a1: SET bar 1
at 3100ms move 5061 to b1
expect owner 5061 == b1
end 4s
"""


def stops(text: str) -> list[str]:
    """Return the function with which each numbered step begins."""
    found = re.findall(r"(?m)^\d+\. \[`([\w.]+)`\]\(\.\./(.*?)\)", text)
    assert 0 < len(found) == len(re.findall(r"(?m)^\d+\. ", text)) <= 16
    return [f"{path}::{name}" for name, path in found]


def source_of(function: str) -> str:
    """Return the text of a function that ``stops`` has named."""
    path, _, name = function.partition("::")
    text = (ROOT / path).read_text("utf-8")
    node = ast.parse(text)
    for part in name.split("."):
        [node] = [each for each in node.body if getattr(each, "name", "") == part]
    return "\n".join(text.split("\n")[node.lineno - 1 : node.end_lineno])


def is_quoted_from(excerpt: str, source: str) -> bool:
    """Say whether the pieces between the lines ``...`` are whole lines of the source, in order."""
    lines = [line for line in source.splitlines() if line]
    start = 0
    for piece in re.split(r"(?m)^ *\.\.\.\n", excerpt):
        wanted = textwrap.dedent(piece).splitlines()
        for at in range(start, len(lines)):
            if textwrap.dedent("\n".join(lines[at : at + len(wanted)])).splitlines() == wanted:
                start = at + len(wanted)
                break
        else:
            return False
    return True


@pytest.mark.parametrize("title", [title for title in TOURS if title.startswith("One ")])
def test_each_step_quotes_its_function(title: str) -> None:
    _, *steps = re.split(r"(?m)^\d+\. ", TOURS[title])
    for function, step in zip(stops(TOURS[title]), steps, strict=True):
        [excerpt] = re.findall(r"(?s)```python\n(.+?) *```", step)
        assert len(excerpt.splitlines()) <= 5, function
        assert is_quoted_from(excerpt, source_of(function)), f"{function} no longer has\n{excerpt}"


def test_a_stale_excerpt_is_found() -> None:
    source = "def f():\n    if a:\n        b(1)\n\n    c()\n    d()"
    assert is_quoted_from("if a:\n    b(1)\n...\nd()\n", source)
    for stale in "b(2)\n", "b(\n", "if a:\nb(1)\n", "b(1)\nd()\n", "d()\n...\nc()\n":
        assert not is_quoted_from(stale, source)


def first_calls(called: list[str], first: str, event: str) -> list[str]:
    """Return the functions in the order of their first calls, in the turn that reaches ``event``.

    A turn begins with a call of ``first``. Without this, the functions of a loop would be called in
    every order.
    """
    end = next(at for at, each in enumerate(called) if each.endswith(f"::{event}"))
    start = max(at for at in range(end + 1) if called[at] == first)
    return [*dict.fromkeys(called[start:])]


@pytest.mark.parametrize(
    ("title", "scenario", "event"),
    [
        ("One eviction", EVICTION, "Evictor._evict_key"),
        ("One failover", FAILOVER, "start"),
        ("One failover in a cluster", CLUSTER_FAILOVER, "set_health"),
        ("One slot's move", SLOT_MOVE, "setslot"),
        ("One atomic move", ATOMIC_MOVE, "Target._begin_attempt"),
    ],
    ids=["eviction", "failover", "cluster", "slot", "atomic move"],
)
def test_a_simulated_run_takes_the_tour(title: str, scenario: str, event: str) -> None:
    tour = stops(TOURS[title])
    called: list[str] = []
    with calls.tracing(tour, called.append):
        assert Runner().run(parse_scenario(scenario), 1).succeeded
    assert first_calls(called, tour[0], event) == tour


def test_a_write_in_a_raft_group_takes_the_tour() -> None:
    tour = stops(TOURS["One write that cannot be lost"])
    called: list[str] = []
    group = Group(seed=1)
    group.run(3 * TIMEOUT_US)
    with calls.tracing(tour, called.append):
        group.leaders()[0].ask([b"SET", b"greeting", b"hello"], lambda reply: None)
        group.run(TIMEOUT_US)
    assert first_calls(called, tour[0], "Raft.on_command") == tour


def traced_server(functions: list[str], output: Path) -> local.LocalServer:
    """Return a server that writes each call of these functions to a file."""
    program = sys.executable, calls.__file__, str(output), ",".join(functions)
    return local.LocalServer("--save", "", "--repl-diskless-sync-delay", "0", program=program)


def calls_in(output: Path) -> list[str]:
    return output.read_text().split()


def test_a_set_on_real_processes_takes_the_tour(tmp_path: Path) -> None:
    text = TOURS[SET_TOUR]
    # The step that has these words is the replica's first.
    beginning, _, _ = text.partition("**on the replica**")
    *primary_tour, _ = stops(beginning)
    replica_tour = stops(text)[len(primary_tour) :]
    primary_output = tmp_path / "primary"
    replica_output = tmp_path / "replica"
    primary = traced_server(primary_tour, primary_output)
    replica = traced_server(replica_tour, replica_output)
    with primary, replica:
        primary.call("SET", "other", "x")  # the replica loads this key from the snapshot
        replica.call("REPLICAOF", *primary.address)
        local.wait_until(lambda: replica.info()["master_link_status"] == "up", 60, "a full sync")
        local.wait_until(lambda: "online" in primary.info()["slave0"], 60, "the stream flows")
        primary_setup_calls = len(calls_in(primary_output))
        replica_setup_calls = len(calls_in(replica_output))
        with socket.create_connection(primary.address) as client:
            for line in b"SELECT 0\r\n", b"SET greeting hello\r\n":  # the first ends the setup
                client.sendall(line)
                assert client.recv(100) == b"+OK\r\n"
        local.wait_until(lambda: replica.call("GET", "greeting"), 60, "the replica has the key")

    on_replica = calls_in(replica_output)[replica_setup_calls:]
    assert first_calls(on_replica, replica_tour[0], "set_") == replica_tour

    # The batch may begin with another request, such as the replica's acknowledgment. So the steps
    # of the SET are counted from the call of the parser that reads it.
    on_primary = calls_in(primary_output)[primary_setup_calls:]
    batch, parser, *later_steps = primary_tour
    assert first_calls(on_primary, batch, "set_")[:2] == [batch, parser]
    from_parser = [each for each in first_calls(on_primary, parser, "set_") if each != batch]
    assert from_parser == [parser, *later_steps]


def test_an_ordinary_request_takes_the_shortcut(client: EngineClient) -> None:
    [(name, path)] = re.findall(r"\[`(\w+)`\]\(\.\./(.*?)\)", TOURS["The shortcut"])
    shortcut = f"{path}::{name}"
    tour = stops(TOURS[SET_TOUR])
    called: list[str] = []
    client("SET", "other", "x")  # the first use of a command takes the general path
    client.engine.feeds.append(Listener(lambda commands: None))
    client.engine.update_observers()
    with calls.tracing([shortcut, *tour], called.append):
        client("SET", "greeting", "hello")
    handler_steps = tour[5:8]  # steps 6 to 8, from ``set_`` to ``Database.changed``
    assert called == [shortcut, *handler_steps]


def test_no_request_takes_the_shortcut_while_a_monitor_is_connected(client: EngineClient) -> None:
    called: list[str] = []
    client.another()("MONITOR")
    with calls.tracing(["pyredis/engine/general.py::call"], called.append):
        for _ in range(100):
            client("SET", "greeting", "hello")
    assert len(called) == 100

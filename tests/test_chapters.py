"""The chapters agree with the code and with the lab.

Their excerpts are lines of the functions that they name, and their walks through the code have the
order of a real run. Their pictures, their output and their bold numbers are those of the lab.
"""

import ast
import importlib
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
from tests.support.transcripts import code_blocks, compare, run_page

pytestmark = pytest.mark.slow

PICTURES = ROOT / "docs/pictures"
CHAPTERS = {page.stem: page.read_text("utf-8") for page in sorted(ROOT.glob("docs/chapters/*.md"))}
FUNCTION = r"\[`([\w.]+)`\]\(\.\./\.\./([\w/]+\.py)\)"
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
FAILOVER, _ = read_scenario("first-failover")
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


def walk(chapter: str, subject: str) -> list[str]:
    """Return the functions of the section "Follow SUBJECT through the code", in their order."""
    section = CHAPTERS[chapter].partition(f"\n## Follow {subject} through the code\n")[2]
    found = re.findall(rf"(?m)^\d+\. {FUNCTION}", section.partition("\n## ")[0])
    assert found
    return [f"{path}::{name}" for name, path in found]


def source_of(function: str) -> str:
    """Return the text of a function that is named as in ``walk``."""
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


@pytest.mark.ci
@pytest.mark.parametrize("chapter", CHAPTERS)
def test_each_excerpt_is_from_the_function_that_is_named_before_it(chapter: str) -> None:
    text = CHAPTERS[chapter]
    excerpts = [*re.finditer(r"(?ms)^```python\n(.+?)^```", text)]
    assert excerpts
    for excerpt in excerpts:
        name, path = re.findall(FUNCTION, text[: excerpt.start()])[-1]
        source = source_of(f"{path}::{name}")
        assert is_quoted_from(excerpt[1], source), f"{name} no longer has\n{excerpt[1]}"


@pytest.mark.ci
@pytest.mark.parametrize("chapter", CHAPTERS)
def test_the_pictures_are_current(chapter: str) -> None:
    drawings = importlib.import_module(f"docs.site.drawings.{chapter}").PICTURES
    by_file = {f"{chapter}-{draw.__name__.replace('_', '-')}.svg": draw for draw in drawings}
    for name, draw in by_file.items():
        compare(PICTURES / name, draw().svg())
    shown = re.findall(r"\]\(\.\./pictures/(.*?)\)", CHAPTERS[chapter])
    assert {*shown} == {*by_file} == {path.name for path in PICTURES.glob(f"{chapter}-*")}


def unfounded_numbers(text: str, labels: str) -> list[str]:
    """Return the bold numbers of a text that neither its output nor the labels have."""
    evidence = labels + "".join(block for kind, block in code_blocks(text) if kind == "console")
    bold = re.findall(r"\*\*(\d[\d.]*(?: m?s)?)\*\*", text)
    return [number for number in bold if not re.search(rf"(?<![\d.]){number}\b", evidence)]


@pytest.mark.ci
@pytest.mark.parametrize("chapter", CHAPTERS)
def test_each_bold_number_is_in_a_picture_or_in_the_output(chapter: str) -> None:
    pictures = (path.read_text("utf-8") for path in PICTURES.glob(f"{chapter}-*"))
    labels = "\n".join(re.findall(r">([^<>]*)</text>", "".join(pictures)))
    assert not unfounded_numbers(CHAPTERS[chapter], labels)


def test_a_stale_number_is_found() -> None:
    text = "**38**, **2.4 s**, **3**, **4 s**, **12**\n```console\nfor 2.4 s\n```\n"
    assert unfounded_numbers(text, "38 lost, 112 kept") == ["3", "4 s", "12"]


@pytest.mark.needs("bash")
@pytest.mark.timeout(400)
@pytest.mark.parametrize("chapter", CHAPTERS)
def test_the_commands_print_what_is_shown(chapter: str, tmp_path: Path) -> None:
    without_excerpts = re.sub(r"(?ms)^```python\n.+?^```", "", CHAPTERS[chapter])
    assert run_page(without_excerpts, tmp_path) >= 2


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


@pytest.mark.ci
@pytest.mark.parametrize(
    ("chapter", "subject", "scenario", "event"),
    [
        ("memory", "an eviction", EVICTION, "Evictor._evict_key"),
        ("sentinel", "a failover", FAILOVER, "start"),
        ("gossip", "a failover", CLUSTER_FAILOVER, "set_health"),
        ("slots", "a move by keys", SLOT_MOVE, "setslot"),
        ("slots", "an atomic move", ATOMIC_MOVE, "Target._begin_attempt"),
    ],
    ids=["eviction", "failover", "cluster", "slot", "atomic move"],
)
def test_a_simulated_run_takes_the_walk(
    chapter: str, subject: str, scenario: str, event: str
) -> None:
    steps = walk(chapter, subject)
    called: list[str] = []
    with calls.tracing(steps, called.append):
        assert Runner().run(parse_scenario(scenario), 1).succeeded
    assert first_calls(called, steps[0], event) == steps


@pytest.mark.ci
def test_a_write_in_a_raft_group_takes_the_walk() -> None:
    steps = walk("raft", "a write")
    called: list[str] = []
    group = Group(seed=1)
    group.run(3 * TIMEOUT_US)
    with calls.tracing(steps, called.append):
        group.leaders()[0].ask([b"SET", b"greeting", b"hello"], lambda reply: None)
        group.run(TIMEOUT_US)
    assert first_calls(called, steps[0], "Raft.on_command") == steps


def traced_server(functions: list[str], output: Path) -> local.LocalServer:
    """Return a server that writes each call of these functions to a file."""
    program = sys.executable, calls.__file__, str(output), ",".join(functions)
    return local.LocalServer("--save", "", "--repl-diskless-sync-delay", "0", program=program)


def calls_in(output: Path) -> list[str]:
    return output.read_text().split()


@pytest.mark.ci
def test_a_set_on_real_processes_takes_the_walk(tmp_path: Path) -> None:
    steps = walk("requests", "a write")
    primary_steps, replica_steps = steps[:13], steps[13:]
    primary_output = tmp_path / "primary"
    replica_output = tmp_path / "replica"
    primary = traced_server(primary_steps, primary_output)
    replica = traced_server(replica_steps, replica_output)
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
    assert first_calls(on_replica, replica_steps[0], "set_") == replica_steps

    # The batch may begin with another request, such as the replica's acknowledgment. So the steps
    # of the SET are counted from the call of the parser that reads it.
    on_primary = calls_in(primary_output)[primary_setup_calls:]
    batch, parser, *later_steps = primary_steps
    assert first_calls(on_primary, batch, "set_")[:2] == [batch, parser]
    from_parser = [each for each in first_calls(on_primary, parser, "set_") if each != batch]
    assert from_parser == [parser, *later_steps]


@pytest.mark.ci
def test_an_ordinary_request_takes_the_shortcut(client: EngineClient) -> None:
    name, path = re.findall(FUNCTION, CHAPTERS["requests"])[-1]
    shortcut = f"{path}::{name}"
    steps = walk("requests", "a write")
    called: list[str] = []
    client("SET", "other", "x")  # the first use of a command takes the general path
    client.engine.feeds.append(Listener(lambda commands: None))
    client.engine.update_observers()
    with calls.tracing([shortcut, *steps], called.append):
        client("SET", "greeting", "hello")
    handler_steps = steps[5:8]  # steps 6 to 8, from ``set_`` to ``Database.changed``
    assert called == [shortcut, *handler_steps]


@pytest.mark.ci
def test_no_request_takes_the_shortcut_while_a_monitor_is_connected(client: EngineClient) -> None:
    called: list[str] = []
    client.another()("MONITOR")
    with calls.tracing(["pyredis/engine/general.py::call"], called.append):
        for _ in range(100):
            client("SET", "greeting", "hello")
    assert len(called) == 100

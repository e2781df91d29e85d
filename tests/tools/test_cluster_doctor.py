"""Interrupted slot migrations: each stage is diagnosed, and either tool can repair it."""

from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import pytest

from pyredis.cluster.model.slots import ALL
from pyredis.local import HOST
from pyredis.protocol.nodes import Line
from pyredis.tools.cli import main
from pyredis.tools.cluster.inspector import Inspector, repair
from pyredis.tools.cluster.open_slots import Diagnosis, diagnose
from pyredis.tools.cluster.views import View, disputed, read_view, uncovered
from pyredis.tools.doctor.cluster import view_faults
from tests.cluster.groups import cli, is_agreed, nodes, settle
from tests.sentinel.groups import OURS, REDIS, Process, until

A, B, C = "a" * 40, "b" * 40, "c" * 40


def view(node_id: str, slots: int, **opened: dict[int, str]) -> View:
    port = 7000 + ord(node_id[0])
    line = Line(node_id, "h", port, frozenset(("master", "myself")), "", 1, True, slots, **opened)
    return View(line, {node_id: line})


def steps(views: list[View], **counts: int) -> list[str]:
    """Return the repair steps for slot 0 in short form."""
    found = diagnose(0, views, {name * 40: count for name, count in counts.items()})
    words = [found.stage]
    for step in found.steps:
        target = step.target.id[0] if step.target is not None else ""
        what = f"moves to {target}" if target else " ".join(word[:9] for word in step.words)
        words.append(f"{step.node.id[0]} {what}".replace("b" * 9, "b").replace("a" * 9, "a"))
    return words


def test_each_stage_has_the_right_repair_steps() -> None:
    both = [view(A, 1, migrating={0: B}), view(B, 0, importing={0: A})]
    end = ["b NODE b", "a NODE b"]
    assert steps([view(A, 1), both[1]], a=2) == ["opened", "b STABLE"]
    assert steps([both[0], view(B, 0)], a=2) == [
        *("forgotten", "b IMPORTING a", "a moves to b"),
        *end,
    ]
    assert steps(both, a=2) == ["ready", "a moves to b", *end]
    assert steps(both, a=2, b=1) == ["moving", "a moves to b", *end]
    assert steps(both, b=1) == ["moved", *end]
    assert steps([view(A, 1), both[1]], a=1, b=1) == [
        *("moving", "a MIGRATING b", "a moves to b"),
        *end,
    ]
    assert steps([both[0], view(B, 1)], b=3) == ["disputed"]
    assert steps([view(A, 0), view(B, 1)], a=1) == [
        *("stray", "a IMPORTING b", "a moves to b", "a STABLE")
    ]
    assert steps([view(A, 0), both[1]], b=1) == ["unowned", "b NODE b"]


def test_stray_keys_return_and_every_open_end_is_closed() -> None:
    importing, migrating = view(B, 0, importing={0: C}), view(B, 0, migrating={0: C})
    for holder in (importing, migrating):
        assert steps([view(A, 1), holder], b=1) == ["stray", "b moves to a", "b STABLE"]
    assert steps([view(A, 1), migrating]) == ["closed", "b STABLE"]
    assert steps([view(A, 1, importing={0: B}), view(B, 0)]) == ["opened", "a STABLE"]
    assert steps([view(A, 1, migrating={0: B}), view(B, 0)], b=1) == [
        *("moved", "b IMPORTING a", "b NODE b", "a NODE b")
    ]
    assert steps([view(A, 0), importing]) == ["unowned", "b NODE b"]
    assert steps([view(A, 0), importing], a=1) == ["unowned", "a NODE a", "b STABLE"]
    assert steps([view(A, 0), importing], a=2, b=1) == [
        *("unowned", "a NODE a", "b moves to a", "b STABLE")
    ]


def test_nothing_is_repaired_while_an_unreachable_node_may_hold_keys() -> None:
    source, target = view(A, 1, migrating={0: B}), view(B, 0, importing={0: A})
    source.lines[B], target.lines[A] = target.myself, source.myself
    assert steps([target], b=1) == ["unreachable"]  # the owner has the other keys
    assert steps([source], a=1) == ["unreachable"]  # some keys may have reached the target
    successor = view(C, 1)
    assert steps([target, successor], c=1) == ["opened", "b STABLE"]  # the owner's replica has them
    source.lines[B] = Line(B, "h", 1, frozenset(("slave",)), C, 1, True)
    assert steps([source], a=1) == ["opened", "a STABLE"]


def test_a_migration_continues_to_the_successor_of_its_target() -> None:
    """Redis 8 counts no keys there, although the successor has those that have moved."""
    source, successor = view(A, 1, migrating={0: C}), view(B, 0)
    source.lines[B] = successor.myself
    source.lines[C] = Line(C, "h", 1, frozenset(("slave",)), B, 1, True)
    assert steps([source, successor], a=1) == [
        *("forgotten", "a MIGRATING b", "b IMPORTING a", "a moves to b", "b NODE b", "a NODE b")
    ]
    assert steps([source], a=1) == ["unreachable"]


def test_unrepaired_problems_are_reported(capsys: pytest.CaptureFixture[str]) -> None:
    inspector = cast(Inspector, None)  # never used here
    assert repair(inspector, [Diagnosis(0, "unreachable", ())]) == 1
    assert "may have its keys is down" in capsys.readouterr().out
    assert repair(inspector, []) == 0


@pytest.mark.parametrize("address", ["here", "here:", "127.0.0.1:0", "127.0.0.1:65536"])
def test_address_requires_a_port(address: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["cluster", "doctor", address], "pyredis") == 1
    assert capsys.readouterr().err == f"{address}: expected HOST:PORT or a URL\n"


def test_cluster_nodes_output_is_parsed() -> None:
    text = (
        f"{A} 127.0.0.1:7001@17001,name myself,master - 0 0 3 connected 0-5 7 [6->-{B}] [9-<-{B}]\n"
        f"{B} :0@0 master,noaddr - 1 1 2 disconnected 6 9\n"
    )
    found = read_view(text)
    assert (found.myself.slots, found.myself.address) == (0b10111111, "127.0.0.1:7001")
    assert (found.myself.migrating, found.myself.importing) == ({6: B}, {9: B})
    assert not found.lines[B].is_member
    assert uncovered([found]) & 0xFFFF == 0xFF40
    assert list(disputed([found, view(B, 0b11)])) == [0, 1]


def test_faults_of_ownership_and_disagreements_are_found() -> None:
    def seen() -> list[str]:
        return [each.seen for each in view_faults([one, other])]

    one, other = view(A, ALL - 1), view(B, 1)
    assert seen() == ["h:7097 is not known to h:7098.", "h:7098 is not known to h:7097."]
    one.lines[B], other.lines[A] = replace(other.myself), one.myself
    assert seen() == []
    one.lines[B].flags = frozenset(("master", "fail?"))
    other.myself.slots = 0b110
    assert seen() == [
        "No reachable node serves these slots: 0.",
        "Several nodes claim slots 1-2: h:7097, h:7098.",
        "h:7098 is reachable, but flagged PFAIL or FAIL by h:7097.",
        "h:7098 is listed with different slots by h:7097.",
    ]


TAGS = {0: "{3560}", 1: "{22179}", 2: "{48756}", 3: "{2977}", 4: "{4569}"}


def leave_open(source: Process, target: Process) -> None:
    """Start five migrations, and interrupt each after a different command."""
    ends = source("CLUSTER", "MYID"), target("CLUSTER", "MYID")
    for slot, tag in TAGS.items():
        for number in range(4):
            assert source("SET", f"{tag}{number}", number) == b"OK"
        target("CLUSTER", "SETSLOT", slot, "IMPORTING", ends[0])
        if slot >= 1:
            source("CLUSTER", "SETSLOT", slot, "MIGRATING", ends[1])
        for number in range({2: 2, 3: 4, 4: 4}.get(slot, 0)):
            source("MIGRATE", HOST, target.port, f"{tag}{number}", 0, 5000)
        if slot == 4:
            target("CLUSTER", "SETSLOT", slot, "NODE", ends[1])


@pytest.mark.needs("redis-server", "redis-cli")
@pytest.mark.parametrize("kinds", [[OURS, OURS], [OURS, REDIS]], ids=["ours", "mixed"])
@pytest.mark.parametrize("tool", ["doctor", "redis-cli"])
def test_interrupted_migrations_are_repaired(
    tmp_path: Path, kinds: list[str], tool: str, capfd: pytest.CaptureFixture[str]
) -> None:
    with nodes(tmp_path, kinds) as (one, other):
        one("CLUSTER", "ADDSLOTSRANGE", 0, 8000)
        other("CLUSTER", "ADDSLOTSRANGE", 8001, 16383)
        one("CLUSTER", "MEET", HOST, other.port)
        settle([one, other])
        leave_open(one, other)
        settle([one, other])
        place = f"{HOST}:{one.port}"
        if tool == "doctor":
            other("ASKING")  # as if the source died before deleting the key it had sent
            assert other("SET", f"{TAGS[2]}3", "an old value") == b"OK"
            assert main(["cluster", "doctor", place], "pyredis") == 1
            output = capfd.readouterr().out
            assert f"Slot 2 is open: some keys have moved. Keys at {place}: 2." in " ".join(
                output.split()
            )
            assert f"  move all keys of slot 2 from {place} to {HOST}:{other.port}\n" in output
            assert main(["cluster", "doctor", place, "--repair"], "pyredis") == 0
        else:
            cli("fix", place)
        until(lambda: b"[" not in one("CLUSTER", "NODES") + other("CLUSTER", "NODES"), 20)
        if tool == "doctor":
            until(lambda: main(["cluster", "doctor", place], "pyredis") == 0, 20)
        else:
            until(lambda: is_agreed(one), 20)
        found: dict[str, Any] = {}
        for node in (one, other):
            assert node("DBSIZE") == len(node("KEYS", "*")), "a key is left in a foreign slot"
            for key in node("KEYS", "*"):
                assert key not in found, "the key exists on both nodes"
                found[key] = node("GET", key)  # an error if the slot is elsewhere
        assert found == {f"{tag}{n}".encode(): b"%d" % n for tag in TAGS.values() for n in range(4)}

"""Every subcommand of ``redis-cli --cluster``, on a pyredis cluster and on a Redis cluster."""

import re
from pathlib import Path
from typing import Any

import pytest

from pyredis.cluster.model.slots import slot_of
from pyredis.local.cluster import is_served
from tests.cluster.groups import cli, create, is_agreed, my_id, nodes, place, run_cli
from tests.sentinel.groups import OURS, REDIS, Process, until

HOSTS = ("127.0.0.1", "127.0.0.2", "127.0.0.3")
KEYS = [f"key:{number}" for number in range(60)]
SLOT = slot_of(b"b")
SLOT_KEYS = [f"{{b}}{number}" for number in range(5)]


class CliSession:
    """Runs redis-cli on one cluster and records the results, with letters for IDs and ports."""

    def __init__(self, group: list[Process]) -> None:
        self.group = group
        self.found: list[Any] = []
        self.size = 6  # members
        self.letters = {my_id(each): letter for each, letter in zip(group, "ABCDEFGH", strict=True)}
        self.letters |= {place(each): self.letters[my_id(each)] for each in group}

    def __call__(self, *words: str, may_fail: bool = False) -> str:
        """Run a subcommand, wait until the views agree, and record the resulting view."""
        end = run_cli(*words)
        assert may_fail or end.returncode == 0, end.stdout + end.stderr
        self.size += {"add-node": 1, "del-node": -1}.get(words[0], 0)
        until(self.is_settled, 30, f"equal views after {words[0]}")
        self.found.append((words[0], end.returncode, self.view(self.group[0])))
        return end.stdout

    def is_settled(self) -> bool:
        """Return whether all members have the same view."""
        members = self.members()
        return len(members) == self.size and len({self.view(each) for each in members}) == 1

    def members(self) -> list[Process]:
        """Return the running nodes that the first node knows."""
        ids = self.group[0]("CLUSTER", "NODES").decode()
        return [each for each in self.group if each.is_up and my_id(each) in ids]

    def view(self, node: Process) -> tuple[str, ...]:
        """Return the roles, primaries and slots in one node's view."""
        lines = []
        for line in node("CLUSTER", "NODES").decode().splitlines():
            name, _, flags, primary, _, _, _, _, *slots = line.split()
            owned = " ".join(each for each in slots if not each.startswith("["))
            role = flags.replace("myself,", "")
            letter, leader = (self.letters.get(each, "?") for each in (name, primary))
            lines.append(f"{letter} {role} {leader} {owned}")
        return tuple(sorted(lines))


def run_all_subcommands(folder: Path, kind: str) -> list[Any]:
    """Run every subcommand on eight new nodes, and return the recorded results."""
    # A node that stalls on a slow machine must not be replaced during a reshard.
    with nodes(folder, [kind] * 8, "cluster-node-timeout 5000", hosts=HOSTS) as group:
        session = CliSession(group)
        first = group[0]
        spare = group[6]
        last = group[7]
        create(group[:6], replicas=1)
        for node in group[3:6]:  # anti-affinity: never beside its primary
            assert node("ROLE")[1].decode() != node.host
        until(lambda: is_agreed(first), 30)
        session("check", place(first))
        session("add-node", place(spare), place(first))
        until(lambda: is_agreed(first), 30)
        session("add-node", place(last), place(first), "--cluster-slave",
                "--cluster-master-id", my_id(spare))  # fmt: skip
        until(lambda: is_served(spare), 30, "the rejoin delay of the new primary is over")
        for key in KEYS:
            owner(group, key)("SET", key, key)
        session("reshard", place(first), "--cluster-from", "all", "--cluster-to", my_id(spare),
                "--cluster-slots", "40", "--cluster-yes")  # fmt: skip
        session("rebalance", place(first), "--cluster-weight", f"{my_id(spare)}=0.01",
                "--cluster-threshold", "1", "--cluster-simulate")  # fmt: skip
        session("rebalance", place(first), "--cluster-weight", f"{my_id(spare)}=0.01")
        break_a_slot(session)
        session.found.append(sorted(re.findall(r"-> (\d+) keys", session("info", place(first)))))
        session.found.append(cli("call", place(first), "DBSIZE").count(": "))
        session("set-timeout", place(first), "6000")
        assert [each("CONFIG", "GET", "cluster-node-timeout")[1] for each in group] == [b"6000"] * 8
        save_and_import(session, folder)
        session(
            "reshard",
            place(first),
            "--cluster-from",
            my_id(spare),
            "--cluster-to",
            my_id(first),
            "--cluster-slots",
            str(count_slots(spare)),
            "--cluster-yes",
        )
        session("del-node", place(first), my_id(last))
        session("del-node", place(first), my_id(spare))
        assert is_served(first)
        assert sorted(
            key for key in KEYS if owner(group, key)("GET", key) == key.encode()
        ) == sorted(KEYS)
        return session.found


def break_a_slot(session: CliSession) -> None:
    """Leave a slot half migrated, then let redis-cli detect and fix it."""
    one, other = owner(session.group, KEYS[0]), session.group[6]
    slot = slot_of(KEYS[0].encode())
    assert one is not other
    other("CLUSTER", "SETSLOT", slot, "IMPORTING", my_id(one))
    one("CLUSTER", "SETSLOT", slot, "MIGRATING", my_id(other))
    one("MIGRATE", other.host, other.port, KEYS[0], 0, 5000)
    session("check", place(one), may_fail=True)
    session("fix", place(one))
    session("check", place(one))


def save_and_import(session: CliSession, folder: Path) -> None:
    """Back up all data, and import the keys of a standalone server."""
    first = session.group[0]
    (folder / "copies").mkdir()
    session("backup", place(first), str(folder / "copies"))
    kinds = sorted(path.suffix for path in (folder / "copies").iterdir())
    assert kinds == [".json", ".rdb", ".rdb", ".rdb", ".rdb"]
    with nodes(folder / "lone", [first.kind], "cluster-enabled no") as (lone,):
        lone("SET", "imported", "yes")
        session("import", place(first), "--cluster-from", place(lone))
        assert owner(session.group, "imported")("GET", "imported") == b"yes"
        assert lone("DBSIZE") == 0


def count_slots(node: Process) -> int:
    """Return how many slots a node owns."""
    ranges = node("CLUSTER", "SLOTS")
    return sum(last + 1 - first for first, last, owner, *_ in ranges if owner[1] == node.port)


def owner(group: list[Process], key: str) -> Process:
    """Return the primary that owns the slot of a key."""
    slot = slot_of(key.encode())
    for first, last, primary, *_ in group[0]("CLUSTER", "SLOTS"):
        if first <= slot <= last:
            return next(each for each in group if each.port == primary[1])
    raise AssertionError(f"no node owns slot {slot}")


@pytest.mark.needs("redis-server", "redis-cli")
def test_redis_cli_has_the_same_effects_as_on_redis(tmp_path: Path) -> None:
    assert run_all_subcommands(tmp_path / "ours", OURS) == run_all_subcommands(
        tmp_path / "redis", REDIS
    )


def ignore_heartbeats(group: list[Process]) -> None:
    """Make all nodes drop the PING packets of the bus."""
    ping_type = 0
    for node in group:
        assert node("DEBUG", "DROP-CLUSTER-PACKET-FILTER", ping_type) == b"OK"


def move_most_keys(source: Process, target: Process) -> None:
    """Write ``SLOT_KEYS``, begin to move their slot, and stop after three of the five keys."""
    for key in SLOT_KEYS:
        assert source("SET", key, "value") == b"OK"
    target("CLUSTER", "SETSLOT", SLOT, "IMPORTING", my_id(source))
    source("CLUSTER", "SETSLOT", SLOT, "MIGRATING", my_id(target))
    assert source("MIGRATE", target.host, target.port, "", 0, 5000, "KEYS", *SLOT_KEYS[:3]) == b"OK"


@pytest.mark.needs("redis-server", "redis-cli")
@pytest.mark.parametrize("kind", [REDIS, OURS])
def test_fix_keeps_the_keys_of_a_half_moved_slot_between_heartbeats(
    tmp_path: Path, kind: str
) -> None:
    """The target has most of the keys, so redis-cli lets it claim the slot before the rest moves.

    The source deletes its keys if it hears of that claim too early. Without heartbeats, only a
    broadcast of the target could cause that. The next test covers a heartbeat at that moment.
    """
    # Raising the timeout later would prolong the rejoin delay, which ``create`` has waited for.
    lines = "enable-debug-command yes", "cluster-node-timeout 600000"
    with nodes(tmp_path, [kind, OURS, kind], *lines) as group:
        source, target, _ = group
        create(group)
        ignore_heartbeats(group)
        move_most_keys(source, target)
        cli("fix", place(target), "--cluster-yes")
        assert target("EXISTS", *SLOT_KEYS) == len(SLOT_KEYS)


@pytest.mark.needs("redis-cli")
@pytest.mark.parametrize(("lines", "kept"), [((), 5), (("ha-extensions none",), 3)])
def test_keep_keys_saves_the_keys_if_a_heartbeat_interrupts_fix(
    tmp_path: Path, lines: tuple[str, ...], kept: int
) -> None:
    with nodes(tmp_path, [OURS] * 3, *lines) as group:
        source, target, _ = group
        create(group)
        move_most_keys(source, target)
        for step in (("DELSLOTS", SLOT), ("ADDSLOTS", SLOT), ("BUMPEPOCH",)):  # as fix begins
            target("CLUSTER", *step)
        until(lambda: all(_owner_port(node) == target.port for node in group), 30)
        cli("fix", place(target), "--cluster-yes")
        assert target("EXISTS", *SLOT_KEYS) == kept


def _owner_port(node: Process) -> int | None:
    """Return the port of the owner of ``SLOT`` in a node's view."""
    for first, last, (_, port, *_) in node("CLUSTER", "SLOTS"):
        if first <= SLOT <= last:
            return int(port)
    return None

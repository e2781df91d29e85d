"""Changing the members of a real cluster, and backing it up, with TLS and an ACL user."""

from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import NamedTuple

import pytest

from pyredis import local
from pyredis.cluster.model.slots import tag_of
from pyredis.tools.cli import main
from pyredis.tools.cluster import rejoin
from pyredis.tools.cluster.members import _is_predecessor
from pyredis.tools.cluster.views import read_view
from tests.tools.helpers import nodes

VIEW = """\
p1 10.0.0.1:6379@16379,a myself,master - 0 0 1 connected 0-9 [3->-p2]
r1 10.0.0.2:6379@16379,b slave p1 0 0 1 connected
p2 10.0.0.3:6379@16379,c master - 0 0 7 connected 10-16383
old :0@0,d master,fail,noaddr - 0 0 2 disconnected
new 10.0.0.9:6379@16379 handshake - 0 0 0 disconnected
"""


def test_a_replaced_primary_rejoins_as_a_replica_of_the_shard_that_lacks_one() -> None:
    view = read_view(VIEW)
    assert rejoin.former_self(view, "e") is None
    assert rejoin.heirs(view, view.lines["p1"]) == [view.lines["r1"]]
    assert rejoin.heirs(view, view.lines["old"]) == []
    assert rejoin.nodes_conf(view, view.lines["old"], 6379, 8) == [
        "p1 10.0.0.1:6379@16379,a master - 0 0 1 connected 0-9",
        "r1 10.0.0.2:6379@16379,b slave p1 0 0 1 connected ",
        "p2 10.0.0.3:6379@16379,c master - 0 0 7 connected 10-16383",
        "old :6379@16379,d myself,slave p2 0 0 2 connected ",
        "vars currentEpoch 8 lastVoteEpoch 8",
    ]


class Rig(NamedTuple):
    """Three primaries and an empty node. ``run`` requires a status, and returns the output."""

    members: list[local.Member]
    names: list[str]
    run: Callable[..., str]


def add_user(member: local.Member) -> None:
    member.call("ACL", "SETUSER", "ada", "on", ">lovelace", "~*", "+@all")


@pytest.fixture(params=["pyredis", "redis"])
def rig(
    request: pytest.FixtureRequest, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> Iterator[Rig]:
    login = ["--tls", "--cacert", str(tmp_path / "ca.crt"), "--user", "ada", "--pass", "lovelace"]

    def run(*words: object, status: int = 0) -> str:
        found = main([*map(str, words), *login], "pyredis")
        output = " ".join("".join(capsys.readouterr()).split())
        assert found == status, output
        return output

    is_own = request.param == "pyredis"
    program = local.PYREDIS if is_own else (request.getfixturevalue("reference_server"),)
    with nodes(program, 4, tmp_path) as members:
        for each in members:
            add_user(each)
        names = [f"localhost:{each.port}" for each in members]
        run("cluster", "create", *names[:3], "--yes")
        yield Rig(members, names, run)


@pytest.mark.slow
def test_a_node_is_added_moved_replaced_and_removed(rig: Rig) -> None:
    (first, second, _, new), names, run = rig
    first.call("SET", tag_of(1), "first")
    second.call("MSET", b"{%s}a" % tag_of(6000), 1, b"{%s}b" % tag_of(6000), 2)
    assert "new node first" in run("cluster", "add-node", names[0], names[3], status=1)
    assert "use add-node" in run("cluster", "replicate", names[3], names[0], status=1)
    add = "cluster", "add-node", names[3], names[0], "--yes"
    run(*add, "--replica-of", names[0])
    assert new.call("DBSIZE") == 1
    assert "already a member" in run(*add)
    run("cluster", "replicate", names[3], names[1], "--yes")
    assert new.call("DBSIZE") == 2
    assert "serves slots" in run("cluster", "replicate", names[0], names[1], "--yes", status=1)
    assert "serves slots" in run("cluster", "forget", names[1], names[0], "--yes", status=1)

    for repair in (add, ("cluster", "create", *names, "--yes")):
        lost = new.call("CLUSTER", "MYID").decode()
        new.kill()
        for name in ("nodes.conf", "dump.rdb"):
            (new.folder / name).unlink()
        new.start()
        add_user(new)
        local.wait_until(lambda: b"noaddr" in first.call("CLUSTER", "NODES"))
        assert f"forget {lost}" in run("cluster", "check", names[0], status=1)
        assert lost in run(*repair)
        assert new.call("ROLE")[0] == b"slave"
        assert lost.encode() not in first.call("CLUSTER", "NODES")

    removed = new.call("CLUSTER", "MYID")
    run("cluster", "forget", names[3], names[0], "--yes")
    assert [len(each.call("CLUSTER", "NODES").splitlines()) for each in rig.members] == [3, 3, 3, 1]
    assert new.call("CLUSTER", "MYID") != removed  # which the others refuse for a minute
    library = "#!lua name=lib\nredis.register_function('one', function() return 1 end)"
    first.call("FUNCTION", "LOAD", library)
    for _ in range(2):  # the second run finds the library there
        run(*add, "--primary")
        assert new.call("FUNCTION", "DUMP") == first.call("FUNCTION", "DUMP")
    run(*add)


@pytest.mark.slow
def test_a_backup_reaches_all_shards_with_the_login(rig: Rig, tmp_path: Path) -> None:
    (first, second, third, _), names, run = rig
    for member, slot in (first, 1), (second, 6000), (third, 16000):
        member.call("CONFIG", "SET", "repl-diskless-sync-delay", 0)
        member.call("SET", tag_of(slot), "value")
    assert run("backup", names[1], tmp_path / "backup").count(".rdb: 1 keys") == 3


def test_a_member_that_does_not_answer_is_not_its_own_predecessor() -> None:
    own = SimpleNamespace(id="a" * 40, host="127.0.0.1", hostname="", port=7000)
    former = SimpleNamespace(**vars(own) | {"id": "b" * 40})
    assert _is_predecessor(former, own, own.host)
    assert not _is_predecessor(own, own, own.host)

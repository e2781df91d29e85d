"""``pyredis cluster create`` and ``reshard``: the plans, and both commands on real nodes."""

import itertools
import threading
from collections import Counter
from contextlib import closing
from pathlib import Path

import pytest
import redis

from pyredis import local
from pyredis.cluster.model.slots import ALL, describe, span, tag_of
from pyredis.protocol.client.blocking import ResponseError
from pyredis.protocol.nodes import Line
from pyredis.tools.cli import main
from pyredis.tools.cluster import create, joining
from pyredis.tools.cluster.create import place
from pyredis.tools.cluster.inspector import Inspector
from pyredis.tools.cluster.open_slots import Step, migration
from pyredis.tools.cluster.reshard import Request, plan
from pyredis.tools.console import ToolError
from tests.tools.helpers import nodes

PROGRAMS = [
    pytest.param(local.PYREDIS, id="pyredis", marks=pytest.mark.slow),
    pytest.param(local.REDIS, id="redis", marks=pytest.mark.needs("redis-server")),
]


@pytest.mark.parametrize(("shards", "replicas"), [(3, 1), (4, 1), (3, 2)])
def test_copies_share_a_host_only_if_it_has_more_nodes_than_shards(
    shards: int, replicas: int
) -> None:
    for hosts in itertools.combinations_with_replacement("abcd", shards * (replicas + 1)):
        placed = place(hosts, replicas)
        assert sorted(itertools.chain(*placed)) == list(range(len(hosts)))
        doubled = sum(len(shard) - len({hosts[n] for n in shard}) for shard in placed)
        assert doubled == sum(max(0, count - shards) for count in Counter(hosts).values())


@pytest.mark.parametrize("hosts", ["aabbcc", "abcabc", "abccba", "abcdef", "aaabbbccc"])
def test_primaries_are_on_different_hosts(hosts: str) -> None:
    assert len({hosts[shard[0]] for shard in place(hosts, len(hosts) // 3 - 1)}) == 3


def moves(request: Request, **slots: int) -> list[str]:
    nodes = [Line(name, "h", 1, frozenset(), "", 1, True, own) for name, own in slots.items()]
    return [f"{m.source.id}>{m.target.id} {describe(m.slots)}" for m in plan(nodes, request)]


def test_plans() -> None:
    halves = {"a": span(0, 8191), "b": span(8192, 16383), "c": 0}
    assert moves(Request(), **halves) == ["a>c 0-2729", "b>c 8192-10922"]
    assert moves(Request(), a=halves["a"], b=halves["b"]) == []
    assert moves(Request("b", span(8190, 8195)), **halves) == ["a>b 8190-8191"]
    assert moves(Request("c", amount=4), **halves) == ["a>c 0-1", "b>c 8192-8193"]
    assert moves(Request("c", amount=4, sources=("b",)), **halves) == ["b>c 8192-8195"]
    assert moves(Request("c", ALL, sources=("a",)), **halves) == ["a>c 0-8191"]
    with pytest.raises(ToolError, match="the sources have 8192"):
        moves(Request("a", amount=9000), **halves)


def test_a_wrong_number_of_nodes_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    assert cluster("create", "a:1", "b:1", "c:1", "--replicas", "1") == 1
    assert "a multiple of 2 and at least 6, but it is 3" in capsys.readouterr().err


def cluster(*words: str) -> int:
    return main(["cluster", *words], "pyredis")


@pytest.mark.parametrize("program", PROGRAMS)
def test_create_and_reshard_with_tls_and_host_names(
    program: local.Program, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with nodes(program, 6, tmp_path) as members:
        names = [f"localhost:{each.port}" for each in members]
        login = ["--tls", "--cacert", str(tmp_path / "ca.crt"), "--pass", "secret"]
        assert cluster("create", *names[:2], names[0], "--yes", *login) == 1
        assert "are the same node" in capsys.readouterr().err
        members[0].call("CLUSTER", "ADDSLOTSRANGE", 0, 5460)  # as after an interrupted run
        command = ["create", *names, "--replicas", "1", "--yes", *login]
        assert cluster(*command) == 0
        assert "A replica is on its primary's host" in capsys.readouterr().out
        members[0].call("SET", tag_of(1), "value")
        assert cluster("reshard", names[2], "--to", names[1], "--slots", "1", "--yes", *login) == 0
        assert members[1].call("GET", tag_of(1)) == b"value"
        assert cluster("check", names[0], *login) == 0
        assert cluster(*command) == 0
        assert "already form a cluster" in capsys.readouterr().out
        assert cluster("create", *names[:3], "--yes", *login) == 1
        assert "is already in a cluster with" in capsys.readouterr().err
        assert cluster("reshard", names[0], "--to", names[4], "--count", "1", *login) == 1
        assert "is a replica" in capsys.readouterr().err


@pytest.mark.parametrize("program", PROGRAMS)
def test_a_reshard_under_load_resumes_after_each_step(
    program: local.Program, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("REDISCLI_AUTH", "secret")
    perform = Inspector.perform

    def interrupt_after(count: int) -> None:
        steps = itertools.count(1)

        def interrupted(self: Inspector, step: Step) -> None:
            perform(self, step)
            if next(steps) == count:
                raise KeyboardInterrupt

        monkeypatch.setattr(Inspector, "perform", interrupted)

    with nodes(program, 3) as members:
        names = [each.target.name for each in members]
        assert cluster("create", *names, "--yes") == 0
        client = redis.RedisCluster(local.HOST, members[0].port, password="secret")
        keys = [b"{%s}%d" % (tag_of(slot), n) for n in range(20) for slot in range(12)]
        counts: Counter[bytes] = Counter()
        errors: list[Exception] = []
        stop = threading.Event()

        def load() -> None:
            try:
                for key in itertools.takewhile(lambda _: not stop.is_set(), itertools.cycle(keys)):
                    counts[key] += 1
                    assert client.incr(key) == counts[key]
            except Exception as error:
                errors.append(error)

        thread = threading.Thread(target=load)
        thread.start()
        try:
            local.wait_until(lambda: len(counts) == len(keys) or errors)
            for count in range(1, 7):
                slots = f"{2 * count - 2}-{2 * count - 1}"
                command = ["reshard", names[0], "--to", names[1], "--slots", slots, "--yes"]
                command.append("--key-by-key")
                interrupt_after(count)
                assert cluster(*command) == 130
                interrupt_after(0)
                assert cluster(*command) == 0
        finally:
            stop.set()
            thread.join()
            client.close()
        assert not errors
        assert {key: int(members[1].call("GET", key)) for key in keys} == counts
        assert cluster("check", names[0]) == 0
        assert cluster("reshard", names[0], "--balance", "--yes") == 0
        assert members[0].call("DBSIZE") + members[1].call("DBSIZE") == len(keys)


@pytest.mark.slow
def test_a_reshard_stops_if_its_source_has_become_a_replica() -> None:
    """A replica may lack keys, and its primary deletes them when the target claims the slot."""
    with (
        local.LocalCluster([(local.PYREDIS,) * 2, (local.PYREDIS,)]) as running,
        closing(Inspector(running.members[0].target)) as inspector,
    ):
        replica = next(view.myself for view in inspector.views if view.myself.primary_id)
        target = next(
            view.myself for view in inspector.primaries() if view.myself.id != replica.primary_id
        )
        _, *after_the_failover = migration(0, replica, target, [])
        with pytest.raises(ResponseError, match="only with masters"):
            list(map(inspector.perform, after_the_failover))


@pytest.mark.parametrize("program", PROGRAMS)
def test_create_waits_for_a_node_that_is_loading(program: local.Program) -> None:
    options = "--enable-debug-command yes --loading-process-events-interval-bytes 1024".split()
    with local.LocalServer(*options, "--key-load-delay", "500", program=program) as server:
        server.call("DEBUG", "POPULATE", 2000)
        server.call("SAVE")
        server.kill()
        server.launch()
        with joining.connect(server.target, 30) as client:
            assert client.call("DBSIZE") == 2000


def test_no_node_is_sent_to_the_loopback_address_of_another_host() -> None:
    """Debian resolves a host's own name to 127.0.1.1."""
    assert list(create.introductions(["127.0.1.1", "10.0.0.2", "10.0.0.3"])) == [
        (0, 1),
        (0, 2),
        (2, 1),
    ]
    assert list(create.introductions(["127.0.0.1", "127.0.0.1"])) == [(1, 0)]

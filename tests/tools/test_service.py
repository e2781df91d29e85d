"""``pyredis service``: the choice of a role, and the generated files. compat/deploy runs it."""

import contextlib
import sys
from unittest.mock import Mock

import pytest

from pyredis import local, testing
from pyredis.persistence.position import Position
from pyredis.protocol.client.blocking import ClientError, Target
from pyredis.tools.console import ToolError
from pyredis.tools.service.files import node_lines, sentinel_lines
from pyredis.tools.service.primary import (
    Answer,
    Replace,
    Replica,
    Wait,
    ask_first_primary,
    ask_sentinels,
    choose_primary,
    compare,
    informed_sentinels,
)
from pyredis.tools.service.settings import read_settings
from tests.support import ROOT

ENVIRONMENT = {
    "REDISCLI_AUTH": 'two "words"',
    "PYREDIS_NAME": "a",
    "PYREDIS_PRIMARY": "a",
    "PYREDIS_SENTINELS": "s1, s2,s3",
}
NODE = read_settings(ENVIRONMENT)
SENTINEL = NODE._replace(role="sentinel", name="s1")


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"REDISCLI_AUTH": ""}, "Set REDISCLI_AUTH in"),
        ({"PYREDIS_NAME": ""}, "Set PYREDIS_NAME in"),
        ({"PYREDIS_ROLE": "sentinel", "PYREDIS_PRIMARY": ""}, "Set PYREDIS_PRIMARY in"),
        ({"PYREDIS_NAME": "a:b"}, "no host name"),
        ({"PYREDIS_ROLE": "cluster", "PYREDIS_NAME": "a:7000"}, "no host name"),
        ({"PYREDIS_ROLE": "master"}, "must be one of"),
    ],
)
def test_incomplete_settings_are_refused(changes: dict[str, str], message: str) -> None:
    with pytest.raises(ToolError, match=message):
        read_settings(ENVIRONMENT | changes)


def test_the_newest_answer_of_a_majority_decides() -> None:
    assert choose_primary(NODE, [Answer(1, "z"), Answer(2, "b")]) == "b"
    with pytest.raises(Wait, match="majority"):
        choose_primary(NODE, [Answer(2, "b")])


def at(offset: int) -> Position:
    return Position("a" * 8, offset)


def test_a_returning_primary_yields_to_a_replica_with_more() -> None:
    answers = [Answer(0, "a", limit_ms=50_000)]
    compare(at(9), {"b": Replica(at(9), 0, True), "c": Replica(None, 0, True)}, answers, 0)
    with pytest.raises(Replace, match="b has writes"):
        compare(at(8), {"b": Replica(at(9), 0, True), "c": None}, answers, 99_000)


@pytest.mark.parametrize(
    ("other", "down_ms", "waited_ms", "waits"),
    [
        (None, 99_000, 39_000, True),
        (None, 0, 40_000, False),
        (Replica(at(1), 39_000, True), 99_000, 0, True),
        (Replica(at(1), 99_000, True), 39_000, 0, True),
        (Replica(at(1), 40_000, True), 40_000, 0, False),  # the Sentinels would soon promote it
        (Replica(at(1), 0, False), 0, 0, False),
    ],
)
def test_a_returning_primary_waits_for_a_replica_less_long_than_the_sentinels(
    other: Replica | None, down_ms: int, waited_ms: int, waits: bool
) -> None:
    answers = [Answer(0, "a", {}, down_ms, 50_000)]
    with pytest.raises(Wait, match="40 seconds for") if waits else contextlib.nullcontext():
        compare(at(9), {"b": other, "c": None}, answers, waited_ms)


def test_only_a_sentinel_that_has_seen_all_replicas_is_told_to_promote_one() -> None:
    replicas = {"b": Replica(at(5), 0, True), "c": Replica(at(9), 0, True)}
    answers = [
        Answer(0, "a", {"b": 5, "c": None}, 1, 0, "s1"),
        Answer(0, "a", {"b": 5, "c": 9}, 0, 0, "s2"),
        Answer(0, "a", {"b": 5, "c": 9}, 1, 0, "s3"),
    ]
    assert informed_sentinels(replicas, answers) == ["s3"]
    assert informed_sentinels({**replicas, "c": None}, answers) == []


def test_a_name_may_have_a_port() -> None:
    assert read_settings(ENVIRONMENT | {"PYREDIS_NAME": "a:6379"}) == NODE
    lines = node_lines(read_settings(ENVIRONMENT | {"PYREDIS_NAME": "a:6380"}), "a:6381")
    assert {"port 6380", 'replica-announce-ip "a"', "replicaof a 6381"} <= set(lines)


def test_only_a_replica_gets_replicaof() -> None:
    assert set(node_lines(NODE, "b")) - set(node_lines(NODE, "a")) == {"replicaof b 6379"}
    assert 'masterauth "two \\"words\\""' in node_lines(NODE, "a")


def test_the_bus_uses_tls_too() -> None:
    node = NODE._replace(role="cluster")
    assert "tls-cluster yes" in node_lines(node._replace(tls_dir="tls"), "")


def test_a_new_sentinel_monitors_the_current_primary() -> None:
    assert sentinel_lines(SENTINEL, [], [], [])[0] == "sentinel monitor mymaster a 6379 2"
    lines = sentinel_lines(SENTINEL, [], [], [Answer(3, "c")])
    assert lines[:2] == ["sentinel monitor mymaster c 6379 2", "sentinel config-epoch mymaster 3"]


def test_a_leader_names_the_promoted_replica_before_its_failover_ends() -> None:
    replies = {
        "MASTER": b"ip c port 6379 config-epoch 3 down-after-milliseconds 5000".split(),
        "GET-MASTER-ADDR-BY-NAME": [b"b", b"6379"],
        "REPLICAS": [],
        "CONFIG": [b"ha-data-wait", b"0"],
    }
    leader = Mock(call=lambda _, subcommand, *arguments: replies[subcommand])
    settings = Mock(sentinels=["s1"], connect=lambda *_: contextlib.nullcontext(leader))
    [answer] = ask_sentinels(settings)
    assert (answer.epoch, answer.primary) == (3, "b")


def test_a_restarted_sentinel_keeps_its_state_and_gets_new_settings() -> None:
    state = ["sentinel monitor mymaster b 6379 2", "sentinel leader-epoch mymaster 7"]
    old = ["requirepass old", "sentinel auth-pass mymaster old", "sentinel parallel-syncs old"]
    lines = sentinel_lines(SENTINEL, ["sentinel parallel-syncs mymaster 1"], [*state, *old], [])
    assert lines[:3] == [*state, "sentinel parallel-syncs mymaster 1"]
    assert not [line for line in lines if line.endswith(" old")]


def test_sentinels_without_state_find_the_primary_after_a_failover(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with testing.Server() as first, first.client() as client:
        monkeypatch.setattr("pyredis.tools.service.primary.NODE_PORT", first.port)
        settings = SENTINEL._replace(first_primary="127.0.0.1", password="")
        assert ask_first_primary(settings) == [Answer(0, "127.0.0.1")]
        client.replicaof("127.0.0.2", 1)
        assert ask_first_primary(settings) == [Answer(0, "127.0.0.2:1")]
    assert ask_first_primary(settings) == []


def deployed_group(*options: str) -> list[local.Process]:
    """Return three nodes and three Sentinels with the settings of deploy/conf, not yet started."""
    ports = [local.free_port() for _ in range(6)]
    names = [f"127.0.0.1:{port}" for port in ports]
    command = [sys.executable, "-m", "pyredis.tools.cli", "service", "start", *options]
    command += ["--bind", "127.0.0.1", "--metrics-port", "0"]
    shared = {
        "REDISCLI_AUTH": "secret",
        "PYREDIS_PRIMARY": names[0],
        "PYREDIS_SENTINELS": ",".join(names[3:]),
        "PYREDIS_CONFIG_DIR": str(ROOT / "deploy" / "conf"),
    }
    return [
        local.Process(
            command,
            Target("127.0.0.1", port, password="secret"),
            env=shared | {"PYREDIS_NAME": name, "PYREDIS_ROLE": role},
        )
        for port, name, role in zip(ports, names, 3 * ["node"] + 3 * ["sentinel"], strict=True)
    ]


def start_group(group: list[local.Process], *commands: str) -> None:
    """Start all processes, and run the commands on a primary that has both replicas.

    On a busy host, the start can outlast ``down-after-milliseconds``, and so cause a failover.
    """

    def serves(node: local.Process) -> bool:
        with contextlib.suppress(ClientError):
            if node.info("replication").get("min_slaves_good_slaves") == "2":
                for command in commands:
                    node.call(*command.split())
                local.wait_until(lambda: node.info()["aof_rewrite_in_progress"] == "0")
                return True
        return False

    for each in group:
        each.launch()
    local.wait_until(lambda: any(map(serves, group[:3])), 60, "the group serves", poll_s=0.2)


@pytest.mark.slow
@pytest.mark.timeout(240)
@pytest.mark.parametrize("extensions", ["none", "all"])
def test_a_deployed_group_without_keys_serves_after_a_full_stop(extensions: str) -> None:
    group = deployed_group("--ha-extensions", extensions)
    drain = "RPUSH queue job", "LPOP queue 10", "BGREWRITEAOF"
    with contextlib.ExitStack() as stack:
        for each in group:
            stack.callback(each.close)
        for commands in ((), drain, drain):
            start_group(group, *commands)
            for each in reversed(group):
                each.stop()

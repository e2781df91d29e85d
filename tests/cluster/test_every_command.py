"""The replies of a cluster node: generated requests compared with Redis, then single cases."""

from pathlib import Path
from random import Random
from typing import Any

import pytest

from compat.differential.generate import Template
from compat.specs import in_reference
from pyredis.cluster.server.commands import command_table
from pyredis.local import HOST
from tests.cluster.groups import nodes, settle
from tests.sentinel.groups import DATA, OURS, REDIS
from tests.support.cluster_node import ONE, OTHER, start

ENTRIES = {entry.spec.name: entry for entry in command_table().all()}


def redirection(reply: Any) -> str:
    """Return the text of a MOVED or CROSSSLOT error; "" for other replies."""
    return str(reply) if "MOVED " in str(reply) or "CROSSSLOT " in str(reply) else ""


@pytest.mark.slow
def test_a_node_without_slots_redirects_as_redis_does(
    tmp_path: Path, reference_server: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(DATA, REDIS, (reference_server,))
    rng, different = Random(1), {}
    with nodes(tmp_path, [REDIS, REDIS, OURS], "cluster-node-timeout 20000") as group:
        owner, real, ours = group
        owner("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        for one, other in ((owner, real), (owner, ours), (real, ours)):
            one("CLUSTER", "MEET", HOST, other.port)
        settle(group)
        for name, entry in ENTRIES.items():
            if not entry.spec.keys or name not in in_reference():
                continue
            template = Template(entry, [b"a", b"{a}b"])
            for argv in (template.draw(rng) for _ in range(20)):
                if name == "SUNSUBSCRIBE":
                    del argv[2:]  # each channel gets a reply
                reply = real(*argv)
                expected, found = redirection(reply), redirection(ours(*argv))
                if expected != found and "syntax error" not in str(
                    reply
                ):  # the owner reports that error
                    different[name] = argv, expected, found
        assert not different
        assert ours("DBSIZE") == 0


@pytest.mark.parametrize("name", [name for name in ENTRIES if name.startswith("CLUSTER ")])
def test_random_arguments_cause_no_internal_error(name: str) -> None:
    client, rng = start(), Random(1)
    words = ("1", "2", "-1", "", "x", "é", "127.0.0.1", "b" * 40, "NODE", "IMPORT", "ORDERBY")
    for count in list(range(7)) * 20:
        arguments = rng.choices(words, k=count)
        client(*name.split(), *arguments)
        assert not client.engine.stats.unexpected_errors, arguments
        if client.session.closing:  # CLUSTER SYNCSLOTS disconnects all but other nodes.
            client = client.another()


@pytest.mark.parametrize("option", ["BY", "GET"])
def test_sort_accepts_only_patterns_in_its_own_slot(option: str) -> None:
    """SORT accepts BY and GET patterns only in its key's slot, with the replies of Redis 7.4.7."""
    client = start()
    for pattern in ("{b}*", "x{b}*->field", "b", "#"):
        assert client("SORT", "{b}list", option, pattern) == []
    for pattern in ("{a}*", "x*{b}", "{b*}", "a?{b}*", "{}{b}*"):
        assert "may be in different slots" in str(client("SORT", "{b}list", option, pattern))


def test_there_is_one_database() -> None:
    client = start()
    client("SET", "b", 1)
    assert "DB index is out of range" in str(client("COPY", "b", "{b}2", "DB", 0, "DB", 1))
    assert client("CONFIG", "GET", "databases") == [b"databases", b"1"]


@pytest.mark.parametrize("name", ["ip", "hostname", "human-nodename"])
def test_announced_names_with_unsafe_characters_are_rejected(name: str) -> None:
    client = start()
    for value in ("my node", "a,b", "a\nb", "节点"):
        assert "failed" in str(client("CONFIG", "SET", f"cluster-announce-{name}", value))


def test_an_announced_address_takes_effect_at_once() -> None:
    client = start()
    client("CONFIG", "SET", "cluster-announce-ip", "10.0.0.8")
    assert client("CLUSTER", "SLOTS")[0][2][0] == b"10.0.0.8"
    assert "failed" in str(client("CONFIG", "SET", "cluster-announce-ip", "x" * 46))


def test_a_blocked_client_is_redirected_when_its_key_migrates() -> None:
    client = start()
    client("XGROUP", "CREATE", "a", "g", "$", "MKSTREAM")
    reader = client.another()
    assert reader.raw(b"XREADGROUP GROUP g c BLOCK 0 STREAMS a >\r\n") == b""
    client("CLUSTER", "SETSLOT", ONE, "MIGRATING", OTHER)
    client("DEL", "a")  # as MIGRATE does
    assert f"ASK {ONE} 10.0.0.2:7001" in str(reader.take())


def test_blocked_clients_get_clusterdown() -> None:
    client = start()
    client("CONFIG", "SET", "cluster-allow-reads-when-down", "yes")
    reader = client.another()
    assert reader.raw(b"XREAD BLOCK 0 STREAMS a $\r\n") == b""
    client("CLUSTER", "DELSLOTS", 1)
    assert "CLUSTERDOWN The cluster is down" in str(reader.take())


def test_the_channels_of_a_transaction_count_as_keys_that_are_never_missing() -> None:
    client = start()
    assert b"-CROSSSLOT" in client.raw(b"MULTI\r\nSPUBLISH a x\r\nSET b 1\r\nEXEC\r\n")
    client("CLUSTER", "SETSLOT", ONE, "MIGRATING", OTHER)
    assert client.raw(b"MULTI\r\nSPUBLISH a x\r\nEXEC\r\n").endswith(b"*1\r\n:0\r\n")
    client.raw(b"MULTI\r\nSPUBLISH a x\r\n")
    client.another()("CLUSTER", "SETSLOT", ONE, "NODE", OTHER)
    assert "MOVED" in str(client("EXEC"))


@pytest.mark.parametrize(
    "between",
    [b"NOPE", b"GET", b"PING", b"RESET", b"MULTI\r\nEXEC x", b"MULTI\r\nASKING\r\nEXEC"],
)
def test_any_command_consumes_asking(between: bytes) -> None:
    client = start()
    client("CLUSTER", "SETSLOT", ONE, "NODE", OTHER)
    client("CLUSTER", "SETSLOT", ONE, "IMPORTING", OTHER)
    assert b"-MOVED" not in client.raw(b"ASKING\r\nGET a\r\n")
    assert b"-MOVED" in client.raw(b"ASKING\r\n%b\r\nGET a\r\n" % between)


def test_readonly_allows_only_reads_and_ends_with_reset() -> None:
    client = start(is_replica=True)
    client("READONLY")
    assert b" flags=r " in client("CLIENT", "INFO")
    assert "READONLY" in str(client("EVAL", "return redis.call('SET', 'a', 1)", 1, "a"))
    client("RESET")
    assert "MOVED" in str(client("GET", "a"))


def test_saveconfig_reports_a_failed_write() -> None:
    client = start()
    client.node.flush()
    client.node.service.shell.is_full = True
    assert "node config: No space left on device" in str(client("CLUSTER", "SAVECONFIG"))
    client.node.service.shell.is_full = False
    assert client("CLUSTER", "SAVECONFIG") == b"OK"

"""Real processes whose passwords change or differ."""

import stat
from pathlib import Path

import pytest
import trustme

from pyredis.local import HOST, free_cluster_port, wait_until
from pyredis.tools.cli import main
from tests.cluster.groups import my_id, nodes, place, settle
from tests.sentinel.groups import OURS, REDIS, Process

pytestmark = pytest.mark.slow

BASE = ("cluster-node-timeout 60000", "save 3600 1")


def password(word: str) -> list[str]:
    return [f"requirepass {word}", f"masterauth {word}"] if word else []


def acl(word: str) -> list[str]:
    users = [f"user {name} on >{word} ~* &* +@all" for name in ("default", "replicator")]
    return [*users, "masteruser replicator", f"masterauth {word}"]


def tls_lines(folder: Path) -> list[str]:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(folder / "ca.pem")
    authority.issue_cert(HOST).private_key_and_cert_chain_pem.write_to_path(folder / "node.pem")
    files = {"tls-ca-cert-file": "ca.pem", "tls-cert-file": "node.pem", "tls-key-file": "node.pem"}
    return ["tls-cluster yes", *(f"{name} {folder / file}" for name, file in files.items())]


def restart(node: Process, old: list[str], new: list[str], word: str) -> None:
    node.stop()
    node.change(lambda lines: [*(each for each in lines if each not in old), *new])
    node.target = node.target._replace(password=word)
    node.start()


def set_password(node: Process, word: str) -> None:
    node("CONFIG", "SET", "requirepass", word)
    node.target = node.target._replace(password=word)


def is_linked(group: list[Process]) -> bool:
    """Return whether all nodes serve clients, and have heard each other on links both ways."""
    return all(
        len(node("CLUSTER", "LINKS")) == 2 * (len(group) - 1)
        and b"cluster_state:ok" in node("CLUSTER", "INFO")
        for node in group
    )


@pytest.mark.parametrize(
    "kind", [OURS, pytest.param(REDIS, marks=pytest.mark.needs("redis-server"))]
)
@pytest.mark.parametrize(
    ("login", "words", "order", "has_tls"),
    [
        (password, ("first", "second"), (0, 1, 2), False),
        (password, ("", "first"), (1, 2, 0), False),
        (password, ("first", ""), (2, 0, 1), False),
        (acl, ("first", "second"), (2, 1, 0), False),
        (password, ("first", "second"), (1, 0, 2), True),
    ],
    ids=["changed", "added", "removed", "acl", "tls"],
)
def test_a_rolling_restart_changes_the_password(
    tmp_path: Path, kind: str, login, words: tuple[str, str], order: tuple[int, ...], has_tls: bool
) -> None:
    old, new = map(login, words)
    with nodes(tmp_path, [kind] * 3, *BASE) as group:
        primary, replica, other = group
        tls = [*tls_lines(tmp_path), "tls-replication yes"] if has_tls else []
        ports = [free_cluster_port() if has_tls else node.port for node in group]
        for node, port in zip(group, ports, strict=True):
            restart(node, [], [*old, *tls, *([f"tls-port {port}"] if tls else [])], words[0])
        primary("CLUSTER", "ADDSLOTSRANGE", 0, 16382)
        other("CLUSTER", "ADDSLOTS", 16383)
        for node, port in ((primary, ports[1]), (primary, ports[2]), (replica, ports[2])):
            node("CLUSTER", "MEET", HOST, port)
        settle(group)
        replica("CLUSTER", "REPLICATE", my_id(primary))
        settle(group)
        for index in order:
            restart(group[index], old, new, words[1])
            wait_until(lambda: is_linked(group), 20, "the restarted node is back")
            assert primary("SET", f"key{index}", "value") == b"OK"
        wait_until(lambda: replica("DBSIZE") == 3, 20, "the replica has all writes")
        assert primary("DBSIZE") == 3
        if kind == OURS and not has_tls:
            (path,) = primary.config_path.parent.glob("nodes*.conf")
            assert stat.S_IMODE(path.stat().st_mode) == 0o600


def test_the_old_password_admits_no_new_node_and_all_say_why(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    with nodes(tmp_path, [OURS] * 3) as (one, other, late):
        for node in (one, other, late):
            set_password(node, "old")
        one("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        one("CLUSTER", "MEET", other.host, other.port)
        settle([one, other])
        for node in (one, other):
            set_password(node, "new")
        late("CLUSTER", "MEET", one.host, one.port)
        wait_until(lambda: b"bus" in late("CLUSTER", "WHY"), 20, "the node is refused")
        wait_until(lambda: b"handshake" not in late("CLUSTER", "NODES"), 20, "it has given up")
        assert b"cluster_known_nodes:2" in one("CLUSTER", "INFO")
        assert "has a different secret" in one.read_log()
        assert "refuses this node, which has a different secret" in late.read_log()
        main(["why", place(late), "-a", "old"], "pyredis")
        output = " ".join(capsys.readouterr().out.split())
        assert "links of the bus are refused" in output
        assert "the same requirepass" in output


@pytest.mark.needs("redis-server")
def test_a_node_that_cannot_join_redis_logs_the_cure(tmp_path: Path) -> None:
    with nodes(tmp_path, [OURS, REDIS]) as (ours, redis):
        for node in (ours, redis):
            set_password(node, "word")
        ours("CLUSTER", "MEET", redis.host, redis.port)
        cure = "set cluster-bus-port-protected-mode no"
        wait_until(lambda: cure in ours.read_log(), 20, "the refusal is logged")


def test_nodes_with_and_without_tls_both_say_why_they_cannot_meet(tmp_path: Path) -> None:
    port = free_cluster_port()
    with nodes(tmp_path, [OURS, OURS]) as (plain, encrypted):
        restart(encrypted, [], [*tls_lines(tmp_path), f"tls-port {port}"], "")
        plain("CLUSTER", "MEET", HOST, port)
        for node in (plain, encrypted):
            wait_until(lambda node=node: "the same tls-cluster" in node.read_log(), 20, "a reason")

"""The requests that a migration refuses, and the login with the internal secret."""

from collections.abc import Callable
from random import Random

import pytest

from pyredis.base.interfaces.system import ManualClock
from pyredis.cluster.migration import source, target
from pyredis.cluster.migration.task import State
from pyredis.cluster.model import messages
from pyredis.cluster.server.commands import command_table
from pyredis.cluster.server.service import ClusterNode
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from tests.cluster.migration_group import FIRST, LAST, Shards, assert_moved
from tests.cluster.scripted import Node
from tests.support.cluster_node import Shell

# Refused requests


@pytest.mark.parametrize(
    ("words", "error"),
    [
        ("IMPORT 1 2 3", "wrong number of arguments for 'cluster|migration' command"),
        ("IMPORT 5 2", "start slot number 5 is greater than end slot number 2"),
        ("IMPORT 1 5 3 7", "Slot 3 specified multiple times"),
        ("IMPORT 1 16384", "Invalid or out of range slot"),
        ("IMPORT 9000 9000", "this node is already the owner of the slot range"),
        ("IMPORT 8191 8192", "slots belong to different source nodes"),
        ("IMPORT 1 1 109 200", "overlapping import exists for slot range: 109-200"),
        ("IMPORT 110 110", "another ASM task is already in progress"),
        ("CANCEL ID", "wrong number of arguments for 'cluster|migration' command"),
        ("CANCEL ALL x", "wrong number of arguments for 'cluster|migration' command"),
        ("CANCEL x y z", "wrong number of arguments for 'cluster|migration' command"),
        ("CANCEL x", "unknown argument"),
        ("OTHER x", "unknown argument"),
    ],
)
def test_a_refused_request_changes_nothing(shards: Shards, words: str, error: str) -> None:
    names = shards.fill()
    shards.begin()
    assert shards.target("CLUSTER", "MIGRATION", *words.split()) == f"ERR {error}".encode()
    shards.release()
    assert_moved(shards, names)


def test_a_slot_without_an_owner_cannot_be_imported(shards: Shards) -> None:
    shards.deaf.add(shards.target)
    shards.target("CLUSTER", "DELSLOTS", LAST)
    reply = shards.target("CLUSTER", "MIGRATION", "IMPORT", FIRST, LAST)
    assert reply == b"ERR slot has no owner: 109"


def test_cancel_ends_only_the_task_that_it_names(shards: Shards) -> None:
    shards.fill()
    shards.begin()
    cancel = "CLUSTER", "MIGRATION", "CANCEL", "ID"
    assert (shards.target(*cancel, "other"), shards.target.state) == (0, "accumulate-buffer")
    assert shards.target(*cancel, shards.target.task["id"]) == 1
    assert (shards.target.state, shards.target.task["end_time"]) == ("canceled", shards.time_ms)


def test_the_two_kinds_of_move_exclude_each_other(replicated: Shards) -> None:
    node, other = replicated.target, replicated.source
    request = ("CLUSTER", "MIGRATION", "IMPORT", FIRST, LAST)
    assert replicated.target_replica(*request) == b"ERR slot migration not allowed on replica."
    node("CLUSTER", "SETSLOT", 1, "IMPORTING", other.id)
    assert b"must be STABLE" in node(*request)
    node("CLUSTER", "SETSLOT", 1, "STABLE")
    replicated.fill()
    replicated.begin()
    assert b"atomic slot migration" in other("CLUSTER", "SETSLOT", FIRST, "MIGRATING", node.id)
    assert b"being imported" in node("TRIMSLOTS", "RANGES", 1, FIRST, FIRST)
    assert other("TRIMSLOTS", "RANGES", 1, 5, 9) == b"ERR the slot 5 is served by this node"


def test_a_replica_that_does_not_know_trimslots_prevents_a_move(replicated: Shards) -> None:
    replica = replicated.source.service.cluster.nodes[replicated.source_replica.id]
    replica.header = replicated.source_replica.service.cluster.header()  # as from Redis 7.0
    replicated.move()
    assert "cannot follow an atomic slot migration" in replicated.target.task["last_error"]


SHARD_ID = messages.extension(messages.SHARD_ID, b"1" * 40)
SECRET = messages.extension(messages.INTERNAL_SECRET, b"2" * 40)


@pytest.mark.parametrize(
    ("is_pyredis", "extensions", "is_refused"),
    [
        pytest.param(False, (SHARD_ID,), True, id="Redis 7.4 or Valkey"),
        pytest.param(False, (SHARD_ID, SECRET), False, id="Redis 8"),
        pytest.param(False, (), False, id="just joined"),
        pytest.param(True, (SHARD_ID,), False, id="pyredis"),
    ],
)
def test_a_replica_shows_by_its_heartbeats_whether_it_knows_trimslots(
    is_pyredis: bool, extensions: tuple[messages.PingExtension, ...], is_refused: bool
) -> None:
    node = Node("primary_b")
    node.replica_b.ping()
    replica = node.server.service.cluster.nodes[node.replica_b.id]
    replica.supports_extensions, replica.ping_extensions = True, extensions
    replica.is_pyredis = is_pyredis
    assert (b"cannot follow" in node("CLUSTER", "MIGRATION", "IMPORT", 0, 0)) == is_refused


# The internal secret


def test_the_secret_replaces_the_password_but_allows_only_syncslots() -> None:
    shards = Shards()
    names = shards.fill()
    shards.source("CONFIG", "SET", "requirepass", "word")
    shards.move()
    assert_moved(shards, names)
    node, secret = shards.source.connect(), shards.source.node.internal_secret()
    assert node("AUTH", "internal connection", secret[:-1]).startswith(b"WRONGPASS")
    assert node("AUTH", "internal connection", secret) == b"OK"
    shards.source("CONFIG", "SET", "requirepass", "")  # This recomputes all permissions.
    for words in (
        "CONFIG GET requirepass",
        "GET a",
        "RESET",
        "MULTI",
        "CLUSTER NODES",
        "PSYNC ? -1",
    ):
        assert node(*words.split()).startswith(b"NOPERM")
    assert node("CLUSTER", "SYNCSLOTS", "CONF", "NODE-ID", shards.target.id) == b"OK"
    for words in ("STREAM-EOF", "CONF ASM-TASK a:b:c:import:none:1-1", f"SYNC {'a' * 40} 100 100"):
        assert node("CLUSTER", "SYNCSLOTS", *words.split()).startswith(b"ERR")


def test_the_secret_comes_from_the_source_of_secrets_that_the_shell_gives() -> None:
    def secret(seed: int, random_bytes: Callable[[int], bytes]) -> bytes:
        config = Config()
        config.cluster_enabled = True
        engine = Engine(config, ManualClock(), Random(seed), command_table())
        engine.random_bytes = random_bytes
        return ClusterNode(engine, Shell()).internal_secret()

    assert secret(1, bytes) == secret(2, bytes) != secret(1, Random(3).randbytes)


def test_an_ordinary_client_cannot_use_syncslots(shards: Shards) -> None:
    client = shards.source.connect()
    assert b"only allowed for internal clients" in client("CLUSTER", "SYNCSLOTS", "SYNC", "a", 1, 1)
    assert client.closed


def test_the_transition_tables_cover_all_states() -> None:
    tables = (source.TRANSITIONS, target.TRANSITIONS)
    reachable = {state for table in tables for states in table.values() for state in states}
    assert reachable | {State.FAILED, State.CANCELED} == set(State)

"""Atomic slot migration in a simulated cluster: logins, limits, retries, and what clients see."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from pyredis.cluster.model.slots import slot_of
from pyredis.cluster.rules import internal
from pyredis.cluster.server.migration import wire
from pyredis.cluster.server.migration.component import FAILURES_MAX
from pyredis.data.keyspace.digest import data_digest
from pyredis.lab.cluster.kind import CLUSTERS
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from tests.cluster.test_lab import CLUSTER
from tests.cluster.test_service import add_known_node
from tests.cluster.test_trimming import serving
from tests.support import EngineClient

SLOT = slot_of(b"b")  # belongs to a1; the tag {c} belongs to b1
IMPORT = ("CLUSTER", "MIGRATION", "IMPORT", SLOT, SLOT)
Ask = Callable[..., Any]
Script = Callable[[Ask, Simulation], Iterator[int]]


def play(script: Script, text: str = "", end_s: int = 6) -> None:
    """Run a generator of test steps in a simulated cluster, starting at second 3.

    The generator yields the milliseconds to wait before its next step.
    """
    scenario = parse_scenario(f"{CLUSTER}{text}\nend {end_s}s")
    simulation = Simulation(scenario, 1, kind=CLUSTERS)
    done = []

    def ask(name: str, *words: object) -> Any:
        return simulation.nodes[name].ask_now(*map(str, words))

    def step(steps: Iterator[int]) -> None:
        if (wait_ms := next(steps, None)) is None:
            done.append(True)
        else:
            simulation.world.after(1000 * wait_ms, step, steps)

    simulation.world.at(3_000_000, step, script(ask, simulation))
    outcome = simulation.run()
    assert outcome.succeeded, outcome.violations[0]
    assert done, "the script has not reached its end"


def task(simulation: Simulation, name: str = "b1") -> Any:
    """The newest migration task of a node."""
    node: Any = simulation.nodes[name].parts
    return next(iter(node.service.migration.tasks))


def fill(ask: Ask, name: str, tag: str, count: int, size: int = 10) -> None:
    script = f"for i=1,{count} do redis.call('SET',KEYS[1]..i,('x'):rep({size}),'EX',999) end"
    ask(name, "EVAL", script, 1, f"{{{tag}}}")


@pytest.mark.parametrize("rules", ["+@all ~* &*", "-@all +ping +psync +replconf"])
def test_nodes_log_in_without_masterauth(rules: str) -> None:
    def script(ask: Ask, simulation: Simulation) -> Iterator[int]:
        ask("a1", "SET", "b", 1)
        ask("a1", "ACL", "SETUSER", "default", "resetpass", ">secret", *rules.split())
        ask("b1", *IMPORT)
        yield 500
        assert (task(simulation).state.value, task(simulation).retries) == ("completed", 0)
        assert ask("b1", "GET", "b") == b"1"

    play(script, end_s=4)


@pytest.mark.parametrize("words", [f"COPY {'1' * 40} {'a' * 40} 0-5", "ACK 1 1 1", "GIVEUP"])
def test_syncslots_is_closed_to_clients(words: str) -> None:
    node, clock = serving()
    add_known_node(node, "a")
    client, secret = EngineClient(node, clock), node.service.cluster.secret
    assert client("AUTH", internal.USER, secret[:-1]) == b"WRONGPASS invalid internal password"
    assert client("AUTH", internal.USER, secret) == b"OK"
    client("RESET")
    assert b"only allowed for internal clients" in client("CLUSTER", "SYNCSLOTS", *words.split())
    assert not list(node.service.migration.tasks)


def test_the_secret_permits_no_other_command() -> None:
    node, clock = serving()
    admin, client = EngineClient(node, clock), EngineClient(node, clock)
    login = ("AUTH", internal.USER, node.service.cluster.secret)
    admin("MULTI")
    admin(*login)
    assert admin("EXEC") == [b"ERR Command not allowed inside a transaction"]
    assert client(*login) == b"OK"
    admin("ACL", "SETUSER", "default", ">password")  # refreshes all sessions
    for command in ("GET b", "ACL SETUSER x on", "CONFIG GET masterauth", "EVAL return 0", "SYNC"):
        assert client(*command.split()).startswith(b"NOPERM"), command


@pytest.mark.parametrize(
    "words",
    [
        f"ACK 1 {1 << 64} 1",
        f"ACK 1 {(1 << 63) - 1} 1",
        "ACK -1 1 1",
        "ACK 1 1",
        f"COPY {'1' * 40} {'a' * 40} 0-16384",
        f"COPY {'1' * 400} {'a' * 40} 0",
        "CONF ASM-TASK a:b:c:import:none:0-5",
    ],
)
def test_arguments_of_other_nodes_are_bounded(words: str) -> None:
    node, clock = serving()
    add_known_node(node, "a")
    client = EngineClient(node, clock)
    client("AUTH", internal.USER, node.service.cluster.secret)
    assert client("CLUSTER", "SYNCSLOTS", *words.split()) == b"ERR syntax error"


@pytest.mark.parametrize("frame", [b"$-5\r\n", b"$99999999999\r\n", b"$x\r\n", b"+" * 2000])
def test_frames_are_bounded(frame: bytes) -> None:
    with pytest.raises(ValueError, match=r"."):
        list(wire.Frames().receive(frame))


def test_the_secret_goes_to_pyredis_nodes_only() -> None:
    node, clock = serving()
    cluster, other = node.service.cluster, add_known_node(node, "a")
    other.is_pyredis = False
    assert internal.extensions_for(cluster, other) == ()
    cluster.assign(1, other)
    assert b"not a pyredis node" in EngineClient(node, clock)(
        "CLUSTER", "MIGRATION", "IMPORT", 0, 0
    )


def test_an_import_that_cannot_succeed_is_canceled() -> None:
    def script(ask: Ask, simulation: Simulation) -> Iterator[int]:
        ask("a1", "CLUSTER", "SETSLOT", SLOT, "MIGRATING", ask("c1", "CLUSTER", "MYID").decode())
        ask("b1", *IMPORT)
        yield 11_500
        ask("a1", "CLUSTER", "SETSLOT", SLOT, "STABLE")
        found = task(simulation)
        assert (found.state.value, found.retries) == ("canceled", FAILURES_MAX - 1)
        assert "in the migrating or importing state" in found.last_error

    play(script, end_s=15)


def test_values_larger_than_the_output_limit_move() -> None:
    def script(ask: Ask, simulation: Simulation) -> Iterator[int]:
        ask("a1", "SETRANGE", "b", 3 << 20, "x")
        for number in range(3):
            ask("a1", "RPUSH", "{b}list", str(number) * 600_000)
            yield 100
        for name in ("a1", "b1"):
            ask(name, "CONFIG", "SET", "client-output-buffer-limit", "replica 1mb 0 0")
        before = data_digest(simulation.nodes["a1"].engine.ks.dbs)
        ask("b1", *IMPORT)
        yield 8000  # the list overflows the link to b2, which then needs a full sync
        assert (task(simulation).state.value, task(simulation).retries) == ("completed", 0)
        assert task(simulation, "a1").write_pause_ms < 100
        for name in ("b1", "b2"):
            assert data_digest(simulation.nodes[name].engine.ks.dbs) == before

    play(script, end_s=12)


def test_effects_are_forwarded_although_their_command_is_disabled() -> None:
    def script(ask: Ask, simulation: Simulation) -> Iterator[int]:
        ask("a1", "SADD", "b", *range(100))
        ask("b1", *IMPORT)
        left = 100
        for _ in range(90):
            # SPOP is propagated as SREM. It fails during and after the handoff.
            left -= ask("a1", "SPOP", "b").isdigit()
            yield 1
        yield 200
        assert ask("b1", "SCARD", "b") == left < 100

    play(script, 'config *: rename-command SREM ""\nnetwork delay 3ms..4ms', end_s=4)


def test_a_replica_that_has_never_synced_is_not_waited_for() -> None:
    def script(ask: Ask, simulation: Simulation) -> Iterator[int]:
        assert b"master_link_status:down" in ask("b2", "INFO", "replication")
        ask("b1", *IMPORT)
        yield 500
        assert task(simulation).state.value == "completed"

    play(script, "config b2: masterauth wrong", end_s=4)


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("policy", "count", "state"),
    [
        ("allkeys-lru", 400, "canceled"),
        ("volatile-lru", 150, "canceled"),
        ("noeviction", 150, "canceled"),
        ("allkeys-lru", 150, "completed"),
    ],
)
def test_an_import_evicts_nothing_until_it_completes(policy: str, count: int, state: str) -> None:
    def script(ask: Ask, simulation: Simulation) -> Iterator[int]:
        fill(ask, "a1", "b", count, 10_000)
        for number in range(200):
            ask("b1", "SET", f"{{c}}{number}", "x" * 10_000, "EX", 999)
        yield 200
        target: Any = simulation.nodes["b1"].parts
        limit = target.memory.used_bytes() + 400_000
        ask("b1", "CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", policy)
        yield 200
        ask("b1", *IMPORT)
        yield 1000
        assert task(simulation).state.value == state
        if state == "canceled":
            assert (ask("b1", "DBSIZE"), ask("a1", "DBSIZE")) == (200, count)
        else:
            assert 200 <= ask("b1", "DBSIZE") < 300

    play(script, "config *: repl-backlog-size 64kb", end_s=5)


def test_clients_see_each_key_in_one_shard_and_no_events(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.cluster.server.migration.trimming.PAGES_MAX", 1)
    events: list[bytes] = []
    shards = (("a1", "a2"), ("b1", "b2"))

    def script(ask: Ask, simulation: Simulation) -> Iterator[int]:
        fill(ask, "a1", "b", 300)
        yield 100
        listeners = []
        for name in (*shards[0], *shards[1]):
            ask(name, "CONFIG", "SET", "notify-keyspace-events", "EAn")
            listeners.append(simulation.nodes[name].engine)
        pubsub = type(listeners[0].pubsub)
        monkeypatch.setattr(pubsub, "publish", lambda _, channel, key: events.append(channel + key))
        ask("b1", *IMPORT)
        has_hidden = set()
        for _ in range(150):
            yield 1
            for name in (*shards[0], *shards[1]):
                count = ask(name, "DBSIZE")
                assert count in (0, 300), name
                assert len(ask(name, "KEYS", "*")) == count
                if len(simulation.nodes[name].engine.ks.dbs[0].data) > count:
                    has_hidden.add(name)
        assert has_hidden >= {"b1", "b2"}
        assert [ask(name, "DBSIZE") for shard in shards for name in shard] == [0, 0, 300, 300]
        assert not events
        assert not any(engine.ks.dbs[0].hidden is not None for engine in listeners)

    play(script, "network delay 3ms..4ms", end_s=4)


def following() -> tuple[Any, EngineClient, EngineClient]:
    """Return a node without slots 0-9999, a client of it, and a client that poses as its
    primary.
    """
    node, clock = serving()
    node.service.cluster.assign((1 << 10000) - 1, add_known_node(node, "a"))
    client, primary = EngineClient(node, clock), EngineClient(node, clock)
    session = primary.session
    session.from_primary = session.trusted = True
    session.user = None
    node.engine.refresh(session)
    return node, client, primary


def test_the_migration_commands_of_a_redis_8_primary_are_applied() -> None:
    node, client, primary = following()
    report = ("CLUSTER", "SYNCSLOTS", "CONF", "ASM-TASK")
    primary.send(*report, f"1:2:3:import:none:{SLOT}-{SLOT}")
    primary.send("CLUSTER", "SYNCSLOTS", "CONF", "SLOT-INFO", f"{SLOT}:2:0")
    assert primary("CLUSTER", "SETSLOT", 1, "MIGRATING", "f" * 40) == b"OK", "as Valkey sends it"
    primary("MSET", "b", 1, "a", 1)
    assert client("KEYS", "*") == [b"a"]
    primary.send(*report, f"1:2:3:import:completed:{SLOT}-{SLOT}")
    assert client("DBSIZE") == 2
    assert primary("TRIMSLOTS", "RANGES", 2, 0, 5, SLOT, SLOT) == b"OK"
    assert list(node.engine.ks.dbs[0].data) == [b"a"]


def test_trimslots_of_a_client_spares_served_slots() -> None:
    node, client, primary = following()
    primary("MSET", "b", 1, "a", 1)
    refusal = client("TRIMSLOTS", "RANGES", 1, 0, 16383)
    assert refusal == b"ERR the slot 10000 is served by this node"
    assert client("TRIMSLOTS", "RANGES", 2, 0, 1) == b"ERR invalid number of ranges"
    assert client("TRIMSLOTS", "RANGES", 1, 0, 9999) == b"OK"
    client.tick()
    assert list(node.engine.ks.dbs[0].data) == [b"a"]


@pytest.mark.parametrize("is_added_again", [True, False])
def test_blocked_clients_see_only_the_result_of_a_transaction(is_added_again: bool) -> None:
    """``redis-cli --cluster fix`` sends DELSLOTS and ADDSLOTS in one transaction."""
    node, clock = serving()
    waiter, admin = EngineClient(node, clock), EngineClient(node, clock)
    waiter.send("BLPOP", "b", 0)
    admin("MULTI")
    admin("CLUSTER", "DELSLOTS", 0)
    if is_added_again:
        admin("CLUSTER", "ADDSLOTS", 0)
    admin("EXEC")
    assert bool(node.engine.waiters.for_key) is is_added_again


def test_scripts_and_evictions_on_the_source_reach_the_target() -> None:
    def script(ask: Ask, simulation: Simulation) -> Iterator[int]:
        fill(ask, "a1", "b", 200, 10_000)
        ask("b1", *IMPORT)
        while task(simulation).state.value != "streaming-buffer":
            yield 1
        ask("a1", "EVAL", "redis.call('RENAME', '{b}1', '{b}kept') redis.call('INCR', 'b')", 0)
        ask("a1", "CONFIG", "SET", "maxmemory-policy", "volatile-random", "maxmemory", 1)
        yield 1
        ask("a1", "CONFIG", "SET", "maxmemory", 0)
        left = sorted(ask("a1", "KEYS", "*"))
        assert b"b" in left
        assert len(left) < 200
        assert task(simulation).state.value != "completed"
        yield 1500
        assert (task(simulation).state.value, task(simulation).retries) == ("completed", 0)
        assert sorted(ask("b1", "KEYS", "*")) == left

    play(script, "at 2900ms delay b1 -> a1 50ms")

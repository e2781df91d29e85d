"""Simulated clients: their workload, their numbered writes, and reconnection."""

from random import Random

import pytest

from pyredis.lab.clients.lock import LockUser, count_overlaps
from pyredis.lab.clients.workload import FAMILIES, Picker, Workload
from pyredis.lab.history.operations import ClientHistory
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.world.world import World
from tests.support import ReplyError, new_client

HARMLESS = (
    *(b"WRONGTYPE", b"NOGROUP", b"BUSYGROUP", b"ERR no such key", b"ERR The ID specified"),
    *(b"ERR The XGROUP subcommand requires", b"ERR source and destination objects are the same"),
    *(b"ERR new objects must", b"ERR could not perform this operation on a key", b"Not found"),
    *(b"CMS: key", b"TopK: key", b"ERR T-Digest: key"),  # it exists already, or not yet
    *(b"ERR TSDB: key already", b"ERR TSDB: the key does not", b"ERR TSDB: the destination key"),
    *(b"ERR TSDB: Timestamp is older", b"ERR TSDB: cannot increment/decrement NaN"),
    b"ERR TSDB: Can't delete an event which is older than retention",  # of a series with a rule
    b"ERR TSDB: Error at upsert",  # NaN and a number at one timestamp
)


@pytest.mark.parametrize("family", FAMILIES)
def test_the_server_accepts_every_operation(family: str) -> None:
    client = new_client()
    pick = Picker(Random(1))
    errors: dict[bytes, int] = {}
    for _ in range(300):
        for request in FAMILIES[family](pick):
            client.send(*request)
            for reply in client.replies():
                if isinstance(reply, ReplyError) and not reply.startswith(HARMLESS):
                    errors[bytes(reply)] = errors.get(bytes(reply), 0) + 1
        client.clock.advance(20)
    assert not errors


def test_the_seed_determines_the_workload() -> None:
    first, second = (Workload(Random(5)) for _ in range(2))
    assert [first.next() for _ in range(100)] == [second.next() for _ in range(100)]


def simulate(text: str) -> Simulation:
    simulation = Simulation(parse_scenario(text), 1)
    outcome = simulation.run()
    assert outcome.succeeded, outcome.violations
    return simulation


def test_with_a_mix_every_other_operation_is_a_numbered_write() -> None:
    client = simulate("nodes a\nload w to a rate 10 from 1s until 5s mix usual\nend 6s").clients[
        "w"
    ]
    assert 36 <= client.operations <= 40
    assert client.ledger.attempted == client.operations // 2
    assert list(client.ledger.acknowledged) == list(range(client.ledger.attempted))
    mark = client.ledger.acknowledged[0]
    assert mark.node == "a"
    assert 1_000_000 < mark.time_us < 1_500_000


def test_a_client_finds_the_new_primary_after_a_role_change() -> None:
    simulation = simulate(
        "nodes a b c\nconfig {b,c}: replicaof {a}\nconfig *: repl-diskless-sync-delay 0\n"
        "load w to primary of {b,c,a} rate 10 until 12s\n"
        "at 5s b: REPLICAOF NO ONE\nat 5s a: REPLICAOF b\nat 5s c: REPLICAOF b\nend 14s"
    )
    client = simulation.clients["w"]
    nodes = [mark.node for mark in client.ledger.acknowledged.values()]
    assert nodes[0] == "a"
    assert nodes[-1] == "b"
    assert client.connection.errors.get("READONLY") == 1


def test_a_client_reconnects_after_a_timeout() -> None:
    simulation = simulate(
        "nodes a\nload w to a rate 10 until 12s mix none\n"
        "at 3s pause a\nat 6s resume a\nat 8s kill a\nat 9s start a\nend 14s"
    )
    client = simulation.clients["w"]
    times = [mark.time_us for mark in client.ledger.acknowledged.values()]
    assert max(times) > 11_000_000
    assert not [time for time in times if 3_100_000 < time < 5_900_000]
    assert len(client.ledger.acknowledged) < client.ledger.attempted


def test_busy_option_limits_the_operations() -> None:
    simulation = simulate(
        "nodes a b\nconfig b: replicaof {a}\nconfig *: repl-diskless-sync-delay 0\n"
        "load w to a rate 20 from 1s until 9s mix none wait 1 100ms busy 1s of 4s\nend 10s"
    )
    client = simulation.clients["w"]
    assert 30 <= client.operations <= 40
    assert len(client.ledger.acknowledged) == client.ledger.attempted


def test_a_lock_is_held_from_the_reply_until_a_millisecond_before_its_ttl() -> None:
    world, history = World(1), ClientHistory()
    first = LockUser("lock", "a", 3000, world, history)
    second = LockUser("lock", "b", 999, world, history)
    world.run(100)
    first.invoke(100)
    assert first.request() == [b"SET", b"lock", b"a", b"NX", b"PX", b"3"]
    assert second.request()[-1] == b"1"
    for now_us in (2100, 2099):
        first.on_reply(now_us, "n1", b"OK")
    assert first.held == [(2099, 2100)]
    second.held = [(0, 2099), (2100, 3000), (2000, 2100)]
    assert count_overlaps([first, second]) == 1

"""The names and addresses of a simulated host, and resolvers that are slow or fail."""

import pytest

from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.render import render
from tests.support.scenarios import parse_demanding

PAIR = "nodes a b\nconfig *: repl-diskless-sync-delay 0\n"
LINK = "b INFO replication master_link_status"


def run(text: str) -> None:
    """Run a scenario that must pass, and check that it is unchanged by printing and parsing."""
    scenario = parse_demanding(render(parse_demanding(PAIR + text)))
    outcome = Simulation(scenario, 1).run()
    assert outcome.succeeded, outcome.violations[0]


@pytest.mark.parametrize(
    ("spelling", "seen_as"),
    [
        ("A", "10.0.0.2"),
        ("{a.host}.lab", "10.0.0.2"),
        ("{a.host}.svc.lab", "10.0.0.2"),
        ("{a.ip}", "10.0.0.2"),
        ("{a.ip6}", "fd00::a00:2"),
        ("{a.ip6-long}", "fd00::a00:2"),
    ],
)
def test_every_name_and_address_reaches_the_host(spelling: str, seen_as: str) -> None:
    run(
        f"config b: replicaof {spelling} 6379\n"
        f"expect a INFO replication slave0 contains ip={seen_as},\nend 2s"
    )


def test_a_slow_resolver_delays_the_connection() -> None:
    run(
        "at 1s slow-resolver b 3s\nat 1s b: REPLICAOF a\n"
        f"expect at 3900ms {LINK} == down\neventually from 4s within 2s {LINK} == up\nend 6s"
    )


def test_a_lookup_that_outlasts_repl_timeout_serves_the_next_attempt() -> None:
    run(
        "config b: repl-timeout 2\nconfig a: repl-ping-replica-period 1\n"
        "at 1s slow-resolver b 5s\nat 1s b: REPLICAOF a\n"
        f"eventually from 6s within 5s {LINK} == up\nend 11s"
    )


def test_a_broken_resolver_prevents_a_new_connection() -> None:
    run(
        "at 1s break-resolver b\nat 1s b: REPLICAOF a\nat 4s repair-resolver b\n"
        f"expect at 3900ms {LINK} == down\neventually from 4s within 2s {LINK} == up\nend 6s"
    )


def test_a_replica_does_not_connect_to_an_address_that_no_lookup_confirms() -> None:
    run(
        "config b: replicaof {a}\nat 1s break-resolver b\nat 2s cut b\nat 5s repair-resolver b\n"
        f"expect at 4s {LINK} == down\nexpect at 8s {LINK} == up\nend 8s"
    )

"""The random scenarios give each client the chance to be served, which a check demands."""

from pyredis.lab.simulator import Runner
from tests.lab.campaigns.replication import random_scenario


def test_a_slow_client_is_served_before_faults_that_last_until_it_stops() -> None:
    """Here w0 acts five times a second, and from 1.53 s each fsync outlasts its timeout."""
    seed = 992_045
    assert Runner().run(random_scenario(seed), seed).violations == []

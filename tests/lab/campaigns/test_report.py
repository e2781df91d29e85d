"""The statistics that are reported after many random simulation runs."""

from pyredis.lab.checks.losses import LostWrites
from pyredis.lab.checks.outcome import Outcome
from pyredis.lab.scenario.model import Scenario
from tests.lab.campaigns.report import MIN_SEEDS, CampaignReport


def report_of(seeds: int, applied: int) -> CampaignReport:
    """Return statistics of runs in which a check named "rare" applied in ``applied`` runs.

    The run with seed 0 has lost writes.
    """
    report = CampaignReport()
    for seed in range(seeds):
        outcome = Outcome(seed, Scenario(""))
        outcome.checks_made = {"common": 1, "rare": 1000 * (seed < applied)}
        if not seed:
            outcome.lost = [LostWrites("w", "", "ordered", "", (1, 2, 3), ("a",), 0, 0, None)] * 2
        report.add(outcome)
    return report


def test_shares_count_seeds() -> None:
    report = report_of(MIN_SEEDS, 5)
    assert ("rare", 0.05, 5000) in report.checks()
    assert ("ordered", 0.01, 6) in report.causes()
    assert ("priority", 0.0, 0) in report.causes()


def test_a_check_that_hardly_applies_fails_a_campaign_that_is_large_enough() -> None:
    assert report_of(MIN_SEEDS, 5).succeeded
    assert report_of(MIN_SEEDS - 1, 0).succeeded
    report = report_of(MIN_SEEDS, 4)
    assert not report.succeeded
    assert list(report.summary())[-2].endswith("of the seeds: rare")

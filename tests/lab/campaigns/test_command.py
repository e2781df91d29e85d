"""``python -m tests.soak campaign``: its output and exit status."""

import pytest

from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from tests.lab.campaigns import GENERATORS, run_campaign
from tests.lab.campaigns.report import MIN_SEEDS
from tests.soak.campaign import main


@pytest.mark.slow
def test_campaigns(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--seeds", "1..4"]) == 0
    assert capsys.readouterr().out.endswith("\n4 seeds, 0 failed\n")
    assert main(["--seeds", "7..7", "--show"]) == 0
    assert "title campaign 7\nnodes" in capsys.readouterr().out
    # Regression seeds: a replica acknowledges a write and loses power before the primary notices;
    # a server is killed while everysec delays its AOF writes behind a slow fsync.
    assert all(
        outcome.succeeded
        for seed in (11824, 53657, 56351)
        for outcome in run_campaign(Runner(), [seed])
    )
    first = [outcome.trace_hash for outcome in run_campaign(Runner(), range(21, 24))]
    assert first == [outcome.trace_hash for outcome in run_campaign(Runner(), range(21, 24))]


def test_a_campaign_fails_if_a_check_hardly_applies(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    idle = parse_scenario("nodes a\nend 100ms")
    monkeypatch.setitem(GENERATORS, "replication", lambda seed: idle)
    assert main(["--seeds", f"1..{MIN_SEEDS}"]) == 1
    printed = capsys.readouterr()
    *tables, verdict, total = printed.out.splitlines()
    assert ["down", "100.0%", str(MIN_SEEDS)] in [line.split() for line in tables]
    assert verdict.startswith("FAILED: these checks applied in less than 5% of the seeds: equal")
    assert total == f"{MIN_SEEDS} seeds, 0 failed"
    assert printed.err.endswith(" ms per seed\n")


def test_plain_replication_has_no_safeguards_to_disable(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--without-each"]) == 2
    assert "--without-each requires --sentinels, --cluster or --raft" in capsys.readouterr().err

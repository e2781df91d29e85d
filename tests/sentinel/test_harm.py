"""The search for harm finds an extension that loses keys, and accepts one that is only faster."""

from collections.abc import Iterator
from itertools import chain, cycle

import pytest

from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.model import Scenario
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner
from pyredis.lab.story.recorder import record
from pyredis.sentinel.extensions.best_copy import BestCopy
from pyredis.sentinel.model.attachment import Delay
from pyredis.sentinel.model.events import ElectionLost, SdownReason
from pyredis.sentinel.model.failover import Selection
from tests.soak import harm
from tests.soak.harm import HarmVerdict, Result, Write
from tests.support.scenarios import with_extensions

pytestmark = pytest.mark.slow


def pair(faults: str) -> Scenario:
    """Return a primary with an AOF, a replica without files, one Sentinel, and these faults."""
    return parse_scenario(f"""
        nodes a b
        config a: appendonly yes
        config b: replicaof {{a}}
        set repl-diskless-sync-delay 0
        sentinels s
        monitor m a quorum 1 down-after 1s
        load w to m rate 10 from 1s until 9s wait 1 100ms
        {faults}
        end 25s
    """)


BOTH_CRASH = "at 3s kill {a,b}\nat 3s erase b\nat 3s start b\n"


def test_an_ordinary_failover_is_harmless() -> None:
    assert harm.judge(pair("at 3s kill a"), seed=1) == (HarmVerdict.HARMLESS, "")


def test_a_split_vote_may_delay_a_promotion_beyond_the_failover_time() -> None:
    seed = 247461516  # The limit falls between the second election and its promotion.
    with Runner().simulation(harm.draw("sentinels", seed), seed) as simulation:
        outcome = simulation.run()
        decisions = [event for each in "stu" for _, event in simulation.servers[each].decisions]
    assert sum(isinstance(event, ElectionLost) for event in decisions) == 3
    assert outcome.succeeded, outcome.violations[0]


def test_an_extension_that_keeps_a_group_down_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(BestCopy, "delay", lambda self, now_ms: Delay(now_ms + 1000, "a veto"))
    verdict, text = harm.judge(pair(BOTH_CRASH), seed=1)
    assert verdict is HarmVerdict.HARMED
    assert text.endswith("1 clients stay unserved")


def test_an_extension_that_loses_confirmed_writes_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """The planted fault promotes the empty replica, which Redis excludes for its priority."""

    def admit_all(extension: BestCopy, now_ms: int, selection: Selection) -> None:
        selection.eligible = list(extension.group.replicas.values())

    monkeypatch.setattr(BestCopy, "revise", admit_all)
    monkeypatch.setattr(Simulation, "report", lambda self, violation: None)
    settings = "config b: replica-priority 0\nset ha-data-wait 0\n"
    verdict, text = harm.judge(pair(f"{settings}{BOTH_CRASH}at 6s start a"), seed=1)
    assert verdict is HarmVerdict.HARMED
    assert text.startswith("19 confirmed writes are lost")


def test_a_failover_that_redis_would_make_a_moment_later_is_explained(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The primary returns after a hasty extension has replaced it, but before Redis does so."""
    faults = """
        at 3300ms pause a
        at 3300ms kill b
        at 3300ms erase b
        at 3300ms start b
        at 5s resume a
    """

    def suspect_early(self: BestCopy) -> Iterator[tuple[int, SdownReason]]:
        if (since_ms := self.group.primary.link.ping_pending_since_ms) is not None:
            yield since_ms + 300, SdownReason.NO_VALID_REPLY

    monkeypatch.setattr(BestCopy, "primary_down_at", suspect_early)
    scenario = pair(f"set ha-data-wait 0\n{faults}")
    verdict, text = harm.judge(scenario, seed=1)
    assert verdict is HarmVerdict.EXPLAINED, text


def test_an_extension_that_lets_another_node_take_a_slot_is_found(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """With the extensions, b1 claims the slot without its keys, while a2 still confirms writes."""

    def with_theft(scenario: Scenario, extensions: str) -> Scenario:
        return with_extensions(with_claim if extensions == "all" else scenario, extensions)

    text = """
        cluster {a1,a2} {b1} {c1}
        set cluster-node-timeout 5000
        load w to slot 0 rate 10 from 2s until 6s mix none wait 1 100ms
        at 3s partition {a1,a2} from {b1,c1}
        at 4s heal
        end 8s
    """
    theft = "at 3100ms b1: CLUSTER BUMPEPOCH\nat 3100ms b1: CLUSTER DELSLOTS 0\n"
    with_claim = parse_scenario(f"{text}{theft}at 3100ms b1: CLUSTER ADDSLOTS 0")
    monkeypatch.setattr(harm, "with_extensions", with_theft)
    monkeypatch.setattr(Simulation, "report", lambda self, violation: None)
    assert harm.judge(parse_scenario(text), seed=1)[0] is HarmVerdict.HARMED


@pytest.mark.parametrize(
    ("shifted", "verdict"),
    [("xy", HarmVerdict.EXPLAINED), ("x", HarmVerdict.HARMED), ("y", HarmVerdict.HARMED)],
)
def test_the_harm_of_each_client_needs_an_explanation_of_its_own(
    monkeypatch: pytest.MonkeyPatch, shifted: str, verdict: HarmVerdict
) -> None:
    # The first run has the extensions, and the second has none. Each shifted run harms one client.
    unserved = chain([{"x", "y"}, set()], ({client} for client in cycle(shifted)))
    monkeypatch.setattr(harm, "run", lambda *_: Result(set(), set(), set(), next(unserved), ""))
    assert harm.judge(pair("at 3s kill a"), seed=1)[0] is verdict


@pytest.mark.parametrize(("tick", "moved"), [(19, 19), (20, 25)])
def test_a_shift_moves_only_the_writes_after_its_first_step(tick: int, moved: int) -> None:
    assert harm._shifted_write(pair(""), Write("w", tick), 3_000_000, 500_000) == Write("w", moved)


@pytest.mark.parametrize(
    ("ticks", "is_lost"),
    [("KLK", True), ("L-L", True), ("LKL", False), ("L-K", False), ("K-L", False), ("L--L", False)],
)
def test_a_tick_without_a_reply_is_lost_only_between_two_lost_ones(
    ticks: str, is_lost: bool
) -> None:
    kept, lost = (
        {Write("w", tick) for tick, each in enumerate(ticks) if each == fate} for fate in "KL"
    )
    result = Result(kept, lost, kept | lost, unserved=set(), violation="")
    assert result.loses(Write("w", 1)) is is_lost


@pytest.mark.ci
@pytest.mark.parametrize(
    "slowness", ["throttle {b,c} -> {s1,s3} 20kb", "delay {b,c} -> {s1,s3} 300ms"]
)
@pytest.mark.parametrize("extensions", ["none", "all"])
def test_slow_links_make_no_healthy_server_seem_down(slowness: str, extensions: str) -> None:
    """Polls must not fill a link, and a late INFO from before a promotion must not count."""
    scenario = f"""
        nodes a b c
        config {{b,c}}: replicaof {{a}}
        set repl-diskless-sync-delay 0
        sentinels s1 s2 s3
        monitor mymaster a quorum 2 down-after 1s failover-timeout 5s
        set ha-extensions {extensions}
        at 10s {slowness}
        at 12s kill a   # Redis' rules need an INFO of the last 5 s, and await no slow one.
        end 17s
    """
    for seed in (1, 2, 3):
        events = [event["text"] for event in record(parse_scenario(scenario), seed).story["events"]]
        assert sum("confirmed the promotion" in text for text in events) == 1
        assert all("marked a " in text for text in events if "as down (SDOWN)" in text)

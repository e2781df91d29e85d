"""The searches pass on the real code, and each finds what a missing safeguard allows."""

from random import Random

import pytest

from pyredis.lab.raft.safeguards import SAFEGUARDS
from pyredis.raft.extensions.recovery import Phase, Recovery
from pyredis.raft.log import Log
from pyredis.raft.messages import RecoverReply
from pyredis.raft.rules import Raft
from tests.raft import exhaustive
from tests.raft.simulation.runs import Theme, removing, simulate

# For each safeguard: the check that fails, and the first seed of a search at which it does. The
# searches know nothing of the safeguards. If a change moves a seed, run them with --without.
IN_THE_RULES = {
    "one-vote": ("election-safety", 9),
    "saved-vote": ("election-safety", 35),
    "election-restriction": ("leader-completeness", 1),
    "own-term": ("leader-completeness", 3116),
    "keep-matching": ("leader-completeness", 0),
    "commit-known": ("state-machine-safety", 226),
    "current-reply": ("election-safety", 599),
}
IN_THE_SERVER = {
    "sync": ("leader-completeness", 1),
    "checksum": ("defect", 79),
    "full-disk": ("leader-completeness", 397),
    "snapshot-order": ("defect", 91),
    "committed-snapshot": ("log-matching", 4),
    "opening-entry": ("messages", 112),
    "held-output": ("linearizable", 4),
    "read-index": ("linearizable", 88),
    "unknown-outcome": ("linearizable", 16),
    "rebuild": ("same-data", 4),
    "recovery": ("election-safety", 10),
    "pre-vote": ("needless-election", 4),
    "check-quorum": ("lonely-leader", 4),
    "backpressure": ("unbounded-queue", 67),
    "long-request": ("liveness", 20),
    "long-batch": ("liveness", 5),
    "hang-limit": ("liveness", 17),
    "own-stall": ("liveness", 14),
    "log-tail": ("catch-up", 5),
    "snapshot-threshold": ("snapshot-rate", 11),
    "missed-messages": ("messages", 4),
    "ready-successor": ("unready-successor", 494),
    "last-address": ("liveness", 5),
    "rollback": ("false-match", 27),
    "fork-stop": ("commit-kept", 57),
    "snapshot-repair": ("convergence", 75),
}
# The random runs do not judge which branch of a fork survives. A scenario does, in test_lab.py.
IN_SCENARIOS = ["fork-vote"]
SEEDS_TRIED = 200
TIMEOUT_MS = 100


def test_every_safeguard_has_a_search() -> None:
    assert {each.name for each in SAFEGUARDS} == {*IN_THE_RULES, *IN_THE_SERVER, *IN_SCENARIOS}


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", range(1, 41))
def test_random_faults(seed: int) -> None:
    result = simulate(seed)
    assert not result.problems, "\n".join([*result.problems, *result.story])
    assert result.acknowledged > 10


def test_a_recovery_that_was_interrupted_in_a_later_term_ends() -> None:
    raft = Raft("a", ["b", "c"], TIMEOUT_MS, Random(0), current_term=7, voted_for="a", log=Log())
    recovery = Recovery(raft, is_recovered=False)
    recovery.on_reply(
        "b", RecoverReply(6, is_recovered=True, is_leader=False, last_log_index=3, last_log_term=6)
    )
    recovery.on_reply(
        "c", RecoverReply(6, is_recovered=True, is_leader=True, last_log_index=3, last_log_term=6)
    )
    assert recovery.phase is Phase.CATCHING_UP


@pytest.mark.slow
@pytest.mark.parametrize("name", IN_THE_SERVER)
def test_random_faults_need_the_safeguard(name: str) -> None:
    check, first_seed = IN_THE_SERVER[name]
    with removing([name]):
        results = map(simulate, range(first_seed, first_seed + SEEDS_TRIED, len(Theme)))
        assert any(problem.startswith(check) for each in results for problem in each.problems)


@pytest.mark.parametrize(
    ("terms", "commands"), [(1, 1), (2, 0), pytest.param(2, 1, marks=pytest.mark.slow)]
)
def test_all_runs_of_the_rules(terms: int, commands: int) -> None:
    assert exhaustive.Search(terms, commands).run() == []


@pytest.mark.parametrize(
    ("name", "terms", "commands"),
    [("one-vote", 1, 0), ("saved-vote", 1, 0), ("keep-matching", 1, 2)],
)
def test_all_runs_need_the_safeguard(name: str, terms: int, commands: int) -> None:
    with removing([name]):
        assert exhaustive.Search(terms, commands).run()


@pytest.mark.parametrize("count", [100, pytest.param(3000, marks=pytest.mark.slow)])
def test_random_runs_of_the_rules(count: int) -> None:
    assert exhaustive.walks(range(count)) == []


@pytest.mark.parametrize("name", IN_THE_RULES)
def test_random_runs_of_the_rules_need_the_safeguard(name: str) -> None:
    check, seed = IN_THE_RULES[name]
    assert exhaustive.walk(seed) == []
    with removing([name]):
        assert exhaustive.walk(seed)[0] == check

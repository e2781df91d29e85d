"""A template for short simulated Sentinel scenarios, for tests that differ in only a few steps."""

from pyredis.lab.sentinel.kind import SENTINELS
from pyredis.lab.simulator import Runner
from tests.support.scenarios import parse_demanding

_COMMON = """
config *: repl-diskless-sync-delay 0
config *: save ""
config sentinels: ha-extensions {extensions}
monitor m a quorum {quorum} down-after {down_after}
"""


def play(
    steps: str,
    nodes: str = "a b c",
    replicas: str = "{b,c}",
    sentinels: str = "s t u",
    down_after: str = "500ms",
    extensions: str = "none",
) -> None:
    """Run the steps on group ``m``, whose primary is ``a``, and fail at the first violation.

    ``failover-timeout`` keeps its default of three minutes, so any wait for it fails the scenario.
    """
    head = f"nodes {nodes}\nsentinels {sentinels}\nconfig {replicas}: replicaof {{a}}"
    common = _COMMON.format(
        quorum=len(sentinels.split()) // 2 + 1, down_after=down_after, extensions=extensions
    )
    scenario = parse_demanding(head + common + steps)
    for outcome in Runner(SENTINELS).run_seeds(scenario, (1, 2)):
        assert outcome.succeeded, f"seed {outcome.seed}: {outcome.violations[0]}"

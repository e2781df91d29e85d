"""Each safeguard is necessary: a scenario passes with it, and fails a check without it."""

from __future__ import annotations

import pytest

from pyredis.lab.cluster.kind import CLUSTERS
from tests.support.safeguards import assert_complete, assert_needed

pytestmark = pytest.mark.timeout(600)  # some cases try many seeds

SEEDS = range(1, 31)
TIMEOUT = "config *: cluster-node-timeout 1000\n"
SMALL = f"cluster 3 x 2\n{TIMEOUT}"
RIVALS = f"""\
cluster 3 x 3
{TIMEOUT}network delay 1ms..9ms
at 4s partition a2 from a3
at 4s kill a1
"""
CUT_OFF = f"""\
{SMALL}network delay 20ms..40ms
load z to slot 7 by {{a1}} rate 100 from 3s until 12s mix none
at 5s partition {{a1,z}} from {{a2,b1,b2,c1,c2}}
at 9s heal
"""
CASES = {
    "persist-vote": (  # b1 votes for one of the rivals, crashes, and is asked by the other
        "vote",
        f"""\
cluster 3 x 3
{TIMEOUT}at 3999ms partition {{a2,a3}} from {{a1,c1}}
at 3999ms partition a2 from a3
at 4s a2: CLUSTER FAILOVER FORCE
at 4s a3: CLUSTER FAILOVER FORCE
at 4030ms kill b1
at 4031ms start b1
end 5s
""",
    ),
    "persist-epoch": (
        "epoch",
        f"{SMALL}at 4s kill b1\nat 4100ms start b1\nend 5s\n",
    ),
    "one-vote": ("vote", f"{RIVALS}end 7s\n"),
    "majority": (
        "winner",
        f"{SMALL}at 1s a2: CLUSTER FAILOVER FORCE\nat 1s b2: CLUSTER FAILOVER FORCE\nend 2s\n",
    ),
    "quorum": (
        "false-alarm",
        f"{SMALL}at 8s partition a1 from b1\nend 12s\n",
    ),
    "minority-stops": ("minority", f"{CUT_OFF}end 12s\n"),
    "rejoin-delay": ("replaced", f"{CUT_OFF}end 12s\n"),
    "suspension": (  # a write received during the stall is acknowledged after the failover
        "expectation",
        """\
cluster 3 x 2
config *: cluster-node-timeout 500
load w to slot 0 rate 100 from 2s until 8s mix none
at 4s pause a1
at 4900ms resume a1
expect lost-writes == 0
end 8s
""",
    ),
    "best-offset": (
        "lost-write",
        f"""\
cluster 3 x 3
{TIMEOUT}load w to cluster rate 50 from 2s until 9s mix none
at 4s partition a1 -> a2
at 4800ms heal
at 4800ms power-off a1
end 8s
""",
    ),
    "validity": (
        "choice",
        f"""\
{SMALL}config *: cluster-replica-validity-factor 2
config *: repl-ping-replica-period 1
at 4s partition a1 from a2
at 10s kill a1
always from 11050ms until 14s a2 INFO replication role == slave
end 14s
""",
    ),
    "no-failover": (
        "choice",
        f"{SMALL}config a2: cluster-replica-no-failover yes\nat 4s kill a1\nend 7s\n",
    ),
    "collisions": (
        "expectation",
        """\
cluster
nodes a b
at 1s a: CLUSTER ADDSLOTSRANGE 0 9000
at 1s b: CLUSTER ADDSLOTSRANGE 9001 16383
at 1s a: CLUSTER MEET {b}
eventually from 1s within 3s a: CLUSTER INFO contains cluster_current_epoch:1
end 5s
""",
    ),
    "claim-order": (
        "one-owner",
        f"{SMALL}at 4s kill a1\nat 7s start a1\neventually from 7s within 5s agree\nend 13s\n",
    ),
    "updates": ("replaced", f"{CUT_OFF}at 9s partition a1 from a2\nend 12s\n"),
    "first-hand-claims": (  # a2 pairs a1's new epoch with a slot that has gone to b1
        "expectation",
        """\
cluster 3 x 2
config *: cluster-node-timeout 5000
load w to slot 0 rate 50 from 3s until 5s mix none
at 6s partition {b1,b2} -> {a2}
at 6050ms b1: CLUSTER MIGRATION IMPORT 0 0
at 6150ms partition a1 -> {b1}
at 6200ms a1: CLUSTER MIGRATION IMPORT 12000 12000
at 6400ms heal
expect lost-writes == 0
expect owner 0 == b1
end 9s
""",
    ),
    "no-shutdown-failover": (  # a restart of the whole shard, its primary first
        "expectation",
        f"""\
{SMALL}config a1: appendonly yes
config a2: save ""
load w to slot 0 rate 50 from 3s until 4s mix none
at 5s stop a1
at 5500ms stop a2
at 5600ms start a2
at 5600ms start a1
expect lost-writes == 0
end 13s
""",
    ),
    "pause": (
        "lost-write",
        f"{SMALL}load w to slot 0 rate 500 from 2s until 5s mix none\n"
        "at 4s a2: CLUSTER FAILOVER\nend 5s\n",
    ),
    "open-slots": (  # the source of a move dies in the middle of it
        "moved-write",
        f"""\
{SMALL}load w to slot 0 rate 20 from 2s until 9s mix none
at 4s reshard 0 to b1 steps 4
at 5s kill a1
at 7s repair
end 10s
""",
    ),
    "one-migration": (  # two nodes take a slot from each other
        "whole-move",
        f"""\
{SMALL}network delay 1ms..4ms
at 4s b1: CLUSTER MIGRATION IMPORT 0 0
at 4s a1: CLUSTER MIGRATION IMPORT 5461 5461
config *: cluster-slot-migration-write-pause-timeout 1000
expect owner 0 == b1
expect owner 5461 == a1
end 8s
""",
    ),
    "frozen-epoch": (  # the source is told to bump its epoch before it has seen the new claim
        "expectation",
        f"""\
{SMALL}network delay 20ms..21ms
at 4s b1: CLUSTER MIGRATION IMPORT 0 0
{"".join(f"at {ms}ms a1: CLUSTER BUMPEPOCH{chr(10)}" for ms in range(4040, 4200, 10))}\
expect at 5s owner 0 == b1
end 6s
""",
    ),
}


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", CASES)
def test_disabling_a_safeguard_fails_a_check(name: str) -> None:
    assert_needed(CLUSTERS, name, *CASES[name], SEEDS)


def test_each_safeguard_has_a_name_a_purpose_and_a_case() -> None:
    assert_complete(CLUSTERS, CASES)

"""Failovers after restarts and resets, with the defaults of pyredis."""

import pytest

from tests.lab.losses import causes, run

pytestmark = pytest.mark.slow

DEFAULTS = """
    config *: repl-diskless-sync-delay 0
    set ha-extensions all
    set startup-guard yes
    set journal yes
"""


def test_a_primary_that_could_not_record_its_promotion_waits_for_its_replicas() -> None:
    text = f"""
        cluster {{a1}} {{b1}} {{c1,c2}}
        {DEFAULTS}
        config *: save ""
        load w to slot 16000 rate 50 from 2s until 8s mix none
        at 4s fill-disk c2
        at 4001ms c2: CLUSTER FAILOVER
        at 5s kill c2
        at 5050ms start c2
        end 9s
    """
    assert not causes(run(text))


def test_a_replica_that_has_restarted_from_its_journal_beats_one_that_is_behind() -> None:
    text = f"""
        nodes a b c
        config {{b,c}}: replicaof {{a}}
        sentinels s
        {DEFAULTS}
        monitor m a quorum 1 down-after 1s failover-timeout 5s
        load w to a from 3s until 5s mix none
        at 4s partition {{a}} from {{c}}
        at 5500ms kill {{a,b}}
        at 5600ms start b
        end 25s
    """
    assert not causes(run(text))


def test_a_reset_sentinel_finds_the_primarys_other_address_again_at_once() -> None:
    text = f"""
        nodes a b
        config b: replicaof {{a}}
        sentinels s t
        {DEFAULTS}
        config s: sentinel monitor m {{a.ip}} {{a.port}} 2
        config t: sentinel monitor m {{a.ip6}} {{a.port}} 2
        config sentinels: sentinel down-after-milliseconds m 1000
        at 3s s: SENTINEL RESET m
        at 3s t: SENTINEL RESET m
        at 8s kill a
        end 20s
        expect b: INFO replication contains role:master
    """
    assert run(text).succeeded

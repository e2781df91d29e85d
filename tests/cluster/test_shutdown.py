"""``auto-failover-on-shutdown``: off by default, and never to a replica that may lose data."""

from __future__ import annotations

import pytest

from pyredis.cluster.rules import manual_failover
from tests.cluster.scenes import run

ON = 'config *: auto-failover-on-shutdown yes\nconfig *: save ""\n'
WRITER = "load w to slot 0 rate 50 from 2500ms until 4s mix none\n"
AOF, RDB = "appendonly yes", "save 3600 1"


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("option", "primary", "replica", "owner"),
    [
        ("", AOF, AOF, "a1"),
        (ON, AOF, "appendonly no", "a1"),
        (ON, RDB, RDB, "a1"),
        (ON, RDB, AOF, "a2"),
        (ON, AOF, AOF, "a2"),
    ],
)
def test_a_power_cut_at_the_replica_after_the_shutdown_loses_nothing(
    option: str, primary: str, replica: str, owner: str
) -> None:
    text = f"""
        config *: cluster-node-timeout 5000
        config a1: {primary}
        config a2: {replica}
        at 4s stop a1
        at 6500ms power-off a2
        at 6600ms start a2
        at 6600ms start a1
        expect owner 0 == {owner}
        expect lost-writes == 0
        end 10s
    """
    run(option + WRITER + text)


def test_the_successor_is_asked_only_after_its_fsync() -> None:
    text = f"""
        config *: {AOF}
        at 4s a1: SHUTDOWN
        always from 4s until 4020ms owner 0 == a1
        expect at 6500ms down a1
        expect log a2 contains "Manual failover user request accepted"
        end 7s
    """
    run(ON + WRITER + text)


def test_the_replica_with_an_aof_is_chosen() -> None:
    text = f"""
        config {{a1,a3}}: {AOF}
        at 4s stop a1
        expect owner 0 == a3
        end 7s
    """
    run(ON + WRITER + text, cluster="cluster {a1,a2,a3} {b1} {c1}\n")


def test_a_replica_that_ignores_the_request_is_passed_over(monkeypatch: pytest.MonkeyPatch) -> None:
    """A primary that shuts down skips a replica, such as a Redis one, that will not take over."""
    monkeypatch.setattr(manual_failover, "request", lambda cluster, primary, mode: None)
    text = """
        at 4s stop a1
        expect at 5300ms down a1
        expect log a1 contains "was asked to take over"
        expect log a1 contains "No replica has taken over"
        end 5400ms
    """
    run(ON + WRITER + text)


def test_an_aborted_shutdown_asks_no_replica() -> None:
    text = """
        at 4s pause a2
        at 4100ms stop a1
        at 4200ms a1: SHUTDOWN ABORT
        at 4300ms resume a2
        expect log a1 lacks "was asked to take over"
        expect a1: SET {3560}k v == OK
        end 6s
    """
    run(ON + "load w to slot 0 rate 50 from 2500ms until 5s mix none\n" + text)

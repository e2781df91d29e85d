"""The guard's state machine alone, under random events."""

import random

import pytest

from pyredis.base.interfaces.machine import Tick
from pyredis.base.timers import NEVER
from pyredis.persistence.position import Position
from pyredis.replication.guard.machine import (
    SERVING,
    Asked,
    Copy,
    CopyEnded,
    Guard,
    Left,
    Serve,
    State,
    Wrote,
)
from pyredis.replication.guard.offers import Offer


@pytest.mark.parametrize("is_new", [False, True])
def test_no_offer_is_erased_no_write_undone_and_no_wait_endless(is_new):
    seen = set()
    for seed in range(300):
        rng, guard, now_ms = random.Random(seed), Guard(60_000), 0
        guard.open_new(0) if is_new else guard.open_incomplete(0, set(rng.sample("abc", 2)))
        unanswered, has_written = {}, False
        for _ in range(30):
            name, offset = rng.choice("abc"), rng.randrange(3)
            offer = Offer(True, offset, Position()) if rng.random() < 0.3 else None
            asked = Asked(name, offer, is_doubtful=rng.random() < 0.2)
            event = rng.choice([asked, asked, Left(name), CopyEnded(rng.random() < 0.5), Tick()])
            if guard.state in SERVING and rng.random() < 0.05:
                event, has_written = Wrote(), True
            if isinstance(event, Left):
                unanswered.pop(name, None)
            elif event is asked:
                unanswered[name] = offer
            now_ms += rng.choice([0, 500, 3000])
            for action in guard.step(now_ms, event):
                offered = unanswered.pop(action.replica)
                if isinstance(action, Serve):
                    assert offered is None or has_written
                elif isinstance(action, Copy):
                    assert all(offered >= each for each in unanswered.values() if each)
                    assert is_new or not has_written
            assert len(unanswered) <= 1
            assert guard.state in SERVING or guard.deadline_ms < NEVER
            assert guard.state not in SERVING or not unanswered
            seen.add(guard.state)
    assert seen == set(State) - (set() if is_new else {State.NEW, State.DOUBTING})

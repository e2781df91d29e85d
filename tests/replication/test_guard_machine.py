"""The guard's state machine alone, under random events."""

import random

from pyredis.base.interfaces.machine import Tick
from pyredis.base.timers import NEVER
from pyredis.persistence.position import Position
from pyredis.replication.guard.machine import (
    SERVING,
    TRANSITIONS,
    Asked,
    Copy,
    CopyEnded,
    Guard,
    Left,
    Overruled,
    Serve,
    State,
    Wrote,
)
from pyredis.replication.guard.offers import Offer


def test_no_offer_is_erased_no_write_undone_no_wait_endless_and_the_table_is_exact(monkeypatch):
    fired, fire = [], Guard._fire

    def record(guard, trigger, *deadline):
        fired.append((guard.state, trigger))
        fire(guard, trigger, *deadline)

    monkeypatch.setattr(Guard, "_fire", record)
    for seed in range(600):
        rng, guard, now_ms = random.Random(seed), Guard(6000), 0
        guard.open(0, set(rng.sample("abc", rng.randrange(3))))
        unanswered, is_decided = {}, False
        for _ in range(30):
            name, offset = rng.choice("abc"), rng.randrange(3)
            offer = Offer(offset, Position()) if rng.random() < 0.3 else None
            asked = Asked(name, offer)
            event = rng.choice([asked, asked, Left(name), CopyEnded(rng.random() < 0.5), Tick()])
            if rng.random() < 0.05:
                event, is_decided = rng.choice([Wrote(), Overruled()]), True
            if isinstance(event, Left):
                unanswered.pop(name, None)
            elif event is asked:
                unanswered[name] = offer
            now_ms += rng.choice([0, 500, 3000])
            state, first = guard.state, len(fired)
            for action in guard.step(now_ms, event):
                offered = unanswered.pop(action.replica)
                if isinstance(action, Serve):
                    assert offered is None or is_decided
                elif isinstance(action, Copy):
                    assert all(offered >= other for other in unanswered.values() if other)
                    assert not is_decided
            for _, trigger in fired[first:]:
                state = TRANSITIONS[state][trigger]
            assert guard.state is state
            assert len(unanswered) <= 1
            assert guard.state in SERVING or guard.deadline_ms < NEVER
            assert guard.state not in SERVING or not unanswered
    assert set(fired) == {(state, trigger) for state in State for trigger in TRANSITIONS[state]}

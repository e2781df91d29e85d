"""Four right monitors, and wrong ones that lack what a level teaches.

The right ones were written independently of each other, and three of them from the task alone.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from pyredis.course.exercises.algorithms.failover.exercise import OwnMonitor
from pyredis.course.exercises.library import find_exercise
from pyredis.course.exercises.marks import load_locally

_FOLDER = Path(__file__).parent
SOLUTIONS = {
    "model": (_FOLDER / "model.txt").read_text("utf-8"),
    "lease": (_FOLDER / "lease.txt").read_text("utf-8"),
    "paxos": (_FOLDER / "paxos.txt").read_text("utf-8"),
    "views": (_FOLDER / "views.txt").read_text("utf-8"),
}
LONER = (_FOLDER / "loner.txt").read_text("utf-8")
LEVELS = range(1, 6)


class Mistake(NamedTuple):
    """A right solution with some text replaced, and the level that it must then fail."""

    level: int
    old: str
    new: str
    solution: str = "model"

    @property
    def source(self) -> str:
        """The wrong solution."""
        assert self.old in SOLUTIONS[self.solution], f"{self.solution} lacks {self.old!r}"
        return SOLUTIONS[self.solution].replace(self.old, self.new, 1)


MISTAKES = {
    "it promotes the first replica": Mistake(1, "max(offsets, key=offsets.get)", "min(offsets)"),
    "it compares offsets as strings": Mistake(1, "server: int(", "server: str("),
    "it leaves a primary that returns alone": Mistake(
        1, "source(infos[server]) != primary", "source(infos[server]) not in (None, primary)"
    ),
    "it announces only the first primary": Mistake(
        1, 'announce(own["primary"])', "announce(lab.servers[0])"
    ),
    "it believes any replica whose link is down": Mistake(
        2, "alive_at + SILENCE:", "alive_at + SILENCE or \"'down'\" in str(infos):"
    ),
    "it trusts only its own view of the primary": Mistake(2, " or offsets != earlier", ""),
    "it promotes the only server in sight": Mistake(2, "len(infos) < 2", "not infos"),
    "it compares offsets of different histories": Mistake(2, 'own["history"] is None', "True"),
    "it announces a primary before it has stored its history": Mistake(
        2, "is_safe and is_fresh and is_alive", "is_fresh", "lease"
    ),
    "it learns a history only from a replica": Mistake(2, "leads or follows", "follows", "lease"),
    "each monitor acts alone": Mistake(3, "import lab\n", "import lab\nlab.peers.clear()\n"),
    "a leader that does not see the primary stays": Mistake(
        3, "else:\n            # If", "elif started_at > alive_at + SILENCE:\n            # If"
    ),
    "it needs all votes": Mistake(3, "2 * len(plans) <", "len(plans) <"),
    "it does not ask who sees the primary": Mistake(
        3, 'await ask_majority(type="suspect", epoch=epoch)', "pass"
    ),
    "it waits ever longer between elections": Mistake(
        3, "uniform(0.5, 1.5))", "uniform(0.5, 1.5) + (lab.now() - heard_at) / 2)"
    ),
    "it leads without votes": Mistake(3, 'await ask_majority(type="vote", epoch=wanted)', "[]"),
    "it decides without votes": Mistake(
        3,
        "primary = await agree(view, deadline)",
        "primary = successor(view, decided[1]) if suspects() else decided[1]; "
        "await learn([[decided[0][0] + 1, lab.name], primary])",
        "paxos",
    ),
    "it ignores the epochs of plans": Mistake(3, "max([plan, *plans],", "max([plan],"),
    "it adopts a decision of any epoch": Mistake(
        3, "decision[0] > decided[0]", "decision != decided", "paxos"
    ),
    "a leader ignores a later epoch": Mistake(4, "own_epoch != epoch", "False"),
    "it does not check its lease after a pause": Mistake(
        4, "lab.now() + TIMEOUT > deadline", "False"
    ),
    "it checks only its variables after a pause": Mistake(
        4, "lab.now() > deadline or decided", "decided", "paxos"
    ),
    "it takes another leader's heartbeat for its own lease": Mistake(
        4, "started_at + LEASE", "heard_at + LEASE"
    ),
    "its commands outlive the lease": Mistake(4, "*target, timeout=TIMEOUT", "*target, timeout=60"),
    "a late write makes a voter forget its version": Mistake(
        4, "< self.version:\n", "< self.version:\n                self.version = [0]\n", "lease"
    ),
    "it announces a plan that only a minority has": Mistake(5, " and not is_disputed", "", "lease"),
    "it takes its own pause for silence": Mistake(4, "polled_at -", "lab.now() -", "paxos"),
    "it votes on what it saw before a pause": Mistake(
        4, " and lab.now() - misses[server][0] < 2", "", "views"
    ),
    "it votes for an old ballot once its lease has ended": Mistake(
        4, "self.promised or lab.now()", "self.promised and lab.now()", "lease"
    ),
    "it keeps nothing on its disk": Mistake(5, 'await lab.load("state") or ', ""),
    "only the leader saves the plan": Mistake(
        5, 'message["plan"]\n            await save()', 'message["plan"]'
    ),
    "it answers before it has saved the plan": Mistake(
        5, 'message["plan"]\n            await save()', 'message["plan"]; lab.start(save())'
    ),
    "it does not save its vote": Mistake(5, "(None)\n        await save()", "(None)"),
    "it does not save its promise": Mistake(
        5, "LEASE\n            await self.save()", "LEASE", "lease"
    ),
    "it votes twice in an epoch": Mistake(5, 'message["epoch"] == epoch or ', ""),
    "a vote does not bind the voter": Mistake(5, 'message["type"] == "vote"', "False"),
    "its epoch can decrease": Mistake(5, "epoch = max(", "epoch = min("),
    "it counts refusals as votes": Mistake(5, ' if answer["ok"]]', "]", "paxos"),
    "it forgets its promise in a restart": Mistake(
        5, "promised, accepted, decided = state", "_, accepted, decided = state", "paxos"
    ),
}


@cache
def own_failover() -> OwnMonitor:
    """Return the exercise."""
    exercise = find_exercise("own-failover")
    assert isinstance(exercise, OwnMonitor)
    return exercise


def first_failure(source: str, levels: Iterable[int] = LEVELS, secret: str = "") -> str:
    """Make the runs of a grade, without Sentinel's. Return the first failure, or ""."""
    exercise = own_failover()
    with exercise.loaded(partial(load_locally, source, "monitor.py")) as modules:
        for number in levels:
            level = exercise.level[number - 1]
            for seed in exercise.seeds(level, secret):
                trial = exercise.counted_trial(level, seed, modules)
                assert trial, f"the model solution fails each draw of level {number}, seed {seed}"
                if trial.violation:
                    names = [episode.name for episode in trial.episodes]
                    return f"level {number}, seed {seed}, {names}: {trial.violation}"
    return ""

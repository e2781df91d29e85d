"""Right monitors with the design of the lessons, and wrong ones that lack a part of it."""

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
    "single loop": (_FOLDER / "single_loop.txt").read_text("utf-8"),
}
TIMINGS = {
    "hasty": "DOWN_AFTER = 0.7; HELLO_PERIOD = 0.5; VOTE_PAUSE = 1; CORRECTION_DELAY = 1",
    "patient": "PERIOD = 1; DOWN_AFTER = 3; HELLO_PERIOD = 2; VOTE_PAUSE = 4; CORRECTION_DELAY = 8",
}
SOLUTIONS |= {name: SOLUTIONS["model"] + timing for name, timing in TIMINGS.items()}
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


_LOAD = 'state.update(await lab.load("state") or {})'
_IS_NEWER = 'config_epoch > state["config_epoch"]'

MISTAKES = {
    "it promotes the first replica": Mistake(1, "max(offsets, key=offsets.get)", "min(offsets)"),
    "it promotes the last replica": Mistake(
        1, "replicas.sort(", "sorted(replicas, ", "single loop"
    ),
    "it compares offsets as strings": Mistake(1, "each: int(", "each: str("),
    "it waits for both replicas": Mistake(1, "not offsets", "len(offsets) < 2"),
    "it leaves a primary that returns alone": Mistake(
        1, "source(infos[server]) != primary", "source(infos[server]) not in (None, primary)"
    ),
    "it announces only the first primary": Mistake(1, "lab.announce(primary)", "pass"),
    "it has no quorum": Mistake(2, "min(2, MONITORS)", "1"),
    "it ignores the reports of its peers": Mistake(2, " and reports >= NEEDED", "", "single loop"),
    "it believes replicas whose links are down": Mistake(
        2, "< QUORUM:", """< QUORUM and str(await survey()).count("'down'") < 2:"""
    ),
    "each monitor acts alone": Mistake(2, "import lab\n", "import lab\nlab.peers.clear()\n"),
    "it leads without votes": Mistake(3, "MONITORS // 2 + 1", "1"),
    "it takes the quorum for a majority": Mistake(3, "MONITORS // 2 + 1", "QUORUM"),
    "it counts only the voters that reply": Mistake(3, "< MAJORITY", "<= (1 + len(votes)) // 2"),
    "it needs all votes": Mistake(3, "MONITORS // 2 + 1", "MONITORS"),
    "it needs all reports": Mistake(3, "min(2, MONITORS)", "MONITORS"),
    "it gives up after a lost election": Mistake(
        3, "VOTE_PAUSE + random.random()", "1000 * len(lab.peers)"
    ),
    "it relies on a large quorum instead of votes": Mistake(
        4, "1 + sum(votes) < NEEDED or ", "", "single loop"
    ),
    "it believes the last hello": Mistake(4, _IS_NEWER, 'primary != state["primary"]'),
    "it adopts a configuration of any epoch": Mistake(
        4, 'message["config"][0] > config[0]', "True", "single loop"
    ),
    "it counts configurations instead of elections": Mistake(
        4, "adopt(best, epoch)", 'adopt(best, state["config_epoch"] + 1)'
    ),
    "it sends its hello only once": Mistake(4, "lab.start(send_hellos())", "pass"),
    "it corrects servers without waiting": Mistake(4, "DELAY = 2", "DELAY = 0"),
    "it corrects servers while its primary is down": Mistake(4, "not is_sound or ", ""),
    "it keeps nothing on its disk": Mistake(5, _LOAD, "pass"),
    "it does not save its configuration": Mistake(
        5, "(primary)\n        await save()", "(primary)"
    ),
    "it does not save when it votes": Mistake(5, "await save()\n    return True", "return True"),
    "it keeps its epoch but not its vote": Mistake(5, _LOAD, f'{_LOAD}; state["vote"] = None'),
    "it does not load its vote": Mistake(5, 'await lab.load("vote") or ', "", "single loop"),
    "it votes twice in an epoch": Mistake(5, ' or state["vote"] is not None', ""),
    "it counts refusals as votes": Mistake(5, "sum(votes)", "len(votes)"),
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
                if violation := exercise.trial(level, seed, modules).violation:
                    episode, _ = level.case(seed)
                    return f"level {number}, seed {seed}, {episode}: {violation}"
    return ""

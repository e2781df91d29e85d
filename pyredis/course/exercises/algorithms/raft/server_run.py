"""A run of real servers in the simulator, with a student's class in place of the built-in rules.

This is ``pyredis up raft --rules`` in virtual time: the same driver, extensions and contract.
Each call is still checked, and the lab also checks the data and the clients' histories.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any, Final, cast

from pyredis.course.exercises.algorithms.raft.checker import Drawn, Intervention, RunChecker
from pyredis.course.exercises.algorithms.raft.faults import as_set
from pyredis.course.exercises.algorithms.raft.group_run import group_size
from pyredis.course.exercises.algorithms.raft.member import Member, Setup
from pyredis.course.exercises.algorithms.raft.rule import PATIENCE_TIMEOUTS, REAL_SERVER
from pyredis.course.exercises.submission import Module
from pyredis.lab.history.verdicts import linearizable
from pyredis.lab.raft.kind import SimRaftKind
from pyredis.lab.raft.process import SimRaftNode
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.raft.server.service import Service

_ENTRIES_PER_MESSAGE: Final = 100
_POLL_US: Final = 100 * US_PER_MS
_WRITES: Final = 3  # This many writes show that a group serves its clients.

_SCENARIO: Final = """
raft {size}
set election-timeout 1s
set raft-log-max-size 2kb
load w to primary rate 4
load r to primary rate 2 register write,read,cas
end 1h
"""

Episode = tuple[str, ...]
"""Scenario actions that name members by their initial roles, or ``_SERVE`` or ``_COMPACT``."""

_SERVE: Final = "serve"  # Clients must be served before the episode goes on.
_COMPACT: Final = "compact"  # Each running member takes a snapshot.

_EPISODES: Final[tuple[Episode, ...]] = (
    # A bare majority goes on without the leader.
    ("kill {minority}", _SERVE, "start {minority}"),
    # A leader gets entries that are overwritten later.
    ("partition {leader} from {followers}", _SERVE, "heal"),
    # A follower loses what it has acknowledged, and needs a snapshot.
    ("kill {follower}", "erase {follower}", _COMPACT, _SERVE, "start {follower}"),
    # A follower with a snapshot of its own lags behind the leader's.
    (_COMPACT, _SERVE, "kill {follower}", _SERVE, _COMPACT, "start {follower}"),
    # After a restart, the others hold none of the entries that a follower lacks.
    ("kill {follower}", _SERVE, _COMPACT, _SERVE, "power-off {everybody}", "start {everybody}"),
    ("{leader}: FAILOVER",),
)


def draw_episodes(rng: Random) -> list[Episode]:
    """Return all episodes, in a random order."""
    return rng.sample(_EPISODES, len(_EPISODES))


def play(seed: int, module: Module, checker: RunChecker, episodes: Sequence[Episode]) -> None:
    """Carry out a run of servers. Raises RunStopped."""
    _ServerRun(module, checker, seed).run(episodes)


class _ServerRun:
    """A simulation that gets each fault only when the group has recovered from the last one."""

    def __init__(self, module: Module, checker: RunChecker, seed: int) -> None:
        class Rules(Member):
            def __init__(self, *arguments: Any) -> None:
                super().__init__(Setup(module, checker, _ENTRIES_PER_MESSAGE), *arguments)

        scenario = parse_scenario(_SCENARIO.format(size=group_size(seed)))
        self._simulation = Simulation(scenario, seed, kind=SimRaftKind(Rules))
        self._checker = checker
        self._rng = Random(seed)
        checker.clock = lambda: self._simulation.world.now_us

    def run(self, episodes: Sequence[Episode]) -> None:
        self._simulation.start()
        self._expect_service()
        for episode in episodes:
            roles = self._roles()
            for action in episode:
                if action == _SERVE:
                    self._expect_writes()
                elif action == _COMPACT:
                    for name in filter(self._simulation.is_up, self._simulation.nodes):
                        self._apply(f"{name}: BGREWRITEAOF")
                else:
                    self._apply(action.format_map(roles))
            self._expect_service()
        self._simulation.conclude()
        self._check()
        verdict = linearizable(self._simulation.client_history.operations)
        if verdict.holds is False:
            self._checker.stop(REAL_SERVER, f"the history is not linearizable. {verdict.text}")
        if verdict.holds:  # An undecided search shows no mistake, but earns nothing either.
            self._checker.held.add(REAL_SERVER.name)

    def _roles(self) -> dict[str, str]:
        services = self._services()
        leader = next(name for name, service in services.items() if service.is_serving)
        followers = [name for name in services if name != leader]
        self._rng.shuffle(followers)
        return {
            "leader": leader,
            "follower": followers[0],
            "followers": as_set(followers),
            "minority": as_set([leader, *followers][: len(services) // 2]),
            "everybody": as_set(list(services)),
        }

    def _apply(self, action: str) -> None:
        self._checker.note(Intervention(action))
        self._simulation.apply(action)
        self._advance()
        for name in self._simulation.nodes:
            if not self._simulation.is_up(name):
                self._checker.note(Drawn(name, {"status": "down"}))

    def _advance(self) -> None:
        self._simulation.advance(self._simulation.world.now_us + _POLL_US)
        self._check()

    def _check(self) -> None:
        for violation in self._simulation.outcome.violations:
            self._checker.stop(REAL_SERVER, f"{violation.text} ({violation.kind})")

    def _wait(self, obstacle: Callable[[], str]) -> None:
        """Run until ``obstacle`` returns ""."""
        for _ in range(PATIENCE_TIMEOUTS * US_PER_S // _POLL_US):
            self._advance()
            if not obstacle():
                return
        self._checker.stop(
            REAL_SERVER, f"after {PATIENCE_TIMEOUTS} election timeouts, {obstacle()}"
        )

    def _expect_writes(self) -> None:
        ledger = self._simulation.clients["w"].ledger
        goal = len(ledger.acknowledged) + _WRITES
        self._wait(lambda: "" if len(ledger.acknowledged) >= goal else "no writes are acknowledged")

    def _expect_service(self) -> None:
        """Run until clients are served, and all members have applied what was committed by then."""
        self._expect_writes()
        goal = max(service.raft.commit_index for service in self._services().values())

        def obstacle() -> str:
            services = self._services()
            for name, service in services.items():
                if (
                    service.dataset.applied_index < goal
                    or not service.storage.metadata.is_recovered
                ):
                    return f"{name} has not caught up"
            return "" if any(each.is_serving for each in services.values()) else "nobody leads"

        self._wait(obstacle)

    def _services(self) -> dict[str, Service]:
        nodes = cast("dict[str, SimRaftNode]", self._simulation.nodes)
        return {name: node.service for name, node in nodes.items()}

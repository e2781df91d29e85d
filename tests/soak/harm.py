"""A search for harm: faults under which the extensions lose a key that Redis' algorithms keep.

    python -m tests.soak harm sentinel --seeds 1..1000
    python -m tests.soak harm cluster --seeds 7..7 --show    also print the runs, as scenarios

Each seed draws a group and a few faults, and the simulator runs them with ``ha-extensions all`` and
with ``none``. A client writes a new key twice a second, named after the time, to the primary that
most Sentinels or nodes name. Every fault is repaired, and the group gets time to converge. A key is
*harmed* if both runs acknowledged it, and only the run with ``none`` still has it. Every sixth
seed also has slow disks or slow links.

An extension changes when things happen, so it can be unlucky where Redis is lucky: a partition
heals just before Redis would have failed over. Therefore a series of harmed keys is *explained* if
one fault can be moved in time so that ``none`` acknowledges and loses the whole series too. There
is no other exception. The exit status is 1 if a series has no explanation. One for each key would
be too weak: two long moves can together explain the promotion of a replica that Redis bars.
"""

from __future__ import annotations

import argparse
import sys
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import partial
from itertools import count, takewhile
from random import Random
from typing import Final, NamedTuple

from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.simulator import Runner, map_seeds, reduced_gc

TIMEOUT_MS: Final = 1000  # down-after-milliseconds, or cluster-node-timeout
LONGEST_FAULT: Final = 30  # timeouts
FIRST_WRITE_MS: Final = 2500  # the group has formed by then
FIRST_FAULT_MS: Final = 4000
WRITE_PERIOD_MS: Final = 500
SHUTDOWN_MS: Final = 11_000  # a primary waits up to ten seconds for its replicas
CONVERGENCE_MS: Final = 60_000  # the longest wait after the last repair
TAG: Final = "{3560}"  # its hash slot is 0


@dataclass(frozen=True)
class Fault:
    """Actions of the scenario language that break something, and those that repair it."""

    start_ms: int
    end_ms: int
    breaks: tuple[str, ...]
    repairs: tuple[str, ...]

    def moved(self, start_by_ms: int, end_by_ms: int) -> Fault:
        return replace(self, start_ms=self.start_ms + start_by_ms, end_ms=self.end_ms + end_by_ms)

    def __str__(self) -> str:
        return f"'{self.breaks[0]}' from {self.start_ms / 1000:g} s to {self.end_ms / 1000:g} s"


@dataclass(frozen=True)
class Case:
    """A group, of which ``copies`` are the nodes that hold the keys, and its faults."""

    seed: int
    setup: tuple[str, ...]  # statements of the scenario language
    copies: tuple[str, ...]
    primary: str  # how the scenario language names their current primary
    faults: tuple[Fault, ...]

    @property
    def repaired_ms(self) -> int:
        return max(fault.end_ms for fault in self.faults)

    def scenario(self, extensions: str) -> str:
        """Return the text of the scenario. The reply to each write is kept under its time."""
        lines = [*self.setup, f"set ha-extensions {extensions}"]
        for fault in self.faults:
            lines += [f"at {fault.start_ms}ms {action}" for action in fault.breaks]
            lines += [f"at {fault.end_ms}ms {action}" for action in fault.repairs]
        # A node that was still shutting down when it was to be started has exited by then.
        lines.append(f"at {self.repaired_ms + SHUTDOWN_MS}ms start {{{','.join(self.copies)}}}")
        for time_ms in range(FIRST_WRITE_MS, self.repaired_ms + 15 * TIMEOUT_MS, WRITE_PERIOD_MS):
            lines.append(f"at {time_ms}ms {self.primary}: SET {TAG}{time_ms} 1 -> k{time_ms}")
        return "\n".join([*lines, f"end {self.repaired_ms + CONVERGENCE_MS}ms\n"])


# Drawing a case


def draw(kind: str, seed: int) -> Case:
    """Return the case of a seed. ``kind`` is "sentinel" or "cluster"."""
    rng = Random(f"{kind} {seed}")
    copies = ("a", "b", "c")[: rng.choice((2, 3, 3))]
    if kind == "sentinel":
        voters, primary = ("s1", "s2", "s3"), "primary"
        setup = [
            f"nodes {' '.join(copies)}",
            *(f"config {name}: replicaof {{a}}" for name in copies[1:]),
            f"sentinels {' '.join(voters)}",
            f"monitor mymaster a quorum 2 down-after {TIMEOUT_MS}ms failover-timeout 5s",
        ]
        if rng.random() < 0.3:
            setup.append(f"config {rng.choice(copies)}: replica-priority 10")
    else:
        voters, primary = ("p", "q"), "primary of slot 0"
        setup = [
            f"cluster {{{','.join(copies)}}} {{p}} {{q}}",
            f"config *: cluster-node-timeout {TIMEOUT_MS}",
            f"config *: cluster-replica-validity-factor {rng.choice((10, 10, 0))}",
        ]
    setup += _storage(rng, copies)
    setup.append(f"config {{{','.join(copies)}}}: repl-diskless-sync-delay 0")
    faults = []
    for name, start, end in _periods(rng, copies, voters):
        actions = _actions(rng, name, copies, voters, is_cluster=kind == "cluster")
        faults.append(Fault(int(start * TIMEOUT_MS), int(end * TIMEOUT_MS), *actions))
    if seed % 6 == 0:
        faults.append(_slowness(rng, (*copies, *voters), faults))
    shift_ms = FIRST_FAULT_MS + rng.randrange(TIMEOUT_MS) - min(each.start_ms for each in faults)
    shifted = (each.moved(shift_ms, shift_ms) for each in faults)
    return Case(seed, tuple(setup), copies, primary, tuple(shifted))


def _slowness(rng: Random, hosts: tuple[str, ...], faults: list[Fault]) -> Fault:
    """Return slow disks or slow links for some hosts, which last as long as all other faults."""
    start_ms = min(each.start_ms for each in faults)
    end_ms = max(each.end_ms for each in faults)
    slow = ",".join(rng.sample(hosts, rng.randint(1, len(hosts))))
    if rng.random() < 0.5:
        action = f"slow-disk {{{slow}}} {rng.choice((100, 300, 600))}ms"
        repair = f"slow-disk {{{slow}}} 0s"
    else:
        action = f"throttle {{{','.join(hosts)}}} -> {{{slow}}} {rng.choice((5, 20))}kb"
        repair = "heal"
    return Fault(start_ms, end_ms, (action,), (repair,))


def _storage(rng: Random, copies: tuple[str, ...]) -> Iterator[str]:
    """Yield how each node keeps its data: in most groups all do the same."""
    ways = ("appendonly yes", "appendonly yes", 'save ""', "save 3600 1")
    common = rng.choice(ways)
    for name in copies:
        yield f"config {name}: {common if rng.random() < 0.8 else rng.choice(ways)}"


def _periods(
    rng: Random, copies: tuple[str, ...], voters: tuple[str, ...]
) -> Iterator[tuple[str, float, float]]:
    """Yield the host, start and end of each fault, in timeouts since the primary's own fault.

    A failover is at risk if it finds the replicas in a bad state, so their faults overlap that one.
    """

    def length(longest: float = LONGEST_FAULT) -> float:
        return rng.uniform(0.1, 4) if rng.random() < 0.35 else rng.uniform(4, longest)

    yield copies[0], 0, length()
    for name in copies[1:]:
        if rng.random() < 0.9:
            start = 1 - length(LONGEST_FAULT - 5)
            end = min(length() - 1, start + LONGEST_FAULT)
            yield name, start, max(end, start + 0.1)
    for name in rng.choices((*copies, *copies, *voters), k=rng.choice((0, 0, 1, 2))):
        start = rng.uniform(-5, 15)
        yield name, start, start + length()


def _actions(
    rng: Random, name: str, copies: tuple[str, ...], voters: tuple[str, ...], is_cluster: bool
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the actions that begin and that end a random fault of one host."""

    def partition(others: tuple[str, ...]) -> tuple[tuple[str, ...], tuple[str, ...]]:
        side = "{" + ",".join(each for each in others if each != name) + "}"
        releases = f"release {name} -> {side}", f"release {side} -> {name}"
        return (f"partition {name} from {side}",), releases

    start = (f"start {name}",)
    choices = [
        (5, ((f"kill {name}",), start)),
        (2, ((f"stop {name}",), start)),
        (1, ((f"power-off {name}",), start)),
        (1, ((f"kill {name}",), (f"erase {name}", *start))),
        (1, ((f"pause {name}",), (f"resume {name}",))),
        (2, partition((*copies, *voters))),
    ]
    if name in copies:
        # A replica that cannot log in to its primary knows that its link is down.
        lock_out = f"{name}: CONFIG SET masterauth wrong", f"{name}: CLIENT KILL TYPE master"
        choices += [(4, (lock_out, (f'{name}: CONFIG SET masterauth ""',))), (1, partition(copies))]
        if not is_cluster:  # the Sentinels repair this
            choices.append((1, ((f"{name}: REPLICAOF NO ONE",), ())))
    weights, actions = zip(*choices, strict=True)
    return rng.choices(actions, weights)[0]  # type: ignore[no-any-return]


# Running a case


class Keys(NamedTuple):
    """The result of a run. A key is given by the time of its write, in milliseconds."""

    acknowledged: frozenset[int]
    kept: frozenset[int]  # by any node at the end, even if the group is still down

    @property
    def lost(self) -> frozenset[int]:
        return self.acknowledged - self.kept


def run(case: Case, extensions: str) -> Keys:
    """Simulate a case until all nodes have the same keys again, or until the end.

    Raises AssertionError if one of the simulator's own checks stops the run.
    """
    with Runner().simulation(parse_scenario(case.scenario(extensions)), case.seed) as simulation:
        simulation.start()
        for wait_ms in range(1100, CONVERGENCE_MS, 1000):
            simulation.advance((case.repaired_ms + wait_ms) * 1000)
            if simulation.is_over:
                raise AssertionError(f"seed {case.seed}: {simulation.conclude().violations[0]}")
            held = {_keys(simulation, name) for name in case.copies}
            if len(held) == 1 and _has_converged(simulation, case):
                break
        acknowledged = (label for label, reply in simulation.replies.items() if reply == "OK")
        return Keys(frozenset(int(label[1:]) for label in acknowledged), frozenset().union(*held))


def _keys(simulation: Simulation, name: str) -> frozenset[int]:
    reply = simulation.ask(name, ["KEYS", "*"])
    keys = reply if isinstance(reply, list) else []  # it may be down, or loading
    return frozenset(int(key[len(TAG) :]) for key in keys)


def _has_converged(simulation: Simulation, case: Case) -> bool:
    """Return whether one node is a primary, and all others are connected to it."""
    roles = [simulation.ask(name, ["ROLE"]) for name in case.copies]
    return sum(isinstance(role, list) and b"connected" in role for role in roles) == len(roles) - 1


# Judging a case


class Verdict(NamedTuple):
    """For each series of keys that only the extensions lose: the case that explains it, or None."""

    case: Case
    explanations: dict[frozenset[int], Case | None]

    @property
    def name(self) -> str:
        if not self.explanations:
            return "without a difference"
        return "explained" if all(self.explanations.values()) else "HARMED"


def harmed_keys(case: Case) -> frozenset[int]:
    """Return the keys that both runs acknowledge, and only the one with extensions loses."""
    if not (lost := run(case, "all").lost):
        return lost
    plain = run(case, "none")
    return lost & plain.acknowledged & plain.kept


def judge(case: Case) -> Verdict:
    """Compare the runs with and without extensions, and look for an explanation if they differ."""
    explanations: dict[frozenset[int], Case | None] = dict.fromkeys(_series(harmed_keys(case)))
    for moved in _moves(case):
        if all(explanations.values()):
            break
        lost = run(moved, "none").lost
        explanations |= {
            keys: moved for keys, found in explanations.items() if not found and keys <= lost
        }
    return Verdict(case, explanations)


def _series(keys: frozenset[int]) -> Iterator[frozenset[int]]:
    """Yield the keys in groups that were written without a gap."""
    for first in sorted(key for key in keys if key - WRITE_PERIOD_MS not in keys):
        yield frozenset(takewhile(keys.__contains__, count(first, WRITE_PERIOD_MS)))


def _moves(case: Case) -> Iterator[Case]:
    """Yield the case with the start of one fault moved, or its end, or both; small moves first."""
    for timeouts in (1, 2, 0.3, 4, 8, 0.1, 12, 20, 30):
        for shift_ms in (int(timeouts * TIMEOUT_MS), int(-timeouts * TIMEOUT_MS)):
            for index, fault in enumerate(case.faults):
                for shifts_ms in ((0, shift_ms), (shift_ms, 0), (shift_ms, shift_ms)):
                    moved = fault.moved(*shifts_ms)
                    if FIRST_WRITE_MS < moved.start_ms < moved.end_ms:
                        faults = (*case.faults[:index], moved, *case.faults[index + 1 :])
                        yield replace(case, faults=faults)


def _judge_seed(kind: str, seed: int) -> Verdict:
    with reduced_gc():
        return judge(draw(kind, seed))


def describe(verdict: Verdict, shows_runs: bool) -> Iterator[str]:
    """Yield the lines that report a difference."""
    case, explanations = verdict
    yield f"seed {case.seed}: {verdict.name}"
    yield from (f"  {fault}" for fault in case.faults)
    for keys, explanation in explanations.items():
        period = f"from {min(keys) / 1000:g} s to {max(keys) / 1000:g} s"
        moved = (
            [each for each in explanation.faults if each not in case.faults] if explanation else []
        )
        ending = f"'none' loses them too with {moved[0]}" if moved else "no explanation was found"
        yield f"  only 'all' loses the {len(keys)} keys {period}; {ending}"
    if shows_runs:
        yield f"\n# The run that loses them, with --seed {case.seed}\n{case.scenario('all')}"
        for explanation in filter(None, explanations.values()):
            yield f"# An explanation\n{explanation.scenario('none')}"


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("kind", choices=("sentinel", "cluster"))
    parser.add_argument("--seeds", default="1..100", metavar="FIRST..LAST")
    parser.add_argument("--jobs", type=int, default=1, help="the number of processes")
    parser.add_argument("--show", action="store_true", help="print the runs that differ")
    options = parser.parse_args()
    first, last = map(int, options.seeds.split(".."))
    counts = Counter[str]()
    seeds = range(first, last + 1)
    for verdict in map_seeds(partial(_judge_seed, options.kind), seeds, options.jobs):
        counts[verdict.name] += 1
        if verdict.explanations:
            print(*describe(verdict, options.show), sep="\n", flush=True)
    print(f"{len(seeds)} seeds:", ", ".join(f"{n} {name}" for name, n in counts.most_common()))
    return int("HARMED" in counts)


if __name__ == "__main__":
    sys.exit(main())

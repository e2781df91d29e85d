"""``python -m compat.bugs.failovers``: does a test's failover do to a program what Redis' does?

    python -m compat.bugs.failovers                             everything, five times
    python -m compat.bugs.failovers --events sentinel-switch    one event
    python -m compat.bugs.failovers --only /none --alone        some programs, each in its own group

A program fails if it gives up, or loses an acknowledged write. One that fails in every run on Redis
must fail in every run here, and one that never fails on Redis must never fail here. Nothing else
may be true of it in every run on one side, and in no run on the other. The groups have their
default options. The last quarter of the runs take place beside two busy processes.

The events are a crash and a manual failover, with Sentinel and in a cluster. The classes of the
errors are compared too. Known races differ only if their results are opposite.
"""

import argparse
import asyncio
import contextlib
import itertools
import subprocess
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final

from compat import environments
from compat.bugs.failovers.groups import FAILS, SITES, Event, meet
from compat.bugs.failovers.places import PLACES
from compat.bugs.failovers.programs import RETRIES_S, ROLES, Program
from compat.bugs.failovers.scripts import PACKAGES, SCRIPTS, run_script
from compat.environments import process_pool

_PROGRAMS: Final = [
    Program(role, place, retries)
    for role, place, retries in itertools.product(ROLES, PLACES, RETRIES_S)
    # Whether limited retries save a slow poller depends on when it first meets the outage.
    if role != "slow-poller" or retries in ("none", "patient")
]
_EVENTS: Final = {
    f"{kind}-{change}": Event(kind, change)
    for kind, change in itertools.product(("sentinel", "cluster"), ("failover", "switch"))
}
_GROUPS_AT_ONCE: Final = 4  # A group mostly waits, so several share the processors.

_BY_CHANCE: Final = {
    # The random backoff of the asyncio cluster client lasts about as long as the outage.
    *(f"cluster-failover {role}/task/default" for role in ("writer", "consumer", "lock-holder")),
    # These fail if a request is under way just when the old primary closes its connections.
    *(f"sentinel-switch lock-holder/{place}/none" for place in PLACES),
    *(f"sentinel-switch lock-holder/{place}/default" for place in PLACES),
}
"""The cases that fail in some runs on Redis, although a few runs may all agree."""

Counts = dict[str, Counter[str]]
"""In how many runs each fact was true of a program: on "Redis" and "here"."""

Trial = Callable[[str], dict[str, set[str]]]
"""Runs one group on a side, "Redis" or "here". Returns the facts of each case, by its name."""


def differences(name: str, there: Counter[str], here: Counter[str], runs: int) -> list[str]:
    """Return the facts about a case that differ, given their counts on Redis and here."""
    opposed = {fact for fact in there | here if {there[fact], here[fact]} == {0, runs}}
    if name not in _BY_CHANCE and there[FAILS] in (0, runs) and here[FAILS] != there[FAILS]:
        opposed.add(FAILS)
    return sorted(opposed)


def _try_programs(event: Event, programs: Sequence[Program], side: str) -> dict[str, set[str]]:
    facts = asyncio.run(meet(SITES[side](event.kind), event.change, programs))
    return {f"{event} {program}": facts[program] for program in programs}


def _try_script(python: str, name: str, side: str) -> dict[str, set[str]]:
    return {name: run_script(python, name, side)}


def _divide(programs: Sequence[Program], event: str) -> list[list[Program]]:
    """Return the lists of programs that can share a group."""
    shares = defaultdict(list)
    for program in programs:
        # Tasks need the asynchronous calls of a group, so the others check the blocking ones.
        is_task = program.place == "task"
        # Cluster clients compute much while they retry. Beside many others, limited retries
        # slow down until they outlast the outage.
        needs_quiet = event == "cluster-failover" and program.retries in ("default", "backoff")
        shares[is_task, program.retries if needs_quiet else None].append(program)
    return list(shares.values())


def _trials(events: Sequence[str], only: str, *, alone: bool) -> Iterator[Trial]:
    """Yield the trials of one run, given the options of the command line."""
    programs = [each for each in _PROGRAMS if only in str(each)]
    for event in events:
        for together in [[each] for each in programs] if alone else _divide(programs, event):
            yield partial(_try_programs, _EVENTS[event], together)
    for name, (kind, _) in SCRIPTS.items():
        if only in name and f"{kind}-failover" in events:
            packages = environments.own_requirements() + PACKAGES
            python = environments.python_environment("failovers", packages)
            yield partial(_try_script, str(python), name)


@contextlib.contextmanager
def _busy_processes(count: int) -> Iterator[None]:
    with contextlib.ExitStack() as cleanup:
        for _ in range(count):
            busy = cleanup.enter_context(subprocess.Popen([sys.executable, "-c", "while 1: pass"]))
            cleanup.callback(busy.kill)
        yield


def judge(cases: dict[str, Counts], runs: int) -> bool:
    """Print the counts of each case, and the differences. Return whether there are none."""
    different = 0
    for name, counts in cases.items():
        found = differences(name, counts["Redis"], counts["here"], runs)
        different += bool(found)
        print(name, "DIFFERS: " + ", ".join(found) if found else "")
        for side, facts in counts.items():
            print(f"  {side:8}", ", ".join(f"{fact} {facts[fact]}" for fact in sorted(facts)))
    repeatable = [counts for name, counts in cases.items() if name not in _BY_CHANCE]
    for verb, failures in ("fail", runs), ("pass", 0):
        certain = [each for each in repeatable if each["Redis"][FAILS] == failures]
        same = sum(each["here"][FAILS] == failures for each in certain)
        print(f"{same} of the {len(certain)} cases that always {verb} on Redis always {verb}")
    by_chance = f"{len(cases) - len(repeatable)} are exempt from these counts as known races"
    print(f"{len(cases)} cases, {runs} runs each: {different} differ; {by_chance}")
    return not different


def main() -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--runs", type=int, default=5, help="how often each program runs")
    parser.add_argument("--events", nargs="+", choices=_EVENTS, default=list(_EVENTS))
    parser.add_argument("--only", default="", help="a part of ROLE/PLACE/RETRIES or of a script")
    parser.add_argument("--alone", action="store_true", help="a group for each program")
    options = parser.parse_args()
    trials = list(_trials(options.events, options.only, alone=options.alone))
    if not trials or options.runs < 1:
        parser.error("there is nothing to run")
    cases: dict[str, Counts] = defaultdict(lambda: defaultdict(Counter))
    busy_runs = options.runs // 4
    for runs, busy in (options.runs - busy_runs, 0), (busy_runs, 2):
        with _busy_processes(busy), process_pool(_GROUPS_AT_ONCE) as pool:
            futures = [(side, pool.submit(each, side)) for each in trials * runs for side in SITES]
            for number, (side, future) in enumerate(futures, 1):
                for name, facts in future.result().items():
                    cases[name][side].update(facts)
                print(f"group {number}/{len(futures)}, {busy} busy processes", file=sys.stderr)
    return int(not judge(cases, options.runs))


if __name__ == "__main__":
    sys.exit(main())

"""Compare the extensions with Redis' algorithms, on the scenarios of the ordinary campaigns.

    python -m tests.soak harm sentinels --seeds 1..500
    python -m tests.soak harm cluster --seeds 7..7 --show      print the scenario instead

Each client follows every write with a WAIT for all replicas. A seed shows *harm* if, with
``ha-extensions all``, a confirmed write is lost that ``none`` keeps, or a group stays down that
serves with ``none``.

An extension changes when things happen, so it can be unlucky where Redis is lucky: a primary
returns just before Redis would have replaced it. Therefore harm is *explained* if ``none`` suffers
all of it too when one interval between two faults is longer or shorter. Different faults can hit
different clients, so the harm of each is explained by itself.

A cluster's scenario loses the faults that wait for a state of a slot's move. After one failover at
another time, the two runs would meet different faults. The ordinary campaign has those.

The exit status is 1 if any harm is unexplained, or a check of the simulator fails.
"""

import argparse
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from enum import Enum
from functools import partial
from itertools import pairwise
from typing import Final, NamedTuple

from pyredis.lab.checks.losses import ledgers, seconds
from pyredis.lab.clients.client import SimClient
from pyredis.lab.clients.ledger import missing_writes
from pyredis.lab.clients.load import Load, Wait
from pyredis.lab.run.simulation import Simulation
from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.cluster import Repair
from pyredis.lab.scenario.groups import agreed_primary
from pyredis.lab.scenario.model import Scenario, Step
from pyredis.lab.scenario.render import render
from pyredis.lab.sentinel.group_view import serves
from pyredis.lab.simulator import Runner, map_seeds, reduced_gc
from pyredis.lab.world.world import US_PER_MS, US_PER_S
from pyredis.tools.lab.arguments import positive_int, seed_range
from tests.lab.campaigns import GENERATORS
from tests.support.scenarios import with_extensions

_FORMED_US: Final = 2 * US_PER_S  # Earlier steps only set a group up.
_WAIT_MS: Final = 100
_PATIENCE_S: Final = 60  # how long after its scenario a group may still recover
_LONG_SHIFTS_MS: Final = (2000, -1000, 12_000, 1000, 4000, -300, -3000, 22_000)
# Whether a vote is split depends on where a fault falls within the second between two PINGs.
# The shift of -50 ms is for a group that recovers one write sooner with the extensions.
# Beyond 12 s, the same is tried after Redis' Sentinels have demoted a replaced primary.
_SHIFTS_MS: Final = (*_LONG_SHIFTS_MS, -50, *range(50, 1000, 50), *range(12_100, 13_000, 100))


def draw(kind: str, seed: int) -> Scenario:
    """Return a campaign's scenario, with clients that only write, and wait for all replicas."""
    scenario = GENERATORS[kind](seed)
    if scenario.is_cluster:
        copies = len(scenario.shards[0])
    else:
        copies = len(scenario.nodes) // sum(1 for load in scenario.loads if load.group)
    wait = Wait(copies - 1, _WAIT_MS)
    loads = tuple(load._replace(wait=wait, mix=()) for load in scenario.loads)
    config = tuple(line for line in scenario.config if not line.text.startswith("ha-"))
    return replace(scenario, loads=loads, config=config)


def _comparable(kind: str, seed: int) -> Scenario:
    """Return a seed's scenario with only those faults that every run meets at the same time."""
    return replace(draw(kind, seed), triggers=())


# One run


class Write(NamedTuple):
    """A write, identified by its time, since its number differs from run to run."""

    client: str
    tick: int  # the time of its acknowledgement, in intervals of its client


class Result(NamedTuple):
    """What the clients of one run have experienced."""

    kept: set[Write]
    lost: set[Write]
    confirmed: set[Write]  # by WAIT, on all replicas
    unserved: set[str]  # the clients whose group or slot stays down
    violation: str  # the first failed check, or ""

    def loses(self, write: Write) -> bool:
        """Return whether this run has lost its counterpart of another run's write."""
        if write in self.lost or write in self.kept:
            return write in self.lost
        # A retransmitted packet can leave a tick without a reply. The ticks beside it then decide.
        return all(write._replace(tick=write.tick + step) in self.lost for step in (-1, 1))


class _BeforeRepair:
    """An observer that records which clients a cluster did not serve without its operator."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self.unserved: set[str] | None = None

    def on_step(self, step: Step) -> None:
        pass

    def on_reply(self, action: Action, reply: str) -> None:
        pass

    def after_step(self) -> None:
        pass

    def on_operator_command(self, action: Action, node: str, command: str) -> None:
        if isinstance(action, Repair) and self.unserved is None:
            self.unserved = _unserved(self._simulation)


def run(scenario: Scenario, seed: int, extensions: str) -> Result:
    """Simulate a scenario with this value of ``ha-extensions`` on all servers."""
    scenario = with_extensions(scenario, extensions)
    with reduced_gc(), Runner().simulation(scenario, seed) as simulation:
        simulation.start()
        return _finish(simulation, extensions)


def _finish(simulation: Simulation, extensions: str) -> Result:
    """Run a simulation that has started to its end."""
    simulation.observer = before_repair = _BeforeRepair(simulation)
    outcome = simulation.finish()
    # A run ends early if the liveness checks demand no recovery, which may still happen.
    for _ in range(_PATIENCE_S):
        if not outcome.succeeded or not _unserved(simulation):
            break
        simulation.world.run(simulation.world.now_us + US_PER_S)

    kept, lost, confirmed = set(), set(), set()
    for client in simulation.clients.values():
        losses = simulation.checkers.findings_of(client).lost
        lost_numbers = {number for loss in losses for number in loss.numbers}
        stranded = _stranded(simulation, client)
        for number, reply in client.ledger.acknowledged.items():
            tick = (reply.time_us - client.load.start_us) // client.load.interval_us
            write = Write(client.name, tick)
            if number in lost_numbers:
                lost.add(write)
            elif number not in stranded:
                kept.add(write)
            if client.ledger.confirmed([number]):
                confirmed.add(write)
    unserved = before_repair.unserved or _unserved(simulation)
    violation = "" if outcome.succeeded else f"with {extensions}, at {outcome.violations[0]}"
    return Result(kept, lost, confirmed, unserved, violation)


def _stranded(simulation: Simulation, client: SimClient) -> set[int]:
    """Return the writes that no running server has, if the group goes on without them."""
    if not _is_served(simulation, client):
        return set()
    missing = list(client.ledger.acknowledged)
    for name in filter(simulation.is_up, simulation.nodes):
        ledger = ledgers(simulation.nodes[name].engine).get(client.name, b"")
        missing = missing_writes(ledger, missing)
    return set(missing)


def _unserved(simulation: Simulation) -> set[str]:
    return {name for name, each in simulation.clients.items() if not _is_served(simulation, each)}


def _is_served(simulation: Simulation, client: SimClient) -> bool:
    """Return whether a client would now find a primary that accepts its key."""
    names = list(simulation.nodes)
    if client.load.group:
        primary, _ = agreed_primary(simulation, client.load.group)
        names = [name for name in names if name == primary]
    probe = ["EXISTS", client.ledger.key.decode()]
    for name in filter(simulation.is_up, names):
        reply = simulation.ask(name, probe)
        is_accepted = isinstance(reply, int) or str(reply).startswith("ASK ")
        if is_accepted and serves(simulation.nodes[name]):
            return True
    return False


# The search for harm


class HarmVerdict(Enum):
    """The result of one seed."""

    HARMLESS = "without harm"
    EXPLAINED = "explained"
    HARMED = "HARMED"
    FAILED = "FAILED a check"


@reduced_gc()  # once for all its runs, since entering it visits every object
def judge(scenario: Scenario, seed: int) -> tuple[HarmVerdict, str]:
    """Compare ``all`` with ``none``. Return the verdict, and a description of any difference."""
    extended = run(scenario, seed, "all")
    if extended.violation:
        return HarmVerdict.FAILED, extended.violation
    if not extended.lost & extended.confirmed and not extended.unserved:
        return HarmVerdict.HARMLESS, ""
    plain = run(scenario, seed, "none")
    if plain.violation:
        return HarmVerdict.FAILED, plain.violation
    lost = extended.lost & extended.confirmed & plain.kept
    unserved = extended.unserved - plain.unserved
    if not lost and not unserved:
        return HarmVerdict.HARMLESS, ""
    harm = f"{len(lost)} confirmed writes are lost, and {len(unserved)} clients stay unserved"
    changes = [
        _explanation(scenario, seed, {w for w in lost if w.client == client}, unserved & {client})
        for client in sorted({write.client for write in lost} | unserved)
    ]
    if not all(changes):
        return HarmVerdict.HARMED, harm
    return HarmVerdict.EXPLAINED, f"{harm}; also with none, if {', and if '.join(changes)}"


def _explanation(scenario: Scenario, seed: int, lost: set[Write], unserved: set[str]) -> str:
    """Return a change of the scenario with which ``none`` suffers all of this harm, or ""."""
    for from_us, shift_us in _shifts(scenario):
        plain = run(_shifted(scenario, from_us, shift_us), seed, "none")
        # If the fault that loses the writes has moved, it hits those of a later or earlier time.
        moved = {_shifted_write(scenario, write, from_us, shift_us) for write in lost}
        loses_all = all(map(plain.loses, lost)) or all(map(plain.loses, moved))
        if not plain.violation and loses_all and unserved <= plain.unserved:
            return f"the steps from {seconds(from_us)} on move by {seconds(shift_us)}"
    return ""


def _shifts(scenario: Scenario) -> Iterator[tuple[int, int]]:
    """Yield each change of one interval: the time of the first step that moves, and how far."""
    times_us = [
        step.time_us for step in scenario.steps if _FORMED_US < step.time_us < scenario.end_us
    ]
    for shift_ms in _SHIFTS_MS:
        for previous_us, time_us in pairwise([_FORMED_US, *times_us]):
            room_us = time_us - previous_us - US_PER_MS
            if room_us > 0:  # Steps within a millisecond are parts of one fault.
                yield time_us, max(shift_ms * US_PER_MS, -room_us)


def _shifted_write(scenario: Scenario, write: Write, from_us: int, shift_us: int) -> Write:
    """Return the write that has the same place among the steps after they have moved."""
    if _time_us(scenario, write) < from_us:
        return write
    return write._replace(tick=write.tick + round(shift_us / _load(scenario, write).interval_us))


def _load(scenario: Scenario, write: Write) -> Load:
    return next(each for each in scenario.loads if each.name == write.client)


def _time_us(scenario: Scenario, write: Write) -> int:
    """Return the beginning of the interval in which a write was acknowledged."""
    load = _load(scenario, write)
    return load.start_us + write.tick * load.interval_us


def _shifted(scenario: Scenario, from_us: int, shift_us: int) -> Scenario:
    """Return the scenario with the steps from ``from_us`` on moved."""

    def moved(time_us: int) -> int:
        # Steps within a millisecond are parts of one fault.
        return time_us + shift_us if time_us > from_us - US_PER_MS else time_us

    steps = tuple(replace(step, time_us=moved(step.time_us)) for step in scenario.steps)
    end_us = scenario.end_us + max(0, shift_us)
    return replace(scenario, steps=steps, end_us=end_us)


def _judge_seed(kind: str, seed: int) -> tuple[HarmVerdict, str]:
    return judge(_comparable(kind, seed), seed)


def _search(kind: str, seeds: Sequence[int], jobs: int) -> int:
    counts = Counter[HarmVerdict]()
    results = map_seeds(partial(_judge_seed, kind), seeds, jobs)
    for seed, (verdict, text) in zip(seeds, results, strict=True):
        counts[verdict] += 1
        if text:
            print(f"seed {seed}: {verdict.value}: {text}", flush=True)
    print(f"{len(seeds)} seeds:", ", ".join(f"{counts[each]} {each.value}" for each in HarmVerdict))
    return int(HarmVerdict.HARMED in counts or HarmVerdict.FAILED in counts)


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit status."""
    parser = argparse.ArgumentParser("python -m tests.soak harm", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("kind", choices=("sentinels", "cluster"))
    parser.add_argument("--seeds", type=seed_range, default=range(1, 101), metavar="A..B")
    parser.add_argument("--jobs", type=positive_int, default=1, help="the number of processes")
    parser.add_argument("--show", action="store_true", help="only print the scenarios")
    options = parser.parse_args(arguments)
    if options.show:
        for seed in options.seeds:
            print(render(_comparable(options.kind, seed)))
        return 0
    return _search(options.kind, options.seeds, options.jobs)


if __name__ == "__main__":
    sys.exit(main())

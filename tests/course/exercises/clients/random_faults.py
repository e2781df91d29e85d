"""Random runs of the client exercises, which judge the mutants that the grader has passed.

They use none of the faults in an exercise's file. They have the kinds of fault that its task names,
but on any node, at any time, of any length, and several kinds in one run. Times are milliseconds.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from random import Random

from pyredis.course.exercises.clients.exercise import Client, Level, Trial

_CALM = Level(name="random faults", outage=6, hint="")
_CLIENTS = ("x", "y", "z", "{x,y}", "{y,z}", "{x,z}", "{x,y,z}")


def random_trial(exercise: Client, seed: int) -> Trial:
    """Return the random run of a built-in exercise that has this seed."""
    return exercise.trial(_LEVELS[exercise.name](Random(seed)), seed)


def _lag(rng: Random, link: str, start: int, longest: int) -> str:
    return f"at {start}ms hold {link}\nat {start + rng.randrange(50, longest)}ms release {link}"


def _bad_connections(rng: Random, servers: Sequence[str], start: int, end: int) -> list[str]:
    """Return faults that hold back requests or replies, or that reset connections."""
    faults = []
    for _ in range(rng.randrange(8)):
        time = rng.randrange(start, end)
        clients = rng.choice(_CLIENTS)
        server = rng.choice(servers)
        link = rng.choice([f"{clients} -> {server}", f"{server} -> {clients}"])
        faults.append(_lag(rng, link, time, longest=500))
        if rng.random() < 0.5:
            faults.append(f"at {time + rng.randrange(200)}ms cut {rng.choice('xyz')}")
    return faults


def _cache(rng: Random) -> Level:
    faults = _bad_connections(rng, ["n1"], 100, 2500)
    for time in rng.sample(range(200, 2800, 400), rng.randrange(4)):
        faults.append(f"at {time}ms kill n1\nat {time + rng.randrange(1, 200)}ms start n1")
    return replace(_CALM, faults=tuple(faults), pauses=rng.randrange(3))


def _counter(rng: Random) -> Level:
    faults = _bad_connections(rng, ["n1", "n2"], 2500, 4500)
    isolation = rng.randrange(2500, 4200)
    crash = isolation + rng.randrange(1, 900)
    promotion = isolation + rng.randrange(1, 900)
    faults.append(
        f"at {isolation}ms hold n1 -> n2\n"
        f"at {crash}ms {rng.choice(['kill', 'power-off'])} n1\n"
        f"at {promotion}ms n2: REPLICAOF NO ONE"
    )
    return replace(_CALM, faults=tuple(faults))


def _lock(rng: Random) -> Level:
    return replace(_counter(rng), pauses=rng.randrange(4))


def _replicas(rng: Random) -> Level:
    faults = []
    for replica in ("n2", "n3"):
        for period in range(1400, 4400, 1000):
            time = period + rng.randrange(300)
            fault = _lag(rng, f"n1 -> {replica}", time, longest=600)
            if rng.random() < 0.25:
                for verb in ("kill", "erase", "start"):
                    fault += f"\nat {time}ms {verb} {replica}"
            faults.append(fault)
    return replace(_CALM, faults=tuple(faults), latecomer=rng.choice((0, rng.uniform(1.5, 4))))


def _sentinel(rng: Random) -> Level:
    time = rng.randrange(2600, 3600)
    # Only s2 starts failovers, so it must be among the two Sentinels that stay in contact.
    lost, kept = rng.sample(["s1", "s3"], 2)
    stop = rng.choice(["kill", "power-off"])
    down = f"at {rng.randrange(2200, 8000)}ms {stop} {lost}"
    if rng.random() < 0.4:
        return _with_grace([f"at {time}ms {stop} n2", down], time, 300)
    if rng.random() < 0.5:
        return _with_grace([f"at {time}ms s2: SENTINEL FAILOVER mymaster", down], time, 4000)
    partition = f"at {time}ms partition {{n2,{lost}}} from {{n1,s2,{kept},z}}"
    return _with_grace([partition], time, 4000)


def _cluster(rng: Random) -> Level:
    target = rng.choice(["b1", "c1"])
    start, first, second, end = sorted(rng.sample(range(2500, 4800, 150), 4))
    steps = [f"at {start}ms reshard 0 to {target} steps 2"]
    for time, client in zip((first, second), rng.sample("xyz", 2), strict=True):
        steps.append(f'at {time}ms a1: MIGRATE {{{target}}} "" 0 1000 KEYS {{3560}}{client}')
    steps.append(f"at {end}ms reshard 0 to {target}")
    if rng.random() < 0.5:
        return replace(_CALM, faults=("\n".join(steps),))
    stop = rng.choice(["kill", "power-off"])
    primary = rng.choice(["a1", "b1", "c1"])
    return _with_grace([f"at {end}ms {stop} {primary}"], end, 300)


def _with_grace(faults: Sequence[str], failover: int, length: int) -> Level:
    """Return a level in which the calls around a failover are exempt, as the tasks promise."""
    start = failover - 100
    return replace(_CALM, faults=tuple(faults), grace=(start / 1000, (start + length) / 1000))


_LEVELS: dict[str, Callable[[Random], Level]] = {
    "client-cache": _cache,
    "client-cluster": _cluster,
    "client-counter": _counter,
    "client-lock": _lock,
    "client-replicas": _replicas,
    "client-sentinel": _sentinel,
}

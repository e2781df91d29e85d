"""Slow links and disks, for the campaigns of replication, Sentinel and cluster.

They are drawn from random numbers of their own, so that they change no other choice of a seed.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from pyredis.lab.scenario.actions.disk import SlowDisk
from pyredis.lab.scenario.actions.network import Heal, Throttle
from pyredis.lab.scenario.model import Scenario, Step
from pyredis.lab.scenario.parser import parse_scenario
from pyredis.lab.world.world import US_PER_MS, World

_BYTES_PER_S: Final = (1_000, 5_000, 20_000, 125_000)
_SYNCS_IN_A_ROW: Final = 5  # of a start that creates an AOF
_SYNC_MS: Final = (30, 100, 500, 1500)
_KEYS: Final = 50


def slow_period(seed: int, servers: tuple[str, ...], start_us: int, end_us: int) -> Iterator[Step]:
    """Yield steps that slow down some links, some disks, both or neither, until ``end_us``."""
    rng = World(seed).stream("slowness")

    def some_servers() -> tuple[str, ...]:
        return tuple(rng.sample(servers, rng.randint(1, len(servers))))

    def early_time_us() -> int:
        return rng.randrange(start_us, (start_us + end_us) // 2)

    if not rng.randrange(3):
        throttle = Throttle(some_servers(), some_servers(), rng.choice(_BYTES_PER_S))
        yield Step(early_time_us(), throttle)
        yield Step(end_us, Heal())
    if not rng.randrange(3):
        sync_us = rng.choice(_SYNC_MS) * US_PER_MS
        for server in some_servers():
            yield Step(early_time_us(), SlowDisk(server, sync_us))
            yield Step(end_us, SlowDisk(server, 0))


def longest_stall_us(steps: Iterable[Step]) -> int:
    """Return for how long a server may still wait for its disk after these steps have ended."""
    durations = (step.action.duration_us for step in steps if isinstance(step.action, SlowDisk))
    return _SYNCS_IN_A_ROW * max(durations, default=0)


def slow_replica(seed: int) -> Scenario:
    """Return a scenario whose replica stays slow, and must still need only one synchronization.

    Sending the data, loading it, and sending one large value may each outlast ``repl-timeout``.
    """
    rng = World(seed).stream("slowness")
    bytes_per_s = rng.choice((10_000, 50_000))
    key_bytes = rng.randint(1, 8) * bytes_per_s // _KEYS
    large_value = f"string.rep('x', {rng.randint(1, 8) * bytes_per_s})"
    lines = (
        "nodes a b",
        "set repl-timeout 4",
        "set repl-ping-replica-period 1",
        "set repl-diskless-sync-delay 0",
        f"set repl-diskless-sync {rng.choice(('yes', 'no'))}",
        f"set repl-diskless-load {rng.choice(('disabled', 'swapdb'))}",
        f"set appendonly {rng.choice(('yes', 'no'))}",
        f"set key-load-delay {rng.choice((0, 20_000, 150_000))}",
        "set loading-process-events-interval-bytes 1024",
        "network buffer 4kb",
        "load w to a rate 5 until 25s",
        f"at 500ms a: DEBUG POPULATE {_KEYS} key {key_bytes}",
        f"at 1s throttle a -> b {bytes_per_s}",
        f"at 1s slow-disk {rng.choice(('a', 'b', '{a,b}'))} {rng.choice((1, 100, 500))}ms",
        "at 1s b: REPLICAOF a",
        f"at {rng.randint(2, 20)}s a: EVAL \"redis.call('SET', 'large', {large_value})\" 0",
        "expect equal a b",
        "expect full-syncs == 1",
        "expect partial-syncs == 0",
        "end 35s",
    )
    return parse_scenario("\n".join(lines), f"campaign, seed {seed}")

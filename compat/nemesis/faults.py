"""The faults, and the schedule that a seed draws from them.

A fault is a function of the deployment, the processes that have the roles when it begins, and a
source of random numbers. A fault with a duration returns a context manager, whose exit ends the
fault.
"""

import contextlib
import itertools
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from random import Random
from typing import Any, NamedTuple

from compat.nemesis.cluster import ClusterDeployment
from compat.nemesis.deployment import PORT, TAGS, Deployment, Roles, Server
from compat.nemesis.sentinel import SentinelDeployment
from pyredis import local
from pyredis.protocol.client.blocking import ClientError
from pyredis.protocol.nodes import BUS_PORT_OFFSET

Lasting = AbstractContextManager[None]
Fault = Callable[[Any, Roles, Random], Lasting | None]

FAULTS: dict[str, dict[str, Fault]] = {"sentinel": {}, "cluster": {}, "raft": {}}
"""By the kind of deployment, and by name."""
HARMLESS = {
    *("kill-replica", "stop-replica", "erase-replica"),
    *("kill-sentinel", "stop-sentinel", "reshard", "atomic-reshard"),
}
"""Faults that justify no lost write."""
_INSTANT = {
    *("reshard", "atomic-reshard", "planned-switch", "forced-switch"),
    *("restart-primary", "erase-replica"),
}
_WEIGHTS = {"reshard": 3, "atomic-reshard": 4, "planned-switch": 2, "forced-switch": 2}
_OVERLAP = 0.4  # the share of episodes with two faults


def _fault(name: str, *kinds: str) -> Callable[[Fault], Fault]:
    def register(function: Fault) -> Fault:
        for kind in kinds or FAULTS:
            FAULTS[kind][name] = function
        return function

    return register


# Processes


@contextlib.contextmanager
def _killed(server: Server) -> Iterator[None]:
    server.kill()
    yield
    server.launch()


@contextlib.contextmanager
def _erased(deployment: Deployment, server: Server) -> Iterator[None]:
    with _killed(server):
        yield
        # This is decided last, because a second fault may have restarted the server meanwhile, or
        # may have prevented the failover.
        if not server.is_up and deployment.may_erase(server):
            server.erase()
        else:
            deployment.notes.append(f"{server.name} has kept its files")


@_fault("kill-primary")
def _kill_primary(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    return _killed(roles.primary)


@_fault("kill-replica")
def _kill_replica(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    return _killed(roles.replica)


@_fault("kill-sentinel", "sentinel")
def _kill_sentinel(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    return _killed(rng.choice(deployment.group.sentinels))


@_fault("erase-primary")
def _erase_primary(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    return _erased(deployment, roles.primary)


@_fault("erase-replica")
def _erase_replica(deployment: Deployment, roles: Roles, rng: Random) -> None:
    with _erased(deployment, roles.replica):
        pass


@_fault("restart-primary")
def _restart_primary(deployment: Deployment, roles: Roles, rng: Random) -> None:
    roles.primary.kill()
    roles.primary.launch()


@_fault("restart-all")
def _restart_all(deployment: Deployment, roles: Roles, rng: Random) -> None:
    for member in deployment.members:
        member.kill()
    for member in rng.sample(deployment.members, len(deployment.members)):
        member.launch()
        time.sleep(rng.random() / 2)


@_fault("term-primary")
@contextlib.contextmanager
def _term_primary(deployment: Deployment, roles: Roles, rng: Random) -> Iterator[None]:
    roles.primary.stop()
    yield
    roles.primary.launch()


@_fault("power-off-primary")
@contextlib.contextmanager
def _power_off_primary(deployment: Deployment, roles: Roles, rng: Random) -> Iterator[None]:
    with deployment.network.partition([roles.primary.host]):  # so no peer sees its sockets close
        roles.primary.kill()
        yield
    roles.primary.launch()


@_fault("stop-primary")
def _stop_primary(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    return roles.primary.paused()


@_fault("stop-replica")
def _stop_replica(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    return roles.replica.paused()


@_fault("stop-sentinel", "sentinel")
def _stop_sentinel(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    return rng.choice(deployment.group.sentinels).paused()


# The network


def _hosts(servers: Sequence[Server]) -> list[str]:
    return [each.host for each in servers]


@_fault("isolate-primary")
def _isolate_primary(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    return deployment.network.partition([roles.primary.host])


@_fault("isolate-shard", "cluster")
def _isolate_shard(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    return deployment.network.partition([roles.primary.host, roles.replica.host])


@_fault("minority", "sentinel")
def _minority(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    sentinel = rng.choice(deployment.group.sentinels)
    return deployment.network.partition([roles.primary.host, sentinel.host])


@_fault("blind-sentinels", "sentinel")
def _blind_sentinels(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    blind = rng.sample(deployment.group.sentinels, 2)
    return deployment.network.partition([roles.primary.host], _hosts(blind))


@_fault("cut-replication")
def _cut_replication(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    return deployment.network.partition([roles.primary.host], [roles.replica.host])


@_fault("mute-primary")
def _mute_primary(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    network, primary = deployment.network, [roles.primary.host]
    return network.dropping(itertools.product(primary, network.others(primary)))


@_fault("deafen-primary")
def _deafen_primary(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    network, primary = deployment.network, [roles.primary.host]
    return network.dropping(itertools.product(network.others(primary), primary))


@_fault("cut-bus", "cluster")
def _cut_bus(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    """A firewall closes the primary's bus port. The links that it opens itself still work."""
    network, primary = deployment.network, [roles.primary.host]
    selector = f"ipproto tcp dport {PORT + BUS_PORT_OFFSET}"
    return network.dropping(itertools.product(network.others(primary), primary), selector)


@_fault("halves")
def _halves(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    """Two halves, which only the outside host can both reach."""
    hosts = _hosts(deployment.members)
    half = rng.sample(hosts, len(hosts) // 2)
    return deployment.network.partition(half, set(hosts) - set(half))


@_fault("bridge")
def _bridge(deployment: Deployment, roles: Roles, rng: Random) -> Lasting:
    """Two halves, which one of the processes can both reach, too."""
    _, *hosts = _hosts(rng.sample(deployment.members, len(deployment.members)))
    return deployment.network.partition(hosts[: len(hosts) // 2], hosts[len(hosts) // 2 :])


# The operator


@_fault("forced-switch", "sentinel")
def _force_sentinel(deployment: Deployment, roles: Roles, rng: Random) -> None:
    rng.choice(deployment.group.sentinels).ask("SENTINEL", "FAILOVER", local.GROUP_NAME)


@_fault("planned-switch", "sentinel")
def _ask_sentinel(deployment: SentinelDeployment, roles: Roles, rng: Random) -> None:
    """Without an option, this is a forced switch too: Redis' Sentinel has no other kind."""
    sentinel = rng.choice(deployment.group.sentinels)
    sentinel.ask("SENTINEL", "FAILOVER", local.GROUP_NAME, *deployment.switch_options)


@_fault("planned-switch", "raft")
def _transfer(deployment: Deployment, roles: Roles, rng: Random) -> None:
    roles.primary.ask("FAILOVER")


@_fault("forced-switch", "cluster")
def _force_replica(deployment: Deployment, roles: Roles, rng: Random) -> None:
    roles.replica.ask("CLUSTER", "FAILOVER", "FORCE")


@_fault("planned-switch", "cluster")
def _ask_replica(deployment: Deployment, roles: Roles, rng: Random) -> None:
    roles.replica.ask("CLUSTER", "FAILOVER")


@_fault("reshard", "cluster")
@contextlib.contextmanager
def _reshard(deployment: ClusterDeployment, roles: Roles, rng: Random) -> Iterator[None]:
    def move(target: Server) -> None:
        try:
            deployment.move(roles.tag, roles.primary, target)
        except ClientError as error:
            deployment.notes.append(f"reshard: {error}")

    mover = threading.Thread(target=move, args=[deployment.draw_target(roles.primary, rng)])
    mover.start()
    yield
    mover.join()


@_fault("atomic-reshard", "cluster")
def _atomic_reshard(deployment: ClusterDeployment, roles: Roles, rng: Random) -> Lasting:
    """A second fault often hits the same primary, so that is the source or the target by chance."""
    key_delay_us = rng.choice([0, 200, 1000])  # so that the fault meets different states
    other = deployment.draw_target(roles.primary, rng)
    tags_of_other = [tag for tag in TAGS if deployment.primary(tag) is other]
    if rng.random() < 0.5 and tags_of_other:
        return deployment.moving_atomically(tags_of_other[0], roles.primary, key_delay_us)
    return deployment.moving_atomically(roles.tag, other, key_delay_us)


# The schedule


class Episode(NamedTuple):
    """One fault, or two that overlap, and the quiet time after them."""

    faults: list[str]
    offset_s: float  # from the first fault to the second
    hold_s: float  # from the last fault to the end of both
    rest_s: float
    seed: int  # for the choices that the faults make


def schedule(
    names: Sequence[str], seed: int, seconds: float, timeout_s: float
) -> Iterator[Episode]:
    """Yield episodes of these faults that fill ``seconds``. ``timeout_s`` detects a failure."""
    rng, names = Random(seed), sorted(names)
    weights = [_WEIGHTS.get(name, 1) for name in names]
    while seconds > 0:
        faults = rng.choices(names, weights, k=2 if rng.random() < _OVERLAP else 1)
        if faults == ["atomic-reshard"]:  # Alone, it would show no more than an ordinary test.
            faults += rng.choices(names, weights)
        faults.sort(key=lambda name: (name not in _INSTANT, name != "atomic-reshard"))
        if faults[0] in _INSTANT:
            offset_s = rng.choice([0, 0.02, 0.1, 0.3, 1])
        else:
            offset_s = rng.choice([0, 0.5, timeout_s, timeout_s + 0.1, 2 * timeout_s])
        hold_s = 0.5 if set(faults) <= _INSTANT else rng.choice([0.5, 1.1, 2.5, 3, 4]) * timeout_s
        if "erase-primary" in faults:  # It is erased only after a failover, which takes time.
            hold_s = 4 * timeout_s
        rest_s = rng.choice([1, 2, 3]) * timeout_s
        seconds -= offset_s * (len(faults) - 1) + hold_s + rest_s
        yield Episode(faults, offset_s, hold_s, rest_s, rng.getrandbits(32))

"""One run: a new group of Redis or of ``pyredis.testing``, whose primary changes under programs."""

import asyncio
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import redis

from compat.bugs.failovers.places import Outcomes, running
from compat.bugs.failovers.programs import TAG, Program, Target
from compat.environments import redis_server
from pyredis import local
from pyredis.local.cluster import is_served
from pyredis.testing import Cluster, SentinelGroup

FAILS: Final = "fails"
SEES_ERRORS: Final = "sees errors"
LOSES_WRITES: Final = "loses writes"

# Redis gets the default timeouts of a test's group.
_FAILURE_TIMEOUT_MS: Final = 5000
_FAILOVER_TIMEOUT_MS: Final = 10_000
_WAIT_S: Final = 60

Facts = dict[Program, set[str]]
"""What was true of each program in a run: the three constants above, and classes of errors."""


class Event(NamedTuple):
    """A "failover" or a "switch" of a "sentinel" group or a "cluster"."""

    kind: str
    change: str

    def __str__(self) -> str:
        return "-".join(self)


class InTest:
    """A "sentinel" group or a "cluster" of ``pyredis.testing``, with default options.

    Attributes:
        group: The context manager in which the nodes run.
        target: Where programs find the group.
        primary: The node that has the keys of ``TAG``. It can be changed once.
    """

    def __init__(self, kind: str) -> None:
        self.group: Any
        if kind == "sentinel":
            self.group = SentinelGroup()
            self.target = Target(kind, self.group.sentinel_addresses)
            self.primary = self.group.primary
            self._arguments = []
        else:
            self.group = Cluster()
            self.target = Target(kind, [(node.host, node.port) for node in self.group.nodes])
            self.primary = self.group.primary_of(TAG)
            self._arguments = [self.primary]
        self._old = self.primary

    def failover(self) -> None:
        """Kill the primary, and wait until it has been replaced."""
        self.primary = self.group.failover(*self._arguments)

    async def async_failover(self) -> None:
        """Like ``failover``, but other tasks run meanwhile."""
        self.primary = await self.group.async_failover(*self._arguments)

    def switch(self) -> None:
        """Promote a replica, and wait until the old primary is a replica."""
        self.primary = self.group.switch_primary(*self._arguments)

    def rejoin(self) -> None:
        """Start the old primary after a failover, and wait until it is a replica."""
        self._old.restart()
        self.group.settle()


class OnRedis:
    """The counterpart of ``InTest`` with processes of Redis."""

    def __init__(self, kind: str) -> None:
        server = (redis_server(),)
        self.group: Any
        if kind == "sentinel":
            self.group = local.LocalSentinelGroup(
                [server] * 3,
                [server] * 3,
                down_after_ms=_FAILURE_TIMEOUT_MS,
                failover_timeout_ms=_FAILOVER_TIMEOUT_MS,
            )
            for each in self.group.sentinels:
                each.command = [*each.command, "--sentinel"]
        else:
            self.group = local.LocalCluster([[server] * 2] * 3, node_timeout_ms=_FAILURE_TIMEOUT_MS)
        first_asked = self.group.sentinels or self.group.members
        self.target = Target(kind, [each.address for each in first_asked])
        self.primary = self._old = self.group.servers[0]

    def failover(self) -> None:
        self._old.kill()
        self._wait_until_replaced()

    async def async_failover(self) -> None:
        await asyncio.to_thread(self.failover)

    def switch(self) -> None:
        if self.target.kind == "sentinel":
            self.group.sentinels[0].call("SENTINEL", "FAILOVER", "mymaster")
        else:
            self.group.shards[0].replica.call("CLUSTER", "FAILOVER")
        self._wait_until_replaced()
        _wait_for_role(self._old, "slave")

    def rejoin(self) -> None:
        self._old.start()
        _wait_for_role(self._old, "slave")

    def _wait_until_replaced(self) -> None:
        if self.target.kind == "sentinel":
            self.primary = self.group.wait_for_failover(self._old)
            return
        self.primary = self.group.shards[0].replica
        _wait_for_role(self.primary, "master")
        running = [each for each in self.group.members if each.is_up]
        local.wait_until(lambda: all(map(is_served, running)), _WAIT_S, "the cluster is up")


Site = InTest | OnRedis
SITES: Final[dict[str, type[Site]]] = {"Redis": OnRedis, "here": InTest}


def _wait_for_role(node: local.Member, role: str) -> None:
    local.wait_until(lambda: node.call("ROLE")[0] == role.encode(), _WAIT_S, f"it is a {role}")


async def meet(site: Site, change: str, programs: Sequence[Program]) -> Facts:
    """Let programs meet a "failover" or a "switch" of a new site, and then close it."""
    has_tasks = any(each.place == "task" for each in programs)
    consumers = [each for each in programs if each.role == "consumer"]
    with site.group:
        # The first COMMAND makes pyredis import all of its commands. On a busy machine, that can
        # take longer than the timeout of a new cluster client.
        with _connect(site) as primary:
            primary.command()
        async with running(programs, site.target) as outcomes:
            await _await_consumers(site, len(consumers))
            match change, has_tasks:
                case "failover", False:
                    site.failover()
                case "failover", True:
                    await site.async_failover()
                case "switch", False:
                    site.switch()
                case _:
                    await asyncio.to_thread(site.switch)
            with _connect(site) as primary:
                for consumer in consumers:
                    primary.rpush(consumer.key, "job")
        with _connect(site) as primary:
            return _facts(outcomes, primary)


def _connect(site: Site) -> redis.Redis:
    return redis.Redis(site.primary.host, site.primary.port, socket_timeout=_WAIT_S)


async def _await_consumers(site: Site, count: int) -> None:
    """Wait until all consumers are blocked on the primary. A switch spares one that is not."""
    with _connect(site) as primary:
        for _ in range(_WAIT_S * 100):
            if primary.info("clients")["blocked_clients"] == count:
                return
            await asyncio.sleep(0.01)
    raise RuntimeError("the consumers do not block")


def _facts(outcomes: Outcomes, primary: redis.Redis) -> Facts:
    facts: Facts = {}
    for program, outcome in outcomes.items():
        own = facts[program] = set(outcome.errors)
        if outcome.errors:
            own.add(SEES_ERRORS)
        if outcome.acknowledged and outcome.acknowledged - set(primary.smembers(program.key)):
            own |= {LOSES_WRITES, FAILS}
        if outcome.has_given_up:
            own.add(FAILS)
    return facts

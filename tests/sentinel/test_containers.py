"""Generated restarts of containers, in which the members of a group exchange their addresses.

As under Docker, a container gets the lowest free address, and has a name only while it runs.
"""

from collections.abc import Callable
from itertools import count, permutations
from random import Random

import pytest

from tests.sentinel.hostnames import NAMES
from tests.sentinel.world import NAME, SentinelHost, Server, StubNode, World

NODES = ("db0", "db1", "db2")
SENTINELS = ("s0", "s1", "s2")
PORT = 7000
ORDERS = [order for length in (1, 2, 3) for order in permutations(NODES, length)]
GAPS_MS = (10, 300, 1500, 4000, 12_000)
RECOVERY_MS = 90_000
STABLE_MS = 20_000  # longer than the slowest lookup and an INFO period together


class Containers(World):
    """A group whose members know each other by name. A lookup takes ``failure_ms`` to fail."""

    def __init__(self, seed: int, failure_ms: int, extensions: str = "none") -> None:
        super().__init__(seed, sentinels=0, extensions=extensions)
        self.failure_ms = failure_ms
        self.servers: dict[str, Server] = {}
        self.data = []
        for name in NODES:
            primary = None if name == "db0" else ("db0", PORT)
            node = self.servers[name] = StubNode(self, self._register(name), PORT, primary)
            node.announced = name
            self.data.append(node)
        for name in SENTINELS:
            options = (
                *NAMES,
                f"announce-ip {name}",
                f"monitor {NAME} db0 {PORT} 2",
                f"down-after-milliseconds {NAME} 1000",
                f"failover-timeout {NAME} 5000",
            )
            lines = [f"sentinel {option}" for option in options]
            sentinel = self.servers[name] = SentinelHost(self, self._register(name), 5000, lines)
            self.sentinels.append(sentinel)
        assert self.run(10_000, self.is_ready)
        self.run(2500)  # the Sentinels save what they have discovered

    def _register(self, name: str) -> str:
        """Give a name the lowest free address, and return that."""
        addresses = (f"10.0.1.{number}" for number in count(1))
        ip = next(each for each in addresses if (each,) not in self.names.values())
        self.names[name] = (ip,)
        return ip

    def look_up(self, name: str, then: Callable[[tuple[str, ...]], None]) -> None:
        # Docker forwards a name that it does not know, and that lookup fails even if the container
        # starts meanwhile.
        addresses = self.names.get(name, ())
        self.at(self.now_ms + (self.delay_ms() if addresses else self.failure_ms), then, addresses)

    def stop_container(self, name: str) -> None:
        self.kill(self.servers[name])
        self.servers[name].host = ""
        del self.names[name]

    def start_container(self, name: str) -> None:
        """Give a container its address and its name. Nothing listens there yet."""
        self.servers[name].host = self._register(name)

    def start_server(self, name: str, *, asks_sentinels: bool = True) -> None:
        """Start a server. A node keeps its role, or asks for it as ``pyredis service`` does."""
        server = self.servers[name]
        self.start(server)
        if asks_sentinels and isinstance(server, StubNode):
            latest = max(self.sentinels, key=lambda each: each.group.config_epoch).primary_address
            server.follow(None if latest == (name, PORT) else latest)

    def has_converged(self) -> bool:
        """Return whether there is one primary, which all running servers know by its own name."""
        running = [node for node in self.data if node.is_up]
        primaries = [(node.announced, PORT) for node in running if node.primary is None]
        named = {each.primary_address for each in self.sentinels}
        followed = {node.primary for node in running if node.primary is not None}
        return list(named | followed) == primaries and len(primaries) == 1

    def assert_recovers(self) -> None:
        """Run until the group has converged and stays so. Each entry must lead to its own node."""
        end_ms = self.now_ms + RECOVERY_MS
        while self.run(STABLE_MS, until=lambda: not self.has_converged()):
            assert self.run(end_ms - self.now_ms, self.has_converged), self.commands
        running = {node.announced: node.run_id for node in self.data if node.is_up}
        for sentinel in self.sentinels:
            entries = sentinel.group.nodes()
            assert sorted(each.host for each in entries) == list(NODES)
            assert {each.host: each.run_id for each in entries if not each.is_down} == running


def restart(order: tuple[str, ...], failure_ms: int, seed: int) -> Containers:
    """Restart these nodes in this order. Sentinels may restart too, and other nodes stay away.

    An odd seed tests that the extensions together do not prevent the recovery.
    """
    rng = Random(f"{order} {failure_ms} {seed}")
    world = Containers(seed, failure_ms, extensions="all" if seed % 2 else "none")
    asks_sentinels = rng.choice((True, False))
    returning = list(order)
    for name in rng.sample(SENTINELS, rng.choice((0, 0, 0, 1, 2, 3))):
        returning.insert(rng.randint(0, len(returning)), name)
    lost = [name for name in NODES if name not in order and rng.random() < 0.5]
    stopping = returning + lost
    rng.shuffle(stopping)
    world.run(rng.choice(GAPS_MS))
    for name in stopping:
        world.run(rng.choice((0, 0, 300, 1500)))
        world.stop_container(name)
    for name in returning:
        world.run(rng.choice(GAPS_MS))
        world.start_container(name)
        world.run(rng.choice((0, 300, 4000)))
        world.start_server(name, asks_sentinels=asks_sentinels)
    return world


@pytest.mark.sample(3)
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("failure_ms", [1, 2000, 8000])
@pytest.mark.parametrize("order", ORDERS, ids="-".join)
def test_a_group_recovers_from_restarts_in_any_order(
    order: tuple[str, ...], failure_ms: int, seed: int
) -> None:
    restart(order, failure_ms, seed).assert_recovers()


@pytest.mark.sample(1)
@pytest.mark.parametrize("absent_ms", [1500, 4000, 12_000])
@pytest.mark.parametrize("failure_ms", [1, 2000, 8000])
@pytest.mark.parametrize("extensions", ["none", "addresses"])
def test_the_primary_returns_last_and_slowly_after_a_replica_got_its_address(
    failure_ms: int, absent_ms: int, extensions: str
) -> None:
    world = Containers(seed=0, failure_ms=failure_ms, extensions=extensions)
    for name in ("db1", "db0", "db2"):
        world.stop_container(name)
        world.run(1500)
    world.start_container("db1")
    world.start_server("db1")
    world.run(absent_ms)
    for name in ("db0", "db2"):
        world.start_container(name)
    for name in ("db2", "db0"):
        world.run(4000)
        world.start_server(name)
    world.assert_recovers()

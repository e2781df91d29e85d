"""What lasts for a whole run: the speed of links and disks, and the size of the data."""

from collections.abc import Sequence
from dataclasses import dataclass
from random import Random

from pyredis.lab.world.world import US_PER_S
from pyredis.raft.log import MESSAGE_MAX_BYTES
from tests.raft.simulation.group import TIMEOUT_US, Group

FAST_BYTES_PER_S = 10_000_000
"""The rate that the bounds assume for a link without a limit."""
FAST_SYNC_US = 100
DATA_KEYS = 20
_FILL = b"for i = 1, ARGV[1] do redis.call('SET', 'data:' .. i, string.rep('x', ARGV[2])) end"


@dataclass(frozen=True)
class Conditions:
    """The defaults describe a fast world with little data."""

    log_bytes: int  # raft-log-max-size
    data_bytes: int = 0  # written once, at the start
    value_bytes: int = 0  # of each value that the bulk writer stores
    slow_links: tuple[str, ...] = ()  # the members whose links to all peers are limited
    link_bytes_per_s: int = FAST_BYTES_PER_S
    slow_disks: tuple[str, ...] = ()
    sync_us: int = FAST_SYNC_US
    loading_us: int = 0  # for ``data_bytes``

    @classmethod
    def fast(cls, rng: Random) -> Conditions:
        """Draw conditions in which only faults hinder the group."""
        return cls(log_bytes=rng.choice([1 << 10, 4 << 10, 20 << 10, 32 << 20]))

    @classmethod
    def slow(cls, rng: Random, names: Sequence[str]) -> Conditions:
        """Draw conditions in which a message, a sync or a load can outlast the election timeout."""

        def some_members() -> tuple[str, ...]:
            return tuple(rng.sample(names, rng.choice([0, 1, len(names)])))

        slow_links = some_members()
        slow_disks = some_members()
        link_bytes_per_s = rng.choice([300_000, 2_000_000])
        return cls(
            log_bytes=rng.choice([20 << 10, 20 << 10, 32 << 20]),
            data_bytes=rng.choice([0, 100_000, link_bytes_per_s]),
            value_bytes=rng.choice([3000, 10_000, 150_000]),
            slow_links=slow_links,
            link_bytes_per_s=link_bytes_per_s if slow_links else FAST_BYTES_PER_S,
            slow_disks=slow_disks,
            sync_us=int(rng.choice([0.15, 0.5, 0.5, 2]) * TIMEOUT_US)
            if slow_disks
            else FAST_SYNC_US,
            loading_us=rng.choice([0, 4]) * TIMEOUT_US,
        )

    @property
    def bytes_per_s(self) -> int:
        """The rate at which the slowest member takes in data, with one sync on each side."""
        message_us = MESSAGE_MAX_BYTES * US_PER_S // self.link_bytes_per_s + 2 * self.sync_us
        return MESSAGE_MAX_BYTES * US_PER_S // message_us

    @property
    def write_bytes_per_s(self) -> int:
        """The rate of the bulk writer, which all links and disks exceed."""
        return min(100_000, self.bytes_per_s // 3)

    def transfer_us(self, size_bytes: int) -> int:
        """Return how long the slowest member needs for so many bytes."""
        return size_bytes * US_PER_S // self.bytes_per_s

    def directives(self) -> list[str]:
        """Return the lines for the members' configuration files."""
        return [
            f"raft-log-max-size {self.log_bytes}",
            "rdbcompression no",  # The values would shrink to nothing.
            f"key-load-delay {self.loading_us // DATA_KEYS}",
            f"loading-process-events-interval-bytes {max(1024, self.data_bytes // DATA_KEYS)}",
        ]

    def fill(self, group: Group) -> None:
        """Let a new group elect a leader, and store the data."""
        if self.data_bytes:
            while not (group.leaders() or group.violations):
                group.run(TIMEOUT_US)
            sizes = b"%d" % DATA_KEYS, b"%d" % (self.data_bytes // DATA_KEYS)
            for leader in group.leaders():
                leader.ask([b"EVAL", _FILL, b"0", *sizes], lambda reply: None)
            group.run(TIMEOUT_US)

    def impose(self, group: Group) -> None:
        """Give all links and disks their speed, also after a fault has changed it."""
        group.network.throttle(group.names, group.names, 0)
        group.network.throttle(group.names, self.slow_links, self.link_bytes_per_s)
        group.network.throttle(self.slow_links, group.names, self.link_bytes_per_s)
        for node in group.nodes:
            node.sync_us = self.sync_us if node.name in self.slow_disks else FAST_SYNC_US

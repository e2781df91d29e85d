"""The parameters of a simulated client."""

from typing import Final, NamedTuple

from pyredis.lab.clients.cache import CacheSettings
from pyredis.lab.clients.recording import Calls
from pyredis.lab.world.world import US_PER_MS, US_PER_S

TIMEOUT_US: Final = 1 * US_PER_S
"""How long a client waits for a connection or a reply, by default."""
NEVER_US: Final = 1 << 62


class Wait(NamedTuple):
    """The arguments of a WAIT command."""

    replicas: int
    timeout_ms: int


class Load(NamedTuple):
    """The parameters of a simulated client, from a ``load`` statement of a scenario."""

    name: str
    targets: tuple[str, ...]
    finds_primary: bool = False  # searches the targets for the primary; else it uses the first
    group: str = ""  # the targets are Sentinels, which are asked for the primary of this group
    interval_us: int = 50 * US_PER_MS
    start_us: int = US_PER_S
    end_us: int = NEVER_US
    mix: tuple[str, ...] = ()
    wait: Wait | None = None  # it sends this WAIT after each numbered write
    busy_us: tuple[int, int] | None = None  # duty cycle: active time, period
    slot: int | None = None  # in a cluster: the hash slot of its keys
    timeout_us: int = TIMEOUT_US
    retry_us: int = 0  # the pause before it connects again after a failure
    cache: CacheSettings | None = None  # lookups in a cache take the place of the mix
    lock_us: int = 0  # attempts to take a lock with this lifetime take the place of the mix
    calls: Calls | None = None  # recorded operations on one key take the place of the mix
    process: str = ""  # its name in the client history, if it is another client's second connection
    resends: bool = False  # it sends a recorded operation again until there is a reply
    lifetime_us: int = NEVER_US  # it replaces a connection of this age
    password: str = ""

    @property
    def uses_discovery(self) -> bool:
        """Whether the client finds its server through Sentinels or cluster nodes."""
        return bool(self.group) or self.slot is not None

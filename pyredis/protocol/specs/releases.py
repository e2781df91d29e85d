"""The releases that a server can announce (``announced-version``).

Clients choose features by the version in INFO and HELLO. By default a server announces the newest
release, and has all commands, including those of Valkey. If it announces another one, clients see
only the commands of that release, so a test fails where it would fail on the real server.
Each command declares its releases beside its handler, and ``Spec.is_in`` compares them.

Only whole commands and subcommands are hidden, not options. The primary's stream and the AOF may
still use every command, so the setting never makes data unreadable.
"""

from functools import cache
from typing import Final, Literal, NamedTuple

from pyredis.base.version import REDIS_VERSION
from pyredis.protocol.specs.families import MODULES

Product = Literal["redis", "valkey", "stack"]

_FORK: Final = "7.2.4"
"""The last Redis release that Valkey contains. Valkey still reports it as ``redis_version``."""

_STACK_MODULES: Final = {
    "stack-7.4": {"ReJSON": 20800, "bf": 20800, "timeseries": 11200, "search": 21005},
    "stack-7.2": {"ReJSON": 20600, "bf": 20600, "timeseries": 11000, "search": 20800},
    "stack-6.2": {"ReJSON": 20400, "bf": 20400, "timeseries": 10800, "search": 20600},
}


@cache
def numbers(version: str) -> tuple[int, ...]:
    """Return the major and minor number of a version such as "7.4" or "7.4.2"."""
    return tuple(int(part) for part in version.split(".")[:2])


class Release(NamedTuple):
    """A release of "redis", of "valkey", or of "stack": Redis Stack, which has the modules."""

    product: Product
    version: str

    @property
    def name(self) -> str:
        """The value of ``announced-version`` for this release: "7.4", "valkey-9.1"."""
        short = self.version.rpartition(".")[0]
        return short if self.product == "redis" else f"{self.product}-{short}"

    @property
    def redis_version(self) -> str:
        """The version for INFO's ``redis_version`` and for scripts."""
        return _FORK if self.product == "valkey" else self.version

    @property
    def server_name(self) -> str:
        """The name of the server in HELLO."""
        return "valkey" if self.product == "valkey" else "redis"

    @property
    def has_modules(self) -> bool:
        """Whether the release has JSON, the filters and sketches, time series and search."""
        return self.product == "stack" or self.has("8.0")

    @property
    def modules(self) -> dict[str, int]:
        """The version of each module, for MODULE LIST: 80800 means 8.8.0. Vector sets have 1."""
        if self.product == "stack":
            return _STACK_MODULES[self.name]
        major, minor = numbers(self.version)
        version = 10_000 * major + 100 * minor
        names = MODULES if self.has_modules else ()
        return {name: 1 if name == "vectorset" else version for name in names}

    def has(self, since: str) -> bool:
        """Return whether the release has what Redis added in the version ``since``."""
        return numbers(since) <= numbers(self.redis_version)

    def is_valkey(self, since: str) -> bool:
        """Return whether this is a release of Valkey, and at least the version ``since``."""
        return self.product == "valkey" and numbers(since) <= numbers(self.version)


NEWEST: Final = Release("redis", REDIS_VERSION)

_OLDER: Final[dict[Product, str]] = {
    "redis": "8.10.0 8.8.0 8.6.2 8.4.0 8.2.3 8.0.2 7.4.7 7.2.4 7.0.15 6.2.14 6.0.20",
    "stack": "7.4.7 7.2.4 6.2.14",
    "valkey": "9.2.2 9.1.0 9.0.0 8.1.0 8.0.0 7.2.5",
}
RELEASES: Final = {
    release.name: release
    for release in [
        NEWEST,
        *[
            Release(product, version)
            for product, listed in _OLDER.items()
            for version in listed.split()
        ],
    ]
}
"""All releases by name. Those of one product are sorted from the newest to the oldest."""
NEWEST_VALKEY: Final = next(release for release in RELEASES.values() if release.product == "valkey")

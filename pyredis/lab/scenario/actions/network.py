"""The faults of the network. A *route* leads from one host to another, in one direction."""

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Self

from pyredis.lab.scenario.actions.base import (
    EVERYWHERE,
    SCENARIOS_ONLY,
    BaseAction,
    Spec,
    simulator_only,
)
from pyredis.lab.scenario.actions.targets import (
    Replacements,
    Target,
    parse_set,
    parse_target,
    show_set,
)
from pyredis.lab.scenario.network_settings import NetworkSetting, parse_network_setting
from pyredis.lab.scenario.tokenizer import Words, show_time

if TYPE_CHECKING:
    from pyredis.lab.scenario.scope import Scope


@dataclass(frozen=True)
class RouteAction(BaseAction):
    """An action on the routes from each of ``sources`` to each of ``targets``."""

    sources: tuple[Target, ...]
    targets: tuple[Target, ...]

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        sources, targets = _parse_sides(scope, words)
        return cls(sources, targets)

    def __str__(self) -> str:
        return f"{self.spec.verb} {show_set(self.sources)} -> {show_set(self.targets)}"

    def hosts(self) -> tuple[Target, ...]:
        return self.sources + self.targets

    def with_hosts(self, replacements: Replacements) -> Self | None:
        sources = _replaced(self.sources, replacements)
        targets = _replaced(self.targets, replacements)
        return replace(self, sources=sources, targets=targets) if sources and targets else None


class Heal(BaseAction):
    """Ends all partitions and delays."""

    spec = Spec("heal", runs_on=EVERYWHERE, undone_by=(), disturbs=True)


@dataclass(frozen=True)
class Partition(RouteAction):
    """Lets no bytes pass between two groups of nodes.

    The second group is by default all other hosts. With an arrow in place of ``from``, only one
    direction is blocked.
    """

    spec = Spec(
        "partition NODES [from NODES]", runs_on=EVERYWHERE, undone_by=(Heal,), disturbs=True
    )

    is_one_way: bool = field(default=False, kw_only=True)

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        sources = parse_set(scope, words)
        is_one_way = words.accept("->") or words.accept("to")
        if is_one_way or words.accept("from"):
            targets = parse_set(scope, words)
        else:
            targets = tuple(each for each in scope.hosts() if each not in sources)
        if not targets:
            scope.fail("at least one host on the other side")
        for each in sources:
            if each in targets:
                scope.fail("different names on both sides", str(each))
        return cls(sources, targets, is_one_way=is_one_way)

    def __str__(self) -> str:
        if self.is_one_way:
            return super().__str__()
        return f"partition {show_set(self.sources)} from {show_set(self.targets)}"


class Release(RouteAction):
    """Opens one direction again. The bytes that were held arrive at once."""

    spec = Spec("release NODES to NODES", runs_on=EVERYWHERE, undone_by=(), disturbs=True)


class Hold(RouteAction):
    """Lets no bytes pass in one direction."""

    spec = Spec("hold NODES to NODES", runs_on=EVERYWHERE, undone_by=(Heal,), disturbs=True)


@dataclass(frozen=True)
class Delay(RouteAction):
    """Makes the bytes in one direction arrive later."""

    spec = Spec("delay NODES to NODES TIME", runs_on=EVERYWHERE, undone_by=(Heal,), disturbs=True)

    lag_us: int

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        sources, targets = _parse_sides(scope, words)
        return cls(sources, targets, words.positive_time())

    def __str__(self) -> str:
        return f"{super().__str__()} {show_time(self.lag_us)}"


@dataclass(frozen=True)
class Throttle(RouteAction):
    """Lets only so many bytes a second pass in one direction."""

    spec = Spec(
        "throttle NODES to NODES SIZE",
        runs_on=simulator_only("only 'network rate' can limit the bandwidth"),
        undone_by=(Heal,),
        disturbs=True,
    )

    bytes_per_s: int

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        sources, targets = _parse_sides(scope, words)
        return cls(sources, targets, words.size(least=1))

    def __str__(self) -> str:
        return f"{super().__str__()} {self.bytes_per_s}"


@dataclass(frozen=True)
class Cut(BaseAction):
    """Resets all connections of a node, or those between two."""

    spec = Spec("cut NODE [NODE]", runs_on=EVERYWHERE, undone_by=(), disturbs=True)

    host: Target
    peer: Target | None = None

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        host = parse_target(scope, words, scope.host)
        peer = parse_target(scope, words, scope.host) if words.left else None
        if peer == host:
            scope.fail("two different nodes", str(host))
        return cls(host, peer)

    def __str__(self) -> str:
        return "cut " + " ".join(map(str, self.hosts()))

    def hosts(self) -> tuple[Target, ...]:
        return (self.host,) if self.peer is None else (self.host, self.peer)

    def with_hosts(self, replacements: Replacements) -> Self | None:
        hosts = _replaced(self.hosts(), replacements)
        return type(self)(*hosts) if len(hosts) == len(self.hosts()) else None


@dataclass(frozen=True)
class SetNetwork(BaseAction):
    """Changes a parameter of all routes, such as the rate of packet loss."""

    spec = Spec("network SETTING", runs_on=SCENARIOS_ONLY, undone_by=(), disturbs=True)

    setting: NetworkSetting

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        return cls(parse_network_setting(scope, words))

    def __str__(self) -> str:
        return f"network {self.setting}"


RouteChange = Partition | Hold | Release | Delay | Heal
NetworkAction = RouteChange | Throttle | Cut | SetNetwork


def _parse_sides(scope: Scope, words: Words) -> tuple[tuple[Target, ...], tuple[Target, ...]]:
    """Parse ``SOURCES -> TARGETS``, or ``SOURCES to TARGETS``, which a shell leaves alone."""
    sources = parse_set(scope, words)
    if not words.accept("to"):
        words.require("->")
    return sources, parse_set(scope, words)


def _replaced(hosts: Iterable[Target], replacements: Replacements) -> tuple[Target, ...]:
    replaced = (replacements.get(each, each) for each in hosts)
    return tuple(each for each in replaced if each is not None)

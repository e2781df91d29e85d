"""The faults of a host's clocks, its address and its name resolution."""

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Self

from pyredis.lab.scenario.actions.base import (
    ANY_STATE,
    SameVerb,
    ServerAction,
    ServerSpec,
    TimedServerAction,
    simulator_only,
)
from pyredis.lab.scenario.actions.targets import (
    parse_target,
)
from pyredis.lab.scenario.tokenizer import Words, show_time

if TYPE_CHECKING:
    from pyredis.lab.scenario.scope import Scope

_DRIFT_MAX_PPM: Final = 500_000
_NEEDS_OWN_CLOCK: Final = simulator_only("all processes have the same clock")
_NEEDS_HOST_NAMES: Final = simulator_only("the hosts have no names")


@dataclass(frozen=True)
class ClockJump(ServerAction):
    """Sets a host's wall clock forward or back."""

    spec = ServerSpec(
        "clock NODES OFFSET",
        runs_on=_NEEDS_OWN_CLOCK,
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(),
        stalls=True,
        disturbs=True,
    )

    offset_us: int

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        return cls(parse_target(scope, words, scope.server), words.change())

    def __str__(self) -> str:
        sign = "+" if self.offset_us >= 0 else "-"
        return f"{super().__str__()} {sign}{show_time(abs(self.offset_us))}"


@dataclass(frozen=True)
class Drift(ServerAction):
    """Makes a host's clocks run fast by so many parts per million, or slow if that is negative."""

    spec = ServerSpec(
        "drift NODES NUMBER",
        runs_on=_NEEDS_OWN_CLOCK,
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(),
        stalls=True,
        disturbs=True,
    )

    ppm: int

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        node = parse_target(scope, words, scope.server)
        ppm = words.next("parts per million")
        if not re.fullmatch(r"[+-]?\d{1,6}", ppm) or abs(int(ppm)) > _DRIFT_MAX_PPM:
            scope.fail(f"parts per million up to {_DRIFT_MAX_PPM}, such as 200 or -50", ppm)
        return cls(node, int(ppm))

    def __str__(self) -> str:
        return f"{super().__str__()} {self.ppm}"


class NewAddress(ServerAction):
    """Gives a host another IP address. Its connections are lost."""

    spec = ServerSpec(
        "new-address NODES",
        runs_on=simulator_only("a process keeps the address that it listens on"),
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(),
        stalls=False,
        disturbs=True,
    )


class SlowResolver(TimedServerAction):
    """Makes each of a host's name lookups take this long."""

    spec = ServerSpec(
        "slow-resolver NODES TIME",
        runs_on=_NEEDS_HOST_NAMES,
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(SameVerb,),
        stalls=False,
        disturbs=True,
    )


class RepairResolver(ServerAction):
    """Lets a host's name lookups succeed again."""

    spec = ServerSpec(
        "repair-resolver NODES",
        runs_on=_NEEDS_HOST_NAMES,
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(),
        stalls=False,
        disturbs=True,
    )


class BreakResolver(ServerAction):
    """Makes a host's name lookups fail."""

    spec = ServerSpec(
        "break-resolver NODES",
        runs_on=_NEEDS_HOST_NAMES,
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(RepairResolver,),
        stalls=False,
        disturbs=True,
    )


HostAction = ClockJump | Drift | NewAddress | SlowResolver | BreakResolver | RepairResolver

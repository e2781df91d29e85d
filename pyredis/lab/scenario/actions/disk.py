"""The faults of a server's disk."""

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Self

from pyredis.lab.scenario.actions.base import (
    ANY_STATE,
    DOWN,
    SCENARIOS_ONLY,
    SameVerb,
    ServerAction,
    ServerSpec,
    TimedServerAction,
    simulator_only,
)
from pyredis.lab.scenario.actions.targets import (
    parse_target,
)
from pyredis.lab.scenario.tokenizer import Words

if TYPE_CHECKING:
    from pyredis.lab.scenario.scope import Scope

_NEEDS_SIMULATED_DISK: Final = simulator_only("the files of a process are not tampered with")


class FreeDisk(ServerAction):
    """Lets writes to files succeed again."""

    spec = ServerSpec(
        "free-disk NODES",
        runs_on=SCENARIOS_ONLY,
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(),
        stalls=False,
        disturbs=True,
    )


class FillDisk(ServerAction):
    """Makes writes to files fail, as on a full disk."""

    spec = ServerSpec(
        "fill-disk NODES",
        runs_on=SCENARIOS_ONLY,
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(FreeDisk,),
        stalls=False,
        disturbs=True,
    )


class Erase(ServerAction):
    """Gives a host that is down an empty disk, and its initial configuration file."""

    spec = ServerSpec(
        "erase NODES",
        runs_on=SCENARIOS_ONLY,
        acts_on={DOWN},
        leads_to=(),
        undone_by=(),
        stalls=False,
        disturbs=True,
    )


class SlowDisk(TimedServerAction):
    """Makes each fsync take this long. A time of 0s restores the usual speed."""

    spec = ServerSpec(
        "slow-disk NODES TIME",
        runs_on=simulator_only("the disk cannot be slowed down"),
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(SameVerb,),
        stalls=True,
        disturbs=True,
    )


@dataclass(frozen=True)
class CutWrite(ServerAction):
    """Makes a host lose power during its next write of the file that has its votes."""

    spec = ServerSpec(
        "cut-write NODES NUMBER",
        runs_on=simulator_only("the disk cannot lose power"),
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(),
        stalls=False,
        disturbs=True,
    )

    operation: int  # the disk operation that is interrupted, counted from 1; 0 cancels the fault

    @classmethod
    def parse(cls, scope: Scope, words: Words) -> Self:
        node = parse_target(scope, words, scope.server)
        number = words.next("a step number")
        if not re.fullmatch(r"\d{1,2}", number):
            scope.fail("a step number, or 0 for none", number)
        return cls(node, int(number))

    def __str__(self) -> str:
        return f"{super().__str__()} {self.operation}"


class MemberFileAction(ServerAction):
    """An action on the files of a member of a Raft group."""

    @classmethod
    def is_available(cls, scope: Scope) -> bool:
        return scope.is_raft


class CopyDisk(MemberFileAction):
    """Keeps a copy of a member's files."""

    spec = ServerSpec(
        "copy-disk NODES",
        runs_on=_NEEDS_SIMULATED_DISK,
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(),
        stalls=False,
        disturbs=False,
    )


class RestoreDisk(MemberFileAction):
    """Gives a member that is down the last copy of its files back."""

    spec = ServerSpec(
        "restore-disk NODES",
        runs_on=_NEEDS_SIMULATED_DISK,
        acts_on={DOWN},
        leads_to=(),
        undone_by=(),
        stalls=False,
        disturbs=True,
    )


class DamageSnapshot(MemberFileAction):
    """Flips a random bit of a member's snapshot."""

    spec = ServerSpec(
        "damage-snapshot NODES",
        runs_on=_NEEDS_SIMULATED_DISK,
        acts_on=ANY_STATE,
        leads_to=(),
        undone_by=(),
        stalls=False,
        disturbs=True,
    )


Tampering = CopyDisk | RestoreDisk | DamageSnapshot
DiskAction = FillDisk | FreeDisk | Erase | SlowDisk | CutWrite | Tampering

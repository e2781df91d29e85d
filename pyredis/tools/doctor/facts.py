"""What the doctor knows about a server, and what it reports."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple


@dataclass(eq=False)
class Server:
    """A data node or a Sentinel that has answered."""

    name: str  # host:port, as it was reached
    machine: str  # its IP address; "localhost" for all addresses of this machine
    info: dict[str, str]
    config: dict[str, str] = field(default_factory=dict)  # empty if CONFIG GET is refused
    is_open: bool = False  # whether other machines are served without password or certificate

    @property
    def is_primary(self) -> bool:
        """Whether the server reports the primary role."""
        return self.info.get("role") == "master"

    @property
    def mode(self) -> str:
        """``standalone``, ``sentinel`` or ``cluster``. Valkey has its own name for the field."""
        return self.info.get("redis_mode") or self.info.get("server_mode", "")

    def number(self, name: str) -> int:
        """Return an integer field of INFO, or 0 if the server does not report it."""
        text = self.info.get(name, "")
        return int(text) if text.isdecimal() else 0


class Level(StrEnum):
    """What a finding means for the verdict, the most serious first."""

    ERROR = "error"  # the loss of a primary would end the service, lose data or strand a node
    UNCHECKED = "not checked"  # it may be so
    WARNING = "warning"  # harm would take another fault, or is of another kind


class Finding(NamedTuple):
    """What was seen, what can happen, and the cure."""

    level: Level
    seen: str
    risk: str = ""
    cure: str = ""  # further lines are steps, which must not be wrapped
    pitfall: str = ""  # the name under which the course shows the harm, if it does


def error(seen: str, risk: str, cure: str, pitfall: str = "") -> Finding:
    """Return a finding that makes the verdict "no"."""
    return Finding(Level.ERROR, seen, risk, cure, pitfall)


def warning(seen: str, risk: str, cure: str, pitfall: str = "") -> Finding:
    """Return a finding that does not change the verdict."""
    return Finding(Level.WARNING, seen, risk, cure, pitfall)


def unchecked(what: str, why: object, cure: str = "") -> Finding:
    """Return a finding that leaves the verdict open: ``what`` could not be checked."""
    return Finding(Level.UNCHECKED, f"{what}. {str(why).rstrip('.')}.", cure=cure)


def names(servers: Iterable[Server]) -> str:
    """Return the addresses of servers, for a sentence."""
    return ", ".join(each.name for each in servers)


def for_all(servers: Iterable[Server], finding: Finding) -> Iterator[Finding]:
    """Yield one finding for these servers, if there are any. Their names replace its ``{}``."""
    if listed := names(servers):
        yield finding._replace(seen=finding.seen.replace("{}", listed))

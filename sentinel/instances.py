"""What one server is believed to be, and since when.

A ``Node`` holds data: the primary of a group, or one of its replicas. Which of the two it should be
is known by its group alone (``group.primary is node``); what it says itself is in ``report``.
So a switch exchanges their roles without losing a connection or a belief.

A ``Peer`` is another Sentinel that watches the same group.

Vocabulary: an instance is *down* when it has been silent for too long in our own view (SDOWN in
Redis' documentation); ``group.odown_since_ms`` tells of the agreement with others (ODOWN).
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING

from sentinel.reports import Report
from sentinel.votes import Ballot

if TYPE_CHECKING:
    from sentinel.links import Link


class Reconf(Enum):
    """How far a replica is on its way to the new primary; the values are Redis' flags."""

    NONE = ""
    SENT = "reconf_sent"  # SLAVEOF was sent
    IN_PROGRESS = "reconf_inprog"  # INFO names the new primary
    DONE = "reconf_done"  # its link to it is up


class Instance:
    """A server that we are connected to."""

    def __init__(self, now_ms: int, name: str, link: Link) -> None:
        self.name = name
        self.link = link
        self.run_id = ""  # of a data node: empty until its first INFO
        self.aliases: set[tuple[str, int]] = set()  # other IP addresses with the same run ID
        self.down_since_ms: int | None = None
        self.up_since_ms = now_ms  # the end of the last time that it was down
        self.greeted_ms = 0  # when it last got a hello of ours; 0: it shall get one now

    @property
    def host(self) -> str:
        """The name or address by which we know it."""
        return self.link.host

    @property
    def ip(self) -> str:
        """Its address; the name as long as that has not been resolved."""
        return self.link.ip or self.host

    @property
    def port(self) -> int:
        """The port that it listens on."""
        return self.link.port

    @property
    def is_down(self) -> bool:
        """Whether we have given it up for now."""
        return self.down_since_ms is not None

    def is_at(self, host: str, port: int, run_id: str = "") -> bool:
        """Return whether this is the server at that address, or the one with that run ID.

        Names are compared by their last known IP addresses; no lookup is started.
        """
        link = self.link
        if (port == link.port and host == link.host) or (run_id and run_id == self.run_id):
            return True
        addresses = link.names.addresses
        for own_host, own_port in ((link.host, link.port), *self.aliases):
            if port == own_port and (
                host.lower() == own_host.lower()
                or any(ip in addresses(own_host) for ip in addresses(host))
            ):
                return True
        return False

    def is_same(self, other: Instance) -> bool:
        """Return whether both entries stand for one server. Different run IDs decide against it."""
        if self.run_id and other.run_id and self.run_id != other.run_id:
            return False
        return self.is_at(other.host, other.port, other.run_id)


class Node(Instance):
    """A server with data."""

    def __init__(self, now_ms: int, name: str, link: Link) -> None:
        super().__init__(now_ms, name, link)
        self.report = Report()
        self.info = b""  # the text of the last INFO with all sections
        self.whole_info_ms = 0  # when that came
        self.info_ms: int | None = None  # when ``report`` came
        self.asked_ms = 0  # when INFO was last asked for; 0: it shall be asked now
        self.change_since_ms: int | None = None  # INFO is to show a change: ask again soon
        self.role_since_ms = now_ms  # since when it has reported its present role
        self.follows_since_ms = now_ms  # since when it has followed its present primary
        self.rebooted_ms: int | None = None  # when its last restart as the primary was seen
        self.has_risen = False  # it has become a primary while ours was down
        self.is_member = False  # this process has had one of the group's replication IDs
        self.is_promoted = False  # chosen to be the next primary
        self.reconf = Reconf.NONE
        self.reconf_ms = 0  # when SLAVEOF was sent
        self.holds_writes = False  # by our order, for a hand-over; a PUBLISH would wait as well
        self.was_primary = False  # before the present primary, or earlier
        self.is_deposed = False  # ... and it has not been seen as a replica since
        self.corrected_ms = 0  # when SLAVEOF was last sent outside a failover
        self.is_killing_script = False
        self.refusal = ""  # its error reply to our last order; empty if it accepted the order

    def address_of(self, replica: Node) -> tuple[str, int]:
        """Return the address under which this primary lists a replica; FAILOVER TO needs it."""
        listed = (address for address in self.report.replicas if replica.is_at(*address))
        return next(listed, (replica.ip, replica.port))

    @property
    def is_rebooting(self) -> bool:
        """Whether it has restarted, and has not answered PONG since."""
        return self.rebooted_ms is not None and self.link.pong_ms <= self.rebooted_ms

    def expect_change(self, now_ms: int) -> None:
        """INFO will show something new soon: ask at once, and again and again."""
        self.asked_ms = 0
        self.change_since_ms = now_ms


class Peer(Instance):
    """Another Sentinel. Its name is its id."""

    def __init__(self, now_ms: int, run_id: str, link: Link) -> None:
        super().__init__(now_ms, run_id, link)
        self.run_id = run_id
        self.heard_ms = now_ms  # when its last hello came
        self.announced_ms = now_ms  # the last hello with the address that we use
        self.acknowledged_epoch = 0  # the config epoch of the last hello that it has confirmed
        self.asked_ms = 0  # when it was last asked about the primary; 0: it shall be asked now
        self.answered_ms = now_ms
        self.says_down = False  # its last answer
        self.ballot = Ballot()  # the last vote that we know of
        self.answered_epoch = 0  # the election for which it has answered our request


def node_name(host: str, port: int) -> str:
    """The name of a replica: ``1.2.3.4:6379``, ``[::1]:6379``."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"

"""What one node is believed to be.

A ``Contact`` is somebody at an address, with a link of ours to it. It is a ``Handshake`` as long as
we do not know who that is, and then a ``Node``.

Vocabulary. A node *owes* us an answer since the first PING that it has not answered, or since its
link was lost if that came first. It is *suspected* (PFAIL in Redis' documentation) when it has owed
one for ``cluster-node-timeout``: that is our opinion alone. It has *failed* (FAIL) when a majority
of the voters suspect it. *Voters* are the primaries that have slots.
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING, Any, Final, TypeVar

if TYPE_CHECKING:
    from collections.abc import Callable

    from cluster.bus import Link
    from cluster.messages import Extension, Profile

T = TypeVar("T")

LONG_AGO: Final = -(1 << 62)


class Health(Enum):
    """How a node is; the values are Redis' flags."""

    OK = ""
    PFAIL = "fail?"
    FAIL = "fail"


class Contact:
    """Somebody at an address."""

    def __init__(self, node_id: str, host: str, port: int, bus_port: int) -> None:
        self.id = node_id
        self.host = host  # empty if the address is not known, or wrong
        self.port = port  # for clients; the TLS port where nodes talk by TLS
        self.bus_port = bus_port
        self.link: Link | None = None  # ours to it
        self.lost_ms = LONG_AGO  # when it was lost last
        self.tried_ms = LONG_AGO  # when it was last opened
        self.owes_since_ms: int | None = None
        self.tend_ms = 0  # when the rules want to look at it again

    @property
    def is_connected(self) -> bool:
        """Whether we can send to it."""
        return self.link is not None and self.link.is_open


class Handshake(Contact):
    """Somebody whose id we do not know yet. Its own one is made up, and for display alone."""

    def __init__(
        self, node_id: str, host: str, port: int, bus_port: int, end_ms: int, is_invited: bool
    ) -> None:
        super().__init__(node_id, host, port, bus_port)
        self.end_ms = end_ms  # when we give it up
        self.is_invited = is_invited  # by us: it is to trust us, so we say MEET
        self.greeted_ms = LONG_AGO


class Node(Contact):
    """A member of the cluster."""

    def __init__(self, node_id: str, host: str = "", port: int = 0, bus_port: int = 0) -> None:
        super().__init__(node_id, host, port, bus_port)
        self.raw_id = node_id.encode("latin-1")
        self.other_port = 0  # for clients that do without TLS, or want it
        self.hostname = ""
        self.is_sought_by_name = False  # the next link is to be opened to that name
        self.human_name = ""
        self.shard_id = ""
        # Its role
        self.is_replica = False
        self.primary: Node | None = None  # of a replica; None if we have not heard of that one
        self.had_replicas = False  # a primary that should have some: see spares.py
        self.never_leads = False  # a replica that does not fail over
        self.config_epoch = 0
        self.slots = 0  # what it owns in our view
        self._rendered: dict[object, tuple[int, Any]] = {}  # by function: slots, result
        self.released = 0  # those of them that it does not claim itself
        self.given = 0  # slots that we have just imported from it: see claims.py
        self.given_ms = LONG_AGO  # when the last of them came
        self.epoch = 0  # the largest epoch that it has sent
        self.offset = 0
        self.offset_ms = LONG_AGO  # when that came
        # What it says
        self.profile: Profile | None = None
        self.agreed = -1  # the version of our view that its last profile agreed with
        self.doubted_ms: int | None = None  # since when its role cannot be true: see roles.py
        self.knows_extensions = False
        self.is_pyredis: bool | None = None  # None until a message from the node has arrived
        self.extensions: tuple[Extension, ...] = ()  # the last that it sent
        self.inbound: Link | None = None  # its link to us
        # How it is
        self.pong_ms = LONG_AGO  # its last good answer, also as others report
        self.heard_ms = LONG_AGO  # the last thing that came from it
        self.health = Health.OK
        self.health_since_ms = 0
        self.asked_ms = 0  # when we last asked others about it
        self.reports: dict[str, int] = {}  # ids of voters that suspect it: when they said so
        self.orphaned_ms: int | None = None  # since when it lacks a replica that we could be
        self.voted_ms = LONG_AGO  # when we last voted for a replica of this primary, and for whom
        self.voted_for = ""

    def rename(self, node_id: str) -> None:
        """Have another id, as only this node itself can."""
        self.id, self.raw_id = node_id, node_id.encode("latin-1")

    @property
    def claimed(self) -> int:
        """The slots that belong with its config epoch. Only these are passed on or inherited."""
        return self.slots & ~self.released

    def render_slots(self, render: Callable[[int], T]) -> T:
        """Return ``render(self.slots)``, which is computed again only after the slots change."""
        cached = self._rendered.get(render)
        if cached is None or cached[0] != self.slots:
            cached = self._rendered[render] = self.slots, render(self.slots)
        result: T = cached[1]
        return result

    @property
    def is_voter(self) -> bool:
        """Whether it takes part in decisions: no replica has slots."""
        return self.slots != 0

    @property
    def shard(self) -> Node:
        """The primary of its shard, as far as we know."""
        return self if self.primary is None else self.primary

"""The cluster as one node sees it: what the rules read, change and act by.

There is no other truth about a cluster than what its nodes believe, each for itself. This is what
one of them believes. The rules are in files of their own, as functions that get this object; each
part of it is changed in one place only.

``version`` counts the changes of roles, slots, epochs and our own role. Whoever has calculated
something from these can see by it whether that still holds.
"""

from __future__ import annotations

from collections.abc import Iterable
from random import Random
from typing import TYPE_CHECKING, Protocol

from cluster.actions import Action, RoutesChanged
from cluster.agenda import Agenda
from cluster.attempts import Election, Handover, Stall
from cluster.bus import Bus
from cluster.members import BUS_PORT_OFFSET
from cluster.messages import (
    EXT_DATA,
    MYSELF,
    NOFAILOVER,
    PAUSED,
    PRIMARY,
    PYREDIS,
    REPLICA,
    Body,
    Message,
    Profile,
)
from cluster.nodes import LONG_AGO, Contact, Handshake, Node
from cluster.table import SlotTable
from pyredis.pace import NEVER
from pyredis.replication.outcomes import Log

if TYPE_CHECKING:
    from pyredis.config.config import Config
    from pyredis.ports.machine import Send

NODE_TIMEOUT_MIN_MS = 200
"""Redis sends a PING in one 100 ms cron run and checks it in the next, so smaller timeouts are
harmless there. Our timers are exact: without this floor, links would be closed before they open.
"""

RECORDS_MAX = 50
SAVE_DELAY_MS = 500
"""What others would send us again is written that late at the most, so that it is written once."""

SYNC_DELAY_MS = 500
"""How long after it was written without that ``nodes.conf`` is synced."""

SAVE_AGAIN_MS = 1000
"""When to try again after ``nodes.conf`` could not be written."""


class Server(Protocol):
    """The server that the machine belongs to, as far as it has to know it."""

    def calendar_ms(self) -> int:
        """Unix time in milliseconds; may jump."""

    def offset(self) -> int:
        """The replication offset of the data that are here; 0 while a replica has none to serve."""

    def silence_ms(self) -> int:
        """For a replica: how long it has heard nothing from its primary."""

    def is_loading(self) -> bool:
        """Whether the data are not all in memory yet, so that nobody could be served."""

    def slots_with_keys(self) -> int:
        """The slots that have at least one key here."""

    def count_keys(self, slot: int) -> int:
        """How many keys a slot has here."""

    def keys_in_slot(self, slot: int, count: int) -> list[bytes]:
        """Some keys of a slot, at most so many."""

    def slots_in_migration(self) -> int:
        """The slots that are moving as a whole, from here or to here."""

    def send_buffer(self, link: int) -> tuple[int, int]:
        """The bytes that wait to be sent by a link of the bus: allocated, and used."""


class Cluster:
    """What this node knows and believes."""

    def __init__(
        self, settings: Config, rng: Random, server: Server, node_id: str = "", shard_id: str = ""
    ) -> None:
        self.settings = settings
        self.rng = rng
        self.server = server
        self.now_ms = 0  # the time of the present step, by a steady clock
        self.actions: list[Action] = []
        self.bus = Bus(self.actions)
        self.agenda = Agenda()
        self.myself = Node(node_id or self.new_id())
        self.myself.shard_id = shard_id or self.new_id()
        self.nodes: dict[str, Node] = {self.myself.id: self.myself}
        self.handshakes: dict[str, Handshake] = {}
        self.forgotten: dict[str, int] = {}  # ids that may not come back: until when
        self.table = SlotTable()
        self.migrating: dict[int, Node] = {}  # slots on their way from here: where to
        self.importing: dict[int, Node] = {}  # ... and here: where from
        self.lost = 0  # for a replica: slots of its shard that are others' now, if its primary does
        # not know that yet: it has not had us delete the keys
        self.secret = b""  # the password for internal connections to this node: internal.py
        self.unconfirmed = 0  # slots that our shard has lost only by an UPDATE: see claims.py
        self.unconfirmed_epoch = 0  # our config epoch when the first of them was lost
        self.withheld = 0  # slots of ours that we do not claim yet: see claims.withhold
        self.withheld_ms = 0  # when the last of them was added
        self.held = 0  # our slots to which writes wait, since another node is taking them over
        self.promise: tuple[str, int] | None = None  # the ID of a node that may claim these slots
        self.epoch = 0  # the largest number of an election that we know of
        self.vote_epoch = 0  # that of our last vote
        self.vote = ""  # and for whom it was
        self.last_denial = ""
        self.records: list[str] = []  # the last votes, for CLUSTER WHY
        self.is_ok = False  # whether clients are served: see state.py
        self.started_ms = 0
        self.answered_ms = NEVER  # when a majority of the voters had answered since then
        self.is_minority = False  # we see too few voters alive to decide anything
        self.minority_ms = LONG_AGO  # when that ended
        self.unsure_until_ms = LONG_AGO  # after a stop of this process: see health.py
        self.stall: Stall | None = None  # writes wait after a stop of this process: see state.py
        self.election = Election()
        self.handover = Handover()
        self.suspects: list[Node] = []  # all whose health is PFAIL
        self.failed: list[Node] = []  # all whose health is FAIL
        self.news: dict[Node, int] = {}  # whom to mention first, and how many times more
        self.gossip_queue: list[Node] = []  # ... and next
        self.next_random_ping_ms = 0
        self.phase_ms = rng.randrange(1000)  # so that not all nodes ping in the same instant
        self.announced: Profile | None = None  # what we have sent to everybody about ourselves
        self.version = 0
        self.is_awake = True  # the rules have to be looked at
        self.tend_ms = 0  # when they want to be looked at again
        self.save_at_ms = NEVER
        self.sync_at_ms = NEVER  # when to sync what was written without that
        self.must_sync = False  # even a power cut must not undo what will be written
        self.after_save: dict[int, Send] = {}  # votes by link: they leave only when on disk
        self._profile: tuple[int, Profile] | None = None

    def new_id(self) -> str:
        """A name that nobody else has."""
        return f"{self.rng.getrandbits(160):040x}"

    # Time

    @property
    def node_timeout_ms(self) -> int:
        """How long a node may leave a PING unanswered: ``cluster-node-timeout``, with a floor."""
        return max(self.settings.cluster_node_timeout, NODE_TIMEOUT_MIN_MS)

    def wake(self) -> None:
        """Have the rules looked at before this step ends."""
        self.is_awake = True

    def wake_for(self, contact: Contact) -> None:
        """The same for those that are about one contact."""
        self.agenda.put(0, contact)

    def calendar_shift_ms(self) -> int:
        """What has to be added to a time of ours to have it in the calendar."""
        return self.server.calendar_ms() - self.now_ms

    # Changes

    def changed(self, is_urgent: bool = False) -> None:
        """Roles, slots, epochs or our own role have changed.

        Votes and epochs are urgent: they are on disk before anything leaves that contains them.
        """
        self.version += 1
        self.is_awake = True
        self.save(is_urgent)

    def save(self, is_urgent: bool = False) -> None:
        """Have ``nodes.conf`` written: soon, or synced before anything that this step sends."""
        delay_ms = 0 if is_urgent else SAVE_DELAY_MS
        self.must_sync = self.must_sync or is_urgent
        self.save_at_ms = min(self.save_at_ms, self.now_ms + delay_ms)
        self.is_awake = True

    def assign(self, slots: int, node: Node | None) -> None:
        """Have slots belong to a node, or to nobody: the one door for every change of an owner.

        Our own slots are in the file before anybody hears of them. For new ones it is synced, too:
        a slot that we forgot in a power cut would go to any old claim, and its keys would be lost.
        """
        if not slots:
            return
        myself, shard = self.myself, self.myself.shard
        before = shard.slots
        if node is not None and any(n.had_replicas and n.slots & slots for n in self.voters()):
            node.had_replicas = True
        self.table.assign(slots, node)
        self.unconfirmed &= ~shard.slots
        self.withheld &= myself.slots
        for slot in [slot for slot in self.migrating if not myself.slots >> slot & 1]:
            del self.migrating[slot]
        if shard.slots != before:
            self.tell_routes()
            if not myself.is_replica:
                self.save_at_ms = self.now_ms
        self.changed(is_urgent=node is myself)

    def reroute(self) -> None:
        """Other slots are open, or our role has changed: clients may have to go elsewhere."""
        self.tell_routes()
        self.save_at_ms = self.now_ms
        self.changed()

    def tell_routes(self) -> None:
        """Have the routes of clients built again; once, if nothing else happens in between."""
        if not self.actions or type(self.actions[-1]) is not RoutesChanged:
            self.actions.append(RoutesChanged())

    # Who is there

    def voters(self) -> list[Node]:
        """Those whose majority decides, dead or alive. No replica has slots."""
        return self.table.holders

    def replicas(self, primary: Node) -> list[Node]:
        """The replicas of a primary."""
        return [node for node in self.nodes.values() if node.primary is primary]

    # Speaking

    def log(self, level: str, text: str) -> None:
        """Write a line to the log."""
        self.actions.append(Log(level, text))

    def record(self, text: str) -> None:
        """Remember a vote that was given or refused."""
        self.records.append(text)
        del self.records[:-RECORDS_MAX]

    def message(self, kind: int, body: Body = None, marks: int = 0) -> Message:
        """A message of ours."""
        marks |= EXT_DATA | PYREDIS | (PAUSED if self.handover.is_pausing else 0)
        return Message(kind, self.profile(), self.epoch, self.server.offset(), marks, body)

    def tell(self, nodes: Iterable[Node], kind: int, body: Body = None, marks: int = 0) -> None:
        """Send the same to all of these that we are connected to."""
        links = [node.link for node in nodes if node.link is not None and node.link.is_open]
        if links:
            self.bus.send(links, self.message(kind, body, marks))

    def tell_when_saved(self, node: Node, kind: int) -> None:
        """Send something that may not be said before ``nodes.conf`` is written."""
        if node.link is not None and node.link.is_open:
            (send,) = self.bus.prepare([node.link], self.message(kind))
            self.after_save[send.link] = send

    def profile(self) -> Profile:
        """What we say of ourselves."""
        if self._profile is None or self._profile[0] != self.version:
            self._profile = self.version, self._describe_myself()
        return self._profile[1]

    def _describe_myself(self) -> Profile:
        myself, primary = self.myself, self.myself.primary
        flags = MYSELF | (REPLICA if myself.is_replica else PRIMARY)
        if self.settings.cluster_replica_no_failover:
            flags |= NOFAILOVER
        port, other_port, bus_port = self.ports()
        return Profile(
            node_id=myself.id,
            config_epoch=myself.shard.config_epoch,
            slots=myself.shard.claimed & ~self.withheld,
            primary_id="" if primary is None else primary.id,
            host=self.settings.cluster_announce_ip,
            port=port,
            other_port=other_port,
            bus_port=bus_port,
            flags=flags,
            is_ok=self.is_ok,
        )

    def ports(self) -> tuple[int, int, int]:
        """Where we are reached: by clients, by clients of the other kind, by nodes."""
        settings = self.settings
        port = settings.cluster_announce_port or settings.port
        tls_port = settings.cluster_announce_tls_port or settings.tls_port
        base_port = settings.tls_port if settings.tls_cluster else settings.port
        bus_port = settings.cluster_announce_bus_port or settings.cluster_port
        bus_port = bus_port or base_port + BUS_PORT_OFFSET
        return (tls_port, port, bus_port) if settings.tls_cluster else (port, tls_port, bus_port)

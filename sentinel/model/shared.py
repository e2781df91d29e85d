"""The state that all groups of one Sentinel share (Redis: ``sentinelState``)."""

from typing import TYPE_CHECKING, Protocol

from pyredis.base.interfaces.machine import Log
from pyredis.sentinel.model.actions import Exit, Outbox, Publish
from pyredis.sentinel.model.links import Link
from pyredis.sentinel.model.names import Names, canonical_ip
from pyredis.sentinel.model.scripts import Scripts
from pyredis.sentinel.model.settings import Periods, Settings

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pyredis.base.interfaces.system import Rng
    from pyredis.base.log_levels import LogLevel
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.instances import MonitoredNode

CRASH_STATUS = 99  # exit status for SENTINEL SIMULATE-FAILURE


class Environment(Protocol):
    """The queries about the host that the driver answers, because the state machine does no I/O."""

    def can_run(self, path: str) -> bool:
        """Return whether ``path`` is an executable file."""


class Owner(Protocol):
    """The interface of the Sentinel state machine that ``Shared`` needs."""

    groups: dict[str, Group]

    def on_channel_message(
        self, now_ms: int, group: Group, node: MonitoredNode, payload: bytes
    ) -> None:
        """Process a message from the hello channel of ``node``, a member of ``group``."""


class Shared:
    """The settings, current epoch, outbox and peer links that all groups of a Sentinel share."""

    def __init__(
        self, sentinel: Owner, settings: Settings, rng: Rng, environment: Environment
    ) -> None:
        # What the Sentinel was given
        self.owner = sentinel
        self.settings = settings
        self.periods = Periods()
        self.rng = rng
        self.environment = environment

        # The state of the algorithm
        self.current_epoch = 0  # only epochs.py changes it
        self.in_tilt = False  # see tilt.py
        self.due_groups: list[Group] = []  # groups whose rules must run in this step

        # Output, and the connections to others
        self.outbox = Outbox(tls=settings.tls)
        self.names = Names(self.outbox)
        self.scripts = Scripts(self.outbox, self.periods, self.publish)
        self.peer_links: dict[tuple[str, str, int], Link] = {}  # by id, host and port

        # Detecting a second Sentinel with our ID (``identity.py``)
        self.announced: set[tuple[str, int]] = set()  # our own addresses, as sent in hello messages
        self.duplicate_id_address = ""  # the address of another Sentinel with our ID, if any

        # Saving the configuration file
        self.save_at: int | None = None  # index in ``outbox.actions`` before which to save the file
        self.has_unsaved = False  # a change waits for the next save
        self.save_error = ""  # why the last save failed; empty if it succeeded

        # SENTINEL SIMULATE-FAILURE
        self.crash_after_election = False
        self.crash_after_promotion = False

    @property
    def client_name(self) -> str:
        """The prefix of our connections' names in CLIENT LIST; ``-cmd`` or ``-pubsub`` follows."""
        return f"sentinel-{self.settings.my_id[:8]}"

    @property
    def groups(self) -> Iterable[Group]:
        """All groups that this Sentinel monitors."""
        return self.owner.groups.values()

    def log(self, level: LogLevel, text: str) -> None:
        """Write a line to the log."""
        self.outbox.actions.append(Log(level, text))

    def publish(self, level: LogLevel, event: str, payload: str) -> None:
        """Write to the log, and publish to clients that have subscribed to this event."""
        self.log(level, f"{event} {payload}")
        if level != "debug":
            self.outbox.actions.append(Publish(event, payload))

    def save(self) -> None:
        """Write the configuration to disk before any later action is carried out.

        All calls before the next ``Sentinel.take`` share one write, of the state at that time.
        """
        if self.save_at is None:
            self.save_at = self.outbox.barrier()

    def save_soon(self) -> None:
        """Write the configuration within 200 ms: for facts that can be learned again.

        A write for each discovered member would take quadratic time with many groups.
        """
        self.has_unsaved = True

    def crash_if(self, is_requested: bool) -> None:
        """Exit at once if SENTINEL SIMULATE-FAILURE has asked for it."""
        if is_requested:
            self.outbox.actions.append(Exit(CRASH_STATUS))

    def own_address(self, link: Link) -> tuple[str, int]:
        """Return the address to announce on a link: ``announce-ip``, or the link's local one."""
        settings = self.settings
        address = settings.announce_ip or link.local_ip, settings.announce_port or settings.port
        self.announced.add(address)
        return address

    def peer_link(self, now_ms: int, run_id: str, host: str, port: int) -> Link:
        """Return the link to another Sentinel, creating it if necessary. All groups share it."""
        key = (run_id, canonical_ip(host) or host, port)
        link = self.peer_links.get(key)
        if link is None:
            link = self.peer_links[key] = Link(
                now_ms,
                self.outbox,
                self.names,
                self.periods,
                host,
                port,
                self.client_name,
                self._credentials,
                sentinel_id=run_id,
            )
        return link

    def _credentials(self) -> tuple[str, str]:
        settings = self.settings
        if settings.sentinel_pass:
            return settings.sentinel_user, settings.sentinel_pass
        return "", settings.requirepass

"""What all groups of one Sentinel have in common.

The *current epoch* is the largest number of an election that we know of, whatever group it was for.
It only grows, and it is written to disk before anybody hears of it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from sentinel.actions import Log, Outbox, Publish
from sentinel.links import Link
from sentinel.names import Names, normal_ip
from sentinel.scripts import Scripts
from sentinel.settings import Periods, Settings
from sentinel.votes import epoch_limit

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pyredis.ports.system import Rng
    from sentinel.group import Group


class Surroundings(Protocol):
    """What the machine may not find out for itself."""

    def can_run(self, path: str) -> bool:
        """Whether that is a program that we may start."""


class Owner(Protocol):
    """The Sentinel as a whole, for what concerns more than one group."""

    groups: dict[str, Group]

    def hello(self, now_ms: int, payload: bytes) -> object:
        """Take a hello, whichever group it is about."""


class Shared:
    """Passed to every group."""

    def __init__(self, sentinel: Owner, settings: Settings, rng: Rng, around: Surroundings) -> None:
        self.settings = settings
        self.periods = Periods()
        self.rng = rng
        self.around = around
        self.epoch = 0
        self.in_tilt = False  # we mistrust our own judgement: see tilt.py
        self.outbox = Outbox(settings.tls)
        self.names = Names(self.outbox)
        self.announced: set[tuple[str, int]] = set()  # our own addresses, as sent in hello messages
        self.twin = ""  # the address of another Sentinel that uses our ID, if one was seen
        self.save_at: int | None = None  # index in ``outbox.actions`` before which to save the file
        self.has_unsaved = False  # a change waits for the next save
        self.scripts = Scripts(self.outbox, self.periods, self.publish)
        self.awake: list[Group] = []  # those whose rules have to be looked at
        self.peer_links: dict[tuple[str, str, int], Link] = {}  # by id, host and port
        self._sentinel = sentinel
        self.unsaved_votes: list[Group] = []  # groups whose last vote is not on disk yet
        self.save_error = ""  # why the last save failed; empty if it succeeded
        self.crash_after_election = False  # SENTINEL SIMULATE-FAILURE
        self.crash_after_promotion = False

    @property
    def client_name(self) -> str:
        """What our links are called in CLIENT LIST of other servers, up to the last word."""
        return f"sentinel-{self.settings.my_id[:8]}"

    @property
    def groups(self) -> Iterable[Group]:
        """All groups that this Sentinel monitors."""
        return self._sentinel.groups.values()

    def log(self, level: str, text: str) -> None:
        """Write a line to the log."""
        self.outbox.actions.append(Log(level, text))

    def publish(self, level: str, event: str, payload: str) -> None:
        """Write to the log, and publish to clients that have subscribed to this event."""
        self.log(level, f"{event} {payload}")
        if level != "debug":
            self.outbox.actions.append(Publish(event, payload))

    def adopt_epoch(self, epoch: int) -> bool:
        """Know of an election; returns whether it was news. The caller has it saved."""
        if epoch <= self.epoch:
            return False
        self.epoch = epoch
        return True

    def admits_epoch(self, epoch: int) -> bool:
        """Return whether a message with this epoch may be used. If not, advance towards the epoch.

        A Sentinel that only ignored such messages would never catch up with peers that are ahead.
        """
        limit = epoch_limit(self.epoch)
        if epoch > limit:
            self.epoch = limit
        return epoch <= limit

    def save(self) -> None:
        """Write the configuration to disk before any later action is carried out.

        All calls before the next ``Sentinel.take`` share one write, of the state at that time.
        """
        if self.save_at is None:
            self.save_at = len(self.outbox.actions)

    def save_soon(self) -> None:
        """Write the configuration within ``SAVE_DELAY_MS``: for facts that can be learned again."""
        self.has_unsaved = True

    def hear(self, now_ms: int, payload: bytes) -> None:
        """Something was said on a hello channel."""
        self._sentinel.hello(now_ms, payload)

    def peer_link(self, now_ms: int, run_id: str, host: str, port: int) -> Link:
        """The link to another Sentinel: one for all groups."""
        key = (run_id, normal_ip(host) or host, port)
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

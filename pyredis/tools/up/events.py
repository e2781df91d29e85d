"""Turns Sentinel messages and state changes into the events that ``pyredis up`` displays.

An event has a subject, a text and the nodes that report it, as in "node-1 +sdown sentinel-2".
Sentinel events keep their names from Redis' documentation; addresses and run IDs are replaced by
node names. Events for intermediate steps are omitted; they are in the nodes' logs.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from pyredis.tools.up.layout import Layout
from pyredis.tools.up.watch import ServerStatus

STEPS: Final = re.compile(
    r"\+(failover-state-.*|slave-reconf-.*|slave|sentinel|new-epoch|config-update-from|monitor"
    r"|promoted-slave|role-change)|-role-change"
)
_INSTANCE: Final = re.compile(r"(?:master|slave|sentinel) \S+ (\S+) (\d+)(?: @ \S+ \S+ \d+)? ?(.*)")
_SWITCH: Final = re.compile(r"\S+ (\S+) (\d+) (\S+) (\d+)")
_VOTE: Final = re.compile(r"([0-9a-f]{40}) (\d+)")


class Event(NamedTuple):
    """An event in a group, for display. ``subject`` is the name of the node that it concerns."""

    at_s: float  # wall clock
    subject: str
    text: str
    by: tuple[str, ...] = ()  # the nodes that report it
    details: tuple[str, ...] = ()  # lines below


def of_sentinel(layout: Layout, at_s: float, by: str, channel: str, message: str) -> Event | None:
    """Convert a Sentinel's Pub/Sub message to an event; return None for an intermediate step."""
    if STEPS.fullmatch(channel):
        return None
    if found := _INSTANCE.fullmatch(message):
        host, port, rest = found.groups()
        text = f"{channel} {rest.removeprefix('#')}".rstrip()
        return Event(at_s, layout.name_of(f"{host}:{port}"), text, (by,))
    if channel == "+switch-master" and (found := _SWITCH.fullmatch(message)):
        host, port, new_host, new_port = found.groups()
        text = f"{channel} to {layout.name_of(f'{new_host}:{new_port}')}"
        return Event(at_s, layout.name_of(f"{host}:{port}"), text, (by,))
    if found := _VOTE.fullmatch(message):
        run_id, epoch = found.groups()
        return Event(at_s, layout.name_of(run_id), f"{channel} in epoch {epoch}", (by,))
    return Event(at_s, by, f"{channel} {message}")


def of_server(
    layout: Layout, at_s: float, name: str, old: ServerStatus, new: ServerStatus
) -> Iterator[Event]:
    """Yield events for changes between two polls of a server: its role, and nodes it sees down."""
    if old.primary != new.primary:
        role = f"follows {layout.name_of(new.primary)}" if new.primary else "is a primary now"
        yield Event(at_s, name, role)
    if old.member is not None and new.member is not None:
        for address in sorted({*old.member.down} ^ {*new.member.down}):
            text = "is down" if address in new.member.down else "is back"
            yield Event(at_s, layout.name_of(address), text, (name,))


def merged(events: Iterable[Event]) -> list[Event]:
    """Merge identical events from several nodes into one event that lists those nodes."""
    found: list[Event] = []
    places: dict[tuple[str, str], int] = {}
    for event in events:
        key = (event.subject, event.text)
        if event.by and key in places:
            first = found[places[key]]
            found[places[key]] = first._replace(by=tuple(sorted({*first.by, *event.by})))
        else:
            places[key] = len(found)
            found.append(event)
    return found

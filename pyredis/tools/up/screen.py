"""Renders a group's state and events for the terminal, with pure functions.

The status tables stay at the bottom of the terminal and are updated in place. Events are printed
above them and scroll, so that they can be read and copied later. Without a terminal, the tables are
printed only once.
"""

import io
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from types import MappingProxyType
from typing import Final, NamedTuple

from rich.console import Console, Group, RenderableType
from rich.table import Table
from rich.text import Text

from pyredis.lab.wording import duration
from pyredis.local import NodeSpec, State
from pyredis.tools.up.events import Event
from pyredis.tools.up.layout import Layout
from pyredis.tools.up.watch import (
    ClientStatus,
    ClusterStatus,
    Observation,
    SentinelStatus,
    ServerStatus,
)

EVENT_WIDTH: Final = 29
DOWN_STATES: Final = (State.KILLED, State.STOPPED, State.EXITED)


class View(NamedTuple):
    """The state of a group at one instant: each node's process state and last poll result."""

    layout: Layout
    states: Mapping[str, State]
    seen: Mapping[str, Observation]
    clients: Mapping[str, ClientStatus] = MappingProxyType({})
    network: Sequence[str] = ()  # the actions on the network that are in effect
    last_step: Event | None = None
    alerts: Sequence[str] = ()

    def now(self, node: NodeSpec) -> Observation:
        """Return a node's last poll result, or "" if its process is not in the state RUNNING."""
        return self.seen[node.name] if self.states[node.name] is State.RUNNING else ""


def status(view: View) -> RenderableType:
    """Return the status tables of all nodes."""
    tables: list[RenderableType] = [
        _members(view) if view.layout.kind == "raft" else _servers(view)
    ]
    if view.layout.sentinels:
        tables += ["", _sentinels(view)]
    notes: list[RenderableType] = [*_cluster_warnings(view), *_load(view.clients)]
    if view.network:
        notes.append(Text(f"Network: {'; '.join(view.network)}", "yellow"))
    if view.alerts:
        notes.append(Text(f"Alerts: {', '.join(view.alerts)}", "bold red"))
    if notes:
        tables.append("")
    return Group(*tables, *notes)


def panel(view: View) -> RenderableType:
    """Return the live panel for the bottom of the terminal: the status tables and a usage hint."""
    hint = "in another terminal: pyredis up kill|partition|load|--help"
    if (step := view.last_step) is not None:  # on a small terminal its line soon scrolls away
        hint = f"last action, at {_clock(step.at_s)}: {step.text}"
    footer = Text(f"Ctrl-C stops it · {hint}", "dim", no_wrap=True, overflow="ellipsis")
    return Group("", status(view), footer)


def event_line(layout: Layout, event: Event) -> Text:
    """Format an event as a line of columns, with its details on the lines below."""
    width = max(map(len, [*layout.clients, *(node.name for node in layout.nodes)]))
    line = Text(f"{_clock(event.at_s)}.{int(event.at_s * 1000) % 1000:03}  ", "dim")
    if not event.subject:
        return line.append(f"> {event.text}", "bold cyan not dim")
    line.append(f"{event.subject:<{width}}", "not dim")
    by = "all Sentinels" if len(event.by) == len(layout.sentinels) > 1 else _abbreviate(event.by)
    line.append(f"  {event.text:<{EVENT_WIDTH if by else 0}}", "bold not dim")
    line.append(f"  {by}" if by else "")
    for detail in event.details:
        line.append(f"\n    {detail}")
    return line


def _clock(at_s: float) -> str:
    return time.strftime("%H:%M:%S", time.localtime(at_s))


def _load(clients: Mapping[str, ClientStatus]) -> Iterator[Text]:
    """Yield a line with the totals of all clients, and one if some have no service."""
    if not clients:
        return
    statuses = clients.values()
    rate = sum(each.rate for each in statuses)
    acknowledged = sum(each.acknowledged for each in statuses)
    lost = sum(each.lost for each in statuses)
    longest_us = max((length for each in statuses for length in each.outages_us), default=0)
    yield Text.assemble(
        f"Load: {f'{rate} writes/s' if rate else 'stopped'}, {acknowledged:,} acknowledged, ",
        (f"{lost:,} lost", "bold red" if lost else ""),
        f", longest outage {duration(longest_us)}" if longest_us else "",
    )
    if waiting := {name: client for name, client in clients.items() if client.waiting_us}:
        worst = max(waiting.values(), key=lambda client: client.waiting_us)
        text = f"No service for {_abbreviate([*waiting])} for {duration(worst.waiting_us)}"
        text += f" ({worst.error})" if worst.error else ""
        yield Text(text, "red", no_wrap=True, overflow="ellipsis")


def _offset(view: View, node: NodeSpec, seen: ServerStatus) -> int:
    """Return a server's offset. Its replicas may have been polled later, and show a newer one."""
    offsets = [seen.offset]
    for other in map(view.now, view.layout.servers):
        if (
            isinstance(other, ServerStatus)
            and other.primary == node.endpoint
            and other.link == "up"
        ):
            offsets.append(other.offset)
    return max(offsets)


def _servers(view: View) -> Table:
    epoch = ["EPOCH"] if view.layout.kind == "cluster" else []
    table = _table(view, "NODE", "ROLE", *epoch, "KEYS", "OFFSET", "LAG", "LINK")
    for node in view.layout.servers:
        seen = view.now(node)
        if isinstance(seen, ServerStatus):
            role = f"replica of {view.layout.name_of(seen.primary)}" if seen.primary else "primary"
            lag = "" if seen.lag is None else f"{seen.lag:,}"
            cells = [f"{seen.keys:,}", f"{_offset(view, node, seen):,}", lag, seen.link]
            if seen.member is not None:
                cells.insert(0, str(seen.member.epoch))
                if not seen.primary:
                    role += f" {_slots(seen.member)}"
            _add(table, view, node, [role, *cells])
        else:
            _add_absent(table, view, node)
    return table


def _members(view: View) -> Table:
    table = _table(view, "NODE", "ROLE", "TERM", "LEADER", "LAST", "COMMIT", "KEYS")
    for node in view.layout.servers:
        seen = view.now(node)
        if isinstance(seen, ServerStatus) and (raft := seen.raft) is not None:
            leader = view.layout.name_of(raft.leader) if raft.leader else "none"
            numbers = (f"{each:,}" for each in (raft.last_index, raft.commit_index, seen.keys))
            _add(table, view, node, [raft.role, str(raft.term), leader, *numbers])
        else:
            _add_absent(table, view, node)
    return table


def _slots(member: ClusterStatus) -> str:
    return member.slots[0] if len(member.slots) == 1 else f"{len(member.slots)} ranges"


def _cluster_warnings(view: View) -> list[str]:
    """Return lines that say which nodes consider another node, or the whole cluster, down."""
    members = {
        node.name: seen.member
        for node in view.layout.servers
        if isinstance(seen := view.now(node), ServerStatus) and seen.member is not None
    }
    lines = []
    for node in view.layout.servers:
        failed = [name for name, member in members.items() if node.endpoint in member.failed]
        down = [name for name, member in members.items() if node.endpoint in member.down]
        flags = {"FAIL": failed, "PFAIL": [name for name in down if name not in failed]}
        if down:
            views = (f"{flag} for {_abbreviate(by)}" for flag, by in flags.items() if by)
            lines.append(f"{node.name} is {'; '.join(views)}")
    by = [name for name, member in members.items() if not member.is_served]
    if by:
        lines.append(f"The cluster is down for {_abbreviate(by)}")
    return lines


def _sentinels(view: View) -> Table:
    table = _table(view, "SENTINEL", "PRIMARY", "EPOCH", "SEES DOWN")
    for node in view.layout.sentinels:
        seen = view.now(node)
        if isinstance(seen, SentinelStatus):
            primary = view.layout.name_of(seen.primary)
            _add(table, view, node, [primary, str(seen.epoch), _down(view.layout, seen)])
        else:
            _add_absent(table, view, node)
    return table


def _down(layout: Layout, seen: SentinelStatus) -> str:
    names = []
    for address in seen.down:
        agreed = " (ODOWN)" if seen.is_odown and address == seen.primary else ""
        names.append(layout.name_of(address) + agreed)
    return ", ".join(sorted(names))


def _abbreviate(names: Sequence[str]) -> str:
    """Abbreviate a list of node names with a common prefix, as in "node-1, 2, 5"."""
    return ", ".join([*names[:1], *(name.rpartition("-")[2] for name in names[1:])])


def _table(view: View, title: str, *columns: str) -> Table:
    """Return a table whose first columns (mark, name, address) align with the other tables."""
    table = Table(box=None, padding=(0, 2, 0, 0), pad_edge=False, header_style="dim")
    table.add_column("")
    for header, texts in (
        (title, [node.name for node in view.layout.nodes]),
        (
            "PORT" if view.layout.site else "ADDRESS",
            [_place(view, node) for node in view.layout.nodes],
        ),
    ):
        table.add_column(header, min_width=max(map(len, texts)), no_wrap=True)
    for header in columns:
        is_number = header in ("KEYS", "OFFSET", "LAG", "EPOCH", "TERM", "LAST", "COMMIT")
        table.add_column(header, justify="right" if is_number else "left")
    return table


def _place(view: View, node: NodeSpec) -> str:
    """Return a node's address, without the host of ``--host``, which would crowd out the rest."""
    return str(node.port) if view.layout.site else node.endpoint


def _add(table: Table, view: View, node: NodeSpec, cells: Iterable[str]) -> None:
    table.add_row(Text("●", "green"), node.name, _place(view, node), *cells)


def _add_absent(table: Table, view: View, node: NodeSpec) -> None:
    """Add a row for a node that has no status to show, with the reason."""
    state = view.states[node.name]
    mark, color = ("○", "red") if state in DOWN_STATES else ("●", "yellow")
    why = {
        State.NEW: "starting",
        State.RUNNING: str(view.now(node)) or "no answer",
    }.get(state, str(state))
    table.add_row(Text(mark, color), node.name, _place(view, node), Text(why, color))


def rendered(
    parts: Iterable[RenderableType], width: int, *, has_colors: bool, wrap: bool = False
) -> str:
    """Return the text that shows these parts on another terminal."""
    text = io.StringIO()
    console = Console(file=text, width=width, force_terminal=has_colors, highlight=False)
    for part in parts:
        console.print(part, soft_wrap=not wrap)
    return text.getvalue()

"""Scenario conditions about a cluster: ``agree``, ``served`` and ``owner``.

The conditions use only standard Redis commands, so they also work on real processes. A node that is
down is skipped. A node that is up but does not reply satisfies no condition.
"""

from typing import NamedTuple

from pyredis.lab.scenario.groups import Agreement, GroupQueries, agreement_of
from pyredis.protocol.client.replies import Failure, Reply, text
from pyredis.protocol.nodes import SLOTS, read_line


class ReportedNode(NamedTuple):
    """One node, as a line of CLUSTER NODES describes it."""

    name: str
    flags: tuple[str, ...]
    primary: str  # the name of its primary, or ""
    slots: int  # a bit mask
    ranges: tuple[str, ...]


def members(run: GroupQueries, node: str) -> list[ReportedNode]:
    """Return a node's view of the cluster from CLUSTER NODES; [] if it does not reply."""
    reply = run.ask(node, ["CLUSTER", "NODES"])
    lines = [] if isinstance(reply, Failure) else list(map(read_line, text(reply).splitlines()))
    names = {line.id: run.node_at(line.host, str(line.port)) for line in lines}
    return [
        ReportedNode(
            names[line.id],
            tuple(sorted(line.flags)),
            names.get(line.primary_id, ""),
            line.slots,
            line.ranges,
        )
        for line in lines
    ]


def unserved(run: GroupQueries, nodes: list[str]) -> str:
    """Describe the hash slots that no healthy primary serves; return "" if all are served."""
    missing = (1 << SLOTS) - 1
    for node in filter(run.is_up, nodes):
        if not _is_ok(run.ask(node, ["CLUSTER", "INFO"])):
            continue
        for member in members(run, node):
            if "myself" in member.flags and "master" in member.flags:
                missing &= ~member.slots
    first = (missing & -missing).bit_length() - 1  # the lowest bit that is set
    return f"{missing.bit_count()} slots are not served, starting with {first}" if missing else ""


def _is_ok(reply: Reply) -> bool:
    return "cluster_state:ok" in text(reply)


def disagreement(run: GroupQueries, nodes: list[str]) -> str:
    """Return how the nodes of a cluster disagree about it, or "" if they agree.

    They agree if all running nodes report ``cluster_state:ok`` and have the same view of each
    other, and all running replicas are connected.
    """
    running = list(filter(run.is_up, nodes))
    known: dict[str, tuple[str, ReportedNode]] = {}  # each node's first report, and by whom
    for node in running:
        if not _is_ok(run.ask(node, ["CLUSTER", "INFO"])):
            return f"{node} is not in the state ok"
        found = {member.name: member for member in members(run, node)}
        for name in running:
            if name not in found:
                return f"{node} does not know {name}"
            flags = tuple(each for each in found[name].flags if each != "myself")
            reported = found[name]._replace(flags=flags)
            first, before = known.setdefault(name, (node, reported))
            if reported != before:
                return f"{first} reports {_shown(before)}, {node} reports {_shown(reported)}"
    for name, (_, member) in known.items():
        role = run.ask(name, ["ROLE"])
        # A real process may have been promoted since it answered CLUSTER NODES.
        is_connected = isinstance(role, list) and role[0] == b"slave" and role[3] == b"connected"
        if member.primary and not is_connected:
            return f"{name} is not connected to {member.primary}"
    return "" if running else "no node is running"


def _shown(member: ReportedNode) -> str:
    slots = " ".join(member.ranges)
    return " ".join(filter(None, (member.name, ",".join(member.flags), member.primary, slots)))


def owner(run: GroupQueries, nodes: list[str], slot: int) -> Agreement:
    """Ask all running nodes for the name of a slot's owner, which is "none" if it has none."""
    reported: dict[str, str] = {}
    for node in filter(run.is_up, nodes):
        view = members(run, node)
        if not view:
            return Agreement(problem=f"{node} does not reply")
        owners = (member.name for member in view if member.slots & (1 << slot))
        reported[node] = next(owners, "none")
    return agreement_of(reported) if reported else Agreement(problem="no node is running")

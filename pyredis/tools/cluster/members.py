"""``pyredis cluster add-node``, ``replicate`` and ``forget``: who is a member, and in which shard.

Every step is skipped if it has been done, so the same command completes an interrupted one.
"""

from collections.abc import Container
from contextlib import closing

from pyredis.local.cluster import is_synced
from pyredis.protocol.client import error_texts
from pyredis.protocol.client.blocking import Client, ResponseError, Target
from pyredis.protocol.nodes import Line
from pyredis.tools.cluster.inspector import Inspector
from pyredis.tools.cluster.joining import connect, resolve, wait_for, wait_until_met
from pyredis.tools.cluster.views import View, neediest_primary, query_view
from pyredis.tools.console import ToolError, confirm
from pyredis.tools.login import as_arguments, password_reminder


def add_node(
    entry: Target,
    new: Target,
    timeout_s: float,
    *,
    replica_of: str = "",
    as_primary: bool = False,
    yes: bool,
) -> int:
    """Add an empty node to the cluster of ``entry``, and return the exit status.

    It becomes a replica of ``replica_of``, by default of the primary that has the fewest. With
    ``as_primary``, it becomes a primary without slots. Raises ToolError or ClientError.
    """
    with connect(new, timeout_s) as client, closing(Inspector(entry)) as inspector:
        view = query_view(client)
        ip = resolve(new.host)
        own = view.myself
        known = inspector.views[0].lines
        if not any(line.slots for line in known.values()):
            raise ToolError(
                f"{entry.name} is in no cluster. Name the new node first, then a member."
            )
        if own.id in known and (own.slots or own.primary_id):
            print(f"{new.name} is already a member. Nothing was changed.")
            return 0
        if own.id not in known:
            _check_unused(client, view, known)
        former = [line for line in inspector.absent() if _is_predecessor(line, own, ip)]
        for line in former:
            wait_for_failover(inspector, line, timeout_s)
        source = None if as_primary else _choose_primary(inspector, replica_of)
        role = f"a replica of {source.address}" if source else "a primary without slots"
        instead = "".join(f", in place of the lost node {line.id}" for line in former)
        if not confirm(f"Add {new.name} as {role}{instead}?", yes=yes):
            return 1
        if source is None:
            _copy_functions(inspector, client)
        for line in former:
            forget_everywhere(inspector, line)
        _introduce(inspector, client, own, ip, timeout_s)
        if source:
            _follow(inspector, client, own, source, timeout_s)
    print(f"{new.name} is {role}.")
    if as_primary:
        command = f"pyredis cluster reshard {as_arguments(new)} --balance"
        print(f"To give it some{password_reminder(new)}: {command}")
    return 0


def _check_unused(client: Client, view: View, members: Container[str]) -> None:
    """Raise ToolError if a new node has data, or knows a node that is not among ``members``."""
    name = client.target.name
    for line in view.lines.values():
        if line is not view.myself and line.is_member and line.id not in members:
            raise ToolError(f"{name} is already in another cluster.")
    if view.myself.slots or client.call("DBSIZE"):
        raise ToolError(f"{name} has keys or slots; a new member must be empty.")


def _choose_primary(inspector: Inspector, name: str) -> Line:
    if name:
        return _primary(inspector, name)
    return neediest_primary(inspector.views[0], {line.id for line in inspector.absent()})


def _copy_functions(inspector: Inspector, client: Client) -> None:
    """Load the libraries of the first primary with slots: they do not move with the keys."""
    owner = next((view.myself for view in inspector.views if view.myself.slots), None)
    if owner is None:
        return
    # They are copied as source code, since an older server refuses a newer one's FUNCTION DUMP.
    for library in inspector.call(owner, "FUNCTION", "LIST", "WITHCODE"):
        code = library[library.index(b"library_code") + 1]
        client.call("FUNCTION", "LOAD", "REPLACE", code)


def _is_predecessor(absent: Line, own: Line, ip: str) -> bool:
    """Return whether an absent member was the node ``own`` before it lost its files."""
    if absent.id == own.id:  # it has just joined, and the others do not know its host name yet
        return False
    if absent.hostname and absent.hostname == own.hostname:
        return absent.port in (0, own.port)  # the others drop an address that has another ID
    return (absent.host, absent.port) == (ip, own.port)


def wait_for_failover(inspector: Inspector, lost: Line, timeout_s: float) -> None:
    """Wait until no node assigns slots to a member that is gone. Raises ToolError."""

    def is_replaced() -> bool:
        lines = (view.lines.get(lost.id) for view in inspector.refresh())
        return not any(line and line.slots for line in lines)

    wait_for(
        is_replaced,
        timeout_s,
        f"a replica has replaced the lost primary {lost.id}. Send it CLUSTER FAILOVER FORCE.",
    )


def _introduce(inspector: Inspector, client: Client, own: Line, ip: str, timeout_s: float) -> None:
    for view in inspector.views:
        if own.id not in view.lines:
            inspector.call(view.myself, "CLUSTER", "MEET", ip, own.port, own.bus_port)
    ids = {view.myself.id for view in inspector.views} | {own.id}

    def is_known() -> bool:
        new = query_view(client)
        old = inspector.refresh()
        if not all(view.lines.keys() >= ids for view in (new, *old)):
            return False
        # The slots of a node arrive later than its ID.
        return all(new.lines[view.myself.id].slots == view.myself.slots for view in old)

    members = [inspector.client(view.myself) for view in inspector.views]
    wait_until_met(is_known, [client, *members], timeout_s)


def _primary(inspector: Inspector, name: str) -> Line:
    found = inspector.find(name)
    if not found.is_primary:
        raise ToolError(f"{name} is a replica; name a primary.")
    return found


def _follow(
    inspector: Inspector, client: Client, own: Line, source: Line, timeout_s: float
) -> None:
    def is_done() -> bool:
        lines = (view.lines.get(own.id) for view in inspector.refresh())
        return all(line and line.primary_id == source.id for line in lines) and is_synced(client)

    if own.primary_id != source.id:
        client.call("CLUSTER", "REPLICATE", source.id)
    wait_for(
        is_done,
        timeout_s,
        "all nodes agree and the replica is in sync. Is masterauth set, if there is a password?",
    )


def replicate(node: Target, primary: str, timeout_s: float, *, yes: bool) -> int:
    """Make a member a replica of ``primary``; return the exit status. Raises as ``add_node``."""
    with Client(node) as client, closing(Inspector(node)) as inspector:
        own = inspector.views[0].myself
        if len(inspector.views[0].lines) == 1:
            raise ToolError(f"{node.name} is in no cluster; use add-node.")
        if own.slots:
            raise ToolError(f"{node.name} serves slots. Move them away with reshard first.")
        source = _primary(inspector, primary)
        question = f"Replace the data of {node.name} with that of {source.address}?"
        if own.primary_id != source.id and not confirm(question, yes=yes):
            return 1
        _follow(inspector, client, own, source, timeout_s)
    print(f"{node.name} is a replica of {source.address}.")
    return 0


def forget(entry: Target, name: str, *, yes: bool) -> int:
    """Remove the member with this ID or address; return the exit status. Raises as ``add_node``."""
    with closing(Inspector(entry)) as inspector:
        absent = inspector.absent()
        named = [line for line in absent if name in _names_of(line)]
        is_running = not named
        line = inspector.find(name) if is_running else named[0]
        if line.slots:
            how = "Move them away with reshard" if is_running else "Promote its replica"
            raise ToolError(f"{name} serves slots. {how} first.")
        running = [view.myself for view in inspector.views]
        if replicas := [node.address for node in running if node.primary_id == line.id]:
            raise ToolError(f"{name} has replicas: {', '.join(replicas)}. Use replicate on them.")
        reset = ", and delete its copy of the data" if is_running else ""
        if not confirm(f"Remove {line.id} from the cluster{reset}?", yes=yes):
            return 1
        forget_everywhere(inspector, line)
        if is_running:  # Without a reset, it would go on redirecting clients to the old cluster.
            # HARD gives it a new ID. The others refuse the old one for a minute, also in add-node.
            inspector.call(line, "CLUSTER", "RESET", "HARD")
    print(f"Removed {line.id}.")
    if others := [each.address for each in absent if each.id != line.id and each.is_member]:
        print(f"Not told: {', '.join(others)}. Run this again when they are back.")
    return 0


def _names_of(line: Line) -> set[str]:
    return {line.id, line.address, f"{line.hostname}:{line.port}"}


def forget_everywhere(inspector: Inspector, line: Line) -> None:
    """Send CLUSTER FORGET to all other nodes that answer. Raises ClientError."""
    for view in inspector.views:
        if view.myself.id != line.id:
            try:
                inspector.call(view.myself, "CLUSTER", "FORGET", line.id)
            except ResponseError as error:
                if error_texts.UNKNOWN_NODE not in error.reply:  # gossip has been faster
                    raise

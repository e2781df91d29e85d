"""The verdict on a cluster, for the loss of each of its primaries.

A replica is elected by a majority of all primaries with slots, the failed one included. It must
reach those voters on the cluster bus, and they must reach it. Every node is asked for its view.
"""

from collections.abc import Iterator

from pyredis.base.quorum import majority
from pyredis.cluster.model.slots import describe, of
from pyredis.local.addresses import is_ip
from pyredis.protocol.client.blocking import ClientError, ResponseError
from pyredis.protocol.client.replies import text
from pyredis.protocol.nodes import Line
from pyredis.tools.cluster.open_slots import STAGES, diagnose, opened
from pyredis.tools.cluster.tasks import Stuck, stuck_tasks
from pyredis.tools.cluster.views import View, disputed, query_view, uncovered
from pyredis.tools.console import ToolError
from pyredis.tools.doctor import copies
from pyredis.tools.doctor.facts import Finding, Server, error, unchecked, warning
from pyredis.tools.doctor.survey import Address, Survey, resolve

Views = dict[Server, View]


def recognizes(entry: Server) -> bool:
    """Return whether a server is a node of a cluster."""
    return entry.mode == "cluster"


def examine(survey: Survey, entry: Server, *, checks_failover: bool = True) -> Iterator[Finding]:
    """Yield the present faults of a node's cluster, and what would go wrong in a failover."""
    views = {entry: query_view(survey.clients[entry])}
    lines = views[entry].lines.values()
    if not any(line.slots for line in lines):
        raise ToolError(f"{entry.name} knows no node that serves slots.")
    others = [line for line in lines if line.is_member and line is not views[entry].myself]
    for server in survey.reach(_address(survey, line) for line in others):
        try:
            views[server] = query_view(survey.clients[server])
        except ClientError as failure:  # it is loading, for example
            yield unchecked(f"The view of {server.name}", failure)
    seen_up = [line for line in others if _is_up(line)]
    yield from survey.absentees(_address(survey, line) for line in seen_up)
    refusals = [*_bus_refusals(survey, views)]
    yield from refusals
    hidden = [line for line in seen_up if survey.find(_address(survey, line)) not in views]
    if any(line.slots for line in hidden):
        return  # without the view of a running primary, its slots and its vote would seem lost
    yield from view_faults([*views.values()], is_bus_refused=bool(refusals))
    yield from _stuck_migrations(survey, views)
    yield from _open_slots(survey, views)
    if checks_failover:
        voters = [server for server, view in views.items() if view.myself.slots]
        needed = majority(sum(bool(line.slots) for line in lines))
        for primary in voters:
            if not any(line.primary_id == views[primary].myself.id for line in hidden):
                yield from _shard(survey, views, primary, needed)
        yield from copies.shared_voters(voters, needed, "primaries")


def _address(survey: Survey, line: Line) -> Address:
    if not (survey.login.tls and line.hostname):
        return line.host, line.port
    # A certificate may be valid only for the host name. But if the user has reached one node by its
    # IP address, and the names mean nothing here, they are probably meant only for other clients.
    is_for_others = is_ip(survey.login.host) and resolve(line.hostname) == line.hostname
    return line.host if is_for_others else line.hostname, line.port


def _is_up(line: Line | None) -> bool:
    """Return whether the node whose view has this line is connected to the line's node."""
    return line is not None and line.is_linked and not line.flags & {"fail", "fail?"}


# Failover


def _shard(survey: Survey, views: Views, primary: Server, needed: int) -> Iterator[Finding]:
    """Yield what would go wrong if a primary failed. An election takes ``needed`` votes."""
    own = views[primary].myself
    voters = [view for view in views.values() if view.myself.slots and view.myself is not own]
    replicas = [server for server, view in views.items() if view.myself.primary_id == own.id]
    current = [each for each in replicas if copies.is_in_sync(each, primary)]
    reasons = {}
    for replica in replicas:
        view = views[replica]
        votes = sum(
            _is_up(view.lines.get(voter.myself.id)) and _is_up(voter.lines.get(view.myself.id))
            for voter in voters
        )
        if "nofailover" in view.myself.flags:
            reasons[replica] = "has cluster-replica-no-failover"
        elif replica not in current:
            reasons[replica] = "does not get its writes"
        elif votes < needed:
            reasons[replica] = f"can get {votes} of the {needed} votes that it needs"
    if len(reasons) == len(replicas):
        why = "; ".join(f"{replica.name} {reason}" for replica, reason in reasons.items())
        yield error(
            f"No replica can take over from {primary.name}: {why or 'none is running'}.",
            "If that primary fails, its slots are down, and by default the whole cluster.",
            "Use at least three primaries, since only they vote. Give each a replica that is in "
            "sync, and let all nodes reach each other's cluster bus ports.",
            "lost-majority",
        )
    for replica in replicas:
        if replica not in reasons:
            yield from copies.examine_successor(survey, primary, replica, current)
            yield from _unreached_followers(views, replica, current)
    yield from copies.examine(f"the shard of {primary.name}", primary, [primary, *replicas])


def _unreached_followers(
    views: Views, successor: Server, replicas: list[Server]
) -> Iterator[Finding]:
    """Yield the replicas that would miss the message with which ``successor`` takes over."""
    lines = views[successor].lines
    for replica in replicas:
        if replica is not successor and not _is_up(lines.get(views[replica].myself.id)):
            # The outcome is a race. If a replica of Redis first hears of the failover from its
            # returning primary, it stays the replica of that node (Redis 15530).
            yield unchecked(
                f"Whether {replica.name} would follow {successor.name} after a failover",
                f"{successor.name} does not reach it on the cluster bus",
                "Let all nodes reach each other's cluster bus ports, and check "
                "cluster-announce-bus-port.",
            )


# Present faults


def _bus_refusals(survey: Survey, views: Views) -> Iterator[Finding]:
    """Yield why nodes refuse peers on the bus, if running nodes are not all connected."""
    running = {view.myself.id for view in views.values()}
    lines = (line for view in views.values() for line in view.lines.values())
    if all(_is_up(line) for line in lines if line.id in running):
        return  # Whoever is refused is no member.
    for server in views:
        try:
            reply = survey.clients[server].call("CLUSTER", "WHY")
        except ClientError:
            continue  # Redis lacks the command, and a restricted user may lack the right.
        if b"bus" in reply:
            cause, _, cure = text(reply[reply.index(b"bus") + 1]).partition(". ")
            yield error(
                f"{server.name} cannot use a link of the cluster bus: {cause}.",
                "A node that is shut out counts as failed, and cannot vote or take over.",
                cure,
            )


def view_faults(views: list[View], *, is_bus_refused: bool = False) -> Iterator[Finding]:
    """Yield the faults that the views of the running nodes show."""
    if missing := uncovered(views):
        yield error(
            f"No reachable node serves these slots: {describe(missing)}.",
            "Their keys are unavailable, and by default the whole cluster is down.",
            "Start their primary or promote its replica. If they have none, use CLUSTER ADDSLOTS.",
            "lost-majority",
        )
    if contested := disputed(views):
        claimants = sorted({view.myself.address for nodes in contested.values() for view in nodes})
        yield error(
            f"Several nodes claim slots {describe(of(contested))}: {', '.join(claimants)}.",
            "The writes to all but one are discarded when they agree.",
            "They agree within seconds if they reach each other on the cluster bus.",
            "split-brain",
        )
    if not is_bus_refused:  # Otherwise they follow from the refusal, which has its own cure.
        yield from _disagreements(views)
    yield from _lost_members(views)


def _disagreements(views: list[View]) -> Iterator[Finding]:
    """Yield the ways in which other nodes are wrong about each node that has answered."""
    for subject in (view.myself for view in views):
        lines = {each.myself.address: each.lines.get(subject.id) for each in views}
        mistakes = {
            "is not known to": [name for name, line in lines.items() if line is None],
            "is reachable, but flagged PFAIL or FAIL by": [
                name for name, line in lines.items() if line and line.flags & {"fail", "fail?"}
            ],
            "is listed with different slots by": [
                name for name, line in lines.items() if line and line.slots != subject.slots
            ],
        }
        for mistake, names in mistakes.items():
            if names:
                yield warning(
                    f"{subject.address} {mistake} {', '.join(names)}.",
                    "Clients are redirected to the wrong node, or a healthy primary is replaced.",
                    "If this lasts, check that the nodes reach each other's cluster bus ports.",
                    "wrong-address",
                )


def _lost_members(views: list[View]) -> Iterator[Finding]:
    """Yield the members at whose address another node has answered. Nobody connects to them."""
    running = {view.myself.id for view in views}
    others = [line for view in views for line in view.lines.values() if line.id not in running]
    lost = {line.id: line for line in others if "noaddr" in line.flags}
    for line in lost.values():
        entry = views[0].myself.address
        yield warning(
            f"The member {line.hostname or line.id} has no address: another node has answered in "
            "its place, as it does after the loss of its files.",
            "Its shard has one copy less, and the node in its place is not in the cluster.",
            f"Run 'pyredis cluster add-node {line.hostname or 'HOST'}:PORT {entry}' for that node. "
            f"If this finding remains, run 'pyredis cluster forget {line.id} {entry}'.",
            "wrong-address",
        )


def _stuck_migrations(survey: Survey, views: Views) -> Iterator[Finding]:
    """Yield each atomic migration that keeps failing, cannot begin, or has left a failed task."""
    by_id: dict[str, list[tuple[Server, Stuck]]] = {}
    for server, view in views.items():
        if not view.myself.is_primary:
            continue
        try:
            for stuck in stuck_tasks(survey.clients[server]):
                by_id.setdefault(stuck.task.id, []).append((server, stuck))
        except ResponseError as failure:
            # This leaves the verdict alone, so that a user who only monitors needs no such right.
            yield warning(
                f"The slot migrations of {server.name} are unknown: {failure.reason.rstrip('.')}.",
                "A migration that is stuck would not be reported.",
                "The doctor needs the ACL rule +cluster|migration, which also permits moves.",
            )
        except ClientError as failure:
            yield unchecked(f"The slot migrations of {server.name}", failure)
    entry = next(iter(views)).name
    for ends in by_id.values():
        symptoms = " ".join(f"On {server.name}: {stuck.symptom}" for server, stuck in ends)
        yield warning(
            f"A slot migration is stuck. {symptoms}",
            "The slots stay with their source, and cannot be moved key by key either.",
            f"Run 'pyredis cluster check {entry} --repair', which cancels the migration on both "
            "nodes. Remove the cause before you move the slots again.",
        )


def _open_slots(survey: Survey, views: Views) -> Iterator[Finding]:
    """Yield each slot that a primary is importing or migrating, with the steps that close it."""
    primaries = {server: view for server, view in views.items() if view.myself.is_primary}
    for slot in opened([*primaries.values()]):
        try:
            counts = {
                server: survey.clients[server].call("CLUSTER", "COUNTKEYSINSLOT", slot)
                for server in primaries
            }
        except ClientError as failure:  # no repair is safe without the counts
            yield unchecked(f"The keys of slot {slot}, which is open", failure)
            continue
        by_id = {primaries[server].myself.id: count for server, count in counts.items()}
        _, stage, steps = diagnose(slot, [*primaries.values()], by_id)
        keys = "".join(f" Keys at {each.name}: {count}." for each, count in counts.items() if count)
        entry = next(iter(views)).name
        repair = f"Run 'pyredis cluster check {entry} --repair', or these steps:"
        yield warning(
            f"Slot {slot} is open: {STAGES[stage]}.{keys}",
            "Unless a reshard is running, the slot stays split, and multi-key commands fail.",
            "\n".join([repair, *map(str, steps)]) if steps else "Check again once that is over.",
            "cut-migration",
        )

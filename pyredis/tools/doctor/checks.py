"""The pitfalls that servers can reveal, as functions of the facts about a deployment.

Each pitfall has the name under which ``pyredis lab lesson pitfall/NAME`` shows it.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Final, NamedTuple

from pyredis.base.quorum import majority
from pyredis.cluster.model.slots import describe, of
from pyredis.tools.cluster.open_slots import STAGES
from pyredis.tools.cluster.views import View, disputed, uncovered
from pyredis.tools.console import format_size
from pyredis.tools.doctor.facts import Deployment, Group, Server

_MB: Final = 1 << 20


class Finding(NamedTuple):
    """A pitfall that a deployment has: what was seen, what can happen, and the cure."""

    pitfall: str  # "" if the lab cannot show it
    seen: str
    risk: str
    cure: str  # further lines are steps, which must not be wrapped


def examine(deployment: Deployment, checks_placement: bool = True) -> list[Finding]:
    """Return all findings, those that can lose or expose data first."""
    found = list(_open_servers([*deployment.nodes, *deployment.sentinels]))
    found += _persistence(deployment)
    found += _split_brain(deployment)
    found += _voters(deployment)
    found += _replicas(deployment)
    found += _placement(deployment) if checks_placement else ()
    found += present_faults(deployment)
    found += _memory(deployment.nodes)
    found += _connections(deployment)
    return found


def _each(
    servers: Iterable[Server], test: Callable[[Server], object], finding: Finding
) -> Iterator[Finding]:
    """Yield one finding for all servers that pass the test. Their names replace its ``{}``."""
    if names := [each.name for each in servers if test(each)]:
        yield finding._replace(seen=finding.seen.format(", ".join(names)))


# Access


def _open_servers(servers: list[Server]) -> Iterator[Finding]:
    finding = Finding(
        "open-server",
        "Other machines are served without a password by {}.",
        "Anyone who reaches the port can read or delete the data, or redirect its clients.",
        "Set requirepass or ACL users (and masterauth, and Sentinel's auth-pass), or bind to "
        "127.0.0.1.",
    )
    return _each(servers, lambda server: server.is_open, finding)


# Data loss


def _restarts_empty(node: Server) -> bool:
    return node.config.get("appendonly") == "no" and not node.config.get("save")


def _persistence(deployment: Deployment) -> Iterator[Finding]:
    replicated = [node for each in deployment.groups if len(each.nodes) > 1 for node in each.nodes]
    yield from _each(
        replicated,  # replicas too, since a failover makes them primaries
        lambda node: _restarts_empty(node) and node.config.get("startup-guard") != "yes",
        Finding(
            "empty-restart",
            "There is neither an AOF nor a save rule on {}.",
            "A primary that is restarted before a failover comes back empty, and its replicas "
            "copy that.",
            "Set appendonly yes (with CONFIG SET on a running server), or never restart it "
            "automatically. pyredis also has startup-guard yes.",
        ),
    )
    yield from _each(
        (node for node in deployment.nodes if node not in replicated),
        _restarts_empty,
        Finding(
            "cold-cache",
            "There is neither persistence nor a replica for {}.",
            "After a restart every lookup misses, and the database gets the whole load at once.",
            "Add a replica or a save rule. In the application, use one loader for each key and "
            "limit the rate of misses.",
        ),
    )
    yield from _each(
        deployment.nodes,
        _is_saving_broken,
        Finding(
            "empty-restart",
            "The last attempt to write a snapshot or the AOF has failed on {}.",
            "Writes may be refused, and a restart brings back old data or none.",
            "See the server's log. The usual causes are a full disk and a directory that is not "
            "writable.",
        ),
    )


def _is_saving_broken(node: Server) -> bool:
    names = "rdb_last_bgsave_status", "aof_last_write_status", "aof_last_bgrewrite_status"
    return "err" in map(node.info.get, names)


def _writes_alone(node: Server) -> bool:
    limits = (node.config.get(f"min-replicas-{name}") for name in ("to-write", "max-lag"))
    return "0" in limits


def _split_brain(deployment: Deployment) -> Iterator[Finding]:
    for group in deployment.groups:
        primaries = [node.name for node in group.nodes if node.is_primary]
        if len(primaries) > 1:
            yield Finding(
                "split-brain",
                f"{group.name} has several primaries right now: {', '.join(primaries)}.",
                "The writes to all but one are discarded when that is repaired.",
                "Save the data of each (pyredis backup), then reconnect them to their Sentinels.",
            )
    # A cluster's primary stops by itself when it loses the majority, so only Sentinel needs this.
    yield from _each(
        (node for group in deployment.groups if group.known_sentinels for node in group.nodes),
        _writes_alone,
        Finding(
            "split-brain",
            "Writes need no replica on {}.",
            "A primary that is cut off keeps acknowledging writes after it has been replaced. All "
            "are lost when the partition heals.",
            "Set min-replicas-to-write 1 and min-replicas-max-lag 10 on every node, and have two "
            "replicas, so that a new primary still has one.",
        ),
    )
    yield from _each(
        deployment.nodes if deployment.is_cluster else (),
        lambda node: node.config.get("cluster-require-full-coverage") == "no",
        Finding(
            "lost-majority",
            "cluster-require-full-coverage is off on {}.",
            "If a whole shard is lost, the rest keeps serving, and applications see only a part of "
            "their data.",
            "Turn it on, unless the cluster is a cache whose keys are independent.",
        ),
    )


# Failover


def _needed(group: Group) -> int:
    """Return how many Sentinels a failover needs: the quorum, and at least a majority."""
    return max(group.quorum, majority(group.known_sentinels or 0))


def _sentinel_count(group: Group) -> Iterator[Finding]:
    count, alive, needed = group.known_sentinels, len(group.sentinels), _needed(group)
    cure = "Run three or five Sentinels on separate machines, with a majority as the quorum."
    if not count:
        if count is None or len(group.nodes) == 1:
            return
        seen = f"No Sentinel monitors {group.name}."
        risk = "If the primary fails, no replica takes over until an operator promotes one."
    elif not alive:
        return  # they publish hello messages, but cannot be asked; that is reported separately
    elif alive <= needed:
        seen = f"{group.name} has {alive} of {count} Sentinels running; a failover needs {needed}."
        when = (
            "If one fails together with the primary" if alive == needed else "If the primary fails"
        )
        risk = f"{when}, there is no failover."
        if alive < count:
            cure = "Restart the others. If they are gone for good, send SENTINEL RESET to the rest."
    elif count % 2 == 0:
        seen = f"{group.name} has {count} Sentinels, an even number."
        risk = f"They survive no more failures than {count - 1}, and two halves have no majority."
    else:
        return
    yield Finding("too-few-sentinels", seen, risk, cure)


def _voters(deployment: Deployment) -> Iterator[Finding]:
    count = len(deployment.groups)
    if not deployment.is_cluster:
        for group in deployment.groups:
            yield from _sentinel_count(group)
        return
    if count < 3:
        yield Finding(
            "lost-majority",
            f"The cluster has {count} of the 3 primaries that a failover needs.",
            "Only primaries vote. Without one of them there is no majority to elect a replica.",
            "Use at least three shards.",
        )
    if alone := [group.name for group in deployment.groups if len(group.nodes) < 2]:
        yield Finding(
            "lost-majority",
            f"These shards have fewer than two running nodes: {', '.join(alone)}.",
            "If the primary fails, its slots are down, and by default the whole cluster.",
            "Give each primary a replica on another machine.",
        )


def _is_detached(node: Server) -> bool:
    link = node.info.get("master_link_status"), node.info.get("master_sync_in_progress")
    return link == ("down", "0")


def _replicas(deployment: Deployment) -> Iterator[Finding]:
    """Yield the reasons for which a failover would find no replica, or would not help."""
    yield from _each(
        deployment.nodes,
        _is_detached,
        Finding(
            "wrong-address",
            "The link to the primary is down on {}.",
            "Such a replica serves old data, and soon is too stale to be promoted.",
            "Unless it has just started, see its log. Check replicaof, masterauth and "
            "tls-replication.",
        ),
    )
    yield from _each(
        deployment.nodes,
        lambda node: not node.is_primary and node.number("unexpected_error_replies"),
        Finding(
            "",
            "Replicated commands have failed on {}.",
            "Redis skips such commands, so a failover to this replica loses their data.",
            "See its log; it may be older than its primary. Upgrade it, and restart it without its "
            "files.",
        ),
    )
    for group in deployment.groups:
        yield from _each(
            group.nodes,
            group.misjudged.__contains__,
            Finding(
                "wrong-address",
                "Sentinel reports {} as down, but the doctor gets an answer.",
                "Sentinel cannot promote such a replica, and tries to replace such a primary.",
                "Check Sentinel's auth-pass and tls-replication, and its route to that address.",
            ),
        )
        if not group.known_sentinels:
            continue
        replicas = [node for node in group.nodes if not node.is_primary]
        candidates = [node for node in replicas if node.info.get("slave_priority") != "0"]
        if not candidates:
            yield Finding(
                "wrong-address",
                f"{group.name} has no running replica with a replica-priority above 0.",
                "If the primary fails, the Sentinels have no replica to promote.",
                "Add a replica, or raise the priority of one.",
            )
        yield from _each(
            candidates,
            partial(_needs_more_than, len(replicas) - 1),
            Finding(
                "split-brain",
                "min-replicas-to-write needs more replicas than a failover would leave on {}.",
                "The new primary refuses all writes until the old one is back.",
                "Add a replica.",
            ),
        )


def _needs_more_than(replicas: int, node: Server) -> bool:
    return not _writes_alone(node) and int(node.config.get("min-replicas-to-write") or 0) > replicas


def _placement(deployment: Deployment) -> Iterator[Finding]:
    for group in deployment.groups:
        machines = {node.machine for node in group.nodes}
        if len(group.nodes) > 1 and len(machines) == 1:
            yield Finding(
                "shared-host",
                f"All copies of {group.name} are on {machines.pop()}.",
                "If that machine fails, no replica is left to take over.",
                "Put a replica on another machine. In a trial on a laptop, this is expected.",
            )
        yield from _shared_voters(group.sentinels, _needed(group), f"Sentinels of {group.name}")
    if deployment.is_cluster:
        primaries = [node for node in deployment.nodes if node.is_primary]
        yield from _shared_voters(primaries, majority(len(deployment.groups)), "primaries")


def _shared_voters(voters: list[Server], needed: int, title: str) -> Iterator[Finding]:
    for machine, count in Counter(each.machine for each in voters).items():
        if count > 1 and len(voters) - count < needed:
            yield Finding(
                "shared-host",
                f"{count} of the {len(voters)} {title} are on {machine}.",
                f"If that machine fails, fewer than the {needed} votes for a failover are left.",
                "Spread them over at least three machines.",
            )


# Present faults


def present_faults(deployment: Deployment) -> Iterator[Finding]:
    """Yield what is wrong now, as opposed to the settings that are a risk."""
    for address, error in deployment.unreachable.items():
        yield Finding(
            "wrong-address",
            f"{address} belongs to the deployment, but was not examined. {error.rstrip('.')}.",
            "It is down, or clients are sent to an address that they cannot use.",
            "Start it, or correct the address that it announces. If it is a Sentinel with another "
            "password, pass that to pyredis doctor with --sentinel-pass.",
        )
    if views := deployment.views:
        yield from _ownership(views)
        yield from _disagreements(views)
        yield from _lost_members(views)
    risk = "Unless a reshard is running, the slot stays split, and multi-key commands fail."
    for slot, error in deployment.uncounted_slots.items():  # no repair is safe without the counts
        yield Finding(
            "cut-migration",
            f"Slot {slot} is open, and its keys could not be counted. {error.rstrip('.')}.",
            risk,
            "Check again, as a user who may run CLUSTER COUNTKEYSINSLOT.",
        )
    for (slot, stage, steps), keys in deployment.open_slots:
        counts = "".join(f" Keys at {address}: {count}." for address, count in keys.items())
        repair = f"Run 'pyredis cluster check {views[0].myself.address} --repair', or these steps:"
        yield Finding(
            "cut-migration",
            f"Slot {slot} is open: {STAGES[stage]}.{counts}",
            risk,
            "\n".join([repair, *map(str, steps)]) if steps else "Check again once that is over.",
        )


def _ownership(views: list[View]) -> Iterator[Finding]:
    if missing := uncovered(views):
        yield Finding(
            "lost-majority",
            f"No reachable node serves these slots: {describe(missing)}.",
            "Their keys are unavailable, and by default the whole cluster is down.",
            "Start their primary or promote its replica. If they have none, use CLUSTER ADDSLOTS.",
        )
    if contested := disputed(views):
        claimants = sorted({view.myself.address for nodes in contested.values() for view in nodes})
        yield Finding(
            "split-brain",
            f"Several nodes claim slots {describe(of(contested))}: {', '.join(claimants)}.",
            "The writes to all but one are discarded when they agree.",
            "They agree within seconds if they reach each other on the cluster bus.",
        )


def _lost_members(views: list[View]) -> Iterator[Finding]:
    """Yield the members at whose address another node has answered. Nobody connects to them."""
    running = {view.myself.id for view in views}
    lines = {e.id: e for view in views for e in view.lines.values() if "noaddr" in e.flags}
    for line in (each for each in lines.values() if each.id not in running):
        entry = views[0].myself.address
        yield Finding(
            "wrong-address",
            f"The member {line.hostname or line.id} has no address: another node has answered in "
            "its place, as it does after the loss of its files.",
            "Its shard has one copy less, and the node in its place is not in the cluster.",
            f"Run 'pyredis cluster add-node {line.hostname or 'HOST'}:PORT {entry}' for that node. "
            f"If this finding remains, run 'pyredis cluster forget {line.id} {entry}'.",
        )


def _disagreements(views: list[View]) -> Iterator[Finding]:
    """Yield the ways in which other nodes are wrong about each node that has answered."""
    for subject in (view.myself for view in views):
        lines = {each.myself.address: each.lines.get(subject.id) for each in views}
        errors = {
            "is not known to": [name for name, line in lines.items() if line is None],
            "is reachable, but flagged PFAIL or FAIL by": [
                name for name, line in lines.items() if line and line.flags & {"fail", "fail?"}
            ],
            "is listed with different slots by": [
                name for name, line in lines.items() if line and line.slots != subject.slots
            ],
        }
        for text, names in errors.items():
            if names:
                yield Finding(
                    "wrong-address",
                    f"{subject.address} {text} {', '.join(names)}.",
                    "Clients are redirected to the wrong node, or a healthy primary is replaced.",
                    "If this lasts, check that the nodes reach each other's cluster bus ports.",
                )


# Limits


def _memory(nodes: list[Server]) -> Iterator[Finding]:
    yield from _each(
        nodes,
        lambda node: not node.number("maxmemory"),
        Finding(
            "maxmemory",
            "There is no maxmemory on {}.",
            "The data grows until the machine swaps or the process is killed.",
            "Set maxmemory to at most three quarters of the RAM, or under half for pyredis. "
            "For a cache, choose the policy allkeys-lru.",
        ),
    )
    yield from _each(
        nodes,
        lambda node: (
            node.info.get("maxmemory_policy") == "noeviction"
            and node.number("used_memory") > 0.9 * node.number("maxmemory") > 0
        ),
        Finding(
            "maxmemory",
            "Over 90 % of maxmemory is used, with the policy noeviction, on {}.",
            "At the limit, writes fail with an OOM error.",
            "For a cache, set maxmemory-policy allkeys-lru. Otherwise raise the limit.",
        ),
    )
    yield from _each(
        nodes,
        lambda node: node.number("used_memory") > node.number("used_memory_rss") * 1.5 + 100 * _MB,
        Finding(
            "maxmemory",
            "Much less memory is resident than is allocated on {}.",
            "The rest is probably in swap. Access to it stalls the server, which can cause a "
            "failover.",
            "Lower maxmemory, or add RAM.",
        ),
    )
    for machine in dict.fromkeys(node.machine for node in nodes):
        yield from _machine_memory([node for node in nodes if node.machine == machine])


def _machine_memory(nodes: list[Server]) -> Iterator[Finding]:
    machine, ram = nodes[0].machine, nodes[0].number("total_system_memory")
    limits = sum(node.number("maxmemory") for node in nodes)
    if ram and limits > 0.76 * ram:  # three quarters, with room for rounding
        yield Finding(
            "maxmemory",
            f"maxmemory on {machine} adds up to {format_size(limits)} of {format_size(ram)} RAM.",
            "Buffers and the pages that a fork copies need more, so the machine runs out first.",
            "Keep the sum at three quarters of the RAM or less.",
        )
    yield from _each(
        nodes,
        lambda node: ram and node.number("used_memory_rss") > ram / 2,
        Finding(
            "maxmemory",
            "More than half of the machine's RAM is used by {}.",
            "Without memory overcommit, Linux can refuse the fork for a snapshot or a full sync.",
            "Check that sysctl vm.overcommit_memory is 1, which the server cannot report.",
        ),
    )


def _client_limit(node: Server) -> int:
    return node.number("maxclients") or int(node.config.get("maxclients") or 0)


def _connections(deployment: Deployment) -> Iterator[Finding]:
    nodes = deployment.nodes
    cure = "Limit the clients' pools, or raise maxclients and the open files limit (ulimit -n)."
    yield from _each(
        nodes,
        lambda node: (
            node.number("rejected_connections")
            or node.number("connected_clients") > 0.8 * _client_limit(node) > 0
        ),
        Finding(
            "maxclients",
            "Connections have been rejected, or over 80 % of maxclients are in use, on {}.",
            "At the limit, new connections are refused, also those of Sentinels and operators.",
            cure,
        ),
    )
    for group in deployment.groups:
        limits = sorted(map(_client_limit, group.nodes))
        clients = sum(node.number("connected_clients") for node in group.nodes)
        if clients > (capacity := sum(limits[:-1])) > 0:
            yield Finding(
                "maxclients",
                f"{group.name} has {clients} clients; without one node it can take {capacity}.",
                "When a node fails, its clients do not fit on the others.",
                cure,
            )
    yield from _each(
        nodes,
        lambda node: node.config.get("tcp-keepalive") == node.config.get("timeout") == "0",
        Finding(
            "client-timeouts",
            "Both tcp-keepalive and timeout are 0 on {}.",
            "The connections of clients that have vanished stay open, and use up maxclients.",
            "Set tcp-keepalive 60, and give the clients short timeouts.",
        ),
    )
    yield from _each(
        nodes,
        _has_connection_churn,
        Finding(
            "eager-retries",
            "Clients open a new connection for every few commands on {}.",
            "They have no pool, or give up and retry too early. After a failover all of them "
            "connect at once.",
            "Use a connection pool, and retry with exponential backoff and jitter.",
        ),
    )


def _has_connection_churn(node: Server) -> bool:
    """Health checks also connect for one command, but not ten times a second."""
    connections = node.number("total_connections_received")
    is_frequent = connections > max(500, 10 * node.number("uptime_in_seconds"))
    return is_frequent and node.number("total_commands_processed") < 5 * connections

"""Checks of the nodes that hold the same data, whoever chooses their next primary.

After a failover every other node becomes a replica of the new primary, the old primary too. Its
settings for that have never been used, so a mistake in them shows only then.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from pyredis.protocol.client.blocking import ClientError
from pyredis.tools.doctor.facts import Finding, Server, error, for_all, names, unchecked, warning
from pyredis.tools.doctor.pitfalls import client_limit
from pyredis.tools.doctor.survey import Survey

_REPLICA_COMMANDS: Final = (("PSYNC", "?", "-1"), ("REPLCONF", "capa", "eof"))
_LISTED_REPLICA: Final = re.compile(r"ip=(.*?),port=(\d+),state=.*,lag=(\d+)")
_SLACK_S: Final = 2


def is_in_sync(replica: Server, primary: Server) -> bool:
    """Return whether a replica receives a primary's stream.

    A link across a partition stays up until ``repl-timeout``, but it is silent: the replica
    misses the primary's pings, and the primary the acknowledgements that are due every second.
    """
    for line in primary.info.values():
        listed = _LISTED_REPLICA.match(line)
        if listed and f"{listed[1]}:{listed[2]}" == replica.name and int(listed[3]) > 1 + _SLACK_S:
            return False
    period_s = int(primary.config.get("repl-ping-replica-period") or 10)
    return (
        replica.info.get("master_link_status") == "up"
        and replica.info.get("master_replid") == primary.info.get("master_replid")
        and replica.number("master_last_io_seconds_ago") <= period_s + _SLACK_S
    )


def examine(name: str, primary: Server, nodes: Sequence[Server]) -> Iterator[Finding]:
    """Yield the warnings about the copies of a group or shard. ``nodes`` includes the primary."""
    others = [node for node in nodes if node is not primary]
    yield from for_all(
        (node for node in others if node.is_primary),
        warning(
            f"{name} has other primaries besides {primary.name}: {{}}.",
            "Their writes are discarded when they become replicas.",
            "Save their data (pyredis backup). Unless a failover has just ended, check that the "
            "other members reach them.",
            "split-brain",
        ),
    )
    replicas = [node for node in others if not node.is_primary]
    yield from for_all(
        (node for node in replicas if not is_in_sync(node, primary)),
        warning(
            f"The writes of {primary.name} do not reach {{}}.",
            "Such a replica serves old data, and cannot take over without a loss.",
            "Unless it has just started, see its log. Check replicaof, masterauth and "
            "tls-replication.",
            "wrong-address",
        ),
    )
    yield from for_all(
        (node for node in replicas if node.number("unexpected_error_replies")),
        warning(
            "Replicated commands have failed on {}.",
            "Redis skips such commands, so a failover to this replica loses their data.",
            "See its log; it may be older than its primary. Upgrade it, and restart it without its "
            "files.",
        ),
    )
    if primary.config.get("startup-guard") == "yes" and primary.config.get("appendonly") == "no":
        yield from for_all(
            (
                node
                for node in replicas
                if node.config and node.config.get("startup-guard") != "yes"
            ),
            warning(
                f"The startup-guard of {primary.name} only partly protects {{}}.",
                "If the primary cannot log in there after a crash, only a failover saves the data.",
                "Run pyredis with startup-guard yes there, or set appendonly yes on the primary.",
                "empty-restart",
            ),
        )
    if others and all(node.machine == primary.machine for node in others):
        yield warning(
            f"All copies of {name} are on {primary.machine}.",
            "If that machine fails, no replica is left to take over.",
            "Put a replica on another machine. In a trial on a laptop, this is expected.",
            "shared-host",
        )
    clients = sum(node.number("connected_clients") for node in nodes)
    limits = [client_limit(node) for node in nodes]
    capacity = sum(limits) - max(limits, default=0)  # after the loss of the largest node
    if 0 < capacity < clients:
        yield warning(
            f"{name} has {clients} clients; without one node it can take {capacity}.",
            "When a node fails, its clients do not fit on the others.",
            "Limit the clients' pools, or raise maxclients and the open files limit (ulimit -n).",
            "maxclients",
        )


def shared_voters(voters: Sequence[Server], needed: int, title: str) -> Iterator[Finding]:
    """Yield a warning for each machine without which fewer than ``needed`` voters are left."""
    for machine, count in Counter(each.machine for each in voters).items():
        if count > 1 and len(voters) - count < needed:
            yield warning(
                f"{count} of the {len(voters)} {title} are on {machine}.",
                f"If that machine fails, fewer than the {needed} votes for a failover are left.",
                "Spread them over at least three machines.",
                "shared-host",
            )


def required_replicas(node: Server) -> int:
    """Return how many replicas a node needs in order to accept writes as a primary."""
    is_off = node.config.get("min-replicas-max-lag") == "0"
    return 0 if is_off else int(node.config.get("min-replicas-to-write") or 0)


def examine_successor(
    survey: Survey, primary: Server, successor: Server, replicas: Sequence[Server], port: int = 0
) -> Iterator[Finding]:
    """Yield what would go wrong after ``successor`` has replaced ``primary``.

    ``replicas`` are those that are in sync. ``port`` is the one at which all nodes are told to
    follow the successor; 0 if each chooses between its ports for TLS and for plain TCP.
    """
    followers = [node for node in replicas if node is not successor]
    if (required := required_replicas(successor)) > len(followers):
        yield error(
            f"{successor.name} has min-replicas-to-write {required}, and a failover to it would "
            f"leave it {len(followers)}.",
            "The new primary refuses all writes until the old one is back.",
            "Add a replica.",
            "split-brain",
        )
    yield from examine_memory(primary, successor)
    # Nodes with the same settings are tried together, since a refusal fills the ACL log.
    alike: dict[tuple[str, ...], list[Server]] = {}
    for node in (primary, *followers):
        if node.config:  # otherwise the report says that its settings are unknown
            config = node.config
            settings = config["masteruser"], config["masterauth"], config["tls-replication"]
            alike.setdefault(settings, []).append(node)
    for (user, password, tls), nodes in alike.items():
        subject = f"{names(nodes)} could not follow {successor.name}"
        try:
            why = _tls_mismatch(successor, port, uses_tls=tls == "yes")
            why = why or refusal(survey, successor, user, password, _REPLICA_COMMANDS)
        except ClientError as failure:
            yield unchecked(f"Whether {names(nodes)} may replicate from {successor.name}", failure)
            continue
        if why:
            yield error(
                f"{subject}: {why.rstrip('.')}.",
                f"After a failover to {successor.name}, such a node gets no writes, and the group "
                "may not survive the next failure.",
                "Give every node, the primary too, the same masteruser, masterauth, users and "
                "tls-replication.",
            )


def examine_memory(primary: Server, successor: Server) -> Iterator[Finding]:
    """Yield an error if the data of ``primary`` would not fit ``successor`` as a primary."""
    limit = successor.number("maxmemory")
    own_limit = primary.number("maxmemory")
    used = successor.number("used_memory") - successor.number("mem_not_counted_for_evict")
    if used > limit > 0 and (limit < own_limit or not own_limit):
        yield error(
            f"{successor.name} holds more than its maxmemory, which a replica ignores.",
            "As the new primary it evicts keys, or refuses writes.",
            f"Give it the maxmemory of {primary.name}.",
            "maxmemory",
        )


def _tls_mismatch(primary: Server, port: int, *, uses_tls: bool) -> str:
    """Return why a replica with or without TLS could not connect to a primary, or ""."""
    right, wrong = ("tls-port", "port") if uses_tls else ("port", "tls-port")
    if primary.config.get(right) == "0" or (port and primary.config.get(wrong) == str(port)):
        return f"tls-replication is {'on' if uses_tls else 'off'}, which does not suit its {wrong}"
    return ""


def refusal(
    survey: Survey, server: Server, user: str, password: str, commands: Sequence[Sequence[str]]
) -> str:
    """Return why a server would refuse a peer's login or commands, or "". Raises ClientError."""
    if reply := survey.login_error(server, user, password):
        return f"masterauth is {'refused' if password else 'not set'} ({reply.rstrip('.')})"
    # Without a password a replica sends no AUTH, whatever masteruser says.
    return "; ".join(survey.denials(server, user if password else "", commands))

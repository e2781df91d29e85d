"""Warnings about single servers: the pitfalls of the course that a server can reveal.

Each has the name under which ``pyredis lab lesson pitfall/NAME`` shows it.
"""

from collections.abc import Iterator, Mapping

from pyredis.replication.guard.guard import EXPLANATIONS
from pyredis.tools.console import format_size
from pyredis.tools.doctor.facts import Finding, Server, for_all, warning


def examine(nodes: list[Server], sentinels: list[Server]) -> Iterator[Finding]:
    """Yield the warnings about these servers, those that can lose or expose data first."""
    yield from for_all(
        (each for each in (*nodes, *sentinels) if each.is_open),
        warning(
            "Other machines are served without a password by {}.",
            "Anyone who reaches the port can read or delete the data, or redirect its clients.",
            "Set requirepass or ACL users (and masterauth, and Sentinel's auth-pass), or bind to "
            "127.0.0.1.",
            "open-server",
        ),
    )
    yield from _persistence(nodes)
    yield from _memory(nodes)
    yield from _connections(nodes)


def _is_volatile(node: Server) -> bool:
    """Return whether a node is known to write neither an AOF, nor snapshots, nor a Raft log."""
    if "raft_id" in node.info:
        return False
    return node.config.get("appendonly") == "no" and not node.config.get("save")


def recoveries(info: Mapping[str, str]) -> list[str]:
    """Return what a server has done about lost data, or cannot do. Each phrase follows its name."""
    copies = info.get("kept_copies", "0")
    phrases = {
        "has loaded its journal after a crash": "journal" in info.get("loaded_from", ""),
        f"has taken its data back from {info.get('taken_back_from')}": info.get("taken_back_from"),
        f"has replaced data, and keeps {copies} of its copies in kept/": copies != "0",
        "writes no journal until its next save": info.get("journal_status") == "paused",
    }
    return [phrase for phrase, applies in phrases.items() if applies]


def _persistence(nodes: list[Server]) -> Iterator[Finding]:
    for node in nodes:
        if activity := EXPLANATIONS.get(node.info.get("startup_guard", "")):
            yield warning(
                f"{node.name} has restarted, and startup-guard {activity}.",
                "Its replicas do not synchronize meanwhile, and its clients may get LOADING.",
                "If a copy has failed, the server's log says why.",
                "empty-restart",
            )
        if phrases := recoveries(node.info):
            yield warning(
                f"{node.name} {'; it '.join(phrases)}.",
                "Its data may not be what you expect after a restart.",
                "Its log has the details, and docs/reference/startup.md the rules.",
            )
    volatile = [node for node in nodes if _is_volatile(node)]
    alone = [node for node in volatile if node.is_primary and not node.number("connected_slaves")]
    yield from for_all(
        # Replicas too, since a failover makes them primaries.
        (n for n in volatile if n not in alone and n.config.get("startup-guard") != "yes"),
        warning(
            "There is neither an AOF nor a save rule on {}.",
            "A primary that is restarted before a failover comes back empty, and its replicas "
            "copy that.",
            "Set appendonly yes (with CONFIG SET on a running server), or never restart it "
            "automatically. On pyredis, leave startup-guard at yes.",
            "empty-restart",
        ),
    )
    yield from for_all(
        alone,
        warning(
            "There is neither persistence nor a replica for {}.",
            "After a restart every lookup misses, and the database gets the whole load at once.",
            "Add a replica or a save rule. In the application, use one loader for each key and "
            "limit the rate of misses.",
            "cold-cache",
        ),
    )
    statuses = "rdb_last_bgsave_status", "aof_last_write_status", "aof_last_bgrewrite_status"
    yield from for_all(
        (node for node in nodes if "err" in map(node.info.get, statuses)),
        warning(
            "The last attempt to write a snapshot or the AOF has failed on {}.",
            "Writes may be refused, and a restart brings back old data or none.",
            "See the server's log. The usual causes are a full disk and a directory that is not "
            "writable.",
            "empty-restart",
        ),
    )


def _memory(nodes: list[Server]) -> Iterator[Finding]:
    yield from for_all(
        (node for node in nodes if not node.number("maxmemory")),
        warning(
            "There is no maxmemory on {}.",
            "The data grows until the machine swaps or the process is killed.",
            "Set maxmemory to at most three quarters of the RAM, or a quarter for pyredis. "
            "For a cache, choose the policy allkeys-lru.",
            "maxmemory",
        ),
    )
    limited = [node for node in nodes if node.number("maxmemory")]
    full = [node for node in limited if node.number("used_memory") > 0.9 * node.number("maxmemory")]
    yield from for_all(
        (node for node in full if node.info.get("maxmemory_policy") == "noeviction"),
        warning(
            "Over 90 % of maxmemory is used, with the policy noeviction, on {}.",
            "At the limit, writes fail with an OOM error.",
            "For a cache, set maxmemory-policy allkeys-lru. Otherwise raise the limit.",
            "maxmemory",
        ),
    )
    ram_by_machine = {node.machine: node.number("total_system_memory") for node in nodes}
    for machine, ram in ram_by_machine.items():
        limits = sum(node.number("maxmemory") for node in nodes if node.machine == machine)
        if ram and limits > 0.76 * ram:  # three quarters, with room for rounding
            total = f"{format_size(limits)} of {format_size(ram)}"
            yield warning(
                f"maxmemory on {machine} adds up to {total} RAM.",
                "Buffers and the pages that a fork copies need more, so the RAM runs out first.",
                "Keep the sum within three quarters of the RAM, or a quarter for pyredis.",
                "maxmemory",
            )


def client_limit(node: Server) -> int:
    """Return a node's ``maxclients``, or 0 if it is unknown."""
    return node.number("maxclients") or int(node.config.get("maxclients") or 0)


def _connections(nodes: list[Server]) -> Iterator[Finding]:
    yield from for_all(
        (
            node
            for node in nodes
            if node.number("rejected_connections")
            or node.number("connected_clients") > 0.8 * client_limit(node) > 0
        ),
        warning(
            "Connections have been rejected, or over 80 % of maxclients are in use, on {}.",
            "At the limit, new connections are refused, also those of Sentinels and operators.",
            "Limit the clients' pools, or raise maxclients and the open files limit (ulimit -n).",
            "maxclients",
        ),
    )
    yield from for_all(
        (n for n in nodes if n.config.get("tcp-keepalive") == n.config.get("timeout") == "0"),
        warning(
            "Both tcp-keepalive and timeout are 0 on {}.",
            "The connections of clients that have vanished stay open, and use up maxclients.",
            "Set tcp-keepalive 60, and give the clients short timeouts.",
            "client-timeouts",
        ),
    )
    yield from for_all(
        filter(_has_connection_churn, nodes),
        warning(
            "Clients open a new connection for every few commands on {}.",
            "They have no pool, or give up and retry too early. After a failover all of them "
            "connect at once.",
            "Use a connection pool, and retry with exponential backoff and jitter.",
            "eager-retries",
        ),
    )


def _has_connection_churn(node: Server) -> bool:
    """Health checks also connect for one command, but not ten times a second."""
    connections = node.number("total_connections_received")
    is_frequent = connections > max(500, 10 * node.number("uptime_in_seconds"))
    return is_frequent and node.number("total_commands_processed") < 5 * connections

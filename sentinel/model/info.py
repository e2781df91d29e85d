"""The parser for a data node's INFO reply, which extracts the fields that Sentinel acts on.

``read`` accepts any text and never fails: a missing field gets the default that Redis' Sentinel
uses. Fields about following a primary are read only for a replica.
"""

import re
from typing import Final, NamedTuple

from pyredis.persistence.position import Position, parse
from pyredis.protocol.client.info import parse_info, select_fields
from pyredis.sentinel.model.settings import PORT_MAX

_FIELDS: Final = select_fields(
    r"run_id|role|slave\d+|slave_priority|slave_repl_offset|replica_announced|master_(?:host|port"
    r"|link_status|link_down_since_seconds|repl_offset|failover_state|replid2?)|second_repl_offset"
    r"|replica_diverged|data_position|startup_guard|uptime_in_seconds"
)
_SLAVE: Final = re.compile(r"slave\d+\Z")
# A host must have no whitespace, because it is written to the configuration file.
_HOST: Final = re.compile(r"[!-~]{1,255}")
_NO_HOST: Final = "0.0.0.0"  # stands for a primary whose address is malformed
_NUMBER: Final = re.compile(r"\d{1,18}")


class Report(NamedTuple):
    """The fields of one INFO reply that Sentinel uses."""

    run_id: str = ""
    is_primary: bool = False
    replicas: tuple[tuple[str, int], ...] = ()  # the addresses of the attached replicas
    primary: tuple[str, int] = ("", 0)  # the address that a replica follows; no host in a primary
    is_synced: bool = False  # the link to that primary is up
    link_down_ms: int = 0  # how long that link has been down
    priority: int = 100
    offset: int = 0  # the replication offset
    replica_offset: int = 0  # the offset that it last reported as a replica
    is_announced: bool = True
    failover: str = ""  # master_failover_state; empty if the server has no FAILOVER command
    replica_position: tuple[str, int] = ("", 0)  # replication ID and offset reached as a replica
    replids: tuple[str, ...] = ()  # its current replication ID, then the previous one, if any
    has_never_synced: bool = False  # a replica that has not been connected since it became one
    is_empty: bool = False  # it has no keys
    key_count: int = 0  # the number of keys in all databases
    guard_state: str = ""  # what startup-guard does after its restart; "" if nothing
    uptime_ms: int = 0
    has_diverged: bool = False  # it has stopped at a command that failed on it
    data: Position | None = None  # which writes a replica has; Redis does not say
    text: bytes = b""  # the whole reply, for SENTINEL INFO-CACHE

    @property
    def primary_host(self) -> str:
        """The host that a replica follows; empty in the report of a primary."""
        host, _ = self.primary
        return host

    @property
    def is_failing_over(self) -> bool:
        """Whether a FAILOVER command is in progress. It pauses writes and rejects REPLICAOF."""
        return self.failover not in ("", "no-failover")


_NO_REPORT: Final = Report()
_KEYS: Final = re.compile(rb":keys=(\d{1,18})")


def read(text: bytes, last: Report = _NO_REPORT) -> Report:
    """Parse an INFO reply. ``last`` is the same server's previous report.

    As in Redis, the priority and the offset as a replica are kept from ``last`` for a primary.
    """
    fields = parse_info(text, _FIELDS)
    is_primary = fields.get("role") == "master"
    replids = (fields.get("master_replid", ""), fields.get("master_replid2", ""))
    _, has_keyspace, keyspace = text.partition(b"# Keyspace")
    attached = [_replica(fields[name]) for name in fields if _SLAVE.match(name)]
    common = Report(
        run_id=fields.get("run_id", "")[:40],
        is_primary=is_primary,
        replicas=tuple(replica for replica in attached if replica is not None),
        link_down_ms=1000 * _number(fields, "master_link_down_since_seconds"),
        failover=fields.get("master_failover_state", ""),
        priority=last.priority,
        replica_offset=last.replica_offset,
        replids=tuple(replid for replid in replids if replid.strip("0")),
        is_empty=b":keys=" not in keyspace and bool(has_keyspace),
        key_count=sum(map(int, _KEYS.findall(keyspace))),
        uptime_ms=1000 * _number(fields, "uptime_in_seconds"),
        text=text,
    )
    if is_primary:
        return common._replace(
            offset=_number(fields, "master_repl_offset"),
            replica_position=(
                fields.get("master_replid2", ""),
                _number(fields, "second_repl_offset", 1) - 1,
            ),
            guard_state=fields.get("startup_guard", ""),
        )
    host = fields.get("master_host", "")
    primary = _address(host, fields.get("master_port", ""))
    if primary is None:
        primary = (_NO_HOST if host else "", 0)
    return common._replace(
        primary=primary,
        is_synced=fields.get("master_link_status", "").lower() == "up",
        priority=_number(fields, "slave_priority", 100),
        offset=_number(fields, "slave_repl_offset"),
        replica_offset=_number(fields, "slave_repl_offset"),
        replica_position=(fields.get("master_replid", ""), _number(fields, "slave_repl_offset")),
        is_announced=fields.get("replica_announced", "1") != "0",
        has_diverged=fields.get("replica_diverged") == "1",
        data=parse(fields.get("data_position", "")),
        # Redis reports -1 until the link has been up once.
        has_never_synced=fields.get("master_link_down_since_seconds") == "-1",
    )


def _number(fields: dict[str, str], name: str, default: int = 0) -> int:
    found = _NUMBER.match(fields.get(name, ""))
    return int(found[0]) if found else default


def _replica(value: str) -> tuple[str, int] | None:
    """Return the address in a ``slaveN`` field of INFO, or None if it is malformed.

    The value is ``ip=1.2.3.4,port=6380,state=online,...``, or ``1.2.3.4,6380,online`` in Redis 2.6.
    """
    parts = value.split(",")
    fields = dict(part.split("=", 1) for part in parts if "=" in part)
    host = fields.get("ip", parts[0])
    port = fields.get("port", parts[1] if len(parts) > 1 else "")
    # A tool that fetches a snapshot with SYNC is listed with port 0. It cannot
    # be monitored, and would stay in the group as a replica that is down.
    return None if port == "0" else _address(host, port)


def _address(host: str, port: str) -> tuple[str, int] | None:
    is_address = _HOST.fullmatch(host) and _NUMBER.fullmatch(port) and int(port) <= PORT_MAX
    return (host, int(port)) if is_address else None

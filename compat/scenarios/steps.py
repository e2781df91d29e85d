"""The steps of the failovers in one run, counted from the lines that its servers have logged.

Redis and pyredis write these lines alike, so the same code measures both. The counts are sums over
all servers, since chance decides which Sentinel or replica acts first.

These steps are counted, from the scenario's first action on:

- each event of the Sentinels, and each event of the cluster or of replication in ``_OTHER_EVENTS``;
- the epochs that are used;
- the servers that a Sentinel reconfigures, during its own failover and at other times;
- the largest number of reconfigured replicas that synchronize with one primary at the same time.
"""

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

Steps = dict[str, int]
"""A number for each measure, such as ``{"+sdown master": 3, "epochs": 1}``. Zeros are left out."""

_SENTINEL_EVENT = re.compile(r"[+-][a-z][a-z-]+( (master|slave|sentinel)(?= ))?")
_OTHER_EVENTS = {
    "full sync": "MASTER <-> REPLICA sync: Finished with success",
    "partial sync": "Successful partial resynchronization",
    # A node logs only the first of these, and chance decides which one that is.
    "FAIL": "Marking node .* as failing|FAIL message received",
    "FAIL cleared": "Clear FAIL state",
    "cluster down": "Cluster state changed: fail",
    "election planned": "Start of election delayed",
    "election begun": "Starting a failover election",
    "election won": "Failover election won",
    # Redis also logs that it waits for votes, but only if they arrive one by one.
    "election impossible": "Currently unable to failover: (?!Waiting)",
    "vote granted": "Failover auth granted",
    "vote denied": "Failover auth denied",
    "manual failover requested": "Manual failover requested by replica",
    "manual failover timed out": "Manual failover timed out",
    "replica migrated": "Migrating to orphaned master",
}
_EPOCH = re.compile(r"(?:\+new-epoch|Starting a failover election for epoch) (\d+)")
_SENTINEL_ID = re.compile(r"Sentinel ID is (\w{8})")
_ELECTED = re.compile(r"\+elected-leader master (\S+)")
_LEADS_NO_MORE = re.compile(
    r"(?:\+switch-master|-failover-abort-\S+ master|\+reset-master master) (\S+)"
)
_RECONFIGURED = re.compile(r"(?:REPLICAOF (\S+)|MASTER MODE) enabled .* name=sentinel-(\w{8})-cmd")
_SYNC_OVER = re.compile(
    "MASTER <-> REPLICA sync: Finished with success|Successful partial resynchronization"
    "|MASTER MODE enabled|Ready to accept connections"
)


class Line(NamedTuple):
    """A line of a server's log."""

    time_us: int  # on the scenario's clock
    server: str
    text: str


def count_steps(logs: Sequence[Line], since_us: int) -> Steps:
    """Return the steps of a run from ``since_us`` on, given all its lines in the order of time."""
    lines = [line for line in logs if line.time_us >= since_us]
    sentinels = {match[1]: line.server for line in logs if (match := _SENTINEL_ID.match(line.text))}
    steps = Counter(_events(lines))
    steps.update(_reconfigurations(lines, sentinels))
    steps["epochs"] = len({match[1] for line in lines if (match := _EPOCH.match(line.text))})
    steps["syncs at once"] = _most_syncs_at_once(lines)
    return {name: count for name, count in sorted(steps.items()) if count}


def _events(lines: Sequence[Line]) -> Iterator[str]:
    """Yield the name of each event. That of a Sentinel includes the role of its subject."""
    for line in lines:
        if match := _SENTINEL_EVENT.match(line.text):
            yield match[0]
        yield from (name for name, start in _OTHER_EVENTS.items() if re.match(start, line.text))


def _reconfigurations(lines: Sequence[Line], sentinels: dict[str, str]) -> Iterator[str]:
    """Yield who has sent it, for each REPLICAOF of a Sentinel that a server has carried out.

    ``sentinels`` has their names, by the start of the ID, after which they name their connections.
    """
    groups_led: dict[str, set[str]] = {name: set() for name in sentinels.values()}
    for _, server, text in lines:
        if _SENTINEL_ID.match(text):  # it has restarted
            groups_led[server].clear()
        elif match := _ELECTED.match(text):
            groups_led[server].add(match[1])
        elif match := _LEADS_NO_MORE.match(text):
            groups_led[server].discard(match[1])
        elif match := _RECONFIGURED.match(text):
            is_leader = bool(groups_led[sentinels[match[2]]])
            yield "reconfigured by a leader" if is_leader else "reconfigured outside a failover"


def _most_syncs_at_once(lines: Sequence[Line]) -> int:
    """Return the most replicas that Sentinels had sent to one primary, and were not yet in sync."""
    primaries: dict[str, str] = {}  # of the replicas that are synchronizing
    most = 0
    for _, server, text in lines:
        if _SYNC_OVER.match(text):
            primaries.pop(server, None)
        elif match := _RECONFIGURED.match(text):
            primaries[server] = match[1]
            most = max(most, list(primaries.values()).count(match[1]))
    return most

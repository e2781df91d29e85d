"""What can be set: the periods that all groups share, Sentinel's own settings, those of a group.

``Periods`` are Redis' constants. ``SENTINEL DEBUG`` shows and changes them, under the names of
``PERIODS``, so that tests need not wait.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

PORT_MAX: Final = 65535


@dataclass
class Periods:
    """Milliseconds, all of them."""

    info_ms: int = 10_000  # between two INFO of a healthy server; a second where something changes
    ping_ms: int = 1000  # between two PINGs at the most
    ask_ms: int = 1000  # between two questions to a peer whether the primary is down
    hello_ms: int = 2000  # between two hellos of ours
    down_after_ms: int = 30_000  # default of a new group
    failover_timeout_ms: int = 180_000  # default of a new group
    tilt_trigger_ms: int = 2000  # so much time lost makes us mistrust our own judgement ...
    tilt_ms: int = 30_000  # ... for this long
    reconf_timeout_ms: int = 10_000  # a replica that was sent to the new primary has to show it
    link_age_ms: int = 15_000  # younger links are not given up for silence
    election_ms: int = 10_000  # an election without a result ends then
    script_runtime_ms: int = 60_000
    script_retry_ms: int = 30_000  # before the first retry; doubles each time


PERIODS: Final = {
    "INFO-PERIOD": "info_ms",
    "PING-PERIOD": "ping_ms",
    "ASK-PERIOD": "ask_ms",
    "PUBLISH-PERIOD": "hello_ms",
    "DEFAULT-DOWN-AFTER": "down_after_ms",
    "DEFAULT-FAILOVER-TIMEOUT": "failover_timeout_ms",
    "TILT-TRIGGER": "tilt_trigger_ms",
    "TILT-PERIOD": "tilt_ms",
    "SLAVE-RECONF-TIMEOUT": "reconf_timeout_ms",
    "MIN-LINK-RECONNECT-PERIOD": "link_age_ms",
    "ELECTION-TIMEOUT": "election_ms",
    "SCRIPT-MAX-RUNTIME": "script_runtime_ms",
    "SCRIPT-RETRY-DELAY": "script_retry_ms",
}
"""Names in SENTINEL DEBUG, in its order."""


@dataclass
class Settings:
    """What holds for all groups. The first after the id are the server's own."""

    my_id: str = ""  # 40 hex digits
    port: int = 26379  # where this Sentinel listens (with tls-replication, the TLS port)
    tls: bool = False  # for all links: tls-replication
    loglevel: str = "notice"
    requirepass: str = ""  # peers are asked with it when there is no sentinel-pass
    announce_ip: str = ""
    announce_port: int = 0
    sentinel_user: str = ""
    sentinel_pass: str = ""
    resolve_hostnames: bool = False
    announce_hostnames: bool = False
    deny_scripts_reconfig: bool = True


@dataclass
class GroupSettings:
    """What can be set for one group. Times in milliseconds."""

    quorum: int
    down_after_ms: int
    failover_timeout_ms: int
    parallel_syncs: int = 1
    notification_script: str = ""
    client_reconfig_script: str = ""
    auth_user: str = ""
    auth_pass: str = ""
    reboot_down_after_ms: int = 0  # 0: a restarted primary may load for as long as it takes
    fast_fail: bool = False  # a port that refuses connections is down without down-after
    fast_fail_grace_ms: int = 200  # ... unless it is open again within this time
    renamed: dict[str, str] = field(default_factory=dict)  # commands in capitals: their new names

"""Sentinel's settings: timing parameters, global settings and per-group settings.

The defaults of ``Periods`` are Redis' constants. SENTINEL DEBUG shows and changes them, under the
names in ``PERIODS``, so that tests need not wait.
"""

from dataclasses import dataclass, field
from typing import Final

from pyredis.config.ha_extensions import ExtensionName

PORT_MAX: Final = 65535


@dataclass
class Periods:
    """The intervals and timeouts that all groups share, in milliseconds."""

    info_ms: int = 10_000  # interval of INFO for a server in a steady state
    ping_ms: int = 1000  # interval of PING
    ask_ms: int = 1000  # interval of IS-MASTER-DOWN-BY-ADDR during an outage
    hello_ms: int = 2000  # interval of hello messages
    down_after_ms: int = 30_000  # default of a new group
    failover_timeout_ms: int = 180_000  # default of a new group
    tilt_trigger_ms: int = 2000  # a longer stall or clock jump starts TILT mode
    tilt_ms: int = 30_000  # duration of TILT mode
    reconf_timeout_ms: int = 10_000  # time for a replica's INFO to name the new primary
    link_age_ms: int = 15_000  # a younger connection is not replaced for being silent
    election_ms: int = 10_000  # an undecided election is aborted after this time
    script_runtime_ms: int = 60_000
    script_retry_ms: int = 30_000  # the delay before the first retry; it doubles each time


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
"""The ``Periods`` attribute for each SENTINEL DEBUG parameter, in the order of its reply."""


@dataclass
class Settings:
    """The global settings. ``port`` to ``requirepass`` come from the server's configuration."""

    my_id: str = ""  # 40 hex digits
    port: int = 26379  # where this Sentinel listens (with tls-replication, the TLS port)
    tls: bool = False  # for all links: tls-replication
    loglevel: str = "notice"
    requirepass: str = ""  # also sent to peers if sentinel-pass is not set
    announce_ip: str = ""
    announce_port: int = 0
    sentinel_user: str = ""
    sentinel_pass: str = ""
    resolve_hostnames: bool = False
    announce_hostnames: bool = False
    deny_scripts_reconfig: bool = True
    ha_extensions: frozenset[ExtensionName] = frozenset()
    ha_data_wait: int = -1  # in milliseconds; -1: see replication/copies.py


@dataclass
class GroupSettings:
    """The settings of one group. Times are in milliseconds."""

    quorum: int
    down_after_ms: int
    failover_timeout_ms: int
    parallel_syncs: int = 1
    notification_script: str = ""
    client_reconfig_script: str = ""
    auth_user: str = ""
    auth_pass: str = ""
    reboot_down_after_ms: int = 0  # 0: a restarted primary may load for as long as it takes
    renamed: dict[str, str] = field(default_factory=dict)  # upper-case command -> new name

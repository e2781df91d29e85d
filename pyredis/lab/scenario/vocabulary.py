"""The closed lists of words that conditions can use: operators, counters, checks and events."""

from typing import Final, Literal, get_args

from pyredis.lab.measures import ClientCounter, CounterName, DurationName

Operator = Literal["==", "!=", "<", "<=", ">", ">=", "contains", "lacks", "in"]

Deployment = Literal["replication", "sentinels", "cluster", "raft"]
OPERATORS: Final[tuple[Operator, ...]] = get_args(Operator)
CLIENT_COUNTERS: Final[tuple[ClientCounter, ...]] = get_args(ClientCounter)
COUNTERS: Final[tuple[CounterName, ...]] = get_args(CounterName)
DURATIONS: Final[tuple[DurationName, ...]] = get_args(DurationName)
CHECKS: Final = (
    "equal-data",
    "same-stream",
    "wait",
    "lost-write",
    "full-sync",
    "restart",
    "defect",
    "takeover",
    "down",
    "client",
)
"""The kinds of checks that are made in every run: see ``checks/checkers.py``."""
GROUP_CHECKS: Final = (
    "vote",
    "leader",
    "config-epoch",
    "quorum",
    "false-alarm",
    "choice",
    "candidacy",
    "majority",
    "failover-time",
    "liveness",
    "agreement",
)
"""The additional checks in runs with Sentinels: see ``pyredis/lab/sentinel/checks.py``."""
CLUSTER_CHECKS: Final = (
    "vote",
    "winner",
    "epoch",
    "minority",
    "replaced",
    "false-alarm",
    "choice",
    "failover-time",
    "moved-write",
    "one-owner",
    "served",
    "agreement",
    "repair",
)
"""The additional checks in cluster runs: see ``pyredis/lab/cluster/checks.py``."""
RAFT_CHECKS: Final = (
    "election-safety",
    "leader-append-only",
    "log-matching",
    "leader-completeness",
    "state-machine-safety",
    "needless-election",
    "lonely-leader",
    "unbounded-queue",
    "liveness",
)
"""The additional checks of Raft groups: see ``pyredis/lab/raft/``."""
SENTINEL_EVENTS: Final = """
    +sdown -sdown +odown -odown +new-epoch +try-failover +vote-for-leader +elected-leader
    +failover-state-select-slave +selected-slave +failover-state-send-slaveof-noone
    +failover-state-wait-promotion +promoted-slave +failover-state-reconf-slaves +slave-reconf-sent
    +slave-reconf-sent-be -slave-reconf-sent-timeout +slave-reconf-inprog +slave-reconf-done
    +failover-end +failover-end-for-timeout +switch-master +config-update-from +convert-to-slave
    +fix-slave-config -failover-abort-not-elected -failover-abort-no-good-slave
    -failover-abort-master-timeout -failover-abort-slave-timeout +monitor -monitor +reset-master
    +set +slave -dup-slave +sentinel -dup-sentinel +sentinel-address-switch +sentinel-invalid-addr
    +reboot +tilt -tilt -script-error -script-timeout
""".split()
"""What ``events`` counts: a closed list, since a misspelled event would always be absent."""
CLUSTER_EVENTS: Final = (
    "Marking node",
    "as failing",
    "Starting a failover election",
    "Failover election won:",
    "Migrating to orphaned master",
)

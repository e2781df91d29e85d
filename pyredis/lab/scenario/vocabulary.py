"""The closed lists of words that conditions can use: operators, counters, checks and events."""

from typing import Final, Literal, get_args

from pyredis.lab.measures import ClientCounter, CounterName, DurationName

Deployment = Literal["replication", "sentinels", "cluster", "raft"]
ADDRESS_COMMANDS: Final = ("REPLICAOF", "SLAVEOF", "FAILOVER")
"""In these commands the name of a node stands for its address."""
Operator = Literal["==", "!=", "<", "<=", ">", ">=", "contains", "lacks", "in"]
OPERATORS: Final[tuple[Operator, ...]] = get_args(Operator)
CLIENT_COUNTERS: Final[tuple[ClientCounter, ...]] = get_args(ClientCounter)
COUNTERS: Final[tuple[CounterName, ...]] = get_args(CounterName)
DURATIONS: Final[tuple[DurationName, ...]] = get_args(DurationName)
CommonCheck = Literal[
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
]
CHECKS: Final[tuple[CommonCheck, ...]] = get_args(CommonCheck)
"""The kinds of checks that are made in every run: see ``checks/checkers.py``."""
GroupCheck = Literal[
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
]
GROUP_CHECKS: Final[tuple[GroupCheck, ...]] = get_args(GroupCheck)
"""The additional checks in runs with Sentinels: see ``pyredis/lab/sentinel/checks.py``."""
ClusterCheck = Literal[
    "vote",
    "winner",
    "epoch",
    "minority",
    "replaced",
    "false-alarm",
    "choice",
    "failover-time",
    "moved-write",
    "extension",
    "handoff",
    "trimmed",
    "one-owner",
    "served",
    "agreement",
    "repair",
]
CLUSTER_CHECKS: Final[tuple[ClusterCheck, ...]] = get_args(ClusterCheck)
"""The additional checks in cluster runs: see ``pyredis/lab/cluster/checks.py``."""
RaftCheck = Literal[
    "election-safety",
    "leader-append-only",
    "log-matching",
    "leader-completeness",
    "state-machine-safety",
    "needless-election",
    "lonely-leader",
    "unbounded-queue",
    "liveness",
]
RAFT_CHECKS: Final[tuple[RaftCheck, ...]] = get_args(RaftCheck)
"""The additional checks of Raft groups: see ``pyredis/lab/raft/``."""
UncountedCheck = Literal["script", "student-code", "commit-kept", "false-match"]
"""The checks that report violations, but for which ``checks of`` has no counter."""
Check = Literal[CommonCheck, GroupCheck, ClusterCheck, RaftCheck, UncountedCheck]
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

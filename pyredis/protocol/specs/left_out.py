"""The features of Redis and Valkey that pyredis leaves out, and refuses by name.

Their commands are unknown, so a client that probes for one takes its fallback, but the error says
which feature is missing. ACL rules may name them, so that the users of another server load. Their
directives accept only the values that switch the feature off, so that a stock configuration starts
and a protection is never dropped silently. A directive that only tunes the feature has no effect.

A name here stands in for a declaration, so delete it when you implement the command or directive.
"""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple


class Feature(NamedTuple):
    """A feature that is left out, with the names by which users reach it."""

    what: str
    commands: str = ""
    """The names in ACL rules, separated by spaces: ``command``, ``command|word``, ``@category``."""
    switches: Mapping[str, tuple[str, ...]] = {}
    """The directives that turn it on, each with the values that do not; the default comes first."""
    tuning: Mapping[str, str] = {}
    """The directives that only tune it, with their defaults."""

    @property
    def refusal(self) -> str:
        """The reason that errors give."""
        return f"pyredis does not support {self.what}"


BLESS: Final = Feature(
    "protecting keys from eviction", "bless bless|clear bless|get bless|scan bless|set"
)
PEER_NAMES: Final = Feature(
    "checking the name in another server's certificate", switches={"tls-expected-peer-name": ("",)}
)
ROLES: Final = Feature("ACL roles", "acl|setrole acl|getrole acl|delrole acl|roles")
CONDITIONAL_EXEC: Final = Feature("conditions on EXEC")

FEATURES: Final = (
    BLESS,
    Feature(
        "compressed bitmaps", "bitconvert bitroarop", switches={"bitmap-default-roaring": ("no",)}
    ),
    Feature(
        "BACKUP",
        "backup backup|abort backup|cleanup backup|help backup|list backup|seal backup|start "
        "backup|status",
        tuning={"backupdirname": "backupdir", "backup-sealed-ttl": "0"},
    ),
    Feature("loading a file from outside its folder", switches={"preload-file": ("",)}),
    Feature(
        "compressed replication",
        switches={"repl-compression": ("0", "no")},
        tuning={"repl-compression-max-latency": "100"},
    ),
    PEER_NAMES,
    Feature(
        "storing hashes with shared field names",
        tuning={
            "hash-min-template-entries": "0",
            "hash-max-template-entries": "0",
            "hash-rdb-load-min-template-entries": "0",
            "hash-rdb-load-max-template-entries": "0",
            "hash-rdb-load-template-disassembly-threshold": "0",
        },
    ),
    Feature("statistics of stream sizes", tuning={"stream-stats": "no"}),
    Feature("measuring time spent off the CPU", tuning={"off-cpu-tracking": "yes"}),
    Feature("I/O threads", tuning={"io-threads-client-types": "all"}),
    Feature("Redis' experimental CONFIG REWRITE", tuning={"config-rewrite-source-aware": "no"}),
    # Valkey's
    ROLES,
    CONDITIONAL_EXEC,
    Feature(
        "path hashes",
        "@pathhash phdel phget phgetall phmget phmset phpathcount phpathdel phpathexists "
        "phpathscan phprefixes phscan phset",
    ),
    Feature("digests of the ACL", "acl|digest"),
    Feature("descriptions of directives", "config|info"),
    Feature("slowing down writers for replicas", switches={"repl-throttling-enabled": ("no",)}),
    Feature("a memory limit for scripts", switches={"maxmemory-scripts": ("0",)}),
    Feature("priorities in a cluster's elections", switches={"cluster-replica-priority": ("0",)}),
    Feature(
        "priorities of clients",
        switches={"priority-subnets": ("",), "maxclients-reserved": ("0",)},
        tuning={"priority-preemptive-poll-interval-us": "2000"},
    ),
    Feature(
        "a second certificate",
        switches={"tls-alt-cert-file": ("",), "tls-alt-key-file": ("",)},
    ),
    Feature(
        "saving without a fork",
        tuning={"forkless-infrastructure-enabled": "no", "forkless-policy": "require-fork"},
    ),
    Feature(
        "Valkey's detection of hot keys",
        tuning={
            "hotkeys-sampling-percentage": "1",
            "hotkeys-top-k": "0",
            "hotkeys-window-seconds": "1",
        },
    ),
)

BY_COMMAND: Final = {
    name.encode(): feature for feature in FEATURES for name in feature.commands.split()
}
"""The features by the names that ACL rules may use."""
DIRECTIVES: Final = {
    name: feature for feature in FEATURES for name in (*feature.switches, *feature.tuning)
}
"""The features by their directives."""


def feature_of(argv: Sequence[bytes]) -> Feature | None:
    """Return the feature of a request whose command or subcommand is left out, or None."""
    command, *words = (word.lower() for word in argv[:2])
    if command == b"exec" and words:
        return CONDITIONAL_EXEC if words[0] in (b"ifeq", b"ifne", b"nx", b"xx") else None
    return BY_COMMAND.get(command) or BY_COMMAND.get(b"|".join([command, *words]))

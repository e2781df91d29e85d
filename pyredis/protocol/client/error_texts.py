"""Parts of the error replies that a client can recognize only by their text.

Redis gives all these errors the general code ERR. Sentinels and tools also work with servers of
Redis, so they cannot rely on a more specific code.
"""

from typing import Final

FAILOVER_IN_PROGRESS: Final = "already in progress"
"""FAILOVER: an earlier FAILOVER has not ended."""

UNKNOWN_SUBCOMMAND: Final = "unknown subcommand"
"""The server lacks the subcommand. Before Redis 7, the first letter is a capital."""

UNKNOWN_NODE: Final = "Unknown node"
"""CLUSTER FORGET: the node does not know that ID."""

SETSLOT_ON_REPLICA: Final = "SETSLOT only with"
"""CLUSTER SETSLOT: the node is not a primary."""

REFUSED_BY_TARGET: Final = "Target instance replied"
"""MIGRATE: the target has refused a key. The target's own error follows."""

KEY_ON_TARGET: Final = "BUSYKEY"
"""MIGRATE: the target already has one of the keys."""

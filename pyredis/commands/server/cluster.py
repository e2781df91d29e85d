"""The cluster commands on a server that is not in cluster mode.

As in Redis, these commands exist in every mode and are listed by COMMAND, but all of them, even
CLUSTER HELP, return the same error unless ``cluster-enabled`` is set. A cluster node uses the same
specs with other handlers: see ``cluster/server/commands.py``.
"""

from typing import Final, NoReturn

from pyredis.engine.context import Context
from pyredis.protocol.resp import OK, Error, Reply
from pyredis.protocol.specs.registry import CommandGroup

command = CommandGroup("cluster")

_CHANGES: Final = "admin stale no_async_loading"
_SLOT_LIST_COST: Final = "O(N) for N slots in the request."
_SLOT_RANGE_COST: Final = "O(N) if the ranges cover N slots."


def _disabled() -> NoReturn:
    raise Error("ERR This instance has cluster support disabled")


def _set_readonly(ctx: Context, *, enabled: bool) -> Reply:
    """Run READONLY or READWRITE, which matter in a cluster, with Raft, or after CLIENT CAPA."""
    is_useful = ctx.session.follows_redirects or ctx.config.raft_nodes
    if not is_useful and ctx.engine.release.product != "valkey":
        _disabled()
    ctx.session.readonly = enabled
    return OK


@command("ASKING", arity=1, flags="fast", acl="connection", since="3.0.0", complexity="O(1)")
def asking(ctx: Context) -> Reply:
    """Lets the next command access a hash slot that this node is importing."""
    return _disabled()


@command(
    "READONLY",
    arity=1,
    flags="loading stale fast",
    acl="connection",
    since="3.0.0",
    complexity="O(1)",
)
def readonly(ctx: Context) -> Reply:
    """Lets this connection read from a replica."""
    return _set_readonly(ctx, enabled=True)


@command(
    "READWRITE",
    arity=1,
    flags="loading stale fast",
    acl="connection",
    since="3.0.0",
    complexity="O(1)",
)
def readwrite(ctx: Context) -> Reply:
    """Ends READONLY for this connection."""
    return _set_readonly(ctx, enabled=False)


@command("CLUSTER", arity=-2, since="3.0.0", complexity="Depends on subcommand.")
def cluster(ctx: Context) -> Reply:
    """Shows and changes the cluster."""
    raise Error("ERR wrong number of arguments for 'cluster' command")


@command("CLUSTER HELP", arity=2, flags="loading stale", since="5.0.0", complexity="O(1)")
def cluster_help(ctx: Context) -> Reply:
    """Lists the subcommands."""
    return _disabled()


@command(
    "CLUSTER ADDSLOTS",
    arity=-3,
    flags=_CHANGES,
    since="3.0.0",
    complexity=_SLOT_LIST_COST,
    usage="slot [slot ...]",
)
def addslots(ctx: Context, *arguments: bytes) -> Reply:
    """Assigns hash slots to this node."""
    return _disabled()


@command(
    "CLUSTER ADDSLOTSRANGE",
    arity=-4,
    flags=_CHANGES,
    since="7.0.0",
    complexity=_SLOT_RANGE_COST,
    usage="start-slot end-slot [start-slot end-slot ...]",
)
def addslotsrange(ctx: Context, *arguments: bytes) -> Reply:
    """Assigns ranges of hash slots to this node."""
    return _disabled()


@command(
    "CLUSTER BUMPEPOCH",
    arity=2,
    flags=_CHANGES,
    tips="nondeterministic_output",
    since="3.0.0",
    complexity="O(1)",
)
def bumpepoch(ctx: Context) -> Reply:
    """Advances the configuration epoch."""
    return _disabled()


@command(
    "CLUSTER COUNT-FAILURE-REPORTS",
    arity=3,
    flags="admin loading stale",
    tips="nondeterministic_output",
    since="3.0.0",
    complexity="O(N) for N reports about the node.",
    usage="node-id",
)
def count_failure_reports(ctx: Context, *arguments: bytes) -> Reply:
    """Counts the unexpired reports in which other nodes suspect a node."""
    return _disabled()


@command(
    "CLUSTER COUNTKEYSINSLOT",
    arity=3,
    flags="stale",
    since="3.0.0",
    complexity="O(1), once the first such request has indexed all keys by slot.",
    usage="slot",
)
def countkeysinslot(ctx: Context, *arguments: bytes) -> Reply:
    """Counts the keys of a hash slot."""
    return _disabled()


@command(
    "CLUSTER DELSLOTS",
    arity=-3,
    flags=_CHANGES,
    since="3.0.0",
    complexity=_SLOT_LIST_COST,
    usage="slot [slot ...]",
)
def delslots(ctx: Context, *arguments: bytes) -> Reply:
    """Marks hash slots as unassigned in this node's view of the cluster."""
    return _disabled()


@command(
    "CLUSTER DELSLOTSRANGE",
    arity=-4,
    flags=_CHANGES,
    since="7.0.0",
    complexity=_SLOT_RANGE_COST,
    usage="start-slot end-slot [start-slot end-slot ...]",
)
def delslotsrange(ctx: Context, *arguments: bytes) -> Reply:
    """Marks ranges of hash slots as unassigned in this node's view of the cluster."""
    return _disabled()


@command(
    "CLUSTER FAILOVER",
    arity=-2,
    flags=_CHANGES,
    since="3.0.0",
    complexity="O(1)",
    usage="[FORCE|TAKEOVER]",
)
def failover(ctx: Context, *arguments: bytes) -> Reply:
    """Starts a manual failover in which this replica replaces its primary."""
    return _disabled()


@command(
    "CLUSTER FLUSHSLOTS",
    arity=2,
    flags=_CHANGES,
    since="3.0.0",
    complexity="O(1)",
)
def flushslots(ctx: Context) -> Reply:
    """Marks all of this node's hash slots as unassigned."""
    return _disabled()


@command(
    "CLUSTER FORGET",
    arity=3,
    flags=_CHANGES,
    since="3.0.0",
    complexity="O(1)",
    usage="node-id",
)
def forget(ctx: Context, *arguments: bytes) -> Reply:
    """Removes a node from the list of nodes."""
    return _disabled()


@command(
    "CLUSTER GETKEYSINSLOT",
    arity=4,
    flags="stale",
    tips="nondeterministic_output",
    since="3.0.0",
    complexity="O(N) to list N keys, once the first such request has indexed all keys by slot.",
    usage="slot count",
)
def getkeysinslot(ctx: Context, *arguments: bytes) -> Reply:
    """Lists some keys of a hash slot."""
    return _disabled()


@command(
    "CLUSTER INFO",
    arity=2,
    flags="loading stale",
    tips="nondeterministic_output",
    since="3.0.0",
    complexity="O(1)",
)
def info(ctx: Context) -> Reply:
    """Returns the state of the cluster as this node sees it."""
    return _disabled()


@command(
    "CLUSTER KEYSLOT",
    arity=3,
    flags="loading stale",
    since="3.0.0",
    complexity="O(N) for a key of N bytes.",
    usage="key:string",
)
def keyslot(ctx: Context, *arguments: bytes) -> Reply:
    """Returns the hash slot of a key."""
    return _disabled()


@command(
    "CLUSTER LINKS",
    arity=2,
    flags="loading stale",
    tips="nondeterministic_output",
    since="7.0.0",
    complexity="O(N) for a cluster of N nodes.",
)
def links(ctx: Context) -> Reply:
    """Lists the connections to the other nodes."""
    return _disabled()


@command(
    "CLUSTER MEET",
    arity=-4,
    flags=_CHANGES,
    since="3.0.0",
    complexity="O(1)",
    usage="ip port [cluster-bus-port]",
    history=[("4.0.0", "Added the optional `cluster-bus-port` argument.")],
)
def meet(ctx: Context, *arguments: bytes) -> Reply:
    """Adds another node to the cluster."""
    return _disabled()


@command(
    "CLUSTER MYID",
    arity=2,
    flags="loading stale",
    since="3.0.0",
    complexity="O(1)",
)
def myid(ctx: Context) -> Reply:
    """Returns this node's id."""
    return _disabled()


@command(
    "CLUSTER MYSHARDID",
    arity=2,
    flags="loading stale",
    tips="nondeterministic_output",
    since="7.2.0",
    complexity="O(1)",
)
def myshardid(ctx: Context) -> Reply:
    """Returns the id of this node's shard."""
    return _disabled()


@command(
    "CLUSTER NODES",
    arity=2,
    flags="loading stale",
    tips="nondeterministic_output",
    since="3.0.0",
    complexity="O(N) for N nodes and ranges of slots.",
)
def nodes(ctx: Context) -> Reply:
    """Lists all known nodes, one per line."""
    return _disabled()


@command(
    "CLUSTER REPLICAS",
    arity=3,
    flags="admin loading stale",
    tips="nondeterministic_output",
    since="5.0.0",
    complexity="O(N) to describe N replicas.",
    usage="node-id",
)
def replicas(ctx: Context, *arguments: bytes) -> Reply:
    """Lists the replicas of a node."""
    return _disabled()


@command(
    "CLUSTER REPLICATE",
    arity=-3,
    flags=_CHANGES,
    since="3.0.0",
    complexity="O(1)",
    usage="args=<node-id | NO ONE>",
    history=[("9.0.0", "Takes `NO ONE`.")],
)
def replicate(ctx: Context, *arguments: bytes) -> Reply:
    """Makes this node a replica of another, or with NO ONE an empty primary."""
    is_no_one(*arguments)
    return _disabled()


def is_no_one(*arguments: bytes) -> bool:
    """Return whether CLUSTER REPLICATE got NO ONE. Raises Error for any other two arguments."""
    if len(arguments) > 1 and [word.upper() for word in arguments] != [b"NO", b"ONE"]:
        raise Error("ERR wrong number of arguments for 'cluster|replicate' command")
    return len(arguments) > 1


@command(
    "CLUSTER RESET",
    arity=-2,
    flags="admin noscript stale",
    since="3.0.0",
    complexity="O(N) to forget N nodes. A replica also deletes all its keys.",
    usage="[HARD|SOFT]",
)
def reset(ctx: Context, *arguments: bytes) -> Reply:
    """Makes this node forget the cluster."""
    return _disabled()


@command(
    "CLUSTER SAVECONFIG",
    arity=2,
    flags=_CHANGES,
    since="3.0.0",
    complexity="O(1)",
)
def saveconfig(ctx: Context) -> Reply:
    """Writes the state of the cluster to disk."""
    return _disabled()


@command(
    "CLUSTER SET-CONFIG-EPOCH",
    arity=3,
    flags=_CHANGES,
    since="3.0.0",
    complexity="O(1)",
    usage="config-epoch",
)
def set_config_epoch(ctx: Context, *arguments: bytes) -> Reply:
    """Gives a new node its configuration epoch."""
    return _disabled()


@command(
    "CLUSTER SETSLOT",
    arity=-4,
    flags=_CHANGES,
    since="3.0.0",
    complexity="O(1)",
    usage="slot <IMPORTING importing=node-id|MIGRATING migrating=node-id|NODE node=node-id|STABLE>",
)
def setslot(ctx: Context, *arguments: bytes) -> Reply:
    """Marks a hash slot as importing, migrating or stable, or assigns it to a node."""
    return _disabled()


@command(
    "CLUSTER SHARDS",
    arity=2,
    flags="loading stale",
    tips="nondeterministic_output",
    since="7.0.0",
    complexity="O(N) for N nodes and ranges of slots.",
)
def shards(ctx: Context) -> Reply:
    """Lists the shards, each with its slots and nodes."""
    return _disabled()


@command(
    "CLUSTER SLAVES",
    arity=3,
    flags="admin loading stale",
    tips="nondeterministic_output",
    since="3.0.0",
    complexity="O(N) to describe N replicas.",
    usage="node-id",
    deprecated="`CLUSTER REPLICAS`",
    deprecated_since="5.0.0",
)
def slaves(ctx: Context, *arguments: bytes) -> Reply:
    """Lists the replicas of a node, under the command's old name."""
    return _disabled()


@command(
    "CLUSTER SLOTS",
    arity=2,
    flags="loading stale",
    tips="nondeterministic_output",
    since="3.0.0",
    complexity="O(N) for N nodes and ranges of slots.",
    history=[
        ("4.0.0", "The reply includes node IDs."),
        ("7.0.0", "The reply includes additional network metadata."),
    ],
    deprecated="`CLUSTER SHARDS`",
    deprecated_since="7.0.0",
)
def slots(ctx: Context) -> Reply:
    """Lists the ranges of hash slots, each with its nodes."""
    return _disabled()


# Atomic slot migration


@command(
    "CLUSTER MIGRATION",
    arity=-4,
    flags=_CHANGES,
    since="8.4.0",
    complexity=_SLOT_RANGE_COST,
    usage="subcommand=<IMPORT <start-slot end-slot [start-slot end-slot ...]> "
    "| CANCEL cancel=<ID task-id:string | ALL> | STATUS status=<[ID task-id:string] | [ALL]>>",
)
def migration(ctx: Context, *arguments: bytes) -> Reply:
    """Moves whole hash slots to this node, or shows or cancels such a move."""
    return _disabled()


@command(
    "CLUSTER SYNCSLOTS",
    arity=-3,
    flags=_CHANGES,
    tips="nondeterministic_output",
    since="8.4.0",
    complexity="O(1)",
    usage="subcommand=<SYNC <task-id slot-range=<start-slot end-slot [start-slot end-slot ...]>> "
    "| RDBCHANNEL task-id | SNAPSHOT-EOF | STREAM-EOF | ACK state offset | FAIL error "
    "| CONF option [option ...] value [value ...]>",
)
def syncslots(ctx: Context, *arguments: bytes) -> Reply:
    """Used between nodes: carries the messages of an atomic slot migration."""
    return _disabled()


@command(
    "TRIMSLOTS",
    arity=-5,
    flags="write",
    group="server",
    acl="keyspace dangerous",
    since="8.4.0",
    complexity="O(N) for a node with N keys. They are deleted in the background.",
    usage="RANGES numranges startslot endslot [startslot endslot ...]",
)
def trimslots(ctx: Context, *arguments: bytes) -> Reply:
    """Deletes the keys of hash slots that this node does not serve."""
    return _disabled()

"""Manual failover: CLUSTER FAILOVER makes a replica replace its primary, through these states.

    REQUESTED     the replica has sent its primary the message MFSTART
    PAUSING       the primary has paused writes, and sends its final offset with the flag PAUSED
    CATCHING_UP   the replica knows that offset, and waits until it has applied the stream up to it
    ELECTION      the replica holds the usual election (``election.py``), without the delay

So no write is lost. Both nodes return to IDLE when their role changes, or after five seconds. The
replica must win within four, so that the primary is still paused when it hears of that.
FORCE, for a primary that is unreachable, begins with ELECTION, which the next cron holds. TAKEOVER
skips the election too.

Redis: ``clusterHandleManualFailover``. Specification: the page of CLUSTER FAILOVER.
"""

from pyredis.base.timers import SHORTEST_MS
from pyredis.cluster.model import events, messages
from pyredis.cluster.model.actions import PauseWrites
from pyredis.cluster.model.bus import Link
from pyredis.cluster.model.events import FailoverMode
from pyredis.cluster.model.failover import ManualState
from pyredis.cluster.model.nodes import KnownNode
from pyredis.cluster.model.view import Cluster
from pyredis.cluster.rules import election, epochs, heartbeats, roles


def request(cluster: Cluster, primary: KnownNode, mode: FailoverMode) -> None:
    """Start a manual failover on a replica of ``primary``."""
    cluster.emit(events.ManualFailoverStarted(primary.id, mode))
    if mode is FailoverMode.TAKEOVER:
        # No voter has confirmed this epoch. A node beyond a partition may take the same number.
        roles.replace_primary(cluster, epochs.largest(cluster) + 1, events.RoleReason.COMMAND)
    elif mode is FailoverMode.FORCE:
        cluster.manual_failover.begin(cluster, ManualState.ELECTION, primary)
    else:
        cluster.manual_failover.begin(cluster, ManualState.REQUESTED, primary)
        cluster.send([primary], messages.MFSTART)


def pause_ms(cluster: Cluster) -> int:
    """Return how long a primary pauses at most."""
    return 2 * cluster.settings.cluster_manual_failover_timeout


def on_replica_request(cluster: Cluster, link: Link, replica: KnownNode) -> None:
    """Handle MFSTART from one of our replicas: pause writes and send it the final offset."""
    if not cluster.myself.is_replica and replica.primary is cluster.myself:
        cluster.emit(events.ManualFailoverPaused(replica.id, pause_ms(cluster)))
        cluster.manual_failover.begin(cluster, ManualState.PAUSING, replica)
        cluster.actions.append(PauseWrites(pause_ms(cluster)))
        heartbeats.send(cluster, link, replica, messages.PING)


def on_paused_offset(cluster: Cluster, primary: KnownNode, offset: int) -> None:
    """Record the final replication offset from a message of our paused primary."""
    failover = cluster.manual_failover
    if failover.state is ManualState.REQUESTED and primary is failover.peer:
        failover.offset = offset
        failover.transition(cluster, ManualState.CATCHING_UP)


def poll_offset(cluster: Cluster) -> None:
    """In CATCHING_UP, hold the election if we have the primary's last write.

    This is a timer, so it runs after all messages that have arrived. If one is a vote request from
    another shard, we take the next epoch: in the same one, only one of the two could win.
    """
    failover = cluster.manual_failover
    if cluster.server.offset() == failover.offset:
        cluster.emit(events.ManualFailoverCaughtUp(cluster.server.offset()))
        failover.transition(cluster, ManualState.ELECTION)
        election.run(cluster)
    else:
        failover.poll_ms = cluster.now_ms + SHORTEST_MS  # The offset changes without an event.


def check_timeout(cluster: Cluster) -> None:
    """Abort a manual failover that has taken too long. Both nodes keep their roles."""
    failover = cluster.manual_failover
    limit_ms = cluster.settings.cluster_manual_failover_timeout
    if failover.is_running and cluster.now_ms > failover.since_ms + limit_ms:
        cluster.emit(events.ManualFailoverTimedOut(limit_ms))
        failover.end(cluster)

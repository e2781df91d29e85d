"""The rules of the cluster protocol: gossip, failure detection, elections and slot claims.

A rule runs when a message arrives, or in the cron. It reports each decision as a typed event, such
as ``MarkedFail(node_id=A, reports=2, needed=2)``, from which the log line is derived. To watch the
events, append a callback to ``service.observers``. In reading order:

    cron.py               what a node does ten times a second: connect, ping, notice silence
    gossip.py             what a heartbeat says about other nodes
    health.py             failure detection: from PFAIL to FAIL
    epochs.py             every change of an epoch
    election.py           the candidate
    votes.py              the voter
    claims.py             which claim to a slot wins
    roles.py              becoming a primary or a replica
    availability.py       ``cluster_state``
    redirects.py          MOVED, ASK and the other errors
    manual_failover.py    CLUSTER FAILOVER
    replica_migration.py  moving a spare replica to a primary that has none
    dispatch.py           receiving messages
    heartbeats.py         sending PING and PONG
    members.py            joining and leaving
    obstacles.py          the log line "Currently unable to failover"

These differences from Redis change no failover:

- A vote request never waits for the candidate's disk; in Redis, only that of a manual failover does
  not. Meanwhile the candidates of other shards would take the same epoch. It is safe because a
  candidate has no vote: if it forgets the epoch and asks again, each voter still votes only once.
- A larger current epoch is saved within half a second. Another replica's change of shard is written
  without a sync at first, and any such write is repeated with one. A nodes.conf that cannot be
  renamed over, such as a bind mount, is written in place.
- TAKEOVER takes a new epoch even if the replica has the largest from its time as a primary.
- Each link of a handshake begins with the MEET, which Redis sends only once. The PONG that ends the
  handshake already counts, with its slots and gossip.
- A ban from another node's CLUSTER FORGET also holds for an unknown ID.
- Redis sends an extra PING on a new link, and in a manual failover further ones before an answer.
- ``cluster_state`` is updated after each command, even in a transaction. So the DELSLOTS and
  ADDSLOTS of ``redis-cli --cluster fix`` log a change to ``fail`` and back.
- An announced address or name that is not one word of ASCII is ignored, and so are slots in a
  replica's line of nodes.conf.
"""

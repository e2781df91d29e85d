"""Keeps the data of replicas identical to that of their primary.

docs/chapters/replication.md explains the stream, the backlog and the two kinds of resync. The
problem for the code is that a link can break at any byte, and a server can change its role at any
moment. All of it serves one invariant: two servers with the same replication ID and offset have
applied the same writes of the stream. These rules maintain it:

1. A replica's offset counts only complete commands and transactions.
2. A replica forwards the stream unchanged, so its own replicas count the same bytes.
3. A promoted replica takes a new replication ID, so different writes never share an ID and offset.
4. A read-only replica stops at a command that fails, and asks for a full sync. A replica that
   accepts writes or evicts keys differs from its primary by configuration, so it may go on.

In reading order, of which the first four files are the algorithm:

    history.py               replication IDs and offsets; the rule for accepting a partial resync
    backlog.py               the end of the stream, kept for replicas that reconnect
    replica.py               the replica's state machine: handshake, syncs, acknowledgements
    primary.py               the primary's side: the stream and the answer to PSYNC
    outcomes.py              the outputs of the state machine
    handshake_context.py     the settings and offsets that it reads
    transfer.py              the framing of a snapshot on the link
    full_sync.py             a full sync on the server that receives it, and what follows it
    incoming_snapshot.py     receiving and loading a snapshot, with or without a temporary file
    incoming_stream.py       executing the primary's commands; which bytes count for the offset
    attached_replica.py      the state that a primary keeps for each replica
    downstream/snapshots.py  when a snapshot starts, who shares it, and how it is sent
    downstream/diskless.py   snapshots sent straight to the replicas
    downstream/acks.py       which replicas count for WAIT and min-replicas-to-write
    downstream/timers.py     pings, timeouts and the expiry of an unused backlog
    downstream/refusals.py   the log messages for a refused partial resync
    downstream/memory.py     the memory of the backlog and of the replicas' buffers
    failover.py              the FAILOVER command
    copies.py                which copy Sentinel's ``best-copy`` promotes, and how long it waits
    guard/                   the startup guard: a primary takes lost data back from a replica
    divergence.py            how a replica stops at a command that fails
    markers.py               the file in which it keeps that state
    positions.py             which writes the data has, derived from the stream
    saved_history.py         the replication ID and offset in an RDB file
    local_expiry.py          expiration of keys whose TTL was set on a writable replica
    role.py                  ``Replication``, which connects these and changes the server's role

``data/keyspace/local_writes.py`` detects writes on a replica that did not come from its primary.
"""

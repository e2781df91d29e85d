"""Atomic slot migration: whole slots move to another primary, and change owner in one step.

The *target* copies the slots from the *source* as a replica would: a snapshot first, and then the
writes since the snapshot. Meanwhile the source serves them, and the target hides its copy. When the
target has nearly caught up, the source pauses writes, and the target claims the slots. So a key is
never half here and half there, and clients see only MOVED.

For a time, both shards have the keys, and the shard that does not own the slots must *trim* them:
delete its copy. A node that may have such a copy lists the slots in ``Cluster.transit_slots``, so
that it still deletes the copy after a restart or a promotion.

Begin with the two state machines, which do no I/O:

    target.py     the target's side, with the messages of the protocol
    source.py     the source's side, with the handoff and what it can lose
    task.py       what the two have in common
    outcomes.py   what they ask their node to do, and the decisions that they report

The other modules connect them to a node:

    service.py    the component, which runs a node's task
    commands.py   CLUSTER MIGRATION, CLUSTER SYNCSLOTS and TRIMSLOTS
    outgoing.py   the source's two connections
    snapshot.py   the keys of some slots, as commands
    offsets.py    a correction of the offsets that a Redis target reports
    incoming.py   the target's execution of those commands
    trimming.py   the deletion of the copy that is left over
    replicas.py   what the replicas of both sides are told

Redis: ``cluster_asm.c``. The protocol is that of Redis 8.8, so either side can be Redis.
"""

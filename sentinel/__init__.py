"""Sentinel: detects a failed primary and replaces it.

docs/chapters/sentinel.md explains the algorithm. The problem for the code is that each Sentinel
acts on its own view of a group, which can be outdated, and the failures that matter depend on
timing. So the rules do no I/O: they take events and the time, and return actions, which a *driver*
performs. The lab can therefore repeat any run. These invariants hold:

1. A Sentinel votes at most once in an epoch for each group. It saves the vote before it tells a
   candidate. If the disk fails, it warns and votes from memory.
2. An automatic failover needs the votes of a majority of all known Sentinels, and of a quorum.
3. A Sentinel adopts another primary from a hello message only if the config epoch is larger.
4. Only ``rules/epochs.py`` changes the current epoch, the config epoch and the vote.
5. The rules know no extension by name, so they can be read, and run, without the extensions.

Read ``rules/`` first; each folder lists its files.

    rules/            the algorithm, as functions of a ``Group``
    model/            the state, the input and the output
    extensions/       the changes that ``ha-extensions`` selects
    toolkit.py        the steps that they share
    coordinated.py    the handover of a planned switch
    configuration.py  reading and writing sentinel.conf
    machine.py        the state machine for all groups
    scheduler.py      skipping the ticks at which nothing can happen
    server/           the commands, and the state machine inside a server

``pyredis/lab/sentinel/`` runs Sentinel in the simulator.

A *peer* is another Sentinel of a group, a *node* is a data server, and an *instance* or *member* is
either. The *target* is the replica that is selected for promotion. A *history* is the stream of
writes that a replication ID names, and a *foreign* replica has copied that of a server outside the
group. A *step* is one event of the state machine with its actions.
"""

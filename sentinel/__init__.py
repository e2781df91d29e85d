"""Sentinel: detects a failed primary and replaces it.

docs/chapters/sentinel.md explains the algorithm. Read ``rules/`` first; each folder lists its
files.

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

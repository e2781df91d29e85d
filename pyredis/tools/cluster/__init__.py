"""``pyredis cluster``: creates, checks and changes a cluster of pyredis or Redis nodes.

views.py        each node's view of the cluster
open_slots.py   the steps of a migration key by key, and the repair of an interrupted one
inspector.py    connections to all nodes; carries out those steps
tasks.py        the status of atomic migrations, and which of them are stuck
atomic.py       starts, follows and cancels an atomic migration
joining.py      reaching a node that is starting; waiting for the nodes
members.py      ``add-node``, ``replicate`` and ``forget``
rejoin.py       the old place of a node that has lost its files, for ``pyredis service``
create.py       the placement of primaries and replicas; ``create``
reshard.py      which slots go where, and in which way; ``reshard`` and ``check --repair``
importing.py    a standalone server's keys, for ``pyredis cli --cluster import``
command.py      the command line
"""

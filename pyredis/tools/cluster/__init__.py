"""``pyredis cluster``: creates, checks and reshards a cluster of pyredis or Redis nodes.

views.py        each node's view of the cluster
open_slots.py   the steps of a slot migration, and the repair of an interrupted one
inspector.py    connections to all nodes; carries out those steps
create.py       the placement of primaries and replicas; ``create``
reshard.py      which slots go where; ``reshard``
command.py      the command line
"""

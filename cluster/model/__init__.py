"""The state of a cluster node and the messages of the bus, without the protocol rules.

view.py        what a node knows about the cluster, and asks its data node (``ServerQueries``)
nodes.py       what it knows about another node
failover.py    the state of its election
slots.py       slot bitmaps; ``pyredis/protocol/hash_slots.py`` hashes the keys
table.py       the owner of each slot, which only ``Cluster.assign`` changes
messages.py    the messages
packets.py     their wire format
bus.py         the links
actions.py     what the state machine asks of its driver
events.py      its decisions, as typed events
attachment.py  the points at which extensions attach
"""

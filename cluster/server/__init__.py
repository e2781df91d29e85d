"""The cluster node as a server: commands, redirection and the process.

service.py            performing the state machine's actions in a data node
kind.py               building such a node
process.py            its process
admission.py          the slot check of each command
routes.py             the fast path of that check
keys.py               the index of keys by slot, which is built on first use, in O(n)
slot_commands.py      CLUSTERSCAN and CLUSTER FLUSHSLOT
slot_usage.py         the load of each slot
commands.py           the subcommands of CLUSTER
admin.py              those that change something
status.py             those that report
explain.py            CLUSTER WHY
metrics.py            Prometheus metrics
bus_access.py         who may use the bus
refusals.py           why a link of the bus is refused
secret.py             how a peer proves that
shard_copy.py         whether a replica has the data of its shard
shutdown_failover.py  failover on shutdown
"""

"""A black-box fault test of Sentinel, cluster and Raft: real processes, real packet loss.

network.py      a network namespace for each host, and a router that drops packets
deployment.py   the processes on these hosts, and what an operator can ask them
sentinel.py     a primary, two replicas and three Sentinels
cluster.py      three shards of two nodes
migration.py    an atomic slot migration in that cluster, and how its handoff went
raft.py         a Raft group of three
history.py      clients whose operations are checked for linearizability
workload.py     redis-py clients that add unique numbers to keys of each type
faults.py       the faults, and the schedule that a seed draws
result.py       what was lost, and for how long there was no service
run.py          one run, in its own network and PID namespace
"""

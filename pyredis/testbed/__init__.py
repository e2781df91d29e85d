"""Monitors groups of real processes, and injects faults into them.

``pyredis up`` runs such a group by hand, and ``pyredis lab run --real`` by a scenario. Both use the
same group and the same actions:

    group.py       the processes: starts them, notices their end, and queries them
    actions.py     carries out kill, partition, switch and the other actions
    routes.py      the partitions and delays that are in effect; route_changes.py updates them

A pyredis process can run with a *probe*, which reports its decisions. In ``pyredis up`` the probes
also partition the network, which works on every system:

    probes/        the probes, and the hub that collects their reports
    recorder.py    turns reports into a story, with client_results.py and last_failover.py

A scenario puts each server behind a *proxy* instead, which works for Redis too, but needs Linux:

    proxies/       the proxies, which block, delay and reset connections, and their addresses
    processes.py   a process whose disk and children can fail
    servers.py     the group of a scenario, and the queries of its conditions
    cluster.py     the nodes' views, for the procedures of a cluster's operator
    logs.py        reads the decisions of a server without a probe from its log
    ledgers.py     finds lost writes
    world.py       the scenario's clock
    permissions.py the directives and commands that a scenario may use
    run.py         the steps, each at its time; expectations.py decides the conditions
    story.py       the story of such a run
    client_run.py  a run whose clients are a student's

A probe sits between each state machine and its driver, where it can hold or delay any link between
nodes. So it needs no privileges, and clients' requests take their usual path. The proxies need an
address in 127.0.0.0/8 for each host. The actions of ``up`` are lines of a scenario; its page
(``--web``) accepts none.
"""

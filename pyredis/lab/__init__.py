"""The simulator: virtual time, networks and disks, faults and checks.

README.md is its reference. Each part imports only from those above it, as an import-linter contract
enforces. Read them in this order:

    world/          virtual time, random numbers, network, DNS, disks, the trace (world.py first)
    tracebacks.py   the places of an exception in the server's code
    nodes/          a host with one process, and the data server as its program; also wording.py
    measures.py     the names of counters, durations and the phases of an outage
    quantities.py   numbers, times and sizes as people type them
    glossary.py     the definitions of glossary.md, and how an author marks a term
    history/        client histories, their models and files, and the checker of linearizability
    clients/        clients, their ledgers and their workload
    scenario/       the language: model, parser, actions, conditions, random faults
    checks/         invariants, the timeline of faults, and the causes of lost writes
    run/            one simulation, its actions, the interface of a protocol (kinds.py), shrinking
    sentinel/       this protocol's nodes, clients, checks, safeguards, cards and sentences
    cluster/        the same for the cluster
    raft/           the same for Raft
    simulator.py    runs of many seeds; display.py has tables and progress bars
    story/          a run's story, its format, its summary, and the experiments that find causes
    web/            the viewer, the sandbox, the course's scripts, and the HTTP server
    compare.py      statistics over many seeds
    hunt.py         the search for faults

A class named ``Sim...`` stands in for a part of the real system. The command line is
``pyredis/tools/lab/``, and ``pyredis/testbed/`` runs scenarios on real processes. CONTRIBUTING.md
shows how to add an action. ``python -m tests.soak summaries`` checks each sentence of a summary
against a second, observed run.
"""

"""Runs commands for sessions, in batches.

README.md has the design. In reading order:

    general.py      the steps of one request: admit, call, conclude
    gates.py        admission checks
    hooks.py        the points at which components run
    engine.py       the state, and the beginning and end of a batch
    held_output.py  output that must wait, as for the commit of a Raft entry
    sessions/       the state of one client: subscriptions, WATCH, tracking, blocking
    acl/            users and permissions
    memory/         memory accounting and eviction
    budget.py       how a batch is divided between the clients and work such as expiry
    hotpath.py      the steps of ``general.py`` again, as one loop, only for speed
"""

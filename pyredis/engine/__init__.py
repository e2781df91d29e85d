"""Runs commands for sessions, in batches.

Many clients share one dataset, and the AOF and the replicas must get its writes in the order in
which they ran. So the engine runs one command at a time, and never waits for a client. A *session*
is its state for one client, and a *batch* is one iteration of the event loop.
docs/chapters/requests.md follows a request through the engine, and docs/chapters/memory.md explains
eviction. README.md has the design of the gates, time slices and blocking.

Invariants:

* An *execution unit* (a command, transaction or script) is atomic: no other client reads or writes
  keys in its middle. Meanwhile the time for TTLs stands still, and no key is evicted.
* The writes of a unit are propagated together, before those of the next unit. If there is no memory
  for that, the server stops, because later writes could depend on the missing ones.
* A session's requests run in the order of their arrival. While a session is blocked, its later
  requests stay in its buffer.
* The engine sends nothing. A reply waits in ``Session.out`` until the event loop takes it.
* An unexpected exception is logged, and ends only the command, client or job that raised it.

In reading order:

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

"""The command handlers, as functions of a context and the arguments.

Each of several hundred commands must work in a transaction, in a script, under ACL rules and on a
replica. The engine provides all that once, so a *handler* has only the logic of its own command.
Its decorator ``@command`` declares the arity, flags and keys that the engine needs to know.
docs/chapters/requests.md explains the steps around a handler, and CONTRIBUTING.md how to add one.

Invariants:

* A handler returns a Python value or raises ``Error``, and never sees a socket. If it must wait, it
  returns a ``Block``, and is called again later.
* A handler raises its errors before its first change, because a command has no undo.
* It reports each change with ``ctx.db.changed``. Without a report, the AOF and the replicas would
  not get the request.
* The AOF and the replicas run the request again, and must reach the same data. So a write that
  depends on time, chance or blocking gives them a deterministic command, with ``ctx.propagate``.

Read ``set_`` in ``data/strings.py`` first. Then ``data/ttl.py`` shows commands that are replaced
for the replicas, and ``data/lists.py`` commands that block.

    connection/   commands that every kind of server has
    data/         commands on keys, one module for each family
    server/       administration of a data node
    table.py      collects the handlers into the command table of a server
"""

"""Joins an engine and its components into a node; INFO; shutdown.

The engine only runs commands. A server also needs *components*, such as eviction, persistence and
replication, and a Sentinel needs other components than a data server. A *node* is an engine with
one such selection. This package builds it, and has the tasks that involve many components at once.
docs/chapters/requests.md shows how the components take part in one write.

Invariants:

* The engine knows no component by name. Each component attaches itself through the hooks of
  ``engine/hooks.py``, and its constructor is given the other components that it needs.
* The order of construction matters, since the components' periodic tasks run in that order.
* A node owns its engine, and opens no socket or file itself. So the simulator and a test can hold
  many nodes in one process.
* If the final save of a shutdown fails, the node keeps running, unless the shutdown is forced.

In reading order:

    node.py       builds the components; ``DataNode`` is the ordinary server
    context.py    gives command handlers access to the components
    shutdown.py   waits for the replicas, saves and exits
    info.py       the sections of INFO

Most other modules compute parts of INFO. ``reload.py`` is DEBUG RELOAD, and ``search.py`` imports
the search indexes when they are first needed.
"""

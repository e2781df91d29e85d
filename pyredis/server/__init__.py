"""What turns a node into a running server: process, sockets, files.

A node does no I/O: it takes bytes and returns bytes and actions. This package is the *shell* that
performs the system calls for it, without letting a slow client stop the other clients.
docs/chapters/requests.md explains the event loop and the order of its phases.

Invariants:

* Only the event loop's thread runs commands, so the data needs no locks. Other threads do what
  would block that loop, such as resolving names, syncing a file or saving a copy of the data.
* Client sockets never block. Output that a socket does not accept waits in a buffer.
* Replies are sent only after the AOF has had its turn to write the commands that they confirm.
* A batch reads its input before it runs its timers. So a server that was kept waiting does not act
  on a timeout whose answer has already arrived.
* ``assembly.py`` and ``inmemory/`` do not touch the process. The simulator and ``pyredis.testing``
  therefore build their nodes with the same code as a real server.

Read ``assembly.py`` first, and then the event loop in ``net/server.py``. To see how a process
starts, follow ``launch.py``, ``program.py`` and ``data_node.py``.

    assembly.py    builds a node from a configuration, a clock, random numbers and a disk
    inmemory/      a disk, files and child processes for a node without a process of its own
    process/       the real disk and child processes, and the log
    net/           sockets, TLS and DNS
    metrics/       the optional Prometheus endpoint
    program.py     a server process: event loop, signals and shutdown
    data_node.py   the process of a data node
    launch.py      from the command line to a running process
"""

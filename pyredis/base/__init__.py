"""The operating system, the interfaces that hide it, and small helpers.

The same server code must run in a process on three operating systems, in the simulator, and inside
a user's test. It could not if it read the clock or opened files and sockets itself. So this package
separates what the algorithms need from how an operating system provides it. "The main idea" in
ARCHITECTURE.md explains the design, and docs/chapters/requests.md the event loop that drives it.

Invariants:

* The algorithms get time, random numbers, files and links through ``interfaces/``. A simulation
  passes its own implementations, and so the same seed gives the same run.
* Whatever differs between operating systems is in ``system/``, behind functions that work on all
  of them unless their docstrings name a condition.
* This package imports no other package of pyredis, so every package can use it.

Read ``interfaces/system.py`` first, and then ``interfaces/machine.py``, which is the contract of
the protocols between nodes. Look the other files up when you meet them:

    system/        what differs between Linux, macOS and Windows, mostly for the I/O layer
    interfaces/    clocks, random numbers, files and links, as the algorithms see them
    timers.py      deadlines and backoff, for Sentinel and the cluster
    quorum.py      vote counting, for Sentinel and the cluster
    bug_log.py     logs the server's own bugs
    starting.py    keeps the garbage collector out of large imports
    copying.py     copies of large strings that let other threads run
    printing.py    prints untrusted text without its control characters
    sizes.py       the sizes of objects, real or the same on every machine
    version.py     the version of pyredis, and that of Redis which it announces
"""

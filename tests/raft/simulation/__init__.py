"""Raft groups under random faults in the simulator: ``python -m tests.raft.simulation``.

    group.py       the members, and what is checked after each of their steps
    clients.py     the clients, whose history must be linearizable
    faults.py      faults that Raft must tolerate, and damage to the files
    conditions.py  the speed of links and disks and the size of the data, which last for a run
    runs.py        one run, and what is checked at its end

Times and sizes are scaled down, so that a run is cheap: the election timeout is 200 ms.
"""

from tests.raft.simulation.group import TIMEOUT_US, Group

__all__ = ["TIMEOUT_US", "Group"]

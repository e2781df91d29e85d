"""The invariants that are checked in every run, and the classification of lost writes.

For the invariants, begin with ``checkers.py``. For lost writes, read ``losses.py`` (the causes),
``copies.py`` (what is recorded, with an example), ``causes.py`` (the rules) and
``loss_checker.py``.

Checkers look at servers from outside: they compare data, streams and guarantees, and do not know
how PSYNC decides. These files of the lab define the checks, by the names that a failure prints:

checks/checkers.py
    Equal offsets mean equal data and streams. WAIT counts no replica too many. No full sync is
    needless. A restart keeps what fsync guarantees. Each lost write has a cause.
sentinel/checks.py
    An epoch has one vote per Sentinel, one leader and one primary. A failover needs a quorum and a
    failed primary.
sentinel/liveness.py
    A healthy group replaces its primary within down-after and 4.5 s, unless the vote is split. Any
    group recovers after the last fault, without repair.
cluster/checks.py
    An epoch has one vote per voter, and one winner. A primary that is cut off or replaced soon
    refuses writes. Extensions keep their promises.
cluster/moves/checks.py
    An atomic move hands over exactly the source's keys, values and TTLs, and leaves no other copy.
cluster/liveness.py
    Within 2.5 node timeouts and the reconnect backoff after the last fault, all nodes agree on each
    slot's owner and serve clients, unless an operator is needed (cluster/exemptions.py).
raft/properties.py
    Figure 3 of the paper holds after every step. No election is needless, and no leader stays or
    piles up entries without a majority.
raft/checks.py
    Equal entries mean equal data, and a leader has every acknowledged write. A majority that is
    undisturbed for ten election timeouts has a leader.

``python -m tests.soak campaign`` runs them on random scenarios. They are themselves tested on
servers with injected defects (``tests/lab/test_mutants.py``), on constructed states at each limit
(``tests/lab/checks/``), and just outside each exemption (``tests/lab/exemptions/``).
"""

"""Raft: a group of servers that loses no acknowledged write.

docs/chapters/raft.md explains the algorithm. The problem for the code is to put the paper's rules
under a server that runs each command at once, while the rules stay as short as in the paper. So the
rules do no I/O and know nothing of Redis. They return actions, which a *driver* in ``server/``
performs. The driver keeps these invariants:

1. A changed term, vote or log is on the disk before a request or reply that depends on it leaves.
2. The leader's reply about the data leaves only when the writes that it reflects are committed,
   and a majority has confirmed that this member still leads.
3. A follower applies only committed entries. A leader's data can be ahead of the commit, so a
   leader that is deposed in that state builds its data anew.
4. An entry holds the effects of commands, so applying it depends on neither time nor chance.

In reading order:

    rules.py                 the algorithm: Figure 2 of the paper
    messages.py              its requests and replies
    log.py                   its log
    actions.py               what it asks of its driver
    extensions/pre_vote.py   PreVote
    extensions/quorum.py     CheckQuorum and ReadIndex
    extensions/snapshots.py  sending snapshots
    extensions/transfer.py   handing over
    extensions/recovery.py   returning without files
    extensions/forks.py      logs that have forked
    extensions/timeouts.py   the time that does not count toward a timeout
    machine.py               the rules and the extensions as one state machine, with the timers
    contract.py              what a replacement for the rules may hand to the driver
    adapter.py               how it is called
    server/service.py        the driver: one batch, and taking and leaving office
    server/admission.py      which commands run where; ``engine/held_output.py`` holds their replies
    server/dataset.py        entries and the data
    server/storage.py        the files
    server/scrubbing.py      verifying the snapshot
    server/links.py          the wire
    server/commands.py       the commands
    server/discovery.py      those of Sentinel
    server/status.py         INFO, ROLE and RAFT WHY
    server/digests.py        comparing the members' data
    server/bootstrap.py      a new group from old data
    server/keepalive.py      signs of life
    server/clients.py        the clients of a former leader
    server/node.py           how the server is built
    server/process.py        the real process
"""

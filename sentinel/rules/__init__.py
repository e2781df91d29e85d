"""The rules of the Sentinel protocol: failure detection, leader election and failover.

A rule is a function of a ``Group``, whose methods record and report the decision. In reading order:

    timer.py          the main loop: the rules, in the order in which they run
    monitoring.py     periodic PING, INFO and hello messages
    detection.py      failure detection: SDOWN and ODOWN
    epochs.py         every change of an epoch or of the vote
    election.py       leader election
    failover.py       the five states of a failover
    selection.py      which replica is promoted
    node_commands.py  the command that changes a server's role
    hello.py          how the other Sentinels learn of the new primary
    reconfigure.py    correcting servers outside a failover
    tilt.py           TILT mode

docs/reference/differences.md has the bugs of Redis that are not reproduced.
These differences are harmless:

- A candidate's vote requests leave before it writes its file. The write takes longer here, and
  peers would become rivals meanwhile. ``epochs.begin`` says why this order is safe.
- A Sentinel that sees the primary as up publishes no hello message there for 7 s after it has
  voted. The vote may be for a planned switch, whose pause of writes would block the connection,
  so that the voters would report a healthy primary as down.
- A SLAVEOF from the last tick of a failover arrives. Redis logs ``+slave-reconf-sent-be`` too, but
  closes the connections first, and those replicas wait for a later correction.
- A stall during TILT extends it without another ``+tilt``, or a count in ``sentinel_total_tilt``.
- A peer's new address or ID is applied to each group by that group's hello message. Redis applies
  the first one to all groups, and logs ``+sentinel-address-update`` for an address.
- A leader requests no votes after the promotion, and a voter names its candidate after a switch.
- A switch forgets each server's INFO, as in Redis. But a replica with ``replica-announced no``
  stays hidden, the times of the last replies to PING are kept, and the extensions still know what
  data a server had. No server is corrected until the new primary has answered INFO.
- A backup tool that uses SYNC is ignored. In Redis it stays as a dead replica with port 0.
- ``1.8e+06`` in the file, as Helm prints 1800000, means that number. Redis reads it as 1.
- An unanswered or rejected INFO or hello message is repeated at its period, not at each tick. A new
  primary is asked for INFO at once.
- A server to which Sentinel may not subscribe gets its periodic commands at the usual times.
- The file is written once per batch, in place if it cannot be renamed over, and again on failure.
"""

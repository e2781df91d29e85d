"""The state of a Sentinel and its input and output, without the protocol rules.

group.py          the state of a group
instances.py      that of its members
shared.py         that of the whole Sentinel
votes.py          votes and their count
failover.py       the table of transitions
identity.py       adding discovered servers, with one entry for each
names.py          DNS lookups that never block
histories.py      replication IDs
freshness.py      how fresh each server's data is, for ``best-copy``
links.py          connections, pending requests, and how long a server has been silent
info.py           the parser for INFO
messages.py       the parser for hello messages
events.py         decisions, as typed events
notifications.py  Redis' log lines and Pub/Sub messages for them
settings.py       settings and timing parameters
actions.py        the actions that the driver performs
scripts.py        notification scripts
attachment.py     the points at which extensions are attached
"""

"""``pyredis doctor``: would this group survive the loss of its primary, and with its data?

It works on pyredis and on Redis, and changes no data. ``tests/soak/verdicts.py`` compares its
answer with what happens when the primary is killed.

    facts.py      a server that has answered, and a finding
    survey.py     the connections to the servers
    cluster.py    a kind of group: finds its members, and checks that it could elect a new primary
    sentinel.py   another kind, whose members ``sentinel_views.py`` finds
    raft.py       a third kind
    copies.py     for every kind: checks that the other nodes could follow that primary
    pitfalls.py   warnings about single servers, for the pitfalls of the course
    command.py    the list of the kinds, the options and the report
"""

"""Command-line tools for operators.

These are the programs behind ``pyredis``; ``docs/tools.md`` says how to use them. They use files,
sockets and the clock directly, and read RDB and AOF files with the server's code. In reading order:

    console.py           chunked file reading, progress bars and tables
    login.py             how every tool names a server and logs in, with ``protocol/client/``
    redis_cli/           pyredis cli
    files/rdb_view.py    pyredis rdb: checks an RDB file, and lists its keys
    files/aof_survey.py  statistics of an append-only file
    files/check_aof.py   pyredis check-aof
    backup.py            pyredis backup: finds the primaries, and fetches their snapshots
    service/             pyredis service: the entry point, probes and stop hook for ``deploy/``
    cluster/             pyredis cluster
    doctor/              pyredis doctor: whether a group would survive the loss of its primary
    restore.py           pyredis restore: creates a Raft group from data
    checkout.py          how the lab names a student's edits of the server, and reports their errors
    why.py               pyredis why: asks the servers about failovers
    why_verdicts.py      sums up their answers
    up/                  pyredis up: a live view of a group, with load and faults
    lab/                 pyredis lab: the command line of the simulator
    cli.py               the ``pyredis`` command

``check-aof`` and ``cli`` print the same lines as Redis' programs (the first adds a summary), and
they and ``rdb`` have the same exit status. ``tests/tools/`` compares them.
"""

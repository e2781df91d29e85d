"""Atomic slot migration (``cluster/migration/``) in the lab.

The modules are:

    channels.py   the messages of its two connections, for the story
    sentences.py  the decisions of its two sides, for the story
    triggers.py   the statement ``when``, which waits for a state of a task
    checks.py     the checks ``handoff`` and ``trimmed``
    handoffs.py   which writes a handoff may lose
"""

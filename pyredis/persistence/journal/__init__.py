"""The journal: the writes since the last snapshot, so that a crash of the process loses none.

It is a write-ahead log in the AOF's format, and uses the AOF's writer and loader. Unlike an AOF, it
counts only together with the one snapshot file that it continues, and an orderly stop removes it.
So whatever an operator does to the snapshot has the same effect as in Redis.

Begin with ``journal.py``, which has the states and the invariants. ``files.py`` has the format,
``stamp.py`` ties the journal to its snapshot, ``chain.py`` creates and deletes the files,
``feed.py`` appends the commands, and ``base.py`` writes the result of a rewrite.
"""

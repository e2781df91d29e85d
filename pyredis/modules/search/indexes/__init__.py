"""The data structures that map the values of a field to the documents that have them.

They know a document only by its ID, an integer. Each has ``add``, ``discard`` and ``memory_bytes``,
an estimate that is updated with every change. ``discard`` needs only the ID, because the old
content of a key is gone by the time that the index learns of a change. Where a document can have
any number of values, the two methods return ``Work`` (``work.py``).
"""

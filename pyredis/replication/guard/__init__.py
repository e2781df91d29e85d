"""The startup guard: a primary that has lost data in a restart takes it back from a replica.

In Redis, a primary that returns empty or with an old snapshot gives its replicas a full sync, and
so erases the last copies of the data. With ``startup-guard yes`` the data goes the other way.

Begin with ``guard.py``, which decides. ``record.py`` is what a server remembers across a restart.
``take_back.py`` and ``give_back.py`` are the two ends of the copy. ``origin.py`` is what a replica
knows of its data, and ``set_aside.py`` keeps the data that has to yield.
"""

"""The startup guard: a primary that has lost data in a restart takes it back from a replica.

In Redis, a primary that returns empty or with an old snapshot gives its replicas a full sync, and
so erases the last copies of the data. With ``startup-guard yes`` the data goes the other way, but
only if the primary *knows* that its files are incomplete. Otherwise they stand as they are.

Begin with ``machine.py``, which decides, and ``offers.py``, which says what a replica has.
``guard.py`` connects them to the server. ``record.py`` and ``recorder.py`` are what a server
remembers across a restart. ``take_back.py`` and ``give_back.py`` are the two ends of the copy.
"""

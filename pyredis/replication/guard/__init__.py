"""The startup guard: a primary that has lost data in a restart takes it back from a replica.

In Redis, a primary that returns empty or with an old snapshot gives its replicas a full sync, and
so erases the last copies of the data. With ``startup-guard yes`` the data goes the other way.
docs/reference/startup.md describes what an operator sees. The difficulty is that older data can be
intended, as after the restore of a backup. So the guard keeps these invariants:

1. The guard acts only if the primary *knows* that its files may lack writes. It knows that from
   its *record*, a small file with its replication state. Otherwise the files stand as they are.
2. The primary copies only a replica that has every write that the primary has loaded, and more.
3. A copy never undoes a client's write, because the first write ends the guard.

In reading order:

    machine.py    the state machine, which decides whom to serve and which replica to copy
    offers.py     whether a replica has data that the primary has lost
    guard.py      the driver, which connects the state machine to the server
    record.py     the format of the record
    recorder.py   keeping the record up to date, and judging the files by it
    take_back.py  the primary's end of the copy
    give_back.py  the replica's end of the copy
"""

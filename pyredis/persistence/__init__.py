"""RDB snapshots and the append-only file (AOF), in Redis' formats.

docs/chapters/persistence.md explains snapshots, the AOF and the journal. The problem for the code
is that the process can end between any two system calls, and the next start must make sense of
whatever files it finds. These invariants make that possible:

1. A snapshot or a manifest is replaced atomically, so the old or the new file is always complete.
2. A write is appended to the AOF or to the active journal before its reply is sent, unless the
   disk fails. A save or a rewrite deletes the older files only when the new file is durable. The
   exception is a full disk, on which the journal and the kept copies give way (``space.py``).
3. The keys of an RDB file are installed only after the file has been read to its end.
4. At most one child process runs at a time, since each child can double the memory in use.
5. Disks and child processes are accessed only through ``pyredis.base.interfaces``, so the lab can
   run this code with a simulated disk.

Begin with the path of a snapshot, and then read the path of a start:

    store.py       atomic file replacement
    child.py       the background child process
    saver.py       SAVE, BGSAVE and save points
    snapshot.py    the state that a save writes
    rdb/           the RDB format
    loading.py     reading an RDB file in short time slices
    aof/           the append-only file
    startup.py     the plan of a start, as a pure function
    inspection.py  the facts from which that plan is made
    loader.py      carrying out the plan, and installing the loaded data
    locks.py       which files this server may write

Redis has nothing like the following files. They hold the journal, and keep a copy of data that is
about to be overwritten:

    journal/       the writes since the last snapshot
    position.py    which writes a copy of the data has
    metadata.py    the metadata at the beginning of each file
    kept.py        the folder for data that is replaced by data that lacks some of its writes
    space.py       which files are deleted when the disk is full
    data_files.py  what happens to the other files when the snapshot is replaced
"""

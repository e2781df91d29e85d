"""The append-only file (AOF): a log of all writes, which a start replays.

An AOF consists of several files, so that a rewrite can write a new base while later writes go to a
new incremental file. No system call changes several files at once. So a *manifest* lists the files
that count, and it is replaced atomically. While the AOF is on, the listed files have the complete
dataset at every step of a rewrite, even if that rewrite fails. In reading order:

    manifest.py    the list of the files
    feed.py        appending commands, and calling fsync
    progress.py    how much has been written, and how much is on the disk
    errors.py      what follows from a disk error
    syntax.py      parsing a file of commands
    loading.py     replaying the files
    files.py       the AOF's directory
    rewriter.py    BGREWRITEAOF
    base.py        writing a base file
    commands.py    the commands of a base file that is not in the RDB format
    manager.py     the AOF's states, which coordinate all of these
    timestamps.py  the annotations that give the time
    position.py    the annotations that say which writes a file has
    stats.py       counters for the writes
"""

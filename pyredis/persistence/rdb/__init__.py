"""The RDB format, in which snapshots, full syncs and DUMP store data.

This folder turns data into bytes and back, with ``pyredis.data.codec`` and the classes in
``pyredis.data.datatypes``. It opens no file, so the same code serves a disk and a socket. The
reader accepts bytes that are split at any point. What it has read is staged apart from the server's
data until the file is complete, so a damaged file is never loaded in part. In reading order:

    values.py    one value of any type
    dialects.py  the type numbers that differ between Redis and its forks
    payload.py   the payload of DUMP and RESTORE
    format.py    the opcodes, the errors, and the events that the reader returns
    writer.py    writing a file
    reader.py    parsing a file
    dataset.py   staging the loaded data, and installing it
"""

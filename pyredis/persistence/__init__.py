"""RDB snapshots and the append-only file (AOF), in Redis' formats.

``rdb/`` reads and writes RDB data, using ``pyredis.data.codec`` and the classes in
``pyredis.data.datatypes``. Suggested reading order: ``values`` (one value of any type),
``dialects`` (type numbers that differ between Redis and its forks), ``payload`` (DUMP and RESTORE),
``format``, ``writer`` and ``reader`` (a whole file), and ``dataset`` (loaded data, staged until the
file is complete).

The modules in this folder use it on behalf of a server: ``store`` (atomic file replacement),
``loading`` (incremental loading), ``loader`` (what a server loads, and how it is installed),
``child`` (the background child process), ``saver`` (SAVE, BGSAVE and save points) and ``claims``
(which files it may write).

Redis has nothing like the following: ``position`` (which writes a copy has), ``labels`` (what files
say about themselves), ``journal/`` (the writes since the snapshot), ``kept`` (data that loses),
``space`` (a full disk), and ``data_files``, which uses them whenever the snapshot is replaced.
``startup`` plans a start from the facts that ``inspection`` collects.

``aof/`` implements the append-only file: ``manifest`` (the list of its files), ``feed`` (appending
and fsync), ``syntax`` and ``loading`` (parsing and replay), ``files`` (the AOF directory),
``commands`` and ``base`` (writing a base file), ``rewriter`` (BGREWRITEAOF), and ``manager``, which
coordinates them. The feed uses ``progress`` (what is on disk), ``errors`` (a failing disk),
``timestamps`` and ``position`` (annotations), and ``stats``.

Disks and child processes are accessed only through the interfaces in ``pyredis.base.interfaces``.
"""

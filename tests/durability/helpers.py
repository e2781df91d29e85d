"""What a data node would load from the files of a recorded moment, and common steps."""

from collections.abc import Mapping
from functools import cache
from os.path import basename

import pytest

from pyredis.commands.table import command_table
from pyredis.server.inmemory.disk import SimDisk
from tests.support.recorded import Moment, RecordedServer
from tests.support.simserver import SimServer

FORKS = pytest.mark.unix("the recorder forks")
ALWAYS = ("--appendonly", "yes", "--appendfsync", "always")
EVERYSEC = ("--appendonly", "yes")
NO_SYNC = ("--appendonly", "yes", "--appendfsync", "no")
INCREMENT = "appendonlydir/appendonly.aof.1.incr.aof"
SECOND_MS = 1000

_shared_table = cache(command_table)


def disk_with(files: Mapping[str, bytes]) -> SimDisk:
    """Return a simulated disk that has these files."""
    disk = SimDisk()
    disk.restore(dict(files))
    return disk


def keys_in(files: Mapping[str, bytes], appendonly: str = "yes") -> str:
    """Return the sorted keys of a server that starts with these files, as in "a b"."""
    # No temporary file is loaded. Without them, far fewer cases differ.
    kept = {path: data for path, data in files.items() if not basename(path).startswith("temp-")}
    return _load(frozenset(kept.items()), appendonly)


@cache
def _load(files: frozenset[tuple[str, bytes]], appendonly: str) -> str:
    disk = disk_with(dict(files))
    server = SimServer(disk, table=_shared_table(), appendonly=appendonly, databases=1)
    return b" ".join(sorted(server("KEYS", "*"))).decode()


def aof_outcomes(*moments: Moment) -> set[str]:
    """Return the keys that the AOF can have after a power cut at any of these moments."""
    return {keys_in(files) for moment in moments for files in moment.power_cuts()}


def rdb_outcomes(*moments: Moment) -> set[str]:
    """Return the keys that the RDB file can have after a power cut at any of these moments."""
    return {keys_in(files, "no") for moment in moments for files in moment.power_cuts()}


def end_of_child(server: RecordedServer) -> Moment:
    """Return the moment of the first INFO that shows no background save and no rewrite."""

    def is_idle() -> bool:
        info = server.info("persistence")
        fields = "rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled"
        return all(info[name] == "0" for name in fields)

    server.until(is_idle)
    return server.last_send_to(server.client)

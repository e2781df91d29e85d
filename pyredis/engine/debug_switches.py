"""Switches that the DEBUG command sets, for testing the server and its clients."""

from dataclasses import dataclass


@dataclass(slots=True, eq=False, repr=False)
class DebugSwitches:
    """The DEBUG switches of one server, all off by default."""

    cron_paused: bool = False
    # This applies to the RDB files and DUMP payloads that are read.
    checksums_ignored: bool = False
    scripts_may_call_all: bool = False  # Scripts may even call commands with the flag noscript.
    aof_flush_pause_us: int = 0  # a pause before each write to the AOF

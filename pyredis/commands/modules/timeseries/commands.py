"""The TS.* commands."""

from pyredis.commands.modules.timeseries.reads import command as reads
from pyredis.commands.modules.timeseries.writes import command as writes

__all__ = ["reads", "writes"]

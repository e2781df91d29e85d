"""The TS.* commands."""

from pyredis.modules.timeseries.reads import command as reads
from pyredis.modules.timeseries.writes import command as writes

__all__ = ["reads", "writes"]

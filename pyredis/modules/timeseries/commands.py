"""The TS.* commands."""

from pyredis.modules.timeseries.following import command as following
from pyredis.modules.timeseries.reads import command as reads
from pyredis.modules.timeseries.writes import command as writes

__all__ = ["following", "reads", "writes"]

"""The FT.* commands."""

from pyredis.modules.search.aggregation.commands import command as aggregation
from pyredis.modules.search.handlers.inspection import command as inspection
from pyredis.modules.search.handlers.management import command as management
from pyredis.modules.search.handlers.searching import command as searching
from pyredis.modules.search.handlers.settings import command as settings
from pyredis.modules.search.handlers.unsupported import command as unsupported

__all__ = ["aggregation", "inspection", "management", "searching", "settings", "unsupported"]

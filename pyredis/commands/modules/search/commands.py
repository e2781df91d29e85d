"""The FT.* commands."""

from pyredis.commands.modules.search.aggregation.commands import command as aggregation
from pyredis.commands.modules.search.handlers.inspection import command as inspection
from pyredis.commands.modules.search.handlers.management import command as management
from pyredis.commands.modules.search.handlers.searching import command as searching
from pyredis.commands.modules.search.handlers.settings import command as settings
from pyredis.commands.modules.search.handlers.unsupported import command as unsupported

__all__ = ["aggregation", "inspection", "management", "searching", "settings", "unsupported"]

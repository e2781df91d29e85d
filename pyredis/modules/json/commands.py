"""The JSON.* commands.

With a JSONPath, most commands reply with an array that has one result for each match, and null for
a match of the wrong type. With a legacy path they reply with one result, or with an error: reads
use the first match, and writes report the last.
"""

from pyredis.modules.json.reads import command as reads
from pyredis.modules.json.writes import command as writes

__all__ = ["reads", "writes"]

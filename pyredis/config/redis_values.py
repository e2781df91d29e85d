"""Redis' values of the directives whose defaults are safer in pyredis.

A server that holds somebody's data uses the defaults of ``table.py``. But a test or a lesson asks
what Redis would do, and a server that survives where Redis does not would give a false pass. So a
*stand-in* for Redis has these defaults instead. Its configuration can still change them.
"""

from collections.abc import Mapping
from typing import Final

REDIS_VALUES: Final[Mapping[str, str]] = {
    "ha-extensions": "none",
    "journal": "no",
    "protect-files": "no",
    "search-max-prefix-expansions": "200",
    "startup-guard": "no",
}
"""By directive, the value with which pyredis does what Redis does, as in redis.conf."""

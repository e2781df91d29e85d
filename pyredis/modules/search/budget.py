"""The limit on the work of one query, which runs in the event loop and so delays everything else.

Work is counted in *steps* of about half a microsecond. It is not timed, so the same query on the
same data has the same result on a busy machine, and in the simulator.

The server's limit is ``search-timeout``. The TIMEOUT of a request can lower it, but not raise it.
"""

from __future__ import annotations

from math import inf
from typing import Final

from pyredis.protocol.resp import Error

SENT_BYTES_PER_STEP: Final = 250
_STEPS_PER_MS: Final = 2000


class Timeout(Error):
    """A query has exceeded its own TIMEOUT, which was stricter than the server's limit."""


class Budget:
    """The work that a query may do, by the server's limit and by its own. 0 means no limit."""

    def __init__(self, limit_ms: int = 500, timeout_ms: int = 0) -> None:
        self._server_steps = limit_ms * _STEPS_PER_MS or inf
        self._steps = min(timeout_ms * _STEPS_PER_MS or inf, self._server_steps)
        self.spent = 0.0

    def spend(self, steps: float) -> None:
        """Count steps. Raises Timeout or Error if the budget is exhausted."""
        self.spent += steps
        if self.spent <= self._steps:
            return
        if self._steps < self._server_steps:
            raise Timeout("Timeout limit was reached")
        raise Error("ERR the query needs too much work; narrow it, or raise search-timeout")

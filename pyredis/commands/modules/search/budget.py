"""The limit on the work of one query, which runs in the event loop and so delays everything else.

Work is counted in *steps* of about half a microsecond, before it is done. It is not timed, so the
same query on the same data has the same result on a busy machine, and in the simulator.

TIMEOUT is converted to steps. Redis' default of 500 ms corresponds to ``STEPS_MAX``, which no
query may exceed, whatever its TIMEOUT.
"""

from __future__ import annotations

from typing import Final

from pyredis.protocol.resp import Error

STEPS_MAX: Final = 2_000_000
_STEPS_PER_TIMEOUT_MS: Final = STEPS_MAX // 500


class Timeout(Error):
    """A query has exceeded a TIMEOUT that is stricter than the server's own limit."""


class Budget:
    """The work that a query may still do. A ``timeout_ms`` of 0 sets no limit of its own."""

    def __init__(self, timeout_ms: int = 0) -> None:
        self._limit = min(timeout_ms * _STEPS_PER_TIMEOUT_MS or STEPS_MAX, STEPS_MAX)
        self.spent = 0.0

    def spend(self, steps: float) -> None:
        """Count steps. Raises Timeout or Error if the budget is exhausted."""
        self.spent += steps
        if self.spent <= self._limit:
            return
        if self._limit < STEPS_MAX:
            raise Timeout("Timeout limit was reached")
        raise Error("ERR the query needs too much work; make it more selective, or return less")

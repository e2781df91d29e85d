"""Server statistics for INFO, and the output of MONITOR."""

from collections import Counter
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final

from pyredis.protocol.quoting import quote
from pyredis.protocol.resp import Error, Simple

if TYPE_CHECKING:
    from pyredis.base.log_levels import LogLevel
    from pyredis.engine.sessions.session import Session

_ERROR_KINDS_MAX: Final = 128
_TOO_MANY: Final = "ERRORSTATS_DISABLED"


class Stats:
    """The server's counters for INFO, since its start or since CONFIG RESETSTAT."""

    def __init__(self, log: Callable[[LogLevel, str], None]) -> None:
        self._log = log
        self.errors: Counter[str] = Counter()
        self.denied: Counter[str] = Counter()  # by the reason in the ACL log
        self.reset()

    def reset(self) -> None:
        """Reset all counters (CONFIG RESETSTAT)."""
        self.connections = 0
        self.rejected_connections = 0
        self.input_bytes = 0
        self.output_bytes = 0
        self.reads = 0
        self.writes = 0
        self.inputs = self.requests = 0  # the sums of these counters of all sessions
        self.cycles_with_input = 0
        self.errors.clear()
        self.total_errors = 0
        self.unexpected_errors = 0
        self.output_limit_disconnections = 0
        self.query_limit_disconnections = 0
        self.evicted_clients = 0
        self.cycles = 0  # event loop iterations that served clients or periodic tasks
        self.cycles_ns = 0
        self.cycle_max_ns = 0
        self.cron_ns = 0
        self.denied.clear()
        self.cluster_incompatible_ops = 0

    def count_error(self, error: Error) -> None:
        """Count an error reply by its error code, for INFO errorstats.

        The number of distinct codes is limited, since scripts can invent them. Beyond the limit,
        counting by code stops until CONFIG RESETSTAT.
        """
        self.total_errors += 1
        code = error.code
        errors = self.errors
        if code in errors or (len(errors) < _ERROR_KINDS_MAX and _TOO_MANY not in errors):
            errors[code] += 1
        elif _TOO_MANY not in errors:
            self._log(
                "warning",
                "Errorstats stopped adding new errors: there are too many different error codes. "
                "Scripts that put variable text first in an error can cause this. CONFIG "
                "RESETSTAT resumes the counting.",
            )
            self._log("warning", f"Current errors code list: {', '.join(sorted(errors))}")
            self.errors = Counter({_TOO_MANY: 1})


def monitor_line(session: Session, request: Sequence[bytes], now_us: int) -> bytes:
    """Return the encoded line that MONITOR prints for a request."""
    peer = session.address.peer
    if session.in_script:
        peer = "lua"
    elif session.address.unix:
        peer = "unix:" + peer.removesuffix(":0")
    line = b"%d.%06d [%d %b] %b" % (
        now_us // 1_000_000,
        now_us % 1_000_000,
        session.db.index,
        peer.encode("utf-8", "surrogateescape"),
        b" ".join(map(quote, request)),
    )
    return Simple(line).wire

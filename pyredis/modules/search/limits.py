"""The limits of one query, which runs in the event loop and so delays everything else.

**Time.** A query checks one deadline: for each row, term or operation on a value, and between the
passes over a set of documents. The deadline is on the engine's monotonic clock, which keeps running
while a test freezes or mocks the time. In the simulator that clock stands still during a command,
so no query times out, and a seed still determines its run. Queries are not propagated, so a timeout
cannot make two servers differ.

**Size.** Sorting rows and encoding a reply cannot be interrupted, and a query can refer to one
large value a million times in a moment. So the values that it collects have a total size limit.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from math import inf
from typing import Any, Final

from pyredis.protocol.resp import Error

HELD_BYTES_MAX: Final = 256 << 20
VALUE_BYTES: Final = 100
"""The memory of a value without its characters: its object, and its place in a container."""
_TIMEOUT: Final = "SEARCH_TIMEOUT Timeout limit was reached"


class QueryLimits:
    """The deadline of a query, and the size of what it holds. A timeout of 0 means none."""

    def __init__(self, clock_ns: Callable[[], int], timeout_ms: int) -> None:
        self._clock_ns = clock_ns
        self._timeout_ns = timeout_ms * 1_000_000 or inf
        self.restart()

    def restart(self) -> None:
        """Grant the full time and size from now on, as for the next page of a cursor."""
        self._deadline_ns = self._clock_ns() + self._timeout_ns
        self._held_bytes = 0

    def check_time(self) -> None:
        """Raise Error if the deadline has passed."""
        if self._clock_ns() > self._deadline_ns:
            raise Error(_TIMEOUT)

    def timed[T](self, items: Iterable[T]) -> Iterator[T]:
        """Yield the items, and check the time before each. Raises Error when the time is up."""
        for item in items:
            if self._clock_ns() > self._deadline_ns:
                raise Error(_TIMEOUT)
            yield item

    def untimed[T](self, function: Callable[..., T], *arguments: Any) -> T:
        """Call a function that loads a library, for which the first query must not time out."""
        start_ns = self._clock_ns()
        result = function(*arguments)
        self._deadline_ns += self._clock_ns() - start_ns
        return result

    def hold(self, size_bytes: int) -> None:
        """Count values that the query collects, and check the time. Raises Error at a limit."""
        self._held_bytes += size_bytes
        if self._held_bytes > HELD_BYTES_MAX:
            raise Error(f"ERR a query can hold {HELD_BYTES_MAX} bytes of values; ask for fewer")
        self.check_time()

    def hold_strings(self, strings: Sequence[bytes | None]) -> None:
        """Like ``hold``, for the names or values of a reply."""
        self.hold(VALUE_BYTES * len(strings) + sum(map(len, filter(None, strings))))

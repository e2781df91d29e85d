"""The operating system services of a simulated server: sleep, crash, restart, blocking calls."""

from collections.abc import Callable

from pyredis.engine.host import BlockingConnection, Crash, Host
from pyredis.lab.world.world import US_PER_MS, US_PER_S


class ProcessEnd(BaseException):
    """An immediate process exit. Not an ``Exception``, so the server's handlers do not catch it."""

    def __init__(self, how: str, restart_us: int | None = None, *, on_purpose: bool = True) -> None:
        """Describe the exit: whether it was requested, and the delay of a restart in µs."""
        super().__init__(how)
        self.restart_us = restart_us
        self.on_purpose = on_purpose


class SimHost(Host):
    """The simulated operating system services that commands like DEBUG SLEEP use."""

    os = "virtual"

    def __init__(
        self,
        process_id: int,
        hold: Callable[[int], None],
        dial: Callable[[str, int, int], BlockingConnection],
    ) -> None:
        """``hold`` blocks the process for some µs; ``dial`` connects to a server."""
        self.process_id = process_id
        self.restart_us: int | None = None
        self._hold = hold
        self._dial = dial

    def lua_bytes(self, measured: int) -> int:
        """Return 0: Lua's real memory use varies between runs, and the trace must not."""
        return 0

    def show(self, text: str) -> None:
        """Discard the text: a simulated process has no standard output."""

    def sleep(self, duration_s: float) -> None:
        """Suspend the process."""
        self._hold(round(duration_s * US_PER_S))

    def dial(
        self, host: str, port: int, timeout_ms: int, *, tls: bool = False
    ) -> BlockingConnection:
        """Connect to another server, blocking. TLS is not simulated. Raises OSError."""
        return self._dial(host, port, timeout_ms)

    def crash(self, how: Crash) -> None:
        """End the process without a shutdown."""
        raise ProcessEnd(how)

    def restart(self, delay_ms: int, orderly: bool) -> None:
        """End the process and start it again after a delay."""
        if not orderly:
            raise ProcessEnd("restart", delay_ms * US_PER_MS)
        self.restart_us = delay_ms * US_PER_MS

"""Real Sentinel and server processes for tests, each running either pyredis or Redis.

with MixedGroup([OURS, REDIS, OURS], sentinels=[OURS, OURS, REDIS]) as group:
    old = group.primary()
    old.kill()
    assert group.wait_for_failover(old)("SET", "a", 1) == b"OK"
"""

import contextlib
import shutil
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from pyredis import local
from pyredis.local import GROUP_NAME, HOST, NodeSpec, Program, wait_until
from pyredis.protocol.client.blocking import Target
from pyredis.protocol.client.tls import CONNECTION_LOST
from tests.support import WireClient

OURS: Final = "ours"
REDIS: Final = "redis"
NAME: Final = GROUP_NAME
REDIS_SENTINEL: Final = shutil.which("redis-sentinel")

DATA: Final = {OURS: local.PYREDIS, REDIS: local.REDIS}
SENTINELS: Final = {OURS: local.PYREDIS_SENTINEL, REDIS: local.REDIS_SENTINEL}
_ATTEMPTS: Final = 4

until = wait_until


class Process(local.Member):
    """A server or Sentinel process. Calling it sends a command and returns the reply."""

    _wire: WireClient | None = None

    @property
    def kind(self) -> str:
        """Which implementation the process runs: OURS (pyredis) or REDIS."""
        return REDIS if self.node.program in (local.REDIS, local.REDIS_SENTINEL) else OURS

    def __call__(self, *argv: Any) -> Any:
        """Return the reply to a command, reconnecting as ``call`` does. Raises OSError."""
        for _ in range(_ATTEMPTS - 1):
            with contextlib.suppress(*CONNECTION_LOST):
                return self._send(*argv)
        return self._send(*argv)

    def _send(self, *argv: Any) -> Any:
        try:
            self._wire = self._wire or WireClient(self.port, 60, self.host, self.target)
            return self._wire(*argv)
        except OSError:
            self._disconnect()
            raise

    def _disconnect(self) -> None:
        super()._disconnect()
        if self._wire is not None:
            self._wire.close()
            self._wire = None

    def change(self, edit: Callable[[list[str]], list[str]]) -> None:
        """Rewrite the lines of the configuration file."""
        lines = edit(self.config_path.read_text().splitlines())
        self.config_path.write_text("\n".join([*lines, ""]))


def new_process(
    program: Program, folder: Path, host: str, port: int, lines: Iterable[str]
) -> Process:
    """Return a process with these directives, not started yet."""
    return Process(NodeSpec(tuple(program), port, host, tuple(lines)), folder)


@contextlib.contextmanager
def redis_sentinel(path: Path, port: int, server: str = "") -> Iterator[WireClient]:
    """Yield a client of a Redis Sentinel that runs with exactly this file.

    ``server`` is the path of a redis-server to use in place of the system's Sentinel.
    """
    command = [server, str(path), "--sentinel"] if server else [*local.REDIS_SENTINEL, str(path)]
    with local.Process(command, Target(HOST, port), cwd=path.parent), WireClient(port) as client:
        yield client


class MixedGroup(local.LocalSentinelGroup):
    """A Sentinel group whose servers accept DEBUG."""

    member_type = Process

    def __init__(
        self,
        data: Sequence[str] = (OURS, OURS, OURS),
        sentinels: Sequence[str] = (OURS, OURS, OURS),
        quorum: int = 2,
        **options: Any,
    ) -> None:
        """Prepare the data servers and Sentinels, each given as OURS (pyredis) or REDIS."""
        servers = [DATA[kind] for kind in data]
        monitors = [SENTINELS[kind] for kind in sentinels]
        directives = ["enable-debug-command yes"]
        super().__init__(servers, monitors, quorum=quorum, directives=directives, **options)

    def epochs(self) -> set[int]:
        """Return the config epochs that the live Sentinels know; just one if they agree."""
        return {int(self.primary_state(each)["config-epoch"]) for each in self.live_sentinels()}

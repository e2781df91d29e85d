"""The detection of endless Lua scripts in a simulated server.

Virtual time stands still during a command. So a script never reaches ``busy-reply-threshold``, no
SCRIPT KILL can arrive, and a script that waits for TIME to advance never ends. The simulator counts
the script's work instead, so a run stops at the same instruction on every machine.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from pyredis.node.rates import commands_processed
from pyredis.scripting.run import HOOK_INTERVAL

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine

# Each takes a few seconds at most, which is about the default of ``busy-reply-threshold``.
INSTRUCTIONS_MAX: Final = 100_000_000
COMMANDS_MAX: Final = 500_000


class ScriptLimit:
    """A limit on the work that the scripts of one server do at one instant of virtual time."""

    def __init__(self, engine: Engine, report: Callable[[str], None], divisor: int = 1) -> None:
        """Create a limit that is ``divisor`` times lower than the usual one.

        ``report`` is called with a sentence for the user when the limit is exceeded.
        """
        self._engine = engine
        self._report = report
        self._instructions_max = INSTRUCTIONS_MAX // divisor
        self._commands_max = COMMANDS_MAX // divisor
        self._instant_ns = -1
        self._instructions = 0
        self._commands_before = 0
        self._is_exceeded = False

    def is_exceeded(self) -> bool:
        """Count one call of Lua's instruction hook, and return whether the script must end."""
        now_ns = self._engine.clock_ns()
        commands = commands_processed(self._engine)
        if now_ns != self._instant_ns:
            self._instant_ns = now_ns
            self._commands_before = commands
            self._instructions = 0
            self._is_exceeded = False
        self._instructions += HOOK_INTERVAL
        if self._instructions > self._instructions_max:
            self._exceed(f"{self._instructions_max:,} instructions")
        elif commands - self._commands_before > self._commands_max:
            self._exceed(f"{self._commands_max:,} commands")
        return self._is_exceeded

    def _exceed(self, work: str) -> None:
        if not self._is_exceeded:
            self._is_exceeded = True
            self._report(f"a Lua script was still running after {work}: an endless loop?")

"""A bounded record of the commands that clients have sent to a node."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from pyredis.protocol.specs.secrets import redacted

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Table

COMMANDS_MAX: Final = 100
_SHOWN_ARGUMENTS: Final = 12
_SHOWN_BYTES: Final = 60


@dataclass
class Command:
    """A command that the server received. ``str()`` gives one short line, for reports.

    Attributes:
        client_id: The CLIENT ID of its connection.
        args: The name as the client spelled it, and the arguments. Passwords are replaced by
            ``b"(redacted)"``.
    """

    client_id: int
    args: tuple[bytes, ...]

    @property
    def name(self) -> str:
        """The command name in upper case, such as ``"SET"``."""
        return self.args[0].decode(errors="replace").upper()

    def __str__(self) -> str:
        words = [_shown(each) for each in self.args[:_SHOWN_ARGUMENTS]]
        if len(self.args) > _SHOWN_ARGUMENTS:
            words.append(f"... ({len(self.args) - _SHOWN_ARGUMENTS} more arguments)")
        return " ".join(words)


@dataclass(kw_only=True, eq=False)
class Call(Command):
    """A command as a fault sees it.

    Attributes:
        full_name: The name with any subcommand, such as ``"CONFIG GET"``.
        keys: The keys among its arguments.
        port: The port of the server that received it.
        queued: For EXEC, the transaction's commands from MULTI on.
        is_setup: Whether it is of a kind that client libraries send on their own; see ``Trigger``.
        assumes_script: Whether it is an EVALSHA of a script for which no client has got NOSCRIPT
            or has sent SCRIPT EXISTS.
        changed_data: Whether it has changed data or published a message. False until it has run.
        error: Its error reply. None if it has succeeded, or has not run yet.
    """

    full_name: str
    keys: tuple[bytes, ...]
    port: int
    queued: tuple[Call, ...]
    is_setup: bool
    assumes_script: bool = False
    changed_data: bool = False
    error: str | None = None


def _shown(argument: bytes) -> str:
    start = argument[:_SHOWN_BYTES]
    text = repr(start)[1:]
    if start and b" " not in start and len(text) == len(start) + 2:
        text = text[1:-1]  # nothing was escaped, so quotes would add no information
    return text if start == argument else f"{text}... ({len(argument)} bytes)"


class CommandRecorder:
    """The last ``COMMANDS_MAX`` commands, including those that the server rejected."""

    def __init__(self) -> None:
        self._requests: deque[tuple[int, list[bytes]]] = deque(maxlen=COMMANDS_MAX)

    def record(self, client_id: int, argv: list[bytes]) -> None:
        """Add a request."""
        self._requests.append((client_id, argv))

    def commands(self, table: Table) -> list[Command]:
        """Return the commands, oldest first. ``table`` says which arguments are secret."""
        return [Command(number, tuple(redacted(table, argv))) for number, argv in self._requests]

    def clear(self) -> None:
        """Forget all commands."""
        self._requests.clear()

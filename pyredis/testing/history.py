"""A bounded record of the commands that clients have sent to a node."""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from pyredis.protocol.resp import ProtocolError, RequestReader
from pyredis.protocol.specs.secrets import redacted

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Table
    from pyredis.testing.channel import Channel

COMMANDS_MAX: Final = 100
_SHOWN_ARGUMENTS: Final = 12
_SHOWN_BYTES: Final = 60


class Command(NamedTuple):
    """A command that the server received. ``str()`` gives one short line, for reports.

    ``client_id`` is the connection's CLIENT ID. ``args`` starts with the command name as the client
    spelled it. Passwords are replaced by ``b"(redacted)"``.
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


def _shown(argument: bytes) -> str:
    start = argument[:_SHOWN_BYTES]
    text = repr(start)[1:]
    if start and b" " not in start and len(text) == len(start) + 2:
        text = text[1:-1]  # nothing was escaped, so quotes would add no information
    return text if start == argument else f"{text}... ({len(argument)} bytes)"


class History:
    """The last ``COMMANDS_MAX`` commands, including those that the server rejected."""

    def __init__(self) -> None:
        self._requests: deque[tuple[int, list[bytes]]] = deque(maxlen=COMMANDS_MAX)

    def record(self, channel: Channel, client_id: int, data: bytes) -> None:
        """Add the requests that ``data`` completes on a connection."""
        reader = channel.reader = channel.reader or RequestReader()
        reader.receive(data)
        try:
            while (argv := reader.next()) is not None:
                self._requests.append((client_id, argv))
        except ProtocolError:
            channel.reader = None  # the engine finds the same error and closes the connection

    def commands(self, table: Table) -> list[Command]:
        """Return the commands, oldest first. ``table`` says which arguments are secret."""
        return [Command(number, tuple(redacted(table, argv))) for number, argv in self._requests]

    def clear(self) -> None:
        """Forget all commands."""
        self._requests.clear()

"""What all families share: the decorators for their commands, and a base class for their types."""

from collections.abc import Iterator, Mapping
from typing import Final, Protocol

from pyredis.data.datatypes.module_type import ModuleType
from pyredis.persistence.rdb.payload import dump
from pyredis.protocol.resp import Error, Reply, Simple, encode_command
from pyredis.protocol.specs.families import wire_name
from pyredis.protocol.specs.registry import CommandGroup, Handler, KeySpec, first

_READ: Final = first("RO access")
_WRITE: Final = first("RW access update")


class Decorator(Protocol):
    """Records the spec of a handler, and returns the handler unchanged."""

    def __call__[H: Handler](self, handler: H, /) -> H: ...


def arity_error(name: str) -> Error:
    """Return the error for a number of arguments that a spec's arity cannot rule out."""
    return Error(f"ERR wrong number of arguments for '{wire_name(name)}' command")


def info_reply(fields: Mapping[bytes, Reply]) -> Reply:
    """Return the reply of an INFO command of a module: a map whose keys are simple strings."""
    return {Simple(name): value for name, value in fields.items()}


class FamilyCommands(CommandGroup):
    """The decorators for the commands of the family ``name``.

    ``since`` is the version of the Redis module that introduced most of them. By default the first
    argument of a command is its only key. ``is_module`` is False if Redis has them in its core.
    """

    def __init__(self, name: str, since: str, *, is_module: bool = True) -> None:
        super().__init__(name, acl=name)
        self._since = since
        self._flags = "module" if is_module else ""

    def read(
        self,
        name: str,
        arity: int,
        usage: str,
        complexity: str,
        *,
        flags: str = "",
        keys: tuple[KeySpec, ...] = _READ,
        since: str = "",
    ) -> Decorator:
        """Return the decorator for a command that changes nothing."""
        return self._declare(name, arity, usage, complexity, f"readonly {flags}", keys, since)

    def write(
        self,
        name: str,
        arity: int,
        usage: str,
        complexity: str,
        *,
        flags: str = "denyoom",
        keys: tuple[KeySpec, ...] = _WRITE,
        since: str = "",
    ) -> Decorator:
        """Return the decorator for a write command. One that only frees memory has no ``flags``."""
        return self._declare(name, arity, usage, complexity, f"write {flags}", keys, since)

    def _declare(
        self,
        name: str,
        arity: int,
        usage: str,
        complexity: str,
        flags: str,
        keys: tuple[KeySpec, ...],
        since: str,
    ) -> Decorator:
        return self(
            name,
            arity=arity,
            flags=f"{self._flags} {flags}",
            keys=keys,
            since=since or self._since,
            complexity=complexity,
            usage=usage,
        )


class OpaqueType[V](ModuleType[V]):
    """A type whose state cannot be rebuilt with its own commands."""

    def commands(self, key: bytes, value: V) -> Iterator[bytes]:
        yield encode_command((b"RESTORE", key, b"0", dump(value, key=key)))

    def free_effort(self, value: V) -> int:
        return 1  # a few buffers, unless a subclass says otherwise

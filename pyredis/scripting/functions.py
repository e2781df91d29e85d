"""Function libraries (FUNCTION LOAD, FCALL): code stored on the server and called by name.

A library's code runs once, when it is loaded, and registers functions. FCALL ignores the case of a
function's name, so two libraries cannot have names that differ only in case. One library can, as in
Redis, and only one of these functions is then callable. Loading is atomic: functions are first
registered in a new ``Library``, which is installed only after all checks have passed.

The payload of FUNCTION DUMP is one RDB record per library (opcode 245 and the code as a string),
followed by a version and checksum as in DUMP.
"""

from collections.abc import Callable, Container, Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar, Final

from pyredis.data.codec.codes import VERSION_DEFAULT
from pyredis.data.codec.crc import crc64
from pyredis.data.codec.encoding import Encoder, Source, Truncated
from pyredis.persistence.functions import Policy
from pyredis.persistence.rdb.format import CHECKSUM_BYTES, FUNCTION, FUNCTION_PRE_RELEASE
from pyredis.persistence.rdb.payload import INVALID_PAYLOAD, is_valid_payload
from pyredis.protocol.resp import Error
from pyredis.scripting.run import Script
from pyredis.scripting.shebang import BAD_NAME, is_name, parse_flags, read_library

if TYPE_CHECKING:
    from pyredis.scripting.manager import Scripting
    from pyredis.scripting.sandbox import Sandbox

_VERSION_BYTES: Final = 2


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class Function(Script):
    """A function registered by a library."""

    is_function: ClassVar[bool] = True

    flags: frozenset[str]
    description: bytes | None


@dataclass(slots=True)
class Library:
    """A function library: its name, its source code and the functions it registered."""

    name: bytes
    text: bytes
    functions: dict[bytes, Function] = field(default_factory=dict)

    def register(
        self,
        name: bytes,
        sandbox: Sandbox,
        callback: Any,
        description: bytes | None,
        flags: list[bytes],
    ) -> str | None:
        """Add a function, or replace one of that name. Return an error message, or None."""
        if not is_name(name):
            return BAD_NAME
        known = parse_flags(flags)
        if known is None:
            return "unknown flag given"
        self.functions[name] = Function(name, sandbox, callback, known, description)
        return None


class Libraries:
    """All function libraries of a server. A change that fails raises Error and has no effect."""

    def __init__(self, scripting: Scripting) -> None:
        self._scripting = scripting
        self.libraries: dict[bytes, Library] = {}
        self.functions: dict[bytes, Function] = {}  # by name in lower case

    def find(self, name: bytes) -> Function | None:
        """Return the function with this name in any case, or None."""
        return self.functions.get(name.lower())

    def texts(self) -> list[bytes]:
        """Return the source code of each library, as written to RDB and AOF files."""
        return [library.text for library in self.libraries.values()]

    def undo(self) -> Callable[[], None]:
        """Return a callback that restores the current libraries after a flush."""
        libraries = self.libraries
        functions = self.functions

        def restore_libraries() -> None:
            self.libraries = libraries
            self.functions = functions

        return restore_libraries

    def load(self, text: bytes, *, replace: bool) -> bytes:
        """Load a library (FUNCTION LOAD) and return its name. Raises Error."""
        name, code = read_library(text)
        if name in self.libraries and not replace:
            raise Error(b"ERR Library '%b' already exists" % name)
        library = self._scripting.load_library(Library(name, text), code)
        self._check_names([library], self._functions_of([name]))
        self._put([library])
        return name

    def delete(self, name: bytes) -> None:
        """Delete a library (FUNCTION DELETE). Raises Error if it does not exist."""
        if name not in self.libraries:
            raise Error("ERR Library not found")
        self._drop(name)

    def flush(self) -> None:
        """Delete all libraries and discard their Lua state (FUNCTION FLUSH)."""
        self.libraries = {}
        self.functions = {}
        self._scripting.forget_functions()

    def dump(self) -> bytes:
        """Return the serialized payload of all libraries (FUNCTION DUMP)."""
        encoder = Encoder(compresses=True)
        records = [
            b"%c%b" % (FUNCTION, encoder.string(library.text))
            for library in self.libraries.values()
        ]
        payload = b"".join(records) + VERSION_DEFAULT.to_bytes(_VERSION_BYTES, "little")
        return payload + crc64(payload).to_bytes(CHECKSUM_BYTES, "little")

    def restore(self, payload: bytes, policy: Policy) -> None:
        """Load the libraries in a payload (FUNCTION RESTORE).

        Raises Error, and changes nothing, if the payload is invalid or a library cannot be added.
        """
        if not is_valid_payload(payload):
            raise Error(INVALID_PAYLOAD)
        self.put_all(_texts(payload[: -_VERSION_BYTES - CHECKSUM_BYTES]), policy)

    def put_all(self, texts: list[bytes], policy: Policy) -> None:
        """Load several libraries. Raises Error, leaving everything as it was."""
        fresh: dict[bytes, Library] = {}
        for text in texts:
            name, code = read_library(text)
            if name in fresh or (policy is Policy.APPEND and name in self.libraries):
                raise Error(b"ERR Library %b already exists" % name)
            fresh[name] = self._scripting.load_library(Library(name, text), code)
        flushes = policy is Policy.FLUSH
        leaving = self.functions if flushes else self._functions_of(fresh)
        self._check_names(list(fresh.values()), leaving)
        if flushes:
            self.libraries = {}
            self.functions = {}
        self._put(list(fresh.values()))

    def _functions_of(self, names: Iterable[bytes]) -> set[bytes]:
        """Return the lower-case function names of the named libraries, if these exist."""
        found: set[bytes] = set()
        for name in names:
            if name in self.libraries:
                found.update(map(bytes.lower, self.libraries[name].functions))
        return found

    def _check_names(self, fresh: list[Library], leaving: Container[bytes]) -> None:
        """Raise Error if a new function name is duplicated, or exists and is not in `leaving`."""
        taken: set[bytes] = set()
        for library in fresh:
            for name in library.functions:
                key = name.lower()
                if key in taken or (key in self.functions and key not in leaving):
                    raise Error(b"ERR Function %b already exists" % name)
            taken.update(map(bytes.lower, library.functions))

    def _put(self, fresh: list[Library]) -> None:
        for library in fresh:
            if library.name in self.libraries:
                self._drop(library.name)
        for library in fresh:  # only now, because a function may have moved between them
            self.libraries[library.name] = library
            for name, function in library.functions.items():
                self.functions[name.lower()] = function

    def _drop(self, name: bytes) -> None:
        for function in self.libraries.pop(name).functions:
            self.functions.pop(function.lower(), None)  # two names may differ only in case


def _texts(records: bytes) -> list[bytes]:
    """Return the source code of each library in a FUNCTION DUMP payload. Raises Error."""
    source = Source(records)
    texts = []
    try:
        while source.pos < len(records):
            opcode = source.byte()
            if opcode == FUNCTION_PRE_RELEASE:
                raise Error("ERR Pre-release function format not supported")
            if opcode != FUNCTION:
                raise Error("ERR given type is not a function")
            texts.append(source.string())
    except Truncated, ValueError:
        raise Error("ERR Failed loading library data") from None
    return texts

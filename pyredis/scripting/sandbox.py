"""One Lua state: its memory limit, compiling and running. ``lua/sandbox.lua`` does the isolation.

The only Python objects that the state receives are callables. lupa is configured without eval,
builtins or attribute access, so even a leaked object would be opaque.

Lua's allocator refuses to exceed ``MEMORY_MAX_BYTES``, which a script sees as the error "not enough
memory". That error must only occur while Lua code is running. If raised during a conversion in
Python, it would either longjmp over Python frames, which would then hold the GIL forever, or be
uncaught and abort the process. Lua therefore calls Python only while at least ``RESERVE_BYTES`` are
free, and small results fit in that reserve. A large result is held here until Lua has freed enough
memory and fetches it.
"""

from collections.abc import Callable
from functools import cache, lru_cache
from itertools import islice
from typing import Any, Final, NoReturn

from pyredis.base.starting import load
from pyredis.protocol.resp import Error
from pyredis.scripting.bytecode import Interrupted, TooManyParameters, adapted
from pyredis.scripting.run import FAILED, HOOK_INTERVAL, NO_MEMORY, WAITING, Script

MEMORY_MAX_BYTES: Final = 1 << 30
RESERVE_BYTES: Final = 32 << 20
_FEW: Final = 1000  # up to this many keys and arguments are passed directly
_CACHED_DUMP_MAX_BYTES: Final = 16 << 10


def _no_attributes(target: object, name: object, setting: bool) -> NoReturn:
    raise AttributeError("scripts cannot access attributes of server objects")


@cache
def _compiled_chunk(name: bytes) -> bytes:
    """Return the bytecode of a file in ``lua/``, compiled once for the process."""
    # The module's loader reads as an import does, so a test's fake file system has no effect.
    read = __spec__.loader.get_data  # type: ignore[union-attr]
    text = read(f"{__file__.removesuffix('sandbox.py')}lua/{name.decode()}.lua")
    lua = load("lupa.lua51").LuaRuntime(encoding=None)
    return bytes(lua.execute(b'return string.dump(assert(loadstring(..., "=(redis)")))', text))


@lru_cache(maxsize=256)
def _adapted_small(dump: bytes) -> bytes:
    """Return the rewritten bytecode of a small script, cached for all servers in the process."""
    return adapted(dump)


def _failure(text: bytes) -> tuple[int, bytes, bool, bytes, int]:
    """Return the result of a script that has failed outside its code, so at no source line."""
    is_counted = False
    return FAILED, b"ERR " + text, is_counted, b"", -1


class Sandbox:
    """An isolated Lua interpreter with the Redis libraries.

    ``offer`` returns the Python functions that Lua may call. Raises Error without lupa.
    """

    def __init__(
        self,
        offer: Callable[[Sandbox], dict[str, Callable[..., Any]]],
        *,
        for_functions: bool,
        deprecated_api: bool = False,
    ) -> None:
        try:
            lupa = load("lupa.lua51")
        except ImportError:
            raise Error("ERR scripts and functions need the package lupa on the server") from None
        self.lua = lupa.LuaRuntime(
            encoding=None,
            attribute_filter=_no_attributes,
            register_eval=False,
            register_builtins=False,
            unpack_returned_tuples=True,
            max_memory=MEMORY_MAX_BYTES,
        )
        self.errors = lupa.LuaError
        self.table_from = self.lua.table_from
        self.used_bytes: Callable[[], int] = self.lua.get_memory_used
        self._waiting: Any = None  # a value that Lua is to fetch, or what is left of a list
        self._interrupt: BaseException | None = None  # raised again when Lua has returned
        callables = offer(self)
        self._tick = callables["tick"]
        callables |= {"adapt": self._adapt, "take": self._take, "slice": self._slice}
        callables |= {"is_interrupt": self._is_interrupt, "chunk": _compiled_chunk}
        self._compile, self._script, self._function, self._library = self.lua.execute(
            _compiled_chunk(b"boot"),
            lambda name: callables[name.decode()],
            _compiled_chunk(b"sandbox"),
            HOOK_INTERVAL,
            (MEMORY_MAX_BYTES - RESERVE_BYTES) // 1024,
            deprecated_api,
            for_functions,
        )

    def close(self) -> None:
        """Release the Lua state, whose callables refer back to this object. It is unusable then."""
        vars(self).clear()

    def fits(self, bytes_wanted: int) -> bool:
        """Return whether Lua can allocate this many bytes and keep its safety margin of memory."""
        return self.used_bytes() + bytes_wanted < MEMORY_MAX_BYTES - RESERVE_BYTES

    def _has_memory_for(self, bytes_wanted: int) -> bool:
        """Return whether the bytes fit, collecting garbage if needed. Use only between scripts."""
        if self.fits(bytes_wanted):
            return True
        self.lua.gccollect()
        return self.fits(bytes_wanted)

    def wait(self, value: Any, bytes_wanted: int, items: int = 0) -> tuple[int, int, int]:
        """Keep a large reply on the Python side until Lua has freed memory and fetches it.

        Return (WAITING, kilobytes needed, items) for Lua. If ``items`` is nonzero, the value is a
        list of that many strings, to be fetched in slices.
        """
        self._waiting = iter(value) if items else value
        return WAITING, bytes_wanted // 1024 + 1, items

    def _adapt(self, dump: bytes) -> bytes | tuple[None, int]:
        """Rewrite compiled Lua code to be safe to run (see ``bytecode.py``), and return it.

        Return (None, line) if the code is rejected, or (None, 0) if the script was killed.
        """
        try:
            if len(dump) <= _CACHED_DUMP_MAX_BYTES:
                return _adapted_small(dump)
            return adapted(dump, lambda: self._tick() != 0)
        except TooManyParameters as error:
            return None, error.line
        except Interrupted:
            return None, 0

    def _is_interrupt(self, error: object) -> bool:
        """Return whether Lua has caught an interrupt, such as ``KeyboardInterrupt``, and keep it.

        A signal handler can raise in any callback, even before its first statement. Lua turns the
        exception into an error value, so it can only be recognised where Lua catches it.
        """
        if not isinstance(error, BaseException) or isinstance(error, Exception):
            return False
        self._interrupt = error
        return True

    def _raise_interrupt(self) -> None:
        interrupt, self._interrupt = self._interrupt, None
        if interrupt is not None:
            raise interrupt

    def _take(self) -> Any:
        value, self._waiting = self._waiting, None
        return value if type(value) is bytes else self.table_from(value, recursive=True)

    def _slice(self, count: int) -> tuple[Any, ...]:
        return tuple(islice(self._waiting, count))

    def compile(self, text: bytes, name: bytes) -> tuple[Any, bytes]:
        """Compile Lua source. Return (chunk, b"") on success and (None, message) on failure."""
        if not self._has_memory_for(20 * len(text)):
            return None, NO_MEMORY
        try:
            found = self._compile(text, name)
        except self.errors as error:
            return None, str(error).encode("latin-1", "replace")
        return found if type(found) is tuple else (found, b"")

    def run(self, script: Script, resp3: bool, keys_count: int, args: tuple[bytes, ...]) -> Any:
        """Run a script or a library function. The first ``keys_count`` of ``args`` are keys.

        Return a string, an integer, None, or a tuple of a result tag and its data; see ``finish``
        in ``lua/redis.lua``. An interrupt (a ``BaseException`` that is not an ``Exception``) ends
        the script and is re-raised.
        """
        work = self._function if script.is_function else self._script
        bytes_wanted = 100 * len(args)
        for arg in args:
            bytes_wanted += len(arg)
        if not (self.fits(bytes_wanted) or self._has_memory_for(bytes_wanted)):
            return _failure(NO_MEMORY)
        in_slices = len(args) > _FEW  # Lua then fetches the arguments, and gets only their number
        try:
            if not in_slices:
                return work(script.chunk, resp3, in_slices, keys_count, *args)
            self._waiting = iter(args)
            return work(script.chunk, resp3, in_slices, keys_count, len(args) - keys_count)
        except self.errors as error:
            text = str(error).encode("latin-1", "replace") or NO_MEMORY
            return _failure(text)
        finally:
            self._waiting = None
            if self._interrupt is not None:
                self._raise_interrupt()

    def load(self, chunk: Any) -> bytes | None:
        """Run a library's chunk. Return the error message, or None on success.

        Raises any interrupt, such as KeyboardInterrupt, that arrived while Lua was running.
        """
        try:
            problem: bytes | None = self._library(chunk)
        except self.errors as error:
            return b"ERR " + str(error).encode("latin-1", "replace")
        finally:
            self._raise_interrupt()
        return problem

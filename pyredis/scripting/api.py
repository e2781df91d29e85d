"""The Python functions behind the ``redis`` table and the Lua libraries, except redis.call.

Each is called from Lua with Lua values and returns plain values. None of them raises: the Lua side
validates the arguments, so their types are guaranteed here.
"""

from collections.abc import Callable
from hashlib import sha1
from typing import TYPE_CHECKING, Any

from pyredis.protocol.doubles import format_double
from pyredis.protocol.resp import Error
from pyredis.scripting.arithmetic import (
    RandomNumbers,
    and_table,
    huge_word,
    pack_double,
    pack_float,
    unpack_double,
)
from pyredis.scripting.calls import BAD_ARGUMENTS, NO_ARGUMENTS, Calls
from pyredis.scripting.convert import arguments
from pyredis.scripting.sandbox import Sandbox

if TYPE_CHECKING:
    from pyredis.scripting.manager import Scripting

_UNKNOWN = b"ERR Invalid command passed to redis.acl_check_cmd()"


def version_number(version: str) -> int:
    """Encode a version as an integer, for example 7.2.4 as 0x00070204."""
    major, minor, patch = (int(part) for part in version.split("."))
    return major << 16 | minor << 8 | patch


def new_sandbox(
    scripting: Scripting, random_numbers: RandomNumbers, *, for_functions: bool
) -> Sandbox:
    """Return a new Lua state whose ``redis`` object acts on this server."""

    def offer(sandbox: Sandbox) -> dict[str, Callable[..., Any]]:
        calls = Calls(scripting, sandbox)
        api = make_api(scripting, random_numbers)
        return api | {"command": calls.command, "call_table": calls.call_table}

    deprecated_api = scripting.engine.config.lua_enable_deprecated_api
    return Sandbox(offer, for_functions=for_functions, deprecated_api=deprecated_api)


def make_api(scripting: Scripting, random_numbers: RandomNumbers) -> dict[str, Callable[..., Any]]:
    """Return the API functions, keyed by the names that the Lua side uses."""
    server = _ServerApi(scripting)
    return {
        "sha1hex": _sha1hex,
        "setresp": server.setresp,
        "set_repl": server.set_repl,
        "count_error": server.count_error,
        "acl_check": server.acl_check,
        "register": server.register,
        "clock": server.clock,
        "double_text": _double_text,
        "version": server.version,
        "log": scripting.log,
        "tick": scripting.tick,
        "random31": random_numbers.random31,
        "seed": random_numbers.seed,
        "pack_double": pack_double,
        "pack_float": pack_float,
        "unpack_double": unpack_double,
        "and_table": and_table,
        "huge_word": huge_word,
    }


def _sha1hex(text: bytes) -> bytes:
    return sha1(text).hexdigest().encode()


def _double_text(number: int | float) -> bytes:
    return format_double(float(number))


class _ServerApi:
    """The functions that need the server or the running script."""

    def __init__(self, scripting: Scripting) -> None:
        self._scripting = scripting
        self._engine = scripting.engine
        self._started_ns = self._engine.clock_ns()

    def setresp(self, resp3: bool) -> None:
        """Choose the protocol in which the script receives replies."""
        self._scripting.session.resp3 = resp3

    def set_repl(self, targets: int) -> bytes | None:
        """Choose where the script's writes are propagated. Return an error text, or None."""
        if self._engine.config.raft_nodes:
            return b"ERR redis.set_repl() is not allowed in a Raft group: it logs every write"
        if self._scripting.run is not None:
            self._scripting.run.replicate = targets
            self._scripting.fast_calls = False
        return None

    def count_error(self, text: bytes, counted: bool) -> None:
        """Count an error in a script's reply, unless its command has ``counted`` it already."""
        if not counted:
            self._engine.stats.count_error(Error(text))
        if self._scripting.run is not None:
            self._scripting.run.errors.append(counted)

    def acl_check(self, args: Any, count: int) -> bool | tuple[None, bytes]:
        """Return whether the caller may run a request, or (None, error text) if it is invalid."""
        argv = arguments(tuple(args.values()))
        if not argv or len(argv) != count:
            return None, BAD_ARGUMENTS if count else NO_ARGUMENTS
        entry = self._engine.table.find_shown(argv)
        if entry is None or (entry.subcommands and len(argv) > 1):
            return None, _UNKNOWN
        if not entry.arity_min <= len(argv) <= entry.arity_max:
            return None, b"ERR Wrong number of args for redis.acl_check_cmd()"
        run = self._scripting.run
        return run is None or self._scripting.enforcer.would_allow(run.caller, entry, argv)

    def register(self, name: bytes, callback: Any, description: Any, flags: bytes) -> bytes | None:
        """Register a function. Each flag ends with a newline. Return an error text, or None."""
        names = flags.split(b"\n")[:-1]
        problem = self._scripting.register(name, callback, description or None, names)
        return None if problem is None else b"ERR " + problem.encode()

    def clock(self) -> float:
        """Return the age of the Lua state in seconds."""
        return (self._engine.clock_ns() - self._started_ns) / 1e9

    def version(self) -> tuple[bytes | int, ...]:
        """Return the version of Redis as text and as a number; then that of Valkey, if any."""
        release = self._engine.release
        found = release.redis_version.encode(), version_number(release.redis_version)
        if release.product == "valkey":
            return *found, release.version.encode(), version_number(release.version)
        return found

"""The Python functions behind the ``redis`` table and the Lua libraries, except redis.call.

Each is called from Lua with Lua values and returns plain values. None of them raises: the Lua side
validates the arguments, so their types are guaranteed here.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import sha1
from typing import TYPE_CHECKING, Any

from pyredis.protocol.doubles import format_double
from pyredis.protocol.resp import Error
from pyredis.scripting.arithmetic import (
    BIT_OPERATIONS,
    RandomNumbers,
    pack_double,
    pack_float,
    unpack_double,
)
from pyredis.scripting.calls import BAD_ARGUMENTS, NO_ARGUMENTS
from pyredis.scripting.convert import arguments

if TYPE_CHECKING:
    from pyredis.scripting.manager import Scripting

_UNKNOWN = b"ERR Invalid command passed to redis.acl_check_cmd()"


def version_number(version: str) -> int:
    """Encode a version as an integer, for example 7.2.4 as 0x00070204."""
    major, minor, patch = (int(part) for part in version.split("."))
    return major << 16 | minor << 8 | patch


def make_api(scripting: Scripting, random_numbers: RandomNumbers) -> dict[str, Callable[..., Any]]:
    """Return the API functions, keyed by the names that the Lua side uses."""
    engine = scripting.engine
    started_ns = engine.clock_ns()

    def sha1hex(text: bytes) -> bytes:
        return sha1(text).hexdigest().encode()

    def setresp(resp3: bool) -> None:
        scripting.session.resp3 = resp3

    def set_repl(targets: int) -> bytes | None:
        """Choose where the script's writes are propagated. Return an error text, or None."""
        if engine.config.raft_nodes:
            return b"ERR redis.set_repl() is not allowed in a Raft group: it logs every write"
        if scripting.run is not None:
            scripting.run.replicate = targets
            scripting.fast_calls = False
        return None

    def count_error(text: bytes, counted: bool) -> None:
        """Count an error nested in a script's reply, unless its command has ``counted``
        it already.
        """
        if not counted:
            engine.stats.count_error(Error(text))
        if scripting.run is not None:
            scripting.run.errors.append(counted)

    def acl_check(args: Any, count: int) -> Any:
        argv = arguments(tuple(args.values()))
        if not argv or len(argv) != count:
            return None, BAD_ARGUMENTS if count else NO_ARGUMENTS
        entry = engine.table.find_shown(argv)
        if entry is None or (entry.subcommands and len(argv) > 1):
            return None, _UNKNOWN
        if not entry.arity_min <= len(argv) <= entry.arity_max:
            return None, b"ERR Wrong number of args for redis.acl_check_cmd()"
        run = scripting.run
        return run is None or scripting.guard.would_allow(run.caller, entry, argv)

    def register(name: bytes, callback: Any, description: Any, flags: bytes) -> bytes | None:
        names = flags.split(b"\n")[:-1]
        problem = scripting.register(name, callback, description or None, names)
        return None if problem is None else b"ERR " + problem.encode()

    def clock() -> float:
        return (engine.clock_ns() - started_ns) / 1e9

    def double_text(number: int | float) -> bytes:
        return format_double(float(number))

    def version() -> tuple[bytes | int, ...]:
        """Return the version of Redis as text and as a number; then that of Valkey, if any."""
        release = engine.release
        found = release.redis_version.encode(), version_number(release.redis_version)
        if release.product == "valkey":
            return *found, release.version.encode(), version_number(release.version)
        return found

    api: dict[str, Callable[..., Any]] = {
        "sha1hex": sha1hex,
        "setresp": setresp,
        "set_repl": set_repl,
        "count_error": count_error,
        "acl_check": acl_check,
        "register": register,
        "clock": clock,
        "double_text": double_text,
        "version": version,
        "log": scripting.log,
        "tick": scripting.tick,
        "random31": random_numbers.random31,
        "seed": random_numbers.seed,
        "pack_double": pack_double,
        "pack_float": pack_float,
        "unpack_double": unpack_double,
    }
    return api | {f"bit_{name}": work for name, work in BIT_OPERATIONS.items()}

"""The scripting component: the script cache, the function libraries and the running script.

There are two Lua states, one for EVAL and one for functions, each created on first use. At most one
script runs at a time, and ``run`` describes it.

A script that runs longer than ``busy-reply-threshold`` makes the server *busy*. From then on, Lua's
count hook serves other clients between instructions (``Engine.poll_clients``), and all but a few
commands are rejected with a BUSY error. SCRIPT KILL terminates the script unless it has written, in
which case only SHUTDOWN NOSAVE can stop it.

As in Redis 7.4 and later, at most 500 scripts cached by EVAL are kept, with LRU eviction. Scripts
added by SCRIPT LOAD are never evicted.
"""

import sys
from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, Literal

from pyredis.base.bug_log import traceback_lines
from pyredis.base.interfaces.machine import Address
from pyredis.base.starting import load
from pyredis.engine.context import PreservedContext
from pyredis.engine.gates import MASTERDOWN, MISCONF, NOREPLICAS, READONLY, GateOrder, link_down
from pyredis.engine.limits import SHORTAGE
from pyredis.engine.sessions.session import Gate, Session
from pyredis.protocol.resp import EncodedReply, Error, Reply
from pyredis.scripting.run import (
    HOOK_INTERVAL,
    NO_MEMORY,
    REPLICATE_AOF,
    REPLICATE_REPLICAS,
    REPLIED,
    WIRE,
    Script,
    ScriptRun,
    allows_oom,
)
from pyredis.scripting.shebang import read_script

if TYPE_CHECKING:
    from pyredis.data.keyspace.unit import FeedKind
    from pyredis.engine.acl.enforcer import AclEnforcer
    from pyredis.engine.context import Context
    from pyredis.engine.engine import Engine
    from pyredis.engine.memory.admission import Admission
    from pyredis.persistence.saver import Saver
    from pyredis.protocol.specs.registry import Entry
    from pyredis.scripting.arithmetic import RandomNumbers
    from pyredis.scripting.functions import Libraries, Library
    from pyredis.scripting.sandbox import Sandbox

BUSY_SCRIPT: Final = (
    "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."
)
BUSY_FUNCTION: Final = (
    "BUSY Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE."
)
NO_SCRIPT: Final = "NOSCRIPT No matching script. Please use EVAL."
UNKILLABLE: Final = (
    "UNKILLABLE Sorry the script already executed write commands against the dataset. You can "
    "either wait the script termination or kill the server in a hard way using the SHUTDOWN "
    "NOSAVE command."
)
_KILLED: Final = b"ERR Script killed by user with SCRIPT KILL..."
_STOPPED: Final = b"ERR The server is shutting down."
_LOAD_LIMIT_NS: Final = 500_000_000
_LOAD_TIMEOUT: Final = b"ERR FUNCTION LOAD timeout"
_POLL_INTERVAL_NS: Final = 1_000_000
_TIME_FROZEN_MS: Final = 5000  # how long TIME stays frozen if busy-reply-threshold is off
_NEVER: Final = 1 << 62
# The hook interval is changed if the time between two calls of `tick` is outside these bounds.
_FAST_NS: Final = 10_000
_SLOW_NS: Final = 50_000_000
_SHORT_HOOK_INTERVAL: Final = 100  # the hook interval when instructions are slow
_CACHED_MAX: Final = 500  # scripts cached by EVAL
_SCRIPT_BYTES: Final = 300  # the overhead of a script or function, without its source
_LIBRARY_BYTES: Final = 200
_FEED_KINDS: Final[dict[int, FeedKind | Literal["none"]]] = {
    0: "none",
    REPLICATE_AOF: "aof",
    REPLICATE_REPLICAS: "replicas",
}
_LEVELS: Final = ("debug", "verbose", "notice", "warning")


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class CachedScript(Script):
    """A script of EVAL or SCRIPT LOAD, with its source."""

    text: bytes


class ScriptSession(Session):
    """The internal client session in which the commands called by scripts run."""

    __slots__ = ()

    in_script = True


class Scripting:
    """The scripting state of one engine: script cache, function libraries and running script."""

    def __init__(
        self, engine: Engine, enforcer: AclEnforcer, saver: Saver, admission: Admission
    ) -> None:
        self.engine = engine
        self.enforcer = enforcer
        self._saver = saver
        self._admission = admission
        self.scripts: dict[bytes, CachedScript] = {}
        self.evicted_scripts = 0
        self.run: ScriptRun | None = None
        self.fast_calls = True  # redis.call may run commands inline, without ``general.call``
        self.deadline_ns = _NEVER  # when to call ``on_deadline`` next
        self.kill_error = b""  # if set, the error that terminates the running script
        self._last_tick_ns = 0  # when `tick` was last called
        # For a clock that stands still during a command: whether `tick` must end the script.
        self.is_endless: Callable[[], bool] | None = None
        # Called about once in each millisecond that a script runs. It may set ``kill_error``.
        self.on_slow_script: Callable[[ScriptRun], None] = lambda run: None
        self.session = ScriptSession(
            0, engine.ks.dbs[0], Address("?:0", "?:0"), engine.monotonic_ms
        )
        self._by_text: dict[bytes, CachedScript] = {}
        self._evictable: dict[bytes, None] = {}  # cached by EVAL, least recently used first
        self._eval: Sandbox | None = None
        self._functions: Sandbox | None = None
        self._libraries: Libraries | None = None
        self._loading: Library | None = None
        self._random_numbers: RandomNumbers | None = None
        engine.flags_of = self.flags_of

    # Lua states

    @property
    def libraries(self) -> Libraries:
        """The function libraries."""
        if self._libraries is None:
            self._libraries = load("pyredis.scripting.functions").Libraries(self)
        return self._libraries

    def _eval_sandbox(self) -> Sandbox:
        if self._eval is None:
            self._eval = self._new_sandbox(for_functions=False)
        return self._eval

    def _function_sandbox(self) -> Sandbox:
        if self._functions is None:
            self._functions = self._new_sandbox(for_functions=True)
        return self._functions

    def _new_sandbox(self, *, for_functions: bool) -> Sandbox:
        if self._random_numbers is None:
            self._random_numbers = load("pyredis.scripting.arithmetic").RandomNumbers()
        sandbox: Sandbox = load("pyredis.scripting.api").new_sandbox(
            self, self._random_numbers, for_functions=for_functions
        )
        return sandbox

    def dismantle(self) -> None:
        """Free the Lua states of a server that has stopped; see ``Node.dismantle``."""
        for sandbox in (self._eval, self._functions):
            if sandbox is not None:
                sandbox.close()

    def forget_functions(self) -> None:
        """Discard the Lua state of the function libraries, after they have been flushed."""
        if self.engine.loading:
            return  # if the load fails, the earlier libraries return, and need their state
        self._discard(self._functions)
        self._functions = None

    def _discard(self, sandbox: Sandbox | None) -> None:
        """Free a Lua state. It is a reference cycle, and the server never collects old cycles."""
        # No client can flush while a script runs, but a test that controls the server can.
        if sandbox is not None and self.run is None:
            sandbox.close()

    # Cache

    def cache(self, text: bytes, keep: bool) -> CachedScript:
        """Return the cached script with this source, compiling and caching it if it is new.

        ``keep`` exempts the script from LRU eviction. Raises Error if the script is invalid.
        """
        script = self._by_text.get(text)
        if script is None:
            flags, code = read_script(text)
            sandbox = self._eval_sandbox()
            chunk, problem = sandbox.compile(code, b"@user_script")
            if problem == NO_MEMORY and self._evictable:
                self._evict_scripts(for_scripts=_CACHED_MAX)
                chunk, problem = sandbox.compile(code, b"@user_script")
            if chunk is None:
                raise Error(b"ERR Error compiling script (new function): " + problem)
            sha = load("pyredis.scripting.api").sha1(text).hexdigest().encode()
            script = CachedScript(sha, sandbox, chunk, flags, text)
            self.scripts[sha] = self._by_text[text] = script
            if not keep:
                self._evict_scripts()
                self._evictable[sha] = None
        elif keep:
            self._evictable.pop(script.name, None)
        return script

    def _evict_scripts(self, for_scripts: int = 1) -> None:
        """Evict the least recently used scripts, until this many new scripts fit."""
        while len(self._evictable) > _CACHED_MAX - for_scripts:
            oldest = next(iter(self._evictable))
            del self._evictable[oldest]
            del self._by_text[self.scripts.pop(oldest).text]
            self.evicted_scripts += 1

    def flush(self) -> None:
        """Empty the script cache and discard its Lua state (SCRIPT FLUSH)."""
        self.scripts = {}
        self._by_text = {}
        self._evictable = {}
        self._discard(self._eval)
        self._eval = None

    # Running

    def execute(
        self, ctx: Context, script: Script, keys: int, args: tuple[bytes, ...], read_only: bool
    ) -> Reply:
        """Run a script or function and return its reply. The first ``keys`` of ``args`` are keys.

        An error that a failed command has already counted in the statistics is returned; any other
        Error is raised.
        """
        caller = ctx.session
        if script.name in self._evictable and not script.is_function:
            self._evictable[script.name] = self._evictable.pop(script.name)  # moves it to the end
        if script.flags is not None:
            self._check_flags(caller, script.flags, read_only)
            read_only = read_only or "no-writes" in script.flags
        elif link_down in caller.gates:
            raise Error(MASTERDOWN)
        first_key = args[0] if keys else None
        run = ScriptRun(script, caller, ctx.argv, first_key, read_only, self.engine.clock_ns())
        self._begin(run)
        try:
            outcome: Reply = script.sandbox.run(script, caller.resp3, keys, args)
        finally:
            self._end(run)
        return self._reply(run, outcome) if type(outcome) is tuple else outcome

    def _begin(self, run: ScriptRun) -> None:
        """Hand the engine to the script's session, which acts with the rights of the caller."""
        engine = self.engine
        caller = run.caller
        session = engine.ctx.session = self.session
        session.db = caller.db
        session.user = caller.user
        session.restricted = caller.restricted
        session.resp3 = False
        session.gates = self._gates() if engine.gates.callbacks and not caller.must_obey else ()
        self.fast_calls = not (caller.is_special or engine.monitors)

        self.run = run
        self.kill_error = b""
        self._last_tick_ns = run.started_ns
        self.deadline_ns = run.started_ns + _POLL_INTERVAL_NS

        unit = engine.ks.unit
        if not unit.depth:
            unit.time_us = 0
        unit.depth += 1  # all commands of the script form one execution unit

    def _end(self, run: ScriptRun) -> None:
        """Hand the engine back to the caller of a script."""
        engine = self.engine
        caller = run.caller
        ctx = engine.ctx
        ctx.session = caller
        ctx.db = caller.db
        ctx.argv = run.argv
        caller.calls += self.session.calls
        self.session.calls = 0
        if self.session.fieldsets:
            self.session.drop_fieldsets()

        self.run = None
        self.deadline_ns = _NEVER

        unit = engine.ks.unit
        unit.depth -= 1
        unit.begin_command(engine.ks.dirty)  # the script itself is not propagated, its effects are
        if engine.busy_error is not None:
            self._end_busy_state()

    def flags_of(self, entry: Entry, argv: list[bytes]) -> frozenset[str]:
        """Return a command's flags, adjusted by those that its script or function declares."""
        flags = entry.spec.flags
        if "scripting" not in entry.spec.categories:
            return flags
        declared = self._declared(entry.spec.name.removesuffix("_RO"), argv)
        if declared is None:
            return flags
        flags -= {"stale", "may_replicate"}
        if "no-writes" not in declared:
            flags |= {"write"}
        if "allow-stale" in declared:
            flags |= {"stale"}
        return flags if allows_oom(declared) else flags | {"denyoom"}

    def _declared(self, name: str, argv: list[bytes]) -> frozenset[str] | None:
        """Return the flags declared by the script or function that a command runs, or None."""
        if name == "EVAL":
            try:
                flags, _ = read_script(argv[1])
            except Error:
                return None
            return flags
        if name == "EVALSHA":
            script = self.scripts.get(argv[1].lower())
            return None if script is None else script.flags
        if name == "FCALL":
            function = self.libraries.find(argv[1])
            return None if function is None else function.flags
        return None

    def _check_flags(self, caller: Session, flags: frozenset[str], read_only: bool) -> None:
        """Raise Error if a script with these flags may not start in the current server state.

        Commands from the primary or the AOF are exempt, because they were accepted earlier.
        """
        if caller.must_obey:
            return
        engine = self.engine
        gates = engine.gates.positions  # usually empty, which saves the slow enum lookups
        if "no-cluster" in flags:
            if engine.config.cluster_enabled:
                raise Error("ERR Can not run script on cluster, 'no-cluster' flag is set.")
            engine.stats.cluster_incompatible_ops += 1
        if "no-writes" not in flags:
            if read_only:
                raise Error("ERR Can not execute a script with write flag using *_ro command.")
            if gates and GateOrder.REPLICAS in gates:
                raise Error(NOREPLICAS)
            if gates and GateOrder.ROLE in gates:
                raise Error(READONLY)
            if self._saver.denies_writes:
                raise Error(MISCONF)
            if (refusal := self._admission.why_refused(caller)) and not allows_oom(flags):
                raise Error(refusal)
        if gates and GateOrder.LINK in gates and "allow-stale" not in flags:
            raise Error(MASTERDOWN)

    def _reply(self, run: ScriptRun, outcome: Any) -> Reply:
        """Return the reply of a script whose result is not a plain value, or raise its Error."""
        tag = outcome[0]
        if tag == WIRE:
            _, wire = outcome
            if run.errors:
                # Each error of a command is a failure. Those of the script itself count as one.
                own_failures = 0 if all(run.errors) else 1
                self._count_failures(run, sum(run.errors) + own_failures)
            return EncodedReply((wire,))
        if tag == REPLIED:
            _, text, counted = outcome
            error = Error(text)
        else:
            _, text, counted, source, line = outcome
            text = self.kill_error or text
            where = b", on %b:%d." % (source, line) if source else b""
            error = Error(b"%b script: %b%b" % (text, run.script.name, where))
        if counted:
            self._count_failures(run, 1)
            return error  # the command that failed has been counted already
        raise error

    def _count_failures(self, run: ScriptRun, failures: int) -> None:
        """Attribute errors that the server's statistics already include to the calling command."""
        entry = self.engine.table.find(run.argv)
        assert entry is not None
        entry.failed += failures

    def _gates(self) -> tuple[Gate, ...]:
        """Return the server's admission checks, with the OOM check replaced by that for scripts."""
        full = self._admission.out_of_memory
        return tuple(
            [self._out_of_memory if gate == full else gate for gate in self.engine.gates.callbacks]
        )

    def _out_of_memory(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Error | None:
        """Apply the OOM check, using the state at script start. A script that wrote is exempt."""
        run = self.run
        if run is None or run.wrote or allows_oom(run.script.flags):
            return None
        refusal = self._admission.why_refused(run.caller)
        return Error(refusal) if refusal and "denyoom" in entry.spec.flags else None

    # The running script

    def on_deadline(self, now_ns: int) -> bool:
        """Handle a passed deadline by serving other clients; return whether the script must end.

        The first call after ``busy-reply-threshold`` logs a warning and makes the server busy.
        While a library is loading, the deadline is the FUNCTION LOAD timeout instead.
        """
        run = self.run
        engine = self.engine
        if self._loading is not None:
            self.kill_error = _LOAD_TIMEOUT
            return True
        if run is None:
            return False
        threshold_ms = engine.config.busy_reply_threshold
        is_overdue = now_ns - run.started_ns > (threshold_ms or _TIME_FROZEN_MS) * 1_000_000
        if is_overdue and threshold_ms > 0 and engine.exit_status is None:
            if engine.busy_error is None:
                kind = "FUNCTION" if run.script.is_function else "SCRIPT"
                engine.log(
                    "warning",
                    f"Slow script detected: {run.script.name.decode('latin-1')} has been running "
                    f"for {(now_ns - run.started_ns) // 1000000} ms. {kind} KILL stops it, unless "
                    "it has written.",
                )
                engine.begin_busy(Error(_busy_text(run)))
            with PreservedContext(engine):
                engine.poll_clients()
            if engine.exit_status is not None:
                self.kill_error = _STOPPED
        with PreservedContext(engine):
            self.on_slow_script(run)
        if is_overdue:
            engine.ks.unit.time_us = 0  # let TIME advance: the script may be polling it
        self.deadline_ns = engine.clock_ns() + _POLL_INTERVAL_NS
        return bool(self.kill_error)

    def _end_busy_state(self) -> None:
        self.engine.end_busy()
        self.engine.log("warning", "The slow script has ended.")

    def kill(self, *, function: bool) -> None:
        """Ask the running script to terminate (SCRIPT KILL, or FUNCTION KILL if ``function``).

        Raises Error if no script is running, if it has written, or if it is of the other kind.
        """
        run = self.run
        if run is None:
            raise Error("NOTBUSY No scripts in execution right now.")
        if run.wrote:
            raise Error(UNKILLABLE)
        if run.script.is_function != function:
            raise Error(_busy_text(run))
        self.kill_error = _KILLED

    # Callbacks from Lua

    def tick(self) -> int | None:
        """Check the deadline on behalf of Lua's instruction count hook.

        Return None to continue, 0 to terminate, or a new hook interval in instructions. The
        interval adapts because in some scripts a few thousand instructions take seconds. The result
        never requires Lua to allocate memory.
        """
        try:
            if self.is_endless is not None and self.is_endless():
                self.kill_error = _KILLED
                return 0
            now_ns = self.engine.clock_ns()
            spent_ns = now_ns - self._last_tick_ns
            if now_ns > self.deadline_ns:
                if self.on_deadline(now_ns):
                    return 0
                now_ns = self.engine.clock_ns()
            self._last_tick_ns = now_ns
            if _FAST_NS <= spent_ns <= _SLOW_NS:
                return None
            return _SHORT_HOOK_INTERVAL if spent_ns > _SLOW_NS else HOOK_INTERVAL
        except Exception:
            self.kill_error = self.on_internal_error("the time limit check").text
            return 0

    def limit_propagation(self, since: int, targets: int) -> None:
        """Restrict the propagation of the effects from index ``since`` on (redis.set_repl)."""
        self.engine.ks.unit.restrict_to_feed(since, _FEED_KINDS[targets])

    def log(self, level: int, text: bytes) -> None:
        """Write a script's message to the server log (redis.log)."""
        self.engine.log(_LEVELS[level], text.decode("utf-8", "surrogateescape"))

    def on_internal_error(self, where: str) -> Error:
        """Log the internal exception being handled, and return an error for the script."""
        if isinstance(sys.exception(), MemoryError):
            return Error(SHORTAGE)
        hidden = self.engine.config.hide_user_data_from_log
        self.engine.jobs.bug_log.log_bug(
            f"{where} failed in a script", *traceback_lines(hidden), error=sys.exception()
        )
        self.engine.stats.unexpected_errors += 1
        return Error("ERR internal error, see the server's log")

    # Libraries

    def load_library(self, library: Library, code: bytes) -> Library:
        """Run a library's code, which registers its functions, and return it. Raises Error."""
        sandbox = self._function_sandbox()
        chunk, problem = sandbox.compile(code, b"@user_function")
        if chunk is None:
            raise Error(b"ERR Error compiling function: " + problem)
        self._loading = library
        self.kill_error = b""
        self._last_tick_ns = self.engine.clock_ns()
        # A library from a file or from a primary has already been accepted, so it must load however
        # slow this server is.
        client = self.engine.running
        is_new = client is not None and not client.must_obey
        self.deadline_ns = self._last_tick_ns + _LOAD_LIMIT_NS if is_new else _NEVER
        try:
            failure = sandbox.load(chunk)
            failure = self.kill_error or failure
        finally:
            self._loading = None
            self.deadline_ns = _NEVER
        if failure is not None:
            raise Error(b"ERR Error registering functions: " + failure)
        if not library.functions:
            raise Error("ERR No functions registered")
        return library

    def register(
        self, name: bytes, callback: Any, description: bytes | None, flags: list[bytes]
    ) -> str | None:
        """Implement redis.register_function. Return an error message, or None on success."""
        if self._loading is None:
            return "redis.register_function can only be called on FUNCTION LOAD command"
        return self._loading.register(name, self._function_sandbox(), callback, description, flags)

    # Statistics for INFO and MEMORY STATS

    @property
    def number_of_cached_scripts(self) -> int:
        """The number of scripts in the cache used by EVALSHA."""
        return len(self.scripts)

    @property
    def number_of_libraries(self) -> int:
        """The number of function libraries."""
        return 0 if self._libraries is None else len(self._libraries.libraries)

    @property
    def number_of_functions(self) -> int:
        """The number of functions in all libraries."""
        return 0 if self._libraries is None else len(self._libraries.functions)

    @property
    def eval_vm_bytes(self) -> int:
        """The memory used by the Lua state for EVAL, in bytes."""
        return 0 if self._eval is None else self.engine.host.lua_bytes(self._eval.used_bytes())

    @property
    def function_vm_bytes(self) -> int:
        """The memory used by the Lua state for functions, in bytes."""
        if self._functions is None:
            return 0
        return self.engine.host.lua_bytes(self._functions.used_bytes())

    @property
    def scripts_bytes(self) -> int:
        """The approximate memory used by the script cache outside Lua, in bytes."""
        return sum(len(script.text) + _SCRIPT_BYTES for script in self.scripts.values())

    @property
    def functions_bytes(self) -> int:
        """The approximate memory used by the function libraries outside Lua, in bytes."""
        if self._libraries is None:
            return 0
        return sum(
            len(library.text) + _LIBRARY_BYTES + _SCRIPT_BYTES * len(library.functions)
            for library in self._libraries.libraries.values()
        )


def _busy_text(run: ScriptRun) -> str:
    """Return the BUSY error that other clients receive while this script runs."""
    return BUSY_FUNCTION if run.script.is_function else BUSY_SCRIPT

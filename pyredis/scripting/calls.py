"""redis.call and redis.pcall: run a script's command in the engine.

A command called by a script first passes Redis' checks for scripts, then the server-wide admission
checks (gates), and then runs as part of the script's atomic unit of propagated effects. The common
case, an ordinary command with no MONITOR involved, is run inline because it
dominates script run time. All other calls go through ``general.call``.

Lua asks once for the function of each command and keeps it, so a call passes only the arguments.
Such a function never raises. It returns either a plain Lua value, or a tag followed by a text or
list elements (``lua/redis.lua`` interprets the tags).
"""

from collections.abc import Callable
from itertools import chain
from types import MethodType
from typing import TYPE_CHECKING, Any, Final

from pyredis.engine import general
from pyredis.engine.gates import link_down
from pyredis.engine.sessions.session import Block
from pyredis.protocol.resp import NULL_ARRAY, Error, Scored, Simple
from pyredis.scripting.convert import arguments, for_resp2, for_resp3
from pyredis.scripting.convert import size_bytes as size_bytes_of
from pyredis.scripting.run import END, ERROR, LIST, NO_MEMORY, REPLICATE_ALL, STATUS

if TYPE_CHECKING:
    from pyredis.protocol.specs.registry import Entry
    from pyredis.scripting.manager import Scripting
    from pyredis.scripting.sandbox import Sandbox

NO_ARGUMENTS: Final = b"ERR Please specify at least one argument for this redis lib call"
BAD_ARGUMENTS: Final = b"ERR Lua redis lib command arguments must be strings or integers"
_UNKNOWN: Final = "ERR Unknown Redis command called from script"
_ARITY: Final = "ERR Wrong number of args calling Redis command from script"
_NOSCRIPT: Final = "ERR This Redis command is not allowed from script"
_READ_ONLY: Final = "ERR Write commands are not allowed from read-only scripts."
_STALE: Final = "ERR Can not execute the command on a stale replica"
_FEW: Final = 6  # up to this many items, a loop is cheaper than map
_SHORT: Final = 100  # a list of up to this many plain values is returned as multiple values
_LONG: Final = 1000  # a list of more strings than this is fetched in slices
_WRITING: Final = frozenset(("write", "may_replicate"))
_STRINGS: Final = {bytes}
_LIGHT: Final = 4096  # strings up to this length skip the check of Lua's memory limit


class Calls:
    """Runs the commands of one Lua state. Lua calls ``command`` and ``call_table``."""

    def __init__(self, scripting: Scripting, sandbox: Sandbox) -> None:
        self._scripting = scripting
        self._engine = scripting.engine
        self._session = scripting.session
        self._results = _Results(scripting, sandbox)

    def command(self, name: bytes) -> Callable[..., Any] | None:
        """Return a function that runs this command with its arguments, or None if it is unknown."""
        entry = self._engine.table.find_shown((name,))
        if entry is None:
            return None
        if entry.subcommands or "noscript" in entry.spec.flags:
            return lambda *args: self._checked_call((name, *args))
        return self.inline_call(name, entry)

    def inline_call(self, name: bytes, entry: Entry) -> Callable[..., Any]:  # noqa: C901
        """Return the function of an ordinary command, which is propagated as ``name``.

        It is a closure, because a closure's variables are the fastest to look up.
        """
        scripting = self._scripting
        session = self._session
        engine = self._engine
        ctx = engine.ctx
        ks = engine.ks
        unit = ks.unit
        clock_ns = engine.clock_ns
        handler = MethodType(entry.handler, ctx)  # cheaper to call than handler(ctx, *args)
        args_min, args_max = entry.arity_min - 1, entry.arity_max - 1
        may_write = bool(_WRITING & entry.spec.flags)

        def call(*args: Any) -> Any:  # noqa: C901
            try:
                if not (scripting.fast_calls and args_min <= len(args) <= args_max):
                    return self._checked_call((name, *args))
                for arg in args:
                    if type(arg) is not bytes:
                        texts = arguments(args)
                        if texts is None:
                            return ERROR, BAD_ARGUMENTS
                        args = texts
                        break
                run: Any = scripting.run
                if session.gates or session.restricted or (may_write and run.read_only):
                    argv = [name, *args]
                    refusal = self._refuse(entry, argv)
                    if refusal is not None:
                        return self._results.convert(self._rejected(entry, refusal))
                    ctx.argv = argv
                if entry.write:
                    run.wrote = True
                start_ns = clock_ns()
                try:
                    reply = handler(*args)
                except Error as error:
                    entry.failed += 1
                    engine.stats.count_error(error)
                    reply = error.caught()
                end_ns = clock_ns()
                spent_ns = end_ns - start_ns
                session.calls += 1
                entry.latency[spent_ns.bit_length()] += 1
                entry.duration_ns += spent_ns
                if spent_ns > engine.slow_ns:
                    engine.record_slow(session, entry, [name, *args], spent_ns)
                if ks.has_feeds:
                    unit.end_command(ks.dirty, session.db.index, (name, *args))
                    if unit.commands:
                        ks.work_pending = True
                if ks.work_pending:
                    if unit.changes:
                        engine.notify_changes()
                    if ks.is_packing_due:  # a script may create a million keys
                        ks.pack_queues()
                if run.caller.tracker is not None and entry.reads_keys:
                    engine.track_read_keys(entry.keys([name, *args]))
                if end_ns > scripting.deadline_ns and scripting.on_deadline(end_ns):
                    return END, 0
                kind = type(reply)
                if kind is int or (kind is bytes and len(reply) < _LIGHT):
                    return reply
                if kind is Simple:
                    return STATUS, reply.text
                if reply is None and not scripting.kill_error:
                    return None if session.resp3 else False
                return self._results.convert(reply)
            except Exception:
                return ERROR, scripting.on_internal_error("redis.call").text

        return call

    def call_table(self, table: Any, count: int) -> Any:
        """Run any command, whose `count` words are in a Lua table. That is faster for many."""
        words = tuple(table.values())
        if len(words) != count:  # nil was among them
            return ERROR, BAD_ARGUMENTS
        call = self.command(words[0]) if words and type(words[0]) is bytes else None
        return self._checked_call(words) if call is None else call(*words[1:])

    def _checked_call(self, words: tuple[Any, ...]) -> Any:
        """Run a command on the general path, and return its result for Lua."""
        try:
            return self._results.convert(self._checked_reply(words))
        except Exception:
            return ERROR, self._scripting.on_internal_error("redis.call").text

    def _checked_reply(self, words: tuple[Any, ...]) -> Any:
        """Run a command after all checks; a refusal is returned as an error."""
        run = self._scripting.run
        assert run is not None
        texts = arguments(words)
        if not texts:
            return Error(BAD_ARGUMENTS if words else NO_ARGUMENTS)
        argv = list(texts)
        entry = self._engine.table.find_shown(argv)
        if entry is None or (entry.subcommands and len(argv) > 1):
            return self._rejected(None, Error(_UNKNOWN))
        if not entry.arity_min <= len(argv) <= entry.arity_max:
            return self._rejected(entry, Error(_ARITY))
        if "noscript" in entry.spec.flags and not self._engine.switches.scripts_may_call_all:
            return self._rejected(entry, Error(_NOSCRIPT))
        refusal = self._refuse(entry, argv)
        if refusal is not None:
            return self._rejected(entry, refusal)
        if entry.write:
            run.wrote = True
        before = len(self._engine.ks.unit.commands)
        reply = general.call(self._engine, self._session, entry, argv)
        self._engine.ctx.db = self._session.db
        if run.replicate != REPLICATE_ALL:
            self._scripting.limit_propagation(before, run.replicate)
        now_ns = self._engine.clock_ns()
        if now_ns > self._scripting.deadline_ns:
            self._scripting.on_deadline(now_ns)
        return reply

    def _refuse(self, entry: Entry, argv: list[bytes]) -> Any:
        """Return the error for a valid command that this script may not run now, or None."""
        run = self._scripting.run
        assert run is not None
        if self._session.restricted:
            refusal = self._scripting.enforcer.refusal_in_script(run.caller, entry, argv)
            if refusal is not None:
                return refusal
        if run.read_only and _WRITING & entry.spec.flags:
            return Error(_READ_ONLY)
        for gate in self._session.gates:
            reply = gate(self._engine, self._session, entry, argv)
            if reply is not None:
                return Error(_STALE) if gate is link_down else reply
        return None

    def _rejected(self, entry: Entry | None, refusal: Error) -> Error:
        if entry is not None:
            entry.rejected += 1
        self._engine.stats.count_error(refusal)
        return refusal


class _Results:
    """Hands the replies of commands to Lua, in the cheapest form that fits its memory."""

    def __init__(self, scripting: Scripting, sandbox: Sandbox) -> None:
        self._scripting = scripting
        self._session = scripting.session
        self._sandbox = sandbox

    def convert(self, reply: Any) -> Any:
        """Convert a command's reply to what Lua receives: one value, or a type tag and values."""
        if self._scripting.kill_error:
            return END, 0
        kind = type(reply)
        resp3 = self._session.resp3
        if kind is dict and not resp3:
            reply = list(chain.from_iterable(reply.items()))
            kind = list
        if kind is list:
            if len(reply) > _FEW and set(map(type, reply)) == _STRINGS:
                return self._strings(reply)
            if values := self._short_list(reply):
                return values
        if kind is Block:
            return self.convert(reply.timeout_reply())  # a script cannot block
        if kind is int:
            return reply
        if kind is Simple or isinstance(reply, Error):
            if len(reply.text) > _LIGHT and not self._sandbox.fits(len(reply.text)):
                return ERROR, b"ERR " + NO_MEMORY
            return (STATUS if kind is Simple else ERROR), reply.text
        if kind is Scored and reply.entries and not resp3:
            return self.convert(reply.flattened())
        if reply is None or reply is NULL_ARRAY:
            return None if resp3 else False
        return self._within_memory(for_resp3(reply) if resp3 else for_resp2(reply))

    def _within_memory(self, value: Any) -> Any:
        """Return a converted reply, or have Lua fetch it after it has freed enough memory."""
        kind = type(value)
        if kind is bytes:
            fits = len(value) < _LIGHT or self._sandbox.fits(len(value))
            return value if fits else self._sandbox.wait(value, len(value))
        if kind is not list and kind is not dict:
            return value
        size_bytes = size_bytes_of(value)
        if not self._sandbox.fits(2 * size_bytes):
            return self._sandbox.wait(value, 2 * size_bytes)
        values = self._short_list(value) if kind is list else None
        return values or self._sandbox.table_from(value, recursive=True)

    def _short_list(self, items: list[Any]) -> tuple[Any, ...] | None:
        """Return plain values as multiple values, which is much faster than building a table here.

        Return None if there are too many, if a value needs a conversion, or if memory is short.
        """
        if len(items) > _SHORT:
            return None
        values: list[Any] = [LIST, 0]
        text_bytes = 0
        for item in items:
            if type(item) is bytes:
                text_bytes += len(item)
            elif item is None and not self._session.resp3:
                item = False
            elif type(item) is not int:
                return None
            values.append(item)
        return tuple(values) if text_bytes < _LIGHT or self._sandbox.fits(text_bytes) else None

    def _strings(self, reply: list[bytes]) -> Any:
        """Return a list of strings as multiple values or as a table, or have Lua fetch it."""
        size_bytes = sum(map(len, reply)) + 40 * len(reply)
        if len(reply) > _LONG or (size_bytes > _LIGHT and not self._sandbox.fits(size_bytes)):
            return self._sandbox.wait(reply, size_bytes, len(reply))
        return (LIST, 0, *reply) if len(reply) <= _SHORT else self._sandbox.table_from(reply)

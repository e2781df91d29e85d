"""redis.call and redis.pcall: run a script's command in the engine.

A command called by a script first passes Redis' checks for scripts, then the server-wide admission
checks (gates), and then runs as part of the script's atomic unit of propagated effects. The common
case, an ordinary command with no MONITOR involved, is run inline because it
dominates script run time. All other calls go through ``general.call``.

Lua asks once for the function of each command and keeps it, so a call passes only the arguments.
Such a function never raises. It returns either a plain Lua value, or a tag followed by a text or
list elements (``lua/redis.lua`` interprets the tags).
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import chain
from types import MethodType
from typing import TYPE_CHECKING, Any, Final

from pyredis.engine import general
from pyredis.engine.gates import link_down
from pyredis.engine.sessions.session import Block
from pyredis.protocol.resp import NULL_ARRAY, Error, Scored, Simple
from pyredis.scripting.convert import arguments, nested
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


def make_calls(scripting: Scripting, sandbox: Sandbox) -> dict[str, Callable[..., Any]]:
    """Return the functions with which a Lua state runs commands, by the names that it uses.

    The helpers are nested functions because closure variables are the fastest to look up.
    """
    engine = scripting.engine
    ctx, ks, stats = engine.ctx, engine.ks, engine.stats
    unit = ks.unit
    session = scripting.session
    clock_ns = engine.clock_ns

    def command(name: bytes) -> Callable[..., Any] | None:
        """Return a function that runs this command with its arguments, or None if it is unknown."""
        entry = engine.table.find_shown((name,))
        if entry is None:
            return None
        if entry.subcommands or "noscript" in entry.spec.flags:
            return lambda *args: checked_call((name, *args))
        return inline_call(name, entry)

    def inline_call(name: bytes, entry: Entry) -> Callable[..., Any]:
        """Return the function of an ordinary command, which is propagated as ``name``."""
        handler = MethodType(entry.handler, ctx)  # cheaper to call than handler(ctx, *args)
        args_min, args_max = entry.arity_min - 1, entry.arity_max - 1
        may_write = bool(_WRITING & entry.spec.flags)

        def call(*args: Any) -> Any:
            try:
                if not (scripting.fast_calls and args_min <= len(args) <= args_max):
                    return checked_call((name, *args))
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
                    refusal = refuse(entry, argv)
                    if refusal is not None:
                        return converted(rejected(entry, refusal))
                    ctx.argv = argv
                if entry.write:
                    run.wrote = True
                start_ns = clock_ns()
                try:
                    reply = handler(*args)
                except Error as error:
                    entry.failed += 1
                    stats.count_error(error)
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
                    engine.track_read_keys(entry, [name, *args])
                if end_ns > scripting.deadline_ns and scripting.on_deadline(end_ns):
                    return END, 0
                kind = type(reply)
                if kind is int or (kind is bytes and len(reply) < _LIGHT):
                    return reply
                if kind is Simple:
                    return STATUS, reply.text
                if reply is None and not scripting.kill_error:
                    return None if session.resp3 else False
                return converted(reply)
            except Exception:
                return ERROR, scripting.on_internal_error("redis.call").text

        return call

    def call_table(table: Any, count: int) -> Any:
        """Run any command, whose `count` words are in a Lua table. That is faster for many."""
        words = tuple(table.values())
        if len(words) != count:  # nil was among them
            return ERROR, BAD_ARGUMENTS
        call = command(words[0]) if words and type(words[0]) is bytes else None
        return checked_call(words) if call is None else call(*words[1:])

    def checked_call(words: tuple[Any, ...]) -> Any:
        """Run a command on the general path, and return its result for Lua."""
        try:
            return converted(checked_reply(words))
        except Exception:
            return ERROR, scripting.on_internal_error("redis.call").text

    def checked_reply(words: tuple[Any, ...]) -> Any:
        """Run a command after all checks; a refusal is returned as an error."""
        run = scripting.run
        assert run is not None
        texts = arguments(words)
        if not texts:
            return Error(BAD_ARGUMENTS if words else NO_ARGUMENTS)
        argv = list(texts)
        entry = engine.table.find_shown(argv)
        if entry is None or (entry.subcommands and len(argv) > 1):
            return rejected(None, Error(_UNKNOWN))
        if not entry.arity_min <= len(argv) <= entry.arity_max:
            return rejected(entry, Error(_ARITY))
        if "noscript" in entry.spec.flags and not engine.switches.scripts_may_call_all:
            return rejected(entry, Error(_NOSCRIPT))
        refusal = refuse(entry, argv)
        if refusal is not None:
            return rejected(entry, refusal)
        if entry.write:
            run.wrote = True
        before = len(unit.commands)
        reply = general.call(engine, session, entry, argv)
        ctx.db = session.db
        if run.replicate != REPLICATE_ALL:
            scripting.limit_propagation(before, run.replicate)
        now_ns = clock_ns()
        if now_ns > scripting.deadline_ns:
            scripting.on_deadline(now_ns)
        return reply

    def refuse(entry: Entry, argv: list[bytes]) -> Any:
        """Return the error for a valid command that this script may not run now, or None."""
        run = scripting.run
        assert run is not None
        if session.restricted:
            refusal = scripting.guard.refusal_in_script(run.caller, entry, argv)
            if refusal is not None:
                return refusal
        if run.read_only and _WRITING & entry.spec.flags:
            return Error(_READ_ONLY)
        for gate in session.gates:
            reply = gate(engine, session, entry, argv)
            if reply is not None:
                return Error(_STALE) if gate is link_down else reply
        return None

    def rejected(entry: Entry | None, refusal: Error) -> Error:
        if entry is not None:
            entry.rejected += 1
        stats.count_error(refusal)
        return refusal

    def converted(reply: Any) -> Any:
        """Convert a command's reply to what Lua receives: one value, or a type tag and values."""
        if scripting.kill_error:
            return END, 0
        kind, resp3 = type(reply), session.resp3
        if kind is dict and not resp3:
            reply, kind = list(chain.from_iterable(reply.items())), list
        if kind is list:
            if len(reply) > _FEW and set(map(type, reply)) == _STRINGS:
                return strings(reply)
            if values := short_list(reply):
                return values
        if kind is Block:
            return converted(reply.timeout_reply())  # a script cannot block
        if kind is int:
            return reply
        if kind is Simple or isinstance(reply, Error):
            if len(reply.text) > _LIGHT and not sandbox.fits(len(reply.text)):
                return ERROR, b"ERR " + NO_MEMORY
            return STATUS if kind is Simple else ERROR, reply.text
        if kind is Scored and reply.entries and not resp3:
            return converted(reply.flattened())
        if reply is None or reply is NULL_ARRAY:
            return None if resp3 else False
        value = nested(reply, resp3)
        kind = type(value)
        if kind is bytes:
            fits = len(value) < _LIGHT or sandbox.fits(len(value))
            return value if fits else sandbox.wait(value, len(value))
        if kind is not list and kind is not dict:
            return value
        size_bytes = size_bytes_of(value)
        if not sandbox.fits(2 * size_bytes):
            return sandbox.wait(value, 2 * size_bytes)
        values = short_list(value) if kind is list else None
        return values or sandbox.table_from(value, recursive=True)

    def short_list(items: list[Any]) -> tuple[Any, ...] | None:
        """Return plain values as multiple values, which is much faster than building a table here.

        Return None if there are too many, if one needs a conversion, or if memory is short.
        """
        if len(items) > _SHORT:
            return None
        values: list[Any] = [LIST, 0]
        text_bytes = 0
        for item in items:
            if type(item) is bytes:
                text_bytes += len(item)
            elif item is None and not session.resp3:
                item = False
            elif type(item) is not int:
                return None
            values.append(item)
        return tuple(values) if text_bytes < _LIGHT or sandbox.fits(text_bytes) else None

    def strings(reply: list[bytes]) -> Any:
        """Return a list of strings as multiple values or as a table, or have Lua fetch it."""
        size_bytes = sum(map(len, reply)) + 40 * len(reply)
        if len(reply) > _LONG or (size_bytes > _LIGHT and not sandbox.fits(size_bytes)):
            return sandbox.wait(reply, size_bytes, len(reply))
        return (LIST, 0, *reply) if len(reply) <= _SHORT else sandbox.table_from(reply)

    return {"command": command, "call_table": call_table}

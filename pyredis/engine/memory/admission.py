"""Decides whether there is enough memory for a write to run.

A command has no undo, so memory is judged before an execution unit writes, and never in its middle.
A transaction or script that has been admitted runs to its end, even beyond ``maxmemory``.

A command that can use more memory (the flag denyoom) is refused in these cases:

* Usage is over ``maxmemory``, and no key may be evicted (``eviction.py``).
* The system would not grant the process its reserve (``reserve.py``).
* Its size is known, and it could not fit even if all eligible keys were evicted. Redis evicts them
  first, and then the write's own key. The size is that of a large request, of the client's own
  queued commands, or of what a single command is about to add (``Engine.require_memory``).
"""

from typing import TYPE_CHECKING, Final

from pyredis.engine.gates import GateOrder, flags_of
from pyredis.engine.limits import SHORTAGE
from pyredis.engine.memory.eviction import OVERSHOOT_SHARE, SMALL_BYTES
from pyredis.engine.memory.reserve import Reserve
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.memory.eviction import Evictor
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry

OOM: Final = "OOM command not allowed when used memory > 'maxmemory'."


class Admission:
    """The component that refuses writes for lack of memory."""

    __slots__ = ("_engine", "_evictor", "_refused_requests", "_reserve")

    def __init__(self, engine: Engine, evictor: Evictor) -> None:
        self._engine = engine
        self._evictor = evictor
        self._reserve = Reserve(engine)
        # the error for each request that cannot fit
        self._refused_requests: dict[Session, str] = {}
        evictor.on_checked = self._after_check
        engine.on_input = self._reserve.count
        engine.on_large_request = self._expect_request
        engine.require_memory = self._require_memory
        engine.cron_jobs.append(self.cron)

    def why_refused(self, session: Session) -> str | None:
        """Return the error for a client's command that can use more memory, or None if it may run.

        The answer does not change during a transaction or script.
        """
        if self._evictor.full:
            return OOM
        return SHORTAGE if self._reserve.is_short else self._refused_requests.get(session)

    def out_of_memory(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Error | None:
        """Refuse a denyoom command if there is not enough memory for it.

        This is a gate (``gates.py``): it returns None to let the command run.
        """
        if engine.busy_error is not None:
            return None  # a script is running, so nothing may be evicted
        self._evictor.keep_pace()
        is_queue_too_large = session.multi and not self._fits(_queued_bytes(session))
        if not (self.why_refused(session) or is_queue_too_large):
            return None
        if "denyoom" not in flags_of(engine, session, entry, argv):
            return None
        if self._reserve.is_short:
            self._reserve.check()  # A buffer may have been freed since.
        refusal = OOM if is_queue_too_large else self.why_refused(session)
        return None if refusal is None else Error(refusal)

    # A gate slows every command, so this one is installed only while it may have work to do.

    def cron(self) -> None:
        """Check the reserve, and remove the gate if it is no longer needed. O(clients)."""
        self._reserve.check()
        self._set_gate(wanted=self._needs_gate())

    def _after_check(self) -> None:
        """Update the gate after a check of ``maxmemory``, and check the reserve if that is due."""
        if self._reserve.is_due:
            self._reserve.check()
        if self._needs_gate():
            self._set_gate(wanted=True)
        # The next check must come before the commands queued in transactions exceed the headroom.
        if queued_bytes := self._engine.client_memory.queued_bytes:
            ks = self._engine.ks
            ks.headroom_bytes = max(0, ks.headroom_bytes - queued_bytes)

    def _needs_gate(self) -> bool:
        evictor = self._evictor
        if evictor.unfinished or evictor.full or self._reserve.is_short:
            return True
        # If all open transactions fit together, then each of them fits.
        return not self._fits(self._engine.client_memory.queued_bytes)

    def _set_gate(self, *, wanted: bool) -> None:
        self._engine.set_gate(GateOrder.MEMORY, self.out_of_memory, wanted=wanted)

    # Writes whose size is known

    def _fits(self, size_bytes: int) -> bool:
        return size_bytes < SMALL_BYTES or self._evictor.could_fit(size_bytes, may_pack=True)

    def _expect_request(self, session: Session, size_bytes: int) -> None:
        """Decide whether a large request may write. A size of 0 says that the request ended."""
        if not size_bytes:
            self._refused_requests.pop(session, None)
        elif self._engine.busy_error is not None:
            # The request gets BUSY anyway, and the running script may hold a value that must not be
            # packed.
            return
        elif not self._fits(size_bytes + _queued_bytes(session)):
            self._refuse_request(session, OOM)
        elif not self._reserve.covers(size_bytes):
            self._refuse_request(session, SHORTAGE)

    def _refuse_request(self, session: Session, refusal: str) -> None:
        self._refused_requests[session] = refusal
        self._set_gate(wanted=True)

    def _require_memory(self, size_bytes: int) -> None:
        """Raise Error if a command outside a transaction or script cannot add ``size_bytes``.

        The command may overshoot the limit, like any command that was admitted.
        """
        engine = self._engine
        if engine.ctx.session.must_obey or size_bytes <= 0:
            return
        if engine.ks.unit.depth > 0:
            self._reserve.count(size_bytes)
            return
        if size_bytes >= SMALL_BYTES:
            limit = engine.config.maxmemory
            overshoot_bytes = 0 if size_bytes > limit else limit // OVERSHOOT_SHARE
            if not self._evictor.could_fit(size_bytes - overshoot_bytes, may_pack=False):
                raise Error(OOM)
        if not self._reserve.covers(size_bytes):
            raise Error(SHORTAGE)


def _queued_bytes(session: Session) -> int:
    return session.transaction_size().memory_bytes

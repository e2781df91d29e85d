"""The context passed to every command handler: the current session, the data and the time."""

from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, Any

from pyredis.base.interfaces.machine import Address
from pyredis.data.datatypes.registry import type_of
from pyredis.engine.sessions.description import client_line
from pyredis.engine.sessions.session import Session
from pyredis.protocol.resp import EncodedReply, Reply, encode

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Rng
    from pyredis.config.config import Config
    from pyredis.data.keyspace.database import Database, Value
    from pyredis.data.keyspace.keyspace import Keyspace
    from pyredis.data.keyspace.unit import FeedKind
    from pyredis.engine.engine import Engine


class Context:
    """The first argument of every handler. The engine points it at the current session.

    ``db`` is the session's selected database. ``config`` holds the settings as attributes
    (``ctx.config.hash_max_listpack_entries``). ``argv`` is the whole request. In a command that an
    unrestricted script calls, it may still be the request that started the script.
    """

    __slots__ = ("argv", "config", "db", "engine", "ks", "rng", "session")

    def __init__(self, engine: Engine, config: Config, ks: Keyspace, rng: Rng) -> None:
        self.engine = engine
        self.config = config
        self.ks = ks
        self.rng = rng
        self.db: Database = ks.dbs[0]
        self.session = Session(0, self.db, Address("", ""), 0)  # until the first request
        self.argv: list[bytes] = []

    @property
    def now_ms(self) -> int:
        """The Unix time in ms, constant during a command, transaction or script."""
        return self.ks.now_ms

    @property
    def monotonic_ms(self) -> int:
        """The present monotonic time in ms, from which a command's timeout counts."""
        return self.engine.clock_ns() // 1_000_000

    @property
    def resp3(self) -> bool:
        """Whether the client speaks RESP3: for the few replies that differ in shape."""
        return self.session.resp3

    def describe(self, session: Session) -> bytes:
        """Return the CLIENT LIST line of a session, which may be the current one."""
        request = self.argv if session is self.session else None
        return client_line(session, self.monotonic_ms, request)

    def constant_reply(self, name: str, make: Callable[[], Reply]) -> Reply:
        """Return the reply that ``make`` builds, encoded once per server and protocol version.

        ``name`` identifies the reply. A script gets it unencoded.
        """
        if self.session.in_script:
            return make()
        memo = self.engine.table.memo
        key = (name, self.session.resp3)
        wire: EncodedReply | None = memo.get(key)
        if wire is None:
            wire = memo[key] = EncodedReply([encode(make(), resp3=self.resp3)])
        return wire

    def require_memory_for(self, key: bytes, value: Value, db: Database | None = None) -> None:
        """Raise Error if replacing the key's value by ``value`` cannot fit into ``maxmemory``.

        This is for a value that can be much larger than the request, such as the union of two sets.
        """
        if self.config.maxmemory:
            old = (self.db if db is None else db).data.get(key)
            freed_bytes = 0 if old is None else type_of(old).memory_bytes(old)
            self.engine.require_memory(type_of(value).memory_bytes(value) - freed_bytes)

    def propagate(self, *argv: bytes, only: FeedKind | None = None) -> None:
        """Propagate this command to replicas and the AOF instead of the request.

        May be called several times. ``only`` ("aof" or "replicas") restricts it to one destination.
        """
        if not self.ks.has_feeds:
            return
        unit = self.ks.unit
        if only or unit.commands:
            self.ks.propagate(self.db.index, argv, only=only)
        else:
            # This is the common case: one command for all feeds. Unlike ``ks.propagate``, it does
            # not set ``work_pending``, so the engine may finish with ``Unit.take_replacement``.
            unit.commands.append((self.db.index, argv))
            unit.is_request_replaced = True

    def propagate_nothing(self) -> None:
        """Suppress the propagation of the current request, even though it counted as a change."""
        if self.ks.has_feeds:
            self.ks.unit.is_request_replaced = True
            self.ks.work_pending = True  # so that this flag is reset after the command


class PreservedContext:
    """A ``with`` block that may run commands of other sessions in the middle of a request.

    A server has only one ``Context``. At the end of the block, the interrupted request is the
    current one again.
    """

    __slots__ = ("_argv", "_db", "_engine", "_running", "_session")

    def __init__(self, engine: Engine) -> None:
        self._engine = engine

    def __enter__(self) -> None:
        ctx = self._engine.ctx
        self._running = self._engine.running
        self._session = ctx.session
        self._db = ctx.db
        self._argv = ctx.argv

    def __exit__(self, *exception: object) -> None:
        ctx = self._engine.ctx
        self._engine.running = self._running
        ctx.session = self._session
        ctx.db = self._db
        ctx.argv = self._argv


@cache
def without_touch(handler: Callable[..., Any]) -> Callable[..., Any]:
    """Return a form of a handler that leaves LRU and LFU data unchanged, for CLIENT NO-TOUCH.

    This includes the commands of a script that the handler runs.
    """

    def run(*args: Any) -> Any:
        ks: Keyspace = args[0].ks
        ks.no_touch = True
        try:
            return handler(*args)
        finally:
            ks.no_touch = False

    return run

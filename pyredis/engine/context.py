"""What a handler sees of the world: the session it serves, the data, and the time."""

from __future__ import annotations

from typing import TYPE_CHECKING

from mypy_extensions import mypyc_attr

from pyredis.clients.description import client_line

if TYPE_CHECKING:
    from pyredis.clients.session import Session
    from pyredis.config.config import Config
    from pyredis.engine.engine import Engine
    from pyredis.keyspace.database import Database
    from pyredis.keyspace.keyspace import Keyspace
    from pyredis.ports.system import Rng


@mypyc_attr(allow_interpreted_subclasses=True)
class Context:
    """One a server, pointed at the running session by the engine.

    ``db`` is the session's selected database. ``config`` holds the settings as
    attributes (``ctx.config.hash_max_listpack_entries``). ``argv`` is the whole request;
    only handlers of subcommands may rely on it.
    """

    __slots__ = ("argv", "config", "db", "engine", "ks", "rng", "session")

    def __init__(self, engine: Engine, config: Config, ks: Keyspace, rng: Rng) -> None:
        self.engine = engine
        self.config = config
        self.ks = ks
        self.rng = rng
        self.db: Database = ks.dbs[0]
        self.session: Session
        self.argv: list[bytes] = []

    @property
    def now_ms(self) -> int:
        """Unix time in ms, the same for a whole unit of execution."""
        return self.ks.now_ms

    @property
    def steady_ms(self) -> int:
        """The same instant by the steady clock, for what is to happen after a time."""
        return self.ks.steady_ms

    @property
    def resp3(self) -> bool:
        """Whether the client speaks RESP3: for the few replies that differ in shape."""
        return self.session.resp3

    def describe(self, session: Session) -> bytes:
        """What there is to say of a client, be it the running one, in one line."""
        request = self.argv if session is self.session else None
        return client_line(session, self.steady_ms, request)

    def propagate(self, *argv: bytes, only: str = "") -> None:
        """Replicas and the AOF get this command instead of the request. May be called often.

        ``only`` is "aof" or "replicas" where the other is to get nothing.
        """
        if self.ks.has_feeds:
            self.ks.propagate(self.db.index, argv, only=only)

    def propagate_nothing(self) -> None:
        """Replicas and the AOF get nothing for this request, though it counted as a change."""
        if self.ks.has_feeds:
            self.ks.unit.explicit = True
            self.ks.work_pending = True  # so that the mark is taken off again

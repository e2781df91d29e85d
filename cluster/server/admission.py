"""The slot check that every client command passes in cluster mode before it runs.

``rules/redirects.py`` makes the decision. This module collects its inputs from the command and the
client:

    keys        those of the command, or of all queued commands for EXEC; sharded channels count too
    READONLY    applies until READWRITE or RESET
    ASKING      applies to the next command, or to the whole transaction if that is MULTI

Commands that a script calls pass the same check, with the modes of the script's client. Functions,
and scripts with a shebang, are limited to one slot unless they have the flag
``allow-cross-slot-keys``. A blocked client is checked again when slots change owners
(``service.py``).
"""

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.slots import slot_of
from pyredis.cluster.rules.redirects import (
    CROSSSLOT,
    DOWN,
    READS_ONLY,
    TRYAGAIN,
    UNOWNED,
    Request,
    redirect,
    stable_slots,
)
from pyredis.cluster.server.routes import Routes
from pyredis.engine.gates import flags_of, read_only, requests_of
from pyredis.protocol.resp import EncodedReply, Error, encode
from pyredis.protocol.specs.keys import find_keys

if TYPE_CHECKING:
    from collections.abc import Sequence

    from pyredis.cluster.server.service import Service
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry

SHARDED: Final = frozenset(("SSUBSCRIBE", "SUNSUBSCRIBE", "SPUBLISH"))
_NON_LOCAL: Final = "ERR Script attempted to access a non local key in a cluster node"
_CROSS_SLOT: Final = "ERR Script attempted to access keys that do not hash to the same slot"
_FOR_SCRIPTS: Final = {  # a script cannot be redirected
    DOWN: "ERR Script attempted to execute a command while the cluster is down",
    READS_ONLY: "ERR Script attempted to execute a write command while the cluster is down "
    "and readonly",
    UNOWNED: "ERR Script attempted to access a slot not served",
    CROSSSLOT: "ERR Command '{}' in script attempted to access keys that don't hash to the same "
    "slot",
    TRYAGAIN: "ERR Unable to execute command '{}' in script because undeclared keys were accessed "
    "during rehashing of the slot",
}


class Admission:
    """The gate (pre-execution check) that redirects commands for slots not served here."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self.update()

    def update(self) -> None:
        """Rebuild the fast path of the check. Call this on every ``RoutesChanged``."""
        cluster = self._service.cluster
        self._routes = self._read_routes = Routes(stable_slots(cluster))
        if cluster.myself.is_replica:
            self._read_routes = Routes(stable_slots(cluster, for_reads=True), reads_only=True)

    # The modes of a client

    def set_asking(self, session: Session) -> None:
        """Handle ASKING: let the client's next command use slots that are being imported."""
        if not session.in_script:  # a script uses the modes of its caller
            # Inside a transaction, the running EXEC consumes the ASKING.
            session.asking = not self._service.engine.ks.unit.depth

    def set_readonly(self, session: Session, *, is_readonly: bool) -> None:
        """Allow (READONLY) or forbid (READWRITE) this client to read from a replica."""
        if not session.in_script:
            session.readonly = is_readonly

    # The gate

    def check(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Error | EncodedReply | None:
        """Return None if the command may run here, otherwise its error reply."""
        if session.blocked is not None:
            return self.check_blocked(session, is_woken=True)
        run = self._service.node.scripting.run if session.in_script else None
        client = session if run is None else run.caller
        routes = self._read_routes if client.readonly else self._routes
        is_plain = routes.passes(entry, argv)
        if run is None:
            if not is_plain:
                return self._check_command(session, client, entry, argv)
            if session.asking is not None:
                self._use_asking(session, entry.spec.name)
            return None
        if entry.write and read_only in session.gates:
            return None  # The check ``read_only`` will refuse the command.
        error = None if is_plain else self._check_command(session, client, entry, argv)
        if error is not None or not run.one_slot:
            return error
        keys = _keys(entry, argv) or _channels(entry, argv)
        if not keys:
            return None
        if run.first_key is None:
            run.first_key = keys[0]
        return Error(_CROSS_SLOT) if slot_of(keys[0]) != slot_of(run.first_key) else None

    def _check_command(
        self, session: Session, client: Session, entry: Entry, argv: list[bytes]
    ) -> Error | EncodedReply | None:
        """Check one command against every rule except a script's one-slot limit.

        ``client`` is the session that sent the command, or that started the script which calls it.
        """
        engine = self._service.engine
        name = entry.spec.name
        is_asking = "asking" in entry.spec.flags
        if session.in_script:
            is_asking = is_asking or client.asking is not None
        else:
            is_asking = self._use_asking(session, name) or is_asking
        requests = requests_of(session, entry, argv)
        stored = [key for request in requests for key in _keys(*request)]
        keys = stored + [channel for request in requests for channel in _channels(*request)]
        if not keys or self._routes.serves(keys):
            return None
        request = Request(
            keys=keys,
            is_write="write" in flags_of(engine, session, entry, argv),
            is_asking=is_asking,
            is_readonly=client.readonly,
            is_migrate=name == "MIGRATE",
            is_sharded=not stored and name != "CLUSTERSCAN",
            is_tls=client.address.tls,
        )
        error = redirect(self._service.cluster, request, lambda _: self._count_missing(stored))
        if error is None:
            return None
        if session.in_script:
            return Error(
                _FOR_SCRIPTS.get(error.text.decode("latin-1"), _NON_LOCAL).format(name.lower())
            )
        if name == "EXEC":  # the transaction is over, and the client learns where to repeat it
            entry.rejected += 1
            engine.stats.count_error(error)
            session.asking = None
            engine.discard(session)
            return EncodedReply([encode(error, resp3=session.resp3)])
        return error

    def _use_asking(self, session: Session, name: str) -> bool:
        """Return whether ASKING applies to this command, and consume it unless MULTI is open.

        ``session.asking`` is True after ASKING, False during the command that has consumed it
        (whose script may still need it), and None otherwise.
        """
        applies = session.asking
        if applies is None:
            return False
        if not applies:  # The previous command has consumed the ASKING.
            session.asking = None
        elif name != "MULTI" and (session.multi is None or name in ("EXEC", "DISCARD")):
            session.asking = False
        return applies

    def check_blocked(self, session: Session, *, is_woken: bool = False) -> Error | None:
        """Return the redirection or error for a blocked client; None if it may stay.

        Keys missing from an open slot count only when the client is woken to run its command again.
        """
        state = session.blocked
        if state is None or not state.block.keys:
            return None
        if not self._service.cluster.is_ok:
            return Error(DOWN)
        request = Request(
            keys=state.block.keys,
            is_write="write" in state.entry.spec.flags,
            is_asking=True,
            is_readonly=session.readonly,
            is_tls=session.address.tls,
        )
        count_missing = self._count_missing if is_woken else lambda keys: 0
        return redirect(self._service.cluster, request, count_missing)

    def _count_missing(self, keys: Sequence[bytes]) -> int:
        """Return how many distinct ``keys`` do not exist here."""
        db = self._service.engine.ks.dbs[0]
        return sum(key not in db.data or db.is_expired(key) for key in set(keys))


def _keys(entry: Entry, argv: list[bytes]) -> list[bytes]:
    if entry.spec.name in SHARDED or entry.spec.name == "CLUSTERSCAN":
        return []
    return [argv[found.at] for found in find_keys(entry.spec, argv)]


def _channels(entry: Entry, argv: list[bytes]) -> list[bytes]:
    """Return the arguments that are routed like keys but are none: channels, or a cursor."""
    if entry.spec.name == "CLUSTERSCAN":
        return [] if argv[1] == b"0" else argv[1:2]
    if entry.spec.name not in SHARDED or entry.spec.name == "SUNSUBSCRIBE":
        return []  # a client may unsubscribe anywhere, also after the slot has moved
    return argv[1:2] if entry.spec.name == "SPUBLISH" else argv[1:]

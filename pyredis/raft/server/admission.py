"""Which commands a member of a Raft group runs, in which role.

A command is *local* if it does not use the dataset. Every member runs it, and replies at once. All
other commands are for the leader, whose reply waits for a majority. The local ones are listed, so
that a new command is safe without a change here.
"""

from typing import TYPE_CHECKING, Any, Final

from pyredis.engine.gates import LOADING, POSTPONED, flags_of, requests_of
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry
    from pyredis.raft.server.service import Service

LOCAL: Final = frozenset(
    """ACL ASKING AUTH BGREWRITEAOF BGSAVE CLIENT CLUSTER COMMAND COMMANDLOG CONFIG DEBUG DISCARD
    ECHO EXEC FAILOVER HELLO HOTKEYS INFO LASTSAVE LATENCY MEMORY MODULE MONITOR MULTI PING
    PSUBSCRIBE PSYNC PUBSUB PUNSUBSCRIBE QUIT RAFT READONLY READWRITE REPLCONF REPLICAOF RESET ROLE
    SAVE SCRIPT SELECT SENTINEL SHUTDOWN SLAVEOF SLOWLOG SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE TIME
    UNSUBSCRIBE UNWATCH""".split()
) | {"FUNCTION KILL", "FUNCTION STATS"}
_DEBUG_READS: Final = frozenset(b"DIGEST-VALUE HTSTATS-KEY LISTPACK OBJECT".split())
_EXPORTS: Final = frozenset(("SAVE", "BGSAVE", "MIGRATE"))
"""The commands whose output is not a reply, and so cannot be held."""


def uses_data(entry: Entry, argv: list[bytes]) -> bool:
    """Return whether a request's reply or effect may depend on the dataset."""
    name = entry.spec.name
    if entry.write or entry.reads_keys:
        return True
    if name == "DEBUG":
        return argv[1].upper() in _DEBUG_READS
    return name not in LOCAL and name.partition(" ")[0] not in LOCAL


class Admission:
    """The gate (``engine/gates.py``) of a member's clients and scripts."""

    def __init__(self, service: Service) -> None:
        self._service = service

    def __call__(self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]) -> Any:
        """Return None if the request may run now, or else an error or POSTPONED."""
        service, name = self._service, entry.spec.name
        if name in _EXPORTS:
            if name == "MIGRATE" and (session.in_script or session.multi is not None):
                return Error("ERR MIGRATE cannot be part of a transaction in a Raft group")
            if service.is_unsettled and not session.in_script:
                service.settle()
                return POSTPONED
        if name == "EXEC":
            requests = requests_of(session, entry, argv)
            if not (session.watching or any(uses_data(*request) for request in requests)):
                return None
        elif not uses_data(entry, argv):
            return None
        if not service.machine.leading_term:
            if service.is_paused and service.machine.transfer.is_active and not session.in_script:
                return POSTPONED  # The command waits, so that its refusal can name the next leader.
            return self._on_follower(session, flags_of(engine, session, entry, argv))
        # A blocked command that only reads would start anew after a pause, with its whole timeout.
        is_waiting = session.blocked is not None and not (session.postponed or entry.write)
        if service.is_paused and not (session.in_script or is_waiting):
            return POSTPONED
        session.sees_data = True
        return None

    def _on_follower(self, session: Session, flags: frozenset[str]) -> Error | None:
        # The commands of a script come here one by one, once the script itself has been admitted.
        may_read = session.readonly or session.in_script
        if may_read and "write" not in flags and not flags >= {"pubsub", "may_replicate"}:
            return Error(LOADING) if self._service.is_rebuilding else None
        self._service.former_clients.on_refusal(session)
        return self._service.not_the_leader(session)


def only_raft(engine: Engine, session: Session, entry: Entry, argv: list[bytes]) -> Error | None:
    """The gate of a peer's connection, which pauses, loading and size limits must not stop."""
    if entry.spec.name not in ("RAFT CALL", "RAFT ALIVE"):
        return Error("ERR this connection is a Raft peer's, and accepts only RAFT CALL")
    return engine.busy_error

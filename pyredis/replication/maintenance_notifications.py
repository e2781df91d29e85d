"""The extension ``client-notices``: redirect clients to the new primary after a FAILOVER.

After a planned switch, a client that has the old primary's address gets READONLY from Redis until
somebody reconfigures it. Here, a RESP3 client that has sent CLIENT MAINT_NOTIFICATIONS ON receives
this push message:

    MOVING seq seconds host:port    connect to the new primary at this address

After MOVING, the connection is closed at the client's next write. The client library connects to
the new primary and resends the write, so the application sees no error. Clients that later connect
to the old address get MOVING on their first write, as long as this node is a replica.

Two rules accommodate redis-py. It takes only the host from MOVING and keeps its port, so MOVING is
sent only if the new primary has the port that the client connected to; other clients get READONLY
as usual. It also forgets the new host after the given time, and an exiting program waits for that
timer, so the time is short.

The pause before the switch is not announced (FAILING_OVER): redis-py would replace its timeout by
one of 10 seconds, and wait that long if the old primary then failed.

Source: the name and format of the notification are those that client libraries expect.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from pyredis.engine import general
from pyredis.engine.gates import flags_of
from pyredis.protocol.resp import NO_REPLY, PushReply, encode

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry

MOVE_S: Final = 2
_LOOPBACK: Final = ("127.", "::1", "localhost")


class MaintenanceNotifier:
    """The sender of a node's maintenance notifications (CLIENT MAINT_NOTIFICATIONS)."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._sequence = 0  # the sequence number of the last notification
        self._target: tuple[str, int] | None = None  # the new primary, after a FAILOVER

    def set_enabled(self, session: Session, wanted: bool) -> None:
        """Turn maintenance notifications on or off for a client."""
        session.wants_notifications = wanted
        session.moved = self._redirect_on_write if wanted and self._address_for(session) else None
        self._engine.refresh(session)

    def postpone_blocked_write(self, session: Session) -> bool:
        """Postpone a subscribed client's blocking write, such as BLPOP, until the failover ends.

        Return whether it is postponed. The client is then redirected like any other writer, and
        blocks again on the new primary.
        """
        state = session.blocked
        if state is None or not _is_subscribed(session) or "write" not in state.entry.spec.flags:
            return False
        if not session.postponed:
            self._engine.unblocker.retry(session)  # the failover's write pause postpones it
        return session.postponed

    def redirect_clients(self, host: str, port: int) -> None:
        """Redirect subscribed clients to the new primary with MOVING, and resume postponed
        commands.

        Clients that cannot use the new address are left alone.
        """
        engine, self._target = self._engine, (host, port)
        self._sequence += 1
        for session in list(engine.sessions.values()):
            address = self._address_for(session)
            if address is None or not _is_subscribed(session):
                continue
            engine.push(session, self._moving(address))
            session.moved = self._close_on_write
            engine.refresh(session)
            if session.postponed:
                state = engine.waiters.release(session)
                session.postponed = False
                if state is not None:
                    engine.run_for_client(session, general.execute, engine, session, state.argv)

    def primary_changed(self, address: tuple[str, int] | None) -> None:
        """Update the address that clients are redirected to. None ends the redirection."""
        if self._target is None:
            return
        self._target = address
        for session in self._engine.sessions.values():
            if session.wants_notifications:
                self.set_enabled(session, True)

    # Checks that run before a client's commands

    def _close_on_write(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Any:
        """Close the connection on a write from a client that has already received MOVING."""
        if not session.resp3 or "write" not in flags_of(engine, session, entry, argv):
            return None
        engine.close(session)
        return NO_REPLY

    def _redirect_on_write(
        self, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
    ) -> Any:
        """Send MOVING and close the connection on a write from a client that subscribed later."""
        address = self._address_for(session)
        is_write = "write" in flags_of(engine, session, entry, argv)
        if address is not None and session.resp3 and is_write:
            self._sequence += 1
            session.out.append(self._moving(address))
        return self._close_on_write(engine, session, entry, argv)

    # Sending notifications

    def _address_for(self, session: Session) -> bytes | None:
        """Return the new primary's ``host:port`` if this client can use it, otherwise None."""
        if self._target is None or session.address.unix:
            return None
        host, port = self._target
        is_reachable = session.address.loopback or not host.startswith(_LOOPBACK)
        if not is_reachable or session.address.local.rpartition(":")[2] != str(port):
            return None
        return f"{host}:{port}".encode()

    def _moving(self, address: bytes) -> bytes:
        return encode(PushReply([b"MOVING", self._sequence, MOVE_S, address]), True)


def _is_subscribed(session: Session) -> bool:
    """Return whether a client has enabled notifications and uses RESP3, which pushes require."""
    return session.wants_notifications and session.resp3

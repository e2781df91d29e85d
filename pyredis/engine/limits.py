"""Refusing connections, and closing those that exceed a limit or violate the protocol."""

from typing import TYPE_CHECKING, Any, Final

from pyredis.engine.client_memory import LARGE_REQUEST_BYTES
from pyredis.protocol.resp import Error, encode_into

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session

WHOLE_PIPELINE_MAX: Final = 16
"""A pipeline of up to so many requests is never cut into time slices. Redis runs whatever it has
read at once, and programs come to rely on that; on a busy host, any request can outlast a slice."""
HTTP_COMMANDS: Final = (b"post", b"host:")
"""Words that start a line of an HTTP request, which indicates cross-protocol scripting."""
_ATTACK_LOG_MS: Final = 60_000
_UNAUTHENTICATED_MAX_BYTES: Final = 17 << 10
"""The output buffer limit of an unauthenticated client."""
SHORTAGE: Final = "OOM command not allowed, because the system grants the server no more memory."
PICKS_MAX: Final = 1_000_000
_ELEMENT_BYTES_MIN: Final = 6  # the size of an empty string in a reply
TOO_MANY_CLIENTS: Final = b"-ERR max number of clients reached\r\n"
"""What a connection beyond ``maxclients`` receives before it is closed."""
PROTECTED_MODE: Final = (
    b"-DENIED Redis is running in protected mode: no password is set, so only clients on the "
    b"loopback interface are served. To serve others, set a password (requirepass), or disable "
    b"protected mode with 'CONFIG SET protected-mode no' from this machine, with 'protected-mode "
    b"no' in the configuration file, or with '--protected-mode no' at startup. Without a "
    b"password, make sure that untrusted hosts cannot reach this port.\r\n"
)
"""What a remote connection to a server without a password receives before it is closed."""


def put_reply(engine: Engine, session: Session, reply: Any) -> None:
    """Append a reply to the output, and close the client if that exceeds its output limit."""
    encode_into(session.out, reply, session.resp3)
    if (  # testing ``session.kind`` would cost as much as a short reply
        engine.limits_normal_output
        or session.channels
        or session.patterns
        or session.shard_channels
        or session.replica is not None
    ):
        check_output(engine, session)


def check_output(engine: Engine, session: Session) -> None:
    """Close a client whose unsent replies exceed the limits of its class, or else count them."""
    if session.must_obey:
        return  # Replies to the primary or the AOF are discarded, and every command must run.
    _enforce_output_limits(engine, session)
    # This check comes second, so that no client is evicted because of replies that are discarded.
    if engine.client_memory.limit_bytes:
        engine.client_memory.update(session)


def _enforce_output_limits(engine: Engine, session: Session) -> None:
    kind = session.kind
    if kind == "normal" and session.authenticated and not engine.limits_normal_output:
        return
    hard, soft, soft_s = getattr(engine.config.client_output_buffer_limit, kind)
    if engine.needs_password and not session.authenticated:
        hard = min(hard or _UNAUTHENTICATED_MAX_BYTES, _UNAUTHENTICATED_MAX_BYTES)
    if not hard and not soft:
        return
    if kind == "replica":
        # A partial resynchronization can send the whole backlog at once, so no limit is lower.
        backlog_bytes = engine.config.repl_backlog_size
        hard = max(hard, backlog_bytes) if hard else 0
        soft = max(soft, backlog_bytes) if soft else 0
    earlier_bytes = session.unsent_bytes  # the unsent output of earlier batches
    held = earlier_bytes + session.held_bytes + session.output_bytes()
    if (replica := session.replica) is not None and replica.is_buffering:
        # As in Redis, the snapshot does not count: one large value would prevent every full sync.
        held = earlier_bytes = replica.buffered_bytes
    too_long = False
    if not soft or held <= soft:
        session.obuf_soft_since_ms = None
    elif session.obuf_soft_since_ms is None or not earlier_bytes:
        # The timer restarts if the client has read its earlier output.
        session.obuf_soft_since_ms = engine.monotonic_ms
    else:
        too_long = engine.monotonic_ms - session.obuf_soft_since_ms > soft_s * 1000
    if (hard and held > hard) or too_long:
        engine.stats.output_limit_disconnections += 1
        engine.log(
            "warning",
            f"Client id={session.id} addr={session.address.peer} scheduled to be closed "
            "ASAP for overcoming of output buffer limits.",
        )
        session.out.clear()
        engine.close(session, "now")


def check_idle(engine: Engine, session: Session) -> None:
    """Close a client that has neither sent nor received a byte for longer than ``timeout``.

    As in Redis, clients that wait for the server are exempt: blocked ones, subscribers and
    monitors. So are the links of replication, which have a timeout of their own.
    """
    timeout_ms = engine.config.timeout * 1000
    if not timeout_ms or engine.served_until_ms - session.last_ms <= timeout_ms:
        return
    is_waiting = session.blocked or session.is_preempted or session.monitor
    if session.kind == "normal" and not is_waiting:
        engine.log("verbose", "Closing idle client")
        engine.close(session, "now")


def repeated_picks(engine: Engine, session: Session, count: int) -> int:
    """Return how many random elements to pick for a client that asks for ``count`` with repeats.

    Nothing else bounds that work, so too high a count raises Error. A client whose reply certainly
    exceeds its hard output buffer limit is disconnected, and needs no more elements than that.
    """
    hard: int = getattr(engine.config.client_output_buffer_limit, session.kind).hard_bytes
    if hard and not (session.in_script or session.must_obey):
        count = min(count, hard // _ELEMENT_BYTES_MIN + 1)
    if count > PICKS_MAX:
        raise Error(f"ERR value is out of range, a negative count cannot be less than -{PICKS_MAX}")
    return count


def check_input(engine: Engine, session: Session) -> None:
    """Close a client whose unfinished request exceeds client-query-buffer-limit."""
    if session.must_obey or session.closing:
        return  # requests from the primary or the AOF must never be refused
    held = session.reader.held_bytes
    session.query_peak_bytes = max(session.query_peak_bytes, held)
    if held >= LARGE_REQUEST_BYTES and engine.client_memory.on:
        engine.client_memory.stale[session] = None
    if held > engine.config.client_query_buffer_limit:
        engine.stats.query_limit_disconnections += 1
        engine.log(
            "warning",
            f"Closing client that reached max query buffer length: id={session.id} "
            f"addr={session.address.peer} qbuf={held}",
        )
        engine.close(session, "now")


def abort_replica(engine: Engine, session: Session, reply: object) -> None:
    """Disconnect a replica whose command produced a reply, which would corrupt the stream."""
    assert session.replica is not None
    command = session.last_command.name if session.last_command else "?"
    engine.log(
        "warning",
        f"Replica generated a reply to command '{command}', disconnecting it: "
        f"{session.replica.name}",
    )
    if isinstance(reply, Error):
        engine.jobs.bug_log.log(
            "== CRITICAL == This master is sending an error to its replica: "
            f"'{reply.text.decode('utf-8', 'backslashreplace')}' after processing the command "
            f"'{command}'",
        )
    engine.close(session, "now")


def abort_attack(engine: Engine, session: Session) -> None:
    """Disconnect a client that sent HTTP (cross-protocol scripting); log at most once a minute."""
    engine.warn_throttled(
        "attack",
        _ATTACK_LOG_MS,
        f"Possible SECURITY ATTACK detected: {session.address.peer} sent an HTTP request "
        "(POST or Host:), and is disconnected. A web page may be trying to reach this server "
        "through a browser.",
    )
    session.out.clear()
    engine.close(session, "now")

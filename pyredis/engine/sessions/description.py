"""The one-line description of a client for CLIENT LIST and the log, with Redis' fields in order.

Fields without an exact equivalent show the closest real value. There is no fixed-size reply buffer,
so ``rbs``, ``rbp`` and ``obl`` all show the output produced in the current batch. ``oll`` and
``omem`` show the output that the socket has not accepted yet, including the writes that wait for
the end of a replica's full sync. None of it refers to stored values, which is what ``omem-shared``
and ``omem-unshared`` count. The pipeline length is the number of requests in a read, without the
limit that ``lookahead`` sets in Redis.
"""

from typing import TYPE_CHECKING

from pyredis.config.kinds import decode
from pyredis.protocol.resp import encode_command

if TYPE_CHECKING:
    from pyredis.engine.sessions.session import Session


def flags(session: Session) -> str:
    """Return the letters of the ``flags`` field."""
    tracker = session.tracker
    kind = session.kind
    is_export = kind == "replica" and session.peer_gate is not None  # Slots are being migrated.
    is_import = kind == "master" and not session.from_primary
    letters = (
        "O" if session.monitor else "",
        "S" if kind == "replica" and not session.monitor and not is_export else "",
        "g" if is_export else "",
        "M" if session.from_primary else "",
        "o" if is_import else "",
        "P" if kind == "pubsub" else "",
        "x" if session.multi is not None else "",
        "b" if session.blocked is not None else "",
        "t" if tracker is not None else "",
        "R" if tracker is not None and tracker.broken else "",
        "B" if tracker is not None and tracker.mode == "bcast" else "",
        "d" if session.dirty_exec == "cas" else "",
        "c" if session.closing == "reply" else "",
        "A" if session.closing == "now" else "",
        "U" if session.address.unix else "",
        "r" if session.readonly else "",
        "e" if session.no_evict else "",
        "T" if session.no_touch else "",
        "I" if session.is_import_source or is_export or is_import else "",
    )
    return "".join(letters) or "N"


def client_line(session: Session, monotonic_ms: int, request: list[bytes] | None = None) -> bytes:
    """Return a client's CLIENT LIST line, without newline. ``request`` is its running command."""
    waiting = session.blocked
    argv = request or (waiting.argv if waiting is not None else [])
    running_bytes = 0  # Redis counts the running request as part of the query buffer
    if request:
        running_bytes = len(encode_command(request))
    ready_bytes = str(session.output_bytes())
    replica = session.replica
    buffered_pieces = 0 if replica is None else len(replica.buffered)
    buffered_bytes = 0 if replica is None else replica.buffered_bytes
    address = session.address
    reader = session.reader
    tracker = session.tracker
    line = (
        f"id={session.id} addr={address.peer} laddr={address.local} fd={address.fd} "
        f"name={session.name.decode()} age={(monotonic_ms - session.created_ms) // 1000} "
        f"idle={(monotonic_ms - session.last_ms) // 1000} flags={flags(session)} "
        f"db={session.db.index} sub={len(session.channels)} psub={len(session.patterns)} "
        f"ssub={len(session.shard_channels)} "
        f"multi={-1 if session.multi is None else len(session.multi)} "
        f"watch={len(session.watching)} qbuf={reader.held_bytes + running_bytes} "
        f"qbuf-free={reader.free_bytes} argv-mem={sum(map(len, argv))} "
        f"multi-mem={session.transaction_size().argument_bytes} "
        f"rbs={ready_bytes} rbp={ready_bytes} obl={ready_bytes} "
        f"oll={session.unsent_pieces + buffered_pieces} "
        f"omem={session.unsent_bytes + buffered_bytes} omem-shared=0 omem-unshared=0 "
        f"tot-mem={session.memory_bytes() + running_bytes + buffered_bytes} "
        f"events={'rw' if session.unsent_bytes else 'r'} "
        f"cmd={session.last_command.name if session.last_command else 'NULL'} "
        f"user={'(superuser)' if session.user is None else decode(session.user)} "
        f"redir={-1 if tracker is None else tracker.redirect} resp={3 if session.resp3 else 2} "
        f"lib-name={session.lib_name.decode()} lib-ver={session.lib_ver.decode()} io-thread=0 "
        f"tot-net-in={session.received_bytes} tot-net-out={session.sent_bytes} "
        f"tot-cmds={session.calls} read-events={session.inputs} "
        f"avg-pipeline-len-sum={session.requests} avg-pipeline-len-cnt={session.inputs}"
    )
    return line.encode("utf-8", "surrogateescape")

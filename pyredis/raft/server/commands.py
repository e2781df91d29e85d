"""The command table of a member: a data node's, with RAFT, SENTINEL and some changes."""

import contextlib
import sys
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, Final

from pyredis.commands.args import integer, integer_in, positive
from pyredis.commands.data.scanning import parse_cursor
from pyredis.commands.help import help_reply
from pyredis.commands.server.replication import run_failover
from pyredis.commands.server.wait import wait_deadline_ms
from pyredis.commands.table import command_modules
from pyredis.config.config import decode, encode
from pyredis.engine.sessions.session import Block
from pyredis.protocol.resp import NULL_ARRAY, OK, EncodedReply, Error, Reply, Simple
from pyredis.protocol.specs.registry import CommandGroup, Handler, Override, Table
from pyredis.raft.messages import HandOver
from pyredis.raft.rules import Role
from pyredis.raft.server import discovery, status
from pyredis.raft.server.admission import LOCAL, only_raft
from pyredis.raft.server.links import REQUEST_TYPES, lineage_of, message_of, words_of
from pyredis.server.assembly import StartError

if TYPE_CHECKING:
    from pyredis.raft.server.node import RaftContext

command = CommandGroup("server")

_POLL_MS: Final = 50
_COPY_IDS: Final = 1021  # the largest prime that fits into ten bits
_MEMBER_IDS: Final = 8  # A group has fewer members than this.
_CURSOR_MARKS: Final = _COPY_IDS * _MEMBER_IDS
_DEBUG_WRITES: Final = frozenset(b"LOADAOF POPULATE RELOAD REPLICATE".split())


def _declare(
    name: str, arity: int, usage: str = "", flags: str = ""
) -> Callable[[Handler], Handler]:
    return command(
        name,
        arity=arity,
        usage=usage,
        flags=f"admin noscript loading stale {flags}",
        since="1.0.0",
        complexity="O(1)",
    )


@_declare("RAFT", -2)
def container(ctx: RaftContext) -> Reply:
    """Describes the Raft group, or carries a message between its members."""
    raise Error("ERR wrong number of arguments for 'raft' command")


@_declare("RAFT HELP", 2)
def help_(ctx: RaftContext) -> Reply:
    """Describes the subcommands."""
    return help_reply(ctx, "RAFT")


@_declare("RAFT WHY", 2)
def why(ctx: RaftContext) -> Reply:
    """Says who leads, or why nobody does, and which peers this member cannot reach."""
    return status.why(ctx.node.service, list(ctx.node.last_decisions))


@_declare("RAFT PING", 2)
def ping(ctx: RaftContext) -> Reply:
    """Makes a follower call its peers. RAFT WHY lists each of them until it has answered."""
    service = ctx.node.service
    if service.raft.leader_id not in service.links:
        raise Error("ERR this member follows no leader, so it calls its peers anyway")
    discovery.ping_peers(service)
    return OK


@_declare("RAFT CHECK", 3, "id", flags="may_replicate no_multi")
def check(ctx: RaftContext, check_id: bytes) -> Reply:
    """Makes every member hash its data as of this place in the log. RAFT DIGEST has the results."""
    service = ctx.node.service
    if not (service.is_serving or ctx.session.from_primary):
        raise service.not_the_leader(ctx.session)
    ctx.node.digests.start(check_id)
    ctx.propagate(b"RAFT", b"CHECK", check_id)
    return OK


@_declare("RAFT DIGEST", 3, "id")
def digest(ctx: RaftContext, check_id: bytes) -> Reply:
    """Returns this member's result of a recent RAFT CHECK, or null if it has none yet."""
    return ctx.node.digests.results.get(check_id)


@_declare("RAFT HELLO", -6, "sender receiver databases member [member ...]")
def hello(ctx: RaftContext, *words: bytes) -> Reply:
    """Used between members: turns this connection into that of a peer."""
    sender, receiver, databases, *members = map(decode, words)
    raft = ctx.node.service.raft
    config = ctx.config
    session = ctx.session
    if tuple(members) != config.raft_nodes:
        raise Error(f"ERR this member has other raft-nodes: {' '.join(config.raft_nodes)}")
    if receiver != raft.me or sender not in raft.peers:
        raise Error(f"ERR this member is {raft.me}")
    if databases != str(config.databases):
        raise Error(f"ERR this member has another number of databases: {config.databases}")
    if ctx.ks.unit.depth or not ctx.node.service.is_started:
        raise Error("ERR RAFT HELLO is not possible now")
    session.must_obey = session.no_evict = True
    session.peer_gate = only_raft
    session.name = b"raft-" + encode(sender)
    ctx.engine.refresh(session)
    ctx.node.service.long_requests.watch(session, sender)
    return OK


@_declare("RAFT CALL", -5, "group type field [field ...]")
def call(ctx: RaftContext, group_and_lineage: bytes, name: bytes, *words: bytes) -> Reply:
    """Used between members: handles one of Raft's requests, and returns the reply."""
    if ctx.session.peer_gate is None:
        raise Error("ERR RAFT CALL is for a connection that has sent RAFT HELLO")
    group_id, _, openings = group_and_lineage.partition(b",")
    try:
        lineage = lineage_of(openings) if openings else ()
        request = message_of(REQUEST_TYPES[name], words)
    except (KeyError, ValueError) as error:
        raise Error(f"ERR invalid Raft request: {error!r}") from None
    sender = next(field for field in request if isinstance(field, str))
    if ctx.session.name != b"raft-" + encode(sender):
        raise Error("ERR the request names another sender than RAFT HELLO did")
    reply = ctx.node.service.on_request(decode(group_id), request, lineage)
    if isinstance(request, HandOver):
        discovery.on_hand_over(ctx, request)
    return words_of(reply)


@_declare("RAFT ALIVE", 5, "group term role")
def alive(ctx: RaftContext, group_id: bytes, term: bytes, role: bytes) -> Reply:
    """Used between members: says that the sender is busy, and has not failed."""
    service = ctx.node.service
    peer = service.long_requests.peer_of(ctx.session)
    if peer is None:
        raise Error("ERR RAFT ALIVE is for a connection that has sent RAFT HELLO")
    try:
        peer_role = Role(decode(role))
    except ValueError:
        raise Error("ERR the role must be follower, candidate or leader") from None
    service.check_group(decode(group_id))
    service.on_sign_of_life(peer, integer(term), peer_role)
    return OK


# The commands of a data node that work differently here


def _not_replicated(ctx: RaftContext, *arguments: bytes) -> Reply:
    raise Error("ERR A Raft group has a fixed set of members, and no other replication")


def _debug(handler: Handler) -> Handler:
    def debug(ctx: RaftContext, name: bytes, *arguments: bytes) -> Any:
        if name.upper() in _DEBUG_WRITES:
            raise Error(b"ERR DEBUG %b would change the data outside Raft's log" % name.upper())
        if name.upper() == b"SLEEP":
            ctx.node.long_batches.freeze()  # The command's purpose is to imitate a frozen server.
        return handler(ctx, name, *arguments)

    return debug


def _scan(handler: Handler) -> Handler:
    """Mark cursors with the member and its copy of the data. Any other begins the scan anew.

    A cursor is a position in one member's memory. A scan may repeat elements, but must miss none.
    The mark adds only four digits, since Lua prints no number with more than 14 exactly.
    """

    def scan(ctx: RaftContext, *arguments: bytes) -> Any:
        at = 0 if ctx.argv[0].upper() == b"SCAN" else 1  # The other scans begin with a key.
        own_mark = _cursor_mark(ctx)
        position, mark = divmod(parse_cursor(arguments[at]), _CURSOR_MARKS)
        if mark != own_mark:
            position = 0
        cursor, page = handler(ctx, *arguments[:at], b"%d" % position, *arguments[at + 1 :])
        if int(cursor) == 0:  # The scan is complete.
            return [b"0", page]
        return [b"%d" % (int(cursor) * _CURSOR_MARKS + own_mark), page]

    return scan


def _cursor_mark(ctx: RaftContext) -> int:
    """Return a number for this member and its copy of the data, which changes with a rebuild."""
    service = ctx.node.service
    copy_id = service.dataset.rebuilt_ms % _COPY_IDS
    member_id = ctx.config.raft_nodes.index(service.raft.me)
    return copy_id * _MEMBER_IDS + member_id


def _take_snapshot(ctx: RaftContext) -> Reply:
    """BGREWRITEAOF: the log takes the place of the AOF, and a snapshot shortens it."""
    ctx.node.service.dataset.is_snapshot_wanted = True
    return Simple(b"Background append only file rewriting scheduled")


def _index_of_request(ctx: RaftContext) -> int:
    """Return the entry that has all effects up to this request's first run. Raises Error."""
    service, blocked = ctx.node.service, ctx.session.blocked
    if not service.machine.leading_term:
        raise service.not_the_leader(ctx.session)
    if blocked is not None:
        return int(blocked.block.parsed)
    last_index = service.raft.log.last_index
    has_unlogged_effects = service.effects.pieces or ctx.ks.unit.commands
    return last_index + 1 if has_unlogged_effects else last_index


def _wait(
    ctx: RaftContext, numreplicas: bytes, timeout: bytes, *, counts_leader: bool = False
) -> Reply | Block:
    """WAIT: count the followers that have synced the client's writes."""
    wanted = integer(numreplicas)
    deadline_ms = wait_deadline_ms(ctx, timeout)
    index = _index_of_request(ctx)
    raft = ctx.node.service.raft

    def count() -> int:
        return sum(match_index >= index for match_index in raft.match_index.values())

    def reply() -> Reply:
        return [1, count()] if counts_leader else count()

    if count() >= wanted:
        return reply()
    return Block((), deadline_ms, reply, on_ack=True, parsed=index)


def _waitaof(
    ctx: RaftContext, numlocal: bytes, numreplicas: bytes, timeout: bytes
) -> Reply | Block:
    """WAITAOF: the same, since the leader has synced whatever it replies about."""
    integer_in(numlocal, 0, 1)
    positive(numreplicas)
    return _wait(ctx, numreplicas, timeout, counts_leader=True)


def _sync(ctx: RaftContext) -> Reply | Block:
    """SYNC: send a current snapshot to a backup tool, which has sent REPLCONF RDB-ONLY."""
    service = ctx.node.service
    if not ctx.node.replication.primary.replica_state(ctx.session).rdb_only:
        return _not_replicated(ctx)
    index = _index_of_request(ctx)
    if service.raft.log.snapshot_index < index:
        service.dataset.is_snapshot_wanted = True
        return Block((), 0, NULL_ARRAY, retry_ms=ctx.monotonic_ms + _POLL_MS, parsed=index)
    try:
        with contextlib.closing(service.storage.open_snapshot()) as file:
            return EncodedReply([b"$%d\r\n" % file.size, *iter(lambda: file.read(1 << 20), b"")])
    except OSError as error:
        raise Error(f"ERR cannot read the snapshot: {error.strerror}") from None


_REPLACED: Final[dict[str, Handler]] = {
    "BGREWRITEAOF": _take_snapshot,
    "FAILOVER": lambda ctx, *options: run_failover(ctx.node.handover, options),
    "PSYNC": _not_replicated,
    "REPLICAOF": _not_replicated,
    "ROLE": lambda ctx: status.role(ctx.node.service),
    "SLAVEOF": _not_replicated,
    "SYNC": _sync,
    "WAIT": _wait,
    "WAITAOF": _waitaof,
}


def _replace_with(handler: Handler) -> Override:
    return lambda usual: handler


def command_table(renamed: Iterable[tuple[str, str]] = ()) -> Table:
    """Build a member's command table, with its own statistics. Raises StartError."""
    overrides = {name: _replace_with(handler) for name, handler in _REPLACED.items()}
    modules = *command_modules(), sys.modules[__name__], discovery
    overrides["PUBLISH"] = discovery.reserving_event_channels
    overrides |= {"DEBUG": _debug} | dict.fromkeys(("SCAN", "HSCAN", "SSCAN", "ZSCAN"), _scan)
    table = Table.of(*modules, overrides=overrides)
    for old, new in renamed:
        if old.upper() == "RAFT":
            raise StartError("rename-command: the members of a group need the command RAFT.")
        table.rename(encode(old), encode(new))
        if new and old.upper() not in LOCAL:
            raise StartError(f"rename-command: in a Raft group, {old} can only be disabled.")
    return table

"""The commands of atomic slot migration, and the login of another node.

Operators use CLUSTER MIGRATION. CLUSTER SYNCSLOTS has the messages between the nodes, and which of
its subcommands a session may run depends on who is at its other end:

    a target, after AUTH with the internal secret   CONF NODE-ID, SYNC, RDBCHANNEL, ACK
    the source of our import                        SNAPSHOT-EOF, STREAM-EOF, CONF SLOT-INFO
    our primary                                     CONF ASM-TASK, CONF SLOT-INFO

``pyredis/commands/server/cluster.py`` declares the commands.
"""

import hmac
from typing import TYPE_CHECKING, Final

from pyredis.cluster.migration import replicas
from pyredis.cluster.migration.outcomes import Channel
from pyredis.cluster.migration.target import Target
from pyredis.cluster.migration.task import State, ranges_text
from pyredis.cluster.model import slots
from pyredis.cluster.server import admin, keys
from pyredis.commands.args import integer, syntax_error
from pyredis.engine.gates import POSTPONED
from pyredis.protocol.resp import NO_REPLY, OK, Error, Reply

if TYPE_CHECKING:
    from pyredis.cluster.migration.service import Migrations
    from pyredis.cluster.migration.task import Task
    from pyredis.cluster.server.service import ClusterContext
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Block, Session
    from pyredis.protocol.specs.registry import Entry

_ARITY: Final = "ERR wrong number of arguments for 'cluster|migration' command"
_UNKNOWN: Final = "ERR unknown argument"
_SYNCSLOTS: Final = "CLUSTER SYNCSLOTS"
_TASK_ID_CHARS: Final = 40
_ACKNOWLEDGING: Final = {
    state.value.encode(): state for state in (State.STREAMING_BUFFER, State.WAIT_STREAM_EOF)
}


# CLUSTER MIGRATION


def migration(ctx: ClusterContext, subcommand: bytes, *arguments: bytes) -> Reply:
    """Run CLUSTER MIGRATION IMPORT, CANCEL or STATUS. Raises Error if it is refused."""
    migrations = ctx.node.service.migrations
    match subcommand.upper():
        case b"IMPORT":
            return _import(migrations, arguments).id.encode()
        case b"CANCEL":
            if not _select(arguments, [migrations.task]):
                return 0
            migrations.cancel("user request")
            return 1
        case b"STATUS":
            tasks = _select(arguments, [migrations.task, *migrations.ended])
            return [_status(task) for task in tasks]
    raise Error(_UNKNOWN)


def _import(migrations: Migrations, bounds: tuple[bytes, ...]) -> Task:
    moving = admin.slot_set("migration", bounds)
    if isinstance(migrations.task, Target):
        for first, last in slots.ranges(moving):
            if slots.span(first, last) & migrations.task.slots:
                raise Error(f"ERR overlapping import exists for slot range: {first}-{last}")
    return migrations.begin_import(moving)


def _select(arguments: tuple[bytes, ...], tasks: list[Task | None]) -> list[Task]:
    """Return the tasks that ``ID task-id`` or ``ALL`` names. Raises Error for other arguments."""
    word = arguments[0].upper()
    if len(arguments) > 2:
        raise Error(_ARITY)
    if word not in (b"ID", b"ALL"):
        raise Error(_UNKNOWN)
    if len(arguments) != (2 if word == b"ID" else 1):
        raise Error(_ARITY)
    found = [task for task in tasks if task is not None]
    if word == b"ALL":
        return found
    # A source that was canceled gets the same ID again when the target retries.
    return [task for task in found if task.id.encode() == arguments[1]][:1]


def _status(task: Task) -> Reply:
    return {
        b"id": task.id.encode(),
        b"slots": ranges_text(task.slots).encode(),
        b"source": task.source_id.encode(),
        b"dest": task.target_id.encode(),
        b"operation": task.operation.encode(),
        b"state": task.state.wire_name.encode(),
        b"last_error": task.last_error.encode("utf-8", "replace"),
        b"retries": task.retries,
        b"create_time": task.created_ms,
        b"start_time": task.started_ms,
        b"end_time": task.ended_ms,
        b"write_pause_ms": task.write_pause_ms,
    }


def info_fields(migrations: Migrations) -> dict[str, int]:
    """Return the fields of CLUSTER INFO, without their prefix ``cluster_slot_migration_``."""
    task, trimmer = migrations.task, migrations.trimmer
    # A failed task of the source is kept only in case the target tries again.
    is_active = isinstance(task, Target) or (task is not None and task.is_running)
    return {
        "active_tasks": int(is_active),
        "active_trim_running": int(trimmer.is_running),
        "active_trim_current_job_keys": trimmer.job_keys,
        "active_trim_current_job_trimmed": trimmer.job_trimmed,
        "stats_active_trim_started": trimmer.started,
        "stats_active_trim_completed": trimmer.completed,
        "stats_active_trim_cancelled": trimmer.canceled,
    }


def check_setslot(migrations: Migrations, slot: int) -> None:
    """Raise Error if a migration keeps CLUSTER SETSLOT from changing a slot."""
    if migrations.task is not None and slots.contains(migrations.task.slots, slot):
        raise Error(
            f"ERR Slot {slot} is currently in an active atomic slot migration. To move it key by "
            "key, first cancel the task with CLUSTER MIGRATION CANCEL"
        )
    if slots.contains(migrations.trimmer.slots, slot):
        raise Error(f"ERR There is a pending trim job for slot {slot}. Try again later")


# The login of a target


def login(engine: Engine, session: Session, secret: bytes, expected: bytes) -> None:
    """Authenticate a session as another node of the cluster. Raises Error.

    Differs from Redis: such a session can run only CLUSTER SYNCSLOTS, and not every command.
    """
    if engine.ks.unit.depth:
        raise Error("ERR An internal connection cannot authenticate inside a transaction")
    if not hmac.compare_digest(secret, expected):
        raise Error("WRONGPASS invalid internal password")
    session.authenticated = True
    session.user = session.restricted = None
    session.peer_gate = _only_syncslots
    engine.refresh(session)


def _only_syncslots(
    engine: Engine, session: Session, entry: Entry, argv: list[bytes]
) -> Error | Block | None:
    if entry.spec.name != _SYNCSLOTS:
        return Error("NOPERM an internal connection can run only CLUSTER SYNCSLOTS")
    if engine.busy_error is not None and session.replica is not None:
        return POSTPONED  # No handoff can begin inside a script, and ``offsets.py`` needs this ACK.
    return None


# CLUSTER SYNCSLOTS


def syncslots(ctx: ClusterContext, subcommand: bytes, *arguments: bytes) -> Reply:
    """Run CLUSTER SYNCSLOTS. Raises Error, and disconnects a client that is not another node."""
    migrations, session = ctx.node.service.migrations, ctx.session
    is_target = session.peer_gate is _only_syncslots
    if not (is_target or session.must_obey):
        ctx.engine.close(session)
        raise Error("ERR CLUSTER SYNCSLOTS subcommands are only allowed for internal clients")
    if is_target and migrations.cluster.myself.is_replica:
        ctx.engine.close(session)
        raise Error("ERR CLUSTER SYNCSLOTS subcommands are only allowed for master")
    channel = migrations.channel_of(session)
    match subcommand.upper(), arguments:
        case b"CONF", (_, _, *more) if len(more) % 2 == 0:
            for option, value in zip(arguments[::2], arguments[1::2], strict=True):
                _configure(ctx, option, value)
            return OK
        case b"SYNC", (task_id, _, _, *_) if is_target:
            moving = admin.slot_set("syncslots", arguments[1:])
            migrations.begin_export(session, _task_id(task_id), moving)
        case b"RDBCHANNEL", (task_id,) if is_target:
            _request_snapshot(migrations, session, _task_id(task_id))
        case b"ACK", (state, offset) if is_target and state in _ACKNOWLEDGING:
            _acknowledge(migrations, session, _ACKNOWLEDGING[state], integer(offset))
        case b"SNAPSHOT-EOF", () if channel is Channel.SNAPSHOT:
            migrations.on_end_of(channel)
        case b"STREAM-EOF", () if channel is Channel.MAIN:
            migrations.on_end_of(channel)
        case _:
            syntax_error()
    return NO_REPLY  # ``outgoing.py`` sends the replies that the protocol has.


def _task_id(text: bytes) -> str:
    if len(text) != _TASK_ID_CHARS or not text.isalnum():
        raise Error("ERR Invalid task id")
    return text.decode()


def _configure(ctx: ClusterContext, option: bytes, value: bytes) -> None:
    migrations = ctx.node.service.migrations
    match option.upper():
        case b"NODE-ID":
            node = admin.find(migrations.cluster, value, "ERR Node {} not found in cluster")
            migrations.peer_ids[ctx.session] = node.id
        case b"ASM-TASK" if ctx.session.from_primary:
            try:
                replicas.on_report(migrations.cluster, value)
            except ValueError:
                syntax_error()
            migrations.on_view_changed()
        case b"CAPA":
            pass  # Redis defines no value of it.
        case _ if ctx.session.must_obey:
            pass  # A source only gives hints, such as the sizes of tables, and releases add more.
        case _:
            raise Error(b"ERR Unknown option %b" % option)


def _request_snapshot(migrations: Migrations, session: Session, task_id: str) -> None:
    task, outgoing = migrations.task, migrations.outgoing
    if task is None or outgoing is None or session is outgoing.main:
        raise Error("ERR No slot migration task in progress")
    if task.id != task_id or task.state is not State.WAIT_RDBCHANNEL:
        raise Error("ERR Another migration task is already in progress")
    outgoing.accept_snapshot_channel(session)


def _acknowledge(migrations: Migrations, session: Session, state: State, offset: int) -> None:
    outgoing = migrations.outgoing
    if outgoing is not None and session is outgoing.main:
        outgoing.on_ack(state, offset)


# TRIMSLOTS


def trimslots(ctx: ClusterContext, word: bytes, count: bytes, *bounds: bytes) -> Reply:
    """Run TRIMSLOTS RANGES, for our primary, the AOF or an operator. Raises Error."""
    migrations = ctx.node.service.migrations
    cluster = migrations.cluster
    if word.upper() != b"RANGES":
        raise Error("ERR missing ranges argument")
    if 2 * integer(count) != len(bounds):
        raise Error("ERR invalid number of ranges")
    unwanted = admin.slot_set("trimslots", bounds)
    if ctx.session.from_primary:
        replicas.on_trimmed(cluster, unwanted)
        migrations.trimmer.obey(unwanted)
    elif ctx.engine.loading:  # Later commands of the file may write to these slots again.
        keys.delete(ctx.db, keys.within(ctx.db, unwanted))
    else:
        _check_unused(migrations, unwanted)
        migrations.trimmer.obey(unwanted)
    ctx.ks.dirty += 1
    return OK


def _check_unused(migrations: Migrations, unwanted: int) -> None:
    """Raise Error if this node serves or is importing one of the slots."""
    cluster, task = migrations.cluster, migrations.task
    if served := unwanted & (cluster.myself.shard.slots | slots.of(cluster.importing)):
        raise Error(f"ERR the slot {next(slots.members(served))} is served by this node")
    if task is not None and (importing := unwanted & task.slots):
        raise Error(f"ERR the slot {next(slots.members(importing))} is being imported")

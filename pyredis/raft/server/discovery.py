"""The part of Sentinel's interface with which clients find a primary, and operators switch it.

Every member answers as if it were a Sentinel that monitors the leader.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from pyredis.commands.help import help_reply
from pyredis.config.config import decode
from pyredis.engine.sessions.session import Block
from pyredis.protocol.resp import NULL_ARRAY, OK, Error, Reply, Simple
from pyredis.protocol.specs.registry import CommandGroup, Handler
from pyredis.raft.messages import HandOver, Ping
from pyredis.raft.server import status
from pyredis.raft.server.links import NO_REPLY_YET, host_and_port

if TYPE_CHECKING:
    from pyredis.raft.server.node import RaftContext
    from pyredis.raft.server.service import Service

command = CommandGroup("server")

_POLL_MS: Final = 10
_EVENT_CHANNELS: Final = frozenset(
    b"""+switch-master +failover-end +promoted-slave +convert-to-slave +slave-reconf-done
    +replica-reconf-done +sentinel +slave +reboot +sdown -sdown +odown -odown""".split()
)
"""The channels of Sentinel whose messages can make a client use another address."""


def _declare(
    name: str, arity: int, usage: str = "", *, flags: str = "", acl: str = "connection"
) -> Callable[[Handler], Handler]:
    """Declare a subcommand. The lookups are not administrative, since every client needs them."""
    return command(
        name,
        arity=arity,
        usage=usage,
        flags=f"noscript loading stale {flags}",
        acl=acl,
        since="1.0.0",
        complexity="O(1)",
    )


def _check_name(ctx: RaftContext, name: bytes) -> None:
    if decode(name) != ctx.config.raft_group_name:
        raise Error("ERR No such master with that name")


@_declare("SENTINEL", -2, acl="")
def container(ctx: RaftContext) -> Reply:
    """Describes the Raft group as a Sentinel would describe a primary."""
    raise Error("ERR wrong number of arguments for 'sentinel' command")


@_declare("SENTINEL HELP", 2)
def help_(ctx: RaftContext) -> Reply:
    """Describes the subcommands."""
    return help_reply(ctx, "SENTINEL")


# For clients


@_declare("SENTINEL MASTERS", 2)
@_declare("SENTINEL PRIMARIES", 2)
def masters(ctx: RaftContext) -> Reply:
    """Returns a list with one primary: the leader, under the name of the group."""
    return [status.as_primary(ctx.node.service)]


@_declare("SENTINEL MASTER", 3, "master-name")
@_declare("SENTINEL PRIMARY", 3, "master-name")
def master(ctx: RaftContext, name: bytes) -> Reply:
    """Describes the leader."""
    _check_name(ctx, name)
    return status.as_primary(ctx.node.service)


@_declare("SENTINEL GET-MASTER-ADDR-BY-NAME", 3, "master-name")
@_declare("SENTINEL GET-PRIMARY-ADDR-BY-NAME", 3, "master-name")
def get_master_addr_by_name(ctx: RaftContext, name: bytes) -> Reply:
    """Returns the address of the leader, or null if this member knows none."""
    leader = ctx.node.service.raft.leader_id
    if leader is None or decode(name) != ctx.config.raft_group_name:
        return NULL_ARRAY
    return [str(part).encode() for part in host_and_port(leader)]


@_declare("SENTINEL REPLICAS", 3, "master-name")
@_declare("SENTINEL SLAVES", 3, "master-name")
def replicas(ctx: RaftContext, name: bytes) -> Reply:
    """Returns no replica, so that clients read from the leader. They would not send READONLY."""
    _check_name(ctx, name)
    return []


@_declare("SENTINEL SENTINELS", 3, "master-name")
def sentinels(ctx: RaftContext, name: bytes) -> Reply:
    """Describes the other members, all of which answer these commands too."""
    _check_name(ctx, name)
    return status.as_sentinels(ctx.node.service)


def reserving_event_channels(handler: Handler) -> Handler:
    """Return a PUBLISH with which no client can announce a leader to the others."""

    def publish(ctx: RaftContext, channel: bytes, message: bytes) -> Any:
        if channel in _EVENT_CHANNELS:
            raise Error(b"ERR the channel %b is reserved for the Raft group's own events" % channel)
        return handler(ctx, channel, message)

    return publish


# For operators


@_declare("SENTINEL CKQUORUM", 3, "master-name", flags="admin no_multi", acl="")
def ckquorum(ctx: RaftContext, name: bytes) -> Reply | Block:
    """Checks whether this member reaches a majority of the group, itself included."""
    _check_name(ctx, name)
    service = ctx.node.service
    # A leader or a candidate calls its peers all the time, but a follower must try them.
    if ctx.session.blocked is None and service.raft.leader_id in service.links:
        ping_peers(service)
    if any(link.error == NO_REPLY_YET for link in service.links.values()):
        return _poll(ctx, lambda: _quorum_reply(service))
    return _quorum_reply(service)


def ping_peers(service: Service) -> None:
    """Let a follower call its peers. Each link has the error NO_REPLY_YET until its call ends."""
    for link in service.links.values():
        link.send_checked(Ping(service.raft.me))


def _quorum_reply(service: Service) -> Reply:
    usable = 1 + sum(not link.error for link in service.links.values())
    needed = service.raft.majority
    if usable < needed:
        return Error(f"NOQUORUM {usable} usable Sentinels. An election needs {needed} members")
    return Simple(
        b"OK %d usable Sentinels. Quorum and failover authorization can be reached" % usable
    )


@_declare("SENTINEL FAILOVER", -3, "master-name [COORDINATED]", flags="admin no_multi", acl="")
def failover(ctx: RaftContext, name: bytes, *options: bytes) -> Reply | Block:
    """Makes the leader begin to hand over to a follower. No write is lost, in either mode."""
    _check_name(ctx, name)
    if [option.upper() for option in options] not in ([], [b"COORDINATED"]):
        raise Error("ERR Unknown failover option specified")
    service = ctx.node.service
    if ctx.session.blocked is not None:
        return _await_leader(ctx, ctx.session.blocked.block.parsed)
    leader = service.raft.leader_id
    if leader is None or service.machine.transfer.is_active:
        raise Error("INPROG Failover already in progress")
    if leader == service.raft.me:
        _begin_handover(ctx)
        return OK
    link = service.links[leader]
    link.send_checked(HandOver(service.raft.current_term, service.raft.me))
    return _await_leader(ctx, leader)


def on_hand_over(ctx: RaftContext, request: HandOver) -> None:
    """Handle a SENTINEL FAILOVER that a follower has passed on. Raises Error."""
    machine = ctx.node.service.machine
    # The request may be repeated, and must then not cause a second transfer.
    if request.term == machine.leading_term and not machine.transfer.is_active:
        _begin_handover(ctx)


def _begin_handover(ctx: RaftContext) -> None:
    if not status.followers(ctx.node.service):
        raise Error("NOGOODSLAVE No suitable replica to promote")
    ctx.node.handover.start(target=None, force=False, timeout_ms=None)


def _await_leader(ctx: RaftContext, leader: str) -> Reply | Block:
    """Wait until the leader has answered this follower's request."""
    link = ctx.node.service.links[leader]
    if not link.error:
        return OK

    def refusal() -> Reply:
        return Error(f"NOGOODPRIMARY The request to the leader {leader} has failed: {link.error}")

    return _poll(ctx, refusal, parsed=leader)


def _poll(ctx: RaftContext, on_timeout: Callable[[], Reply], parsed: object = None) -> Block:
    """Run the command again soon, until an election timeout has passed since its first run."""
    blocked = ctx.session.blocked
    if blocked is None:
        deadline_ms = ctx.monotonic_ms + ctx.config.raft_election_timeout
    else:
        deadline_ms = blocked.block.deadline_ms
    return Block((), deadline_ms, on_timeout, retry_ms=ctx.monotonic_ms + _POLL_MS, parsed=parsed)

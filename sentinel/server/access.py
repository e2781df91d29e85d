"""What a *stranger* may ask of a Sentinel: a client on another host that has given no password.

A Sentinel reaches servers that a stranger cannot, because it has their password or runs on their
host. Whoever reconfigures it can erase them, or have their password sent to any address. So a
stranger may look up, vote and request a failover, but change nothing.

Protected mode cannot do this job, since it would also keep out the peers and the applications.
"""

from typing import TYPE_CHECKING, Final

from pyredis.protocol.resp import Error, Reply
from pyredis.sentinel.model.links import HELLO_CHANNEL, host_of
from pyredis.sentinel.model.messages import parse_hello

if TYPE_CHECKING:
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry
    from pyredis.sentinel.machine import Sentinel
    from pyredis.sentinel.server.service import SentinelNode

_DENIED: Final = (
    "DENIED Without a password, only a client on this Sentinel's own host may send {name}. "
    "Connect to 127.0.0.1 there, or set requirepass on all Sentinels and log in."
)
_HARMLESS: Final = frozenset(
    "ROLE, CLIENT LIST, SENTINEL MASTERS, SENTINEL PRIMARIES, SENTINEL MASTER, SENTINEL PRIMARY, "
    "SENTINEL REPLICAS, SENTINEL SLAVES, SENTINEL SENTINELS, SENTINEL GET-MASTER-ADDR-BY-NAME, "
    "SENTINEL GET-PRIMARY-ADDR-BY-NAME, SENTINEL MYID, SENTINEL CKQUORUM, SENTINEL INFO-CACHE, "
    "SENTINEL PENDING-SCRIPTS, SENTINEL WHY, SENTINEL IS-MASTER-DOWN-BY-ADDR, "
    "SENTINEL IS-PRIMARY-DOWN-BY-ADDR, SENTINEL FAILOVER".split(", ")
)
"""The administrative commands that a stranger may send."""


def check(
    node: SentinelNode, engine: Engine, session: Session, entry: Entry, argv: list[bytes]
) -> Reply | None:
    """Return the reply to a request that a stranger may not make, or None. This is a gate."""
    user = node.acl.users.get(session.user or b"")
    if session.address.loopback or (user is not None and not user.nopass):
        return None
    machine, name = node.service.machine, entry.spec.name
    if name == "PUBLISH" and argv[1] == HELLO_CHANNEL:
        # Ignoring the message loses nothing: a real peer also publishes it on the servers.
        return None if _is_from_peer(machine, host_of(session.address.peer), argv[2]) else 1
    if name == "SENTINEL CONFIG" and argv[2].upper() == b"GET":
        is_allowed = not machine.settings.sentinel_pass  # The reply would show the password.
    else:
        is_allowed = name in _HARMLESS or "admin" not in entry.spec.flags
    return None if is_allowed else Error(_DENIED.format(name=name))


def _is_from_peer(machine: Sentinel, sender_ip: str, payload: bytes) -> bool:
    """Return whether a hello message comes from a known peer's host, and has no new address."""
    hello = parse_hello(payload)
    if hello is None or (group := machine.groups.get(hello.group)) is None:
        return False
    peer = group.peers.get(hello.run_id)
    return (
        peer is not None
        and peer.is_at(sender_ip, hello.port)
        and peer.is_at(hello.host, hello.port)
        and group.find(hello.primary_host, hello.primary_port) is not None
    )

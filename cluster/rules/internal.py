"""Internal connections: how one node authenticates to another on the client port.

Each node generates a secret at startup and sends it to the other members in a ping extension. A
member presents it with ``AUTH "internal connection" <secret>``. The connection then has no ACL
user, so it needs neither ``masterauth`` nor any ACL rule. It may run CLUSTER SYNCSLOTS, which is
closed to clients, and no other command. The secret is never saved, and no command shows it.

As in Redis, the bus has no authentication unless it uses TLS with client certificates. Any host
that can reach it, or that a user with the right to CLUSTER MEET introduces, can obtain the secret,
and with it the keys of this node. Protect the bus with TLS or a firewall.

Source: the behavior of Redis 8.8.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from pyredis.cluster.model import messages
from pyredis.cluster.rules import redirects
from pyredis.protocol.resp import Error

if TYPE_CHECKING:
    from pyredis.cluster.model.messages import Extension
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster
    from pyredis.engine.engine import Engine
    from pyredis.engine.sessions.session import Session
    from pyredis.protocol.specs.registry import Entry

USER: Final = b"internal connection"  # ACL user names cannot contain a space
SECRET_BYTES: Final = 24


def extensions_for(cluster: Cluster, node: KnownNode) -> tuple[Extension, ...]:
    """Return the ping extension with this node's secret; empty unless ``node`` runs pyredis."""
    # Differs from Redis: Valkey reads Redis' extension type as an address for clients, and would
    # publish the secret. So the type is our own, and only pyredis nodes receive it.
    if node.is_pyredis and cluster.secret:
        return (messages.extension(messages.SECRET, cluster.secret),)
    return ()


def login(node: KnownNode) -> list[bytes]:
    """Return the AUTH arguments for connecting to ``node``; empty until its secret has arrived."""
    for each in node.extensions:
        if each.type == messages.SECRET:
            return [USER, each.data]
    return []


def address(cluster: Cluster, node: KnownNode) -> tuple[str, int, bool]:
    """Return ``(host, port, is_tls)`` for an internal connection to ``node``.

    A secret that came over a TLS bus is never sent back in plaintext.
    """
    is_tls = cluster.settings.tls_cluster or cluster.settings.tls_replication
    return node.host, redirects.client_port(cluster, node, is_tls), is_tls


def is_secret(cluster: Cluster, password: bytes) -> bool:
    """Return whether ``password`` is this node's secret, comparing in constant time."""
    import hmac

    return bool(cluster.secret) and hmac.compare_digest(password, cluster.secret)


def permitted(engine: Engine, session: Session, entry: Entry, argv: list[bytes]) -> Error | None:
    """Return None if an internal connection may run this command, otherwise a NOPERM error."""
    # Differs from Redis: there the secret grants all commands, also CONFIG SET and ACL SETUSER.
    if entry.spec.name == "CLUSTER SYNCSLOTS" or "no_auth" in entry.spec.flags:
        return None
    return Error(f"NOPERM An internal connection cannot run the '{entry.name}' command")


def is_internal(session: Session) -> bool:
    """Return whether a session is an internal connection or the link to the primary."""
    return session.user is None and not session.in_script

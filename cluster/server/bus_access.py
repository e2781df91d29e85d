"""Who may use the cluster bus: by default, only those whom the client port admits.

In Redis, whoever reaches the bus port can join the cluster, and take slots with their keys. Here
the first row that applies decides about each new link.

    this node has                          the peer
    cluster-secret                         proves that secret (``secret.py``)
    cluster-bus-port-protected-mode no     is admitted, as in Redis
    tls-cluster                            has shown its certificate already
    a password for its clients             proves a secret derived from requirepass or masterauth
    protected-mode                         is admitted if it is on this host
    none of these                          is admitted

A node that has joined stays a *member* whatever the passwords become, until it is reset or
forgotten. It proves the cluster's internal secret instead, which ``nodes.conf`` keeps.
"""

import hmac
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from pyredis.cluster.model.nodes import Handshake
from pyredis.config.config import encode

if TYPE_CHECKING:
    from pyredis.cluster.model.view import Cluster
    from pyredis.node.node import DataNode

NO_SECRET: Final = (
    "Clients need a password, but the cluster bus has no secret to ask its peers for. Give all "
    "nodes the same masterauth or cluster-secret, or use tls-cluster. To leave the bus open to "
    "everybody, set cluster-bus-port-protected-mode no."
)
_ROUNDS: Final = 10_000
_ID_BYTES: Final = 8


@lru_cache(maxsize=8)
def from_password(password: bytes) -> bytes:
    """Return the secret for a password, which is also valid as a ``cluster-secret``.

    Whoever sees a tag on the bus can test guesses of the password against it. The derivation,
    PBKDF2, is slow on purpose. ``hashlib`` has it only with OpenSSL, which Pyodide lacks.
    """
    block, key = b"bus\0\0\0\1", 0
    for _ in range(_ROUNDS):
        block = hmac.digest(password, block, "sha256")
        key ^= int.from_bytes(block, "big")
    return b"%064x" % key


class BusAccess:
    """The rules above, applied to a node's current settings and users."""

    def __init__(self, node: DataNode, cluster: Cluster) -> None:
        self._node = node
        self._cluster = cluster
        self._config = node.engine.config

    @property
    def _follows_client_port(self) -> bool:
        return self._config.cluster_bus_port_protected_mode and not self._config.tls_cluster

    def secret(self) -> bytes | None:
        """Return the secret that a new link must prove: b"" for none, and None if it is missing."""
        config, acl = self._config, self._node.acl
        if config.cluster_secret or acl.open or not self._follows_client_port:
            return encode(config.cluster_secret)
        password = encode(config.requirepass)
        # An ACL may have revoked that password, or have given it to clients with few rights.
        is_valid = bool(password) and acl.default.accepts(password)
        if is_valid and (acl.default.unrestricted or not config.masterauth):
            return from_password(password)
        return from_password(encode(config.masterauth)) if config.masterauth else None

    def admits_other_hosts(self) -> bool:
        """Return whether a bus without a secret accepts links from other hosts."""
        return not (self._follows_client_port and self._config.protected_mode)

    def uses_tls(self) -> bool:
        """Return whether the links of the bus are encrypted."""
        return self._config.tls_cluster

    def internal_secret(self) -> bytes:
        """Return the secret that the members have agreed on."""
        return self._cluster.internal_secret

    def own_id(self) -> bytes:
        """Return the beginning of this node's ID."""
        return self._cluster.myself.raw_id[:_ID_BYTES]

    def knows(self, short_id: bytes) -> bool:
        """Return whether the ID of another member begins with these bytes."""
        others = (node for node in self._cluster.nodes.values() if node is not self._cluster.myself)
        return any(node.raw_id.startswith(short_id) for node in others)

    def meeting_at(self, link: int) -> str:
        """Return the address to which we have opened a link in order to meet a node; else ""."""
        found = self._cluster.bus.links.get(link)
        peer = None if found is None else found.peer
        return f"{peer.host}:{peer.bus_port}" if isinstance(peer, Handshake) else ""

"""``--production``: gives a layout the settings of a real deployment.

Every connection uses TLS, with a certificate from an authority that is made for this group. The
user ``default`` is off, and each party has a user with only the commands that it needs. Sentinel
and the cluster run with extensions, so a failover differs from that of Redis.
"""

import hashlib
import importlib.util
import json
import secrets
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.base.system.text import read_text
from pyredis.config.kinds import quoted
from pyredis.local import NodeSpec
from pyredis.protocol.client.blocking import Target
from pyredis.tools.console import ToolError
from pyredis.tools.up.layout import LOCALHOST, Layout

_EVERYTHING: Final = "allkeys allchannels +@all"
# Whoever may publish to __sentinel__:hello can name any primary to the Sentinels. ACL cannot deny a
# channel, so these patterns match the names that differ from this prefix at some position.
_HELLO: Final = "__sentinel__"
_OTHER_CHANNELS: Final = " ".join(f"&{_HELLO[:at]}[^{char}]*" for at, char in enumerate(_HELLO))
_SERVER_USERS: Final = {
    "admin": _EVERYTHING,
    # Clients send INFO and ROLE to learn whether a server is ready, and whether it is the primary.
    "app": f"{_EVERYTHING} -@admin -@dangerous +info +role -publish (+publish {_OTHER_CHANNELS})",
    "replica": "+psync +replconf +ping",
    # The rules in Redis' documentation, and those for a switch that loses no write.
    "sentinel": "allchannels +multi +exec +ping +info +role +subscribe +publish +slaveof "
    "+config|rewrite +client|setname +client|kill +script|kill "
    "+failover +client|pause +client|unpause",
    "proxy": "+info",
}
_LOOKUPS: Final = (
    "+sentinel|masters +sentinel|master +sentinel|replicas +sentinel|slaves +sentinel|sentinels "
    "+sentinel|get-master-addr-by-name"
)
_SENTINEL_USERS: Final = {
    "admin": _EVERYTHING,
    "app": f"allchannels +@connection -@admin +info +role +subscribe +psubscribe {_LOOKUPS}",
    "sentinel": _EVERYTHING,
}
_RAFT_USERS: Final = {
    "admin": _EVERYTHING,
    "app": f"{_EVERYTHING} -@admin -@dangerous +info +role",
    "replica": "+raft +ping",  # The doctor tries this login with PING.
    "proxy": "+info",
}
_SERVER_DIRECTIVES: Final = (
    "maxmemory 100mb",
    "maxmemory-policy volatile-lru",  # a key without a TTL, such as a queue, is never evicted
    "tcp-keepalive 60",
)
_LIBRARIES: Final = {"trustme": "trustme", "prometheus_client": "prometheus-client"}


def check_libraries() -> None:
    """Raise ToolError unless the libraries for certificates and metrics are installed."""
    if missing := [name for key, name in _LIBRARIES.items() if not importlib.util.find_spec(key)]:
        raise ToolError(f"--production needs libraries: pip install {' '.join(missing)}")


def secured(layout: Layout, folder: Path) -> Layout:
    """Return a copy of a layout with TLS, users and limits. Raises OSError.

    The certificates and the passwords are written to the private ``folder``, unless it has them.
    """
    _provide_certificate(layout, folder)
    passwords = _load_passwords(folder)
    admin = Target(tls=True, ca_file=str(folder / "ca.pem"))
    logins = {user: admin._replace(user=user, password=each) for user, each in passwords.items()}

    def secure(node: NodeSpec) -> NodeSpec:
        lines = [*_tls(node, folder)]
        # What the user has set for the servers comes last. Sentinel must know its group first.
        if node.is_sentinel:
            lines += (*node.directives, *_for_sentinel(layout.group_name, passwords))
        else:
            lines += (*_for_server(layout, passwords), *node.directives)
        return node._replace(directives=tuple(lines), login=logins["admin"])

    return layout._replace(nodes=tuple(map(secure, layout.nodes)), logins=logins)


def _provide_certificate(layout: Layout, folder: Path) -> None:
    """Create an authority and a certificate, unless the folder has one for all hosts of the group.

    The address behind the name of ``--host`` may differ from one run with ``--keep`` to the next.
    """
    node_hosts = (host for node in layout.nodes for host in (node.host, node.client_host))
    # Some clients resolve ``localhost`` first, and then expect a certificate for that address.
    hosts = dict.fromkeys([*LOCALHOST, "localhost", *node_hosts])
    record = folder / "certified-hosts"
    if record.exists() and hosts.keys() <= set(record.read_text("utf-8").split()):
        return
    import trustme

    if (folder / "ca.pem").exists():
        print(f"pyredis up: {folder / 'ca.pem'} is replaced, for a new address.", file=sys.stderr)
    # One certificate for all nodes, since a proxy leads to any of them under its own address.
    # The authority's key is never saved, so nobody can issue another.
    authority = trustme.CA(organization_name="pyredis up")
    certificate = authority.issue_cert(*hosts).private_key_and_cert_chain_pem
    replace_file(folder / "server.pem", [certificate.bytes()], mode=PRIVATE)
    replace_file(folder / "ca.pem", [authority.cert_pem.bytes()])
    replace_file(record, ["\n".join(hosts).encode()])


def _load_passwords(folder: Path) -> dict[str, str]:
    """Return the password of each user. The first call for a folder creates them."""
    path = folder / "passwords.json"
    if not path.exists():
        passwords = {user: secrets.token_hex(16) for user in _SERVER_USERS}
        replace_file(path, [json.dumps(passwords, indent=2).encode()], mode=PRIVATE)
    found: dict[str, str] = json.loads(read_text(path))
    return found


def _tls(node: NodeSpec, folder: Path) -> Iterator[str]:
    yield from ("port 0", f"tls-port {node.port}", "tls-auth-clients no", "tls-replication yes")
    for kind, name in ("cert", "server.pem"), ("key", "server.pem"), ("ca-cert", "ca.pem"):
        yield f"tls-{kind}-file {quoted(str(folder / name))}"


def _users(rules: Mapping[str, str], passwords: Mapping[str, str]) -> Iterator[str]:
    yield "user default off"
    for user, rule in rules.items():
        yield f"user {user} on #{hashlib.sha256(passwords[user].encode()).hexdigest()} {rule}"


def _for_server(layout: Layout, passwords: Mapping[str, str]) -> Iterator[str]:
    yield from _users(_RAFT_USERS if layout.kind == "raft" else _SERVER_USERS, passwords)
    yield from ("masteruser replica", f"masterauth {passwords['replica']}", *_SERVER_DIRECTIVES)
    if layout.kind == "cluster":
        yield "tls-cluster yes"
    elif layout.sentinels and len(layout.servers) > 2:  # or a new primary would have no replica
        yield from ("min-replicas-to-write 1", "min-replicas-max-lag 5")


def _for_sentinel(name: str, passwords: Mapping[str, str]) -> Iterator[str]:
    yield from _users(_SENTINEL_USERS, passwords)
    yield f"sentinel auth-user {name} sentinel"
    yield f"sentinel auth-pass {name} {passwords['sentinel']}"
    yield "sentinel sentinel-user sentinel"
    yield f"sentinel sentinel-pass {passwords['sentinel']}"

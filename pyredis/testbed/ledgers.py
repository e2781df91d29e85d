"""Detection of lost writes on real servers, from bitmaps in which each write sets one bit.

The servers' internal state is not visible, so no cause is given. A write is lost if none of the
responsible primaries has it. They are the first non-empty set of these:

    1. in a cluster, the primaries that serve the ledger's key;
    2. the primary that acknowledged the client's last write;
    3. the primaries among the client's targets;
    4. all primaries.
"""

from pyredis.lab.checks.losses import LostWrites
from pyredis.lab.clients.client import SimClient
from pyredis.lab.clients.ledger import missing_writes
from pyredis.protocol.client.replies import Failure
from pyredis.testbed.servers import Servers


def lost_writes(servers: Servers, client: SimClient) -> list[LostWrites] | None:
    """Return a client's lost writes, or None if no primary can be queried."""
    acknowledged = dict(client.ledger.acknowledged)  # the client keeps writing during the queries
    if not acknowledged:
        return []
    key = client.ledger.key.decode()
    ledgers = _read_on_primaries(servers, key, client.load.password)
    last = next(reversed(acknowledged.values())).node
    responsible = set(ledgers)
    if not servers.scenario.is_cluster:
        if last in ledgers:
            responsible = {last}
        elif targets := responsible.intersection(client.load.targets):
            responsible = targets
    if not responsible:
        return None
    missing = list(acknowledged)
    for name in responsible:
        missing = missing_writes(ledgers[name], missing)
    why = f"not on {' or '.join(sorted(responsible))}"
    return [LostWrites.of(client, missing, "unknown", why)] if missing else []


def _read_on_primaries(servers: Servers, key: str, password: str) -> dict[str, bytes]:
    """Return a key's value on each primary that lets a client with this password read it."""
    login = [["AUTH", password]] if password else []
    asking = [["ASKING"]] if servers.scenario.is_cluster else []  # the slot may be migrating
    found = {}
    for name in servers.scenario.nodes:
        replies = servers.ask_all(name, [*login, ["ROLE"], *asking, ["GET", key]])
        role, *_, value = replies[len(login) :]
        if isinstance(role, list) and role[0] == b"master" and not isinstance(value, Failure):
            found[name] = value or b""
    return found

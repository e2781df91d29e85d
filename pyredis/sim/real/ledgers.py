"""Which acknowledged writes real servers have lost: the lab reads the ledgers of the clients.

Histories cannot be seen from outside, so no reason is given. A write is lost if none of the
responsible primaries has it. These are the first of this list that there are:

    1. in a cluster, those that serve the key of the ledger;
    2. the one that has acknowledged the client's last write;
    3. those among the client's targets;
    4. all.
"""

from __future__ import annotations

from pyredis.protocol.replies import Failure
from pyredis.sim.clients import Client, missing_writes
from pyredis.sim.losses import LostWrites
from pyredis.sim.real.servers import Servers


def lost_writes(servers: Servers, client: Client) -> list[LostWrites] | None:
    """The lost writes of a client; None if no primary can be asked for them."""
    marks = dict(client.acknowledged)  # it goes on writing while the servers are asked
    if not marks:
        return []
    key = client.ledger.decode()
    ledgers = _read_on_primaries(servers, key)
    last = next(reversed(marks.values())).node
    choices = () if servers.scenario.is_cluster else ({last}, set(client.load.targets))
    responsible = next(filter(None, (ledgers.keys() & each for each in choices)), set(ledgers))
    if not responsible:
        return None
    missing = list(marks)
    for name in responsible:
        missing = missing_writes(ledgers[name], missing)
    why = f"not on {' or '.join(sorted(responsible))}"
    return [LostWrites.of(client, missing, "unknown", why)] if missing else []


def _read_on_primaries(servers: Servers, key: str) -> dict[str, bytes]:
    asking = [["ASKING"]] if servers.scenario.is_cluster else []  # its slot may be on its way
    found = {}
    for name in servers.scenario.nodes:
        role, *_, value = servers.ask_all(name, [["ROLE"], *asking, ["GET", key]])
        if isinstance(role, list) and role[0] == b"master" and not isinstance(value, Failure):
            found[name] = value or b""
    return found

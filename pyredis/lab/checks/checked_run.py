"""The view of a simulation that the checks have. ``lab/run/simulation.py`` implements it."""

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from pyredis.lab.clients.client import SimClient
    from pyredis.lab.nodes.node import SimNode
    from pyredis.lab.nodes.server import SimDataNode
    from pyredis.lab.scenario.model import Scenario
    from pyredis.lab.world.network import SimNetwork
    from pyredis.lab.world.world import World


class CheckedRun(Protocol):
    """The hosts, clients and network of one simulated run. The dicts are keyed by name."""

    scenario: Scenario
    world: World
    network: SimNetwork
    nodes: dict[str, SimDataNode]
    servers: dict[str, SimNode]  # the data nodes and the Sentinels
    clients: dict[str, SimClient]

    def node_at(self, host: str, port: str) -> str:
        """Return the name of the node at an address, or "host:port" if there is none."""

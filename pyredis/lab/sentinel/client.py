"""A simulated client that finds its primary through Sentinel, as redis-py does.

The client asks each Sentinel in turn for the primary's address, connects there, and works until the
connection is lost or the server refuses a write. Then it asks again. It does not check the server's
role, so a Sentinel with an outdated view can send it to a former primary.
"""

from typing import TYPE_CHECKING

from pyredis.lab.clients.connection import Connection, Pipeline
from pyredis.lab.scenario.groups import SENTINEL_PORT
from pyredis.protocol.client.replies import Reply, text

if TYPE_CHECKING:
    from pyredis.lab.world.network import Endpoint


class SentinelConnection(Connection):
    """A connection that asks Sentinels for the address of a monitored primary."""

    _is_asking_sentinel: bool  # set for each connection; False if it leads to the primary

    def connect(self) -> None:
        """Connect to the Sentinel whose turn it is."""
        self._is_asking_sentinel = True
        self.open(self.next_target, SENTINEL_PORT)

    def opened(self, endpoint: Endpoint) -> None:
        """Ask a newly connected Sentinel for the primary, or start work if this is the primary."""
        if self._is_asking_sentinel:
            group = self.load.group.encode()
            request = [b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", group]
            self.send(Pipeline([request], self._on_address_reply))
        else:
            self.use(endpoint)

    def _on_address_reply(self, reply: Reply) -> None:
        self.close()
        if not isinstance(reply, list) or len(reply) != 2:
            return  # The next operation finds no connection, and so asks the next Sentinel.
        host, port = reply
        self._is_asking_sentinel = False
        self.open(text(host), int(port))

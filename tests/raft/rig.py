"""A simulated Raft group with a leader, and its clients."""

from pyredis.lab.raft.process import SimRaftNode
from pyredis.protocol.client.replies import Reply, ReplyReader
from pyredis.protocol.resp import encode_command
from tests.raft.simulation import TIMEOUT_US, Group

MOMENT_US = 20_000


class Connection:
    """A client on the simulated network, which collects all that arrives."""

    def __init__(self, group: Group, node: SimRaftNode) -> None:
        self._group, self._reader = group, ReplyReader()
        self.replies: list[Reply] = []
        self.is_closed = False
        self._endpoint = group.network.connect(self, group.network.host("c"), node.name, 6379)
        group.run(5000)

    def send(self, *commands: str | list[str], wait_us: int = MOMENT_US) -> list[Reply]:
        """Send commands together; return and forget what has arrived a moment later."""
        words = [each.split() if isinstance(each, str) else each for each in commands]
        if words:
            self._endpoint.send(b"".join(encode_command([*map(str.encode, w)]) for w in words))
        self._group.run(wait_us)
        replies, self.replies = self.replies, []
        return replies

    def __call__(self, command: str | list[str]) -> Reply:
        [reply] = self.send(command)
        return reply

    def received(self, endpoint, data: bytes) -> None:
        endpoint.acknowledge(len(data))
        self._reader.receive(data)
        self.replies += self._reader.replies()

    def opened(self, endpoint) -> None:
        pass

    def lost(self, endpoint, reason: str) -> None:
        self.is_closed = True


class Rig(Group):
    def __init__(self, size: int = 3, *directives: str) -> None:
        super().__init__(1, size, directives)
        self.run(3 * TIMEOUT_US)

    @property
    def leader(self) -> SimRaftNode:
        return self.leaders()[-1]

    @property
    def followers(self) -> list[SimRaftNode]:
        return [each for each in self.nodes if each is not self.leader]

    def connect(self, node: SimRaftNode | None = None) -> Connection:
        return Connection(self, node or self.leader)

    def isolate(self, node: SimRaftNode) -> None:
        self.network.block([node.name], self.names)
        self.network.block(self.names, [node.name])

    def why(self, node: SimRaftNode) -> str:
        return str(node.ask_now("RAFT", "WHY"))

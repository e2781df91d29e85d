"""The clients of a simulated group."""

import itertools
from collections.abc import Sequence
from random import Random

from compat.histories import CHANNEL, Workload
from pyredis.lab.history.operations import Operation
from pyredis.lab.nodes.server import PORT
from pyredis.lab.world.network import Endpoint, SimNetwork
from pyredis.lab.world.world import US_PER_S
from pyredis.protocol.client.replies import Reply, ReplyReader
from pyredis.protocol.resp import encode_command
from tests.raft.simulation.conditions import Conditions
from tests.raft.simulation.group import TIMEOUT_US, Group


class Client:
    """Runs operations on a server that says it is the primary, for as long as that serves them."""

    pause_us = TIMEOUT_US // 5  # between two operations or connections, at most

    def __init__(
        self,
        network: SimNetwork,
        name: str,
        servers: Sequence[str],
        workload: Workload,
        rng: Random,
    ) -> None:
        self._network = network
        self._world = network.world
        self._workload = workload
        self._name, self._rng = name, rng
        self._servers = itertools.cycle(rng.sample(servers, len(servers)))
        self.final_keys: list[str] | None = None  # once this is set, it only reads these
        self.patience_us = rng.choice([1, 1, 3, 20]) * TIMEOUT_US
        self.login_us = TIMEOUT_US // 2  # how long it waits for a server to state its role
        self._endpoint: Endpoint | None = None
        self._operation: Operation | None = None
        self._missing = self._step = 0
        self._connect()

    def _connect(self) -> None:
        # In turn, as real clients do: random choices can miss the leader many times in a row.
        self._server = next(self._servers)
        host = self._network.host(self._name)
        self._endpoint = self._network.connect(self, host, self._server, PORT)
        self._reader = ReplyReader()
        self._expect(self.login_us)

    def _expect(self, timeout_us: int) -> None:
        self._step += 1
        self._world.after(timeout_us, self._on_timeout, self._step)

    def _on_timeout(self, step: int) -> None:
        if step == self._step:
            self.leave()

    def leave(self) -> None:
        """Close the connection, and soon try any server."""
        if self._endpoint is not None:
            self._endpoint.close()
            self._endpoint, self._operation = None, None
            self._step += 1
            self._world.after(self._rng.randrange(self.pause_us), self._connect)

    def _send(self, commands: list[list[object]]) -> None:
        assert self._endpoint is not None
        self._missing = len(commands)
        words = ([str(word).encode() for word in command] for command in commands)
        self._endpoint.send(b"".join(map(encode_command, words)))

    def opened(self, endpoint: Endpoint) -> None:
        self._send([["ROLE"]])

    def lost(self, endpoint: Endpoint, reason: str) -> None:
        self.leave()

    def drained(self, endpoint: Endpoint) -> None:
        pass

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        endpoint.acknowledge(len(data))
        self._reader.receive(data)
        for reply in self._reader.replies():
            self._missing -= 1
            # An error in place of all replies to a pipeline must count as a refusal.
            if self._endpoint and (not self._missing or str(reply).startswith("READONLY")):
                self._on_reply(reply)

    def _on_reply(self, reply: Reply) -> None:
        operation, self._operation = self._operation, None
        if operation is None:
            is_served = reply[0] == b"master"
        else:
            is_served = self._workload.end(operation, reply, self._world.now_us, self._server)
            if is_served and self.final_keys and operation.key == self.final_keys[-1]:
                self.final_keys = self.final_keys[: -1 if operation.f == "read" else None]
        if not is_served:
            self.leave()
            return
        self._step += 1
        self._world.after(self._rng.randrange(self.pause_us), self._next, self._step)

    def _next(self, step: int) -> None:
        if step == self._step and self.final_keys != []:
            key = self.final_keys[-1] if self.final_keys else ""
            # A reader that is alone with a deposed leader has no write to wait behind.
            only_reads = bool(key) or self._name == "reader"
            now_us = self._world.now_us
            self._operation, commands = self._workload.begin(self._name, now_us, only_reads, key)
            self._send(commands)
            self._expect(self.patience_us)


class Subscriber(Client):
    """Listens on a server, whatever its role."""

    pause_us = 2 * TIMEOUT_US

    def opened(self, endpoint: Endpoint) -> None:
        self._send([["SUBSCRIBE", CHANNEL]])
        self._expect(20 * TIMEOUT_US)

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        endpoint.acknowledge(len(data))
        self._reader.receive(data)
        for reply in self._reader.replies():
            if reply[0] == b"message":
                self._workload.on_message(endpoint, reply[2], self._world.now_us, self._server)


class BulkWriter:
    """Writes large values to the leader at a steady rate, from the leader's own host."""

    def __init__(self, group: Group, conditions: Conditions) -> None:
        self.is_active = True
        self._group = group
        self._value = b"x" * conditions.value_bytes
        self._interval_us = max(
            TIMEOUT_US, conditions.value_bytes * US_PER_S // conditions.write_bytes_per_s
        )
        group.world.after(4 * TIMEOUT_US, self._write)

    def _write(self) -> None:
        if self.is_active:
            for leader in self._group.leaders():
                leader.ask([b"SET", b"bulk", self._value], lambda reply: None)
            self._group.world.after(self._interval_us, self._write)

"""Clients that run the workload of ``compat/histories.py`` on real servers.

Each client uses one server for as long as it answers, and never checks that the server still leads.
Clients on a server's host reach that server even when it is cut off from all others.
"""

import contextlib
import threading
import time
from collections.abc import Callable
from random import Random

from compat.histories import CHANNEL, Workload
from compat.nemesis.deployment import Deployment, Server, eventually
from pyredis.protocol.client.blocking import Client, ClientError

_PAUSE_S = 0.05
_PATIENCE_S = 5


class RecordingClients:
    """The threads of these clients, and their shared history. They start at once."""

    def __init__(self, deployment: Deployment, seed: int) -> None:
        self._deployment = deployment
        self._workload = Workload(Random(seed))
        self._lock = threading.Lock()
        self._is_stopping = False
        hosts = [deployment.outside, *(each.host for each in deployment.servers)]
        self._threads = [
            threading.Thread(target=self._work, args=(host, job), daemon=True)
            for host in hosts
            for job in (self._operate, self._read, self._listen)
        ]
        for thread in self._threads:
            thread.start()

    def _work(self, host: str, job: Callable[[Client, Server], None]) -> None:
        rng = Random(f"{host} {job.__name__}")
        with self._deployment.network.on(host):
            while not self._is_stopping:
                server = rng.choice(self._deployment.servers)
                with contextlib.suppress(ClientError), server.connect(_PATIENCE_S) as client:
                    job(client, server)
                time.sleep(_PAUSE_S)

    def _operate(self, client: Client, server: Server, only_reads: bool = False) -> None:
        is_served = client.call("ROLE")[0] == b"master"
        while is_served and not self._is_stopping:
            is_served = self._run(client, server, only_reads)
            time.sleep(_PAUSE_S)

    def _read(self, client: Client, server: Server) -> None:
        self._operate(client, server, only_reads=True)

    def _run(self, client: Client, server: Server, only_reads: bool, key: str = "") -> bool:
        name = threading.current_thread().name
        with self._lock:
            operation, commands = self._workload.begin(name, _now_us(), only_reads, key)
        reply = client.pipeline(commands)[-1]
        with self._lock:
            return self._workload.end(operation, reply, _now_us(), server.name)

    def _listen(self, client: Client, server: Server) -> None:
        client.call("SUBSCRIBE", CHANNEL)
        while not self._is_stopping:
            message = client.read()[2]
            with self._lock:
                self._workload.on_message(client, message, _now_us(), server.name)

    def finish(self) -> list[str]:
        """Stop the clients, read all objects once more, and return what is wrong."""
        self._is_stopping = True
        for thread in self._threads:
            thread.join()
        deployment = self._deployment

        def read_all() -> str:
            primary = deployment.primary("")
            with primary.connect(_PATIENCE_S) as client:
                keys = self._workload.keys()
                is_read = all(self._run(client, primary, True, key) for key in keys)
            return "" if is_read else "a last read was refused"

        unread = eventually(read_all, 15)
        operations = self._workload.client_history.operations
        answered = sum(each.status == "ok" for each in operations)
        deployment.notes.append(f"history: {answered} of {len(operations)} operations answered")
        return [*filter(None, [unread]), *list(self._workload.problems())[-3:]]


def _now_us() -> int:
    return time.monotonic_ns() // 1000

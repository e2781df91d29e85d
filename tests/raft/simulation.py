"""Raft groups under random faults in the simulator: ``python -m tests.raft.simulation``.

A run has a phase of faults, then repairs everything. It fails if a property of ``lab/raft`` is
violated after any step, if the clients' history is not linearizable, if service does not return
within five election timeouts of the last repair, or if the members' data differs at any index.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import sys
from collections.abc import Callable, Iterator, Sequence
from random import Random
from typing import NamedTuple

from compat.histories import CHANNEL, Workload
from pyredis.data.keyspace.digest import data_digest
from pyredis.lab.history.operations import Operation
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.nodes.server import PORT
from pyredis.lab.raft.process import SimRaftNode
from pyredis.lab.raft.properties import Properties
from pyredis.lab.raft.safeguards import SAFEGUARDS
from pyredis.lab.run.safeguards import without
from pyredis.lab.world.network import Endpoint, SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import World
from pyredis.protocol.client.replies import Reply, ReplyReader
from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import PowerCut
from pyredis.tools.lab.arguments import seed_range

TIMEOUT_US = 200_000
FAULTS_US = 30 * TIMEOUT_US
SERVICE_TIMEOUTS = 5


class Client:
    """Runs operations on a server that says it is the primary, for as long as that serves them."""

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
        self._expect(TIMEOUT_US // 2)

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
            self._world.after(self._rng.randrange(TIMEOUT_US // 4), self._connect)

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
        self._world.after(self._rng.randrange(TIMEOUT_US // 5), self._next, self._step)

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
    """Listens on any server, in any role."""

    def opened(self, endpoint: Endpoint) -> None:
        self._send([["SUBSCRIBE", CHANNEL]])
        self._expect(10 * TIMEOUT_US)

    def received(self, endpoint: Endpoint, data: bytes) -> None:
        endpoint.acknowledge(len(data))
        self._reader.receive(data)
        for reply in self._reader.replies():
            if reply[0] == b"message":
                self._workload.on_message(endpoint, reply[2], self._world.now_us, self._server)


class Group:
    """A simulated group with its checks, and no clients."""

    def __init__(self, seed: int, size: int = 3, directives: Sequence[str] = ()) -> None:
        self.world = World(seed)
        trace = Trace()
        self.network = SimNetwork(self.world, trace)
        self.names = [f"n{number}" for number in range(1, size + 1)]
        members = " ".join(f"{name}:{PORT}" for name in self.names)
        timeout = f"raft-election-timeout {TIMEOUT_US // 1000}"
        lines = f"raft-nodes {members}", timeout, "enable-debug-command yes", *directives
        self.nodes = [
            SimRaftNode(self.world, self.network, trace, name, number, lines)
            for number, name in enumerate(self.names, 1)
        ]
        self.violations: list[str] = []
        self._properties = Properties(self.nodes, self.violate)
        self._digests: dict[int, tuple[bytes, str]] = {}  # by applied index
        self._digested: dict[str, object] = {}
        for node in self.nodes:
            node.on_batch = self._observe
            node.on_defect = lambda text: self.violate("defect", text)
            node.boot()

    def violate(self, check: str, text: str) -> None:
        self.violations.append(f"{check}: {text} (at {self.world.now_us / 1e6:.3f} s)")
        self.world.stop()

    def _observe(self, node: SimRaftNode) -> None:
        self._properties.observe(node)
        if node.engine.exit_status:
            self.violate("exit", f"{node.name}: {node.lines[-1][2]}")
        service = node.service
        index = service.dataset.applied_index
        if index % 8 == 0 and self._digested.get(node.name) != (service, index):
            self._digested[node.name] = service, index
            self.compare_data(node)

    def compare_data(self, node: SimRaftNode) -> None:
        """Check that a member has the data that any other had after the same committed entry."""
        service = node.service
        index = service.dataset.applied_index
        if index <= service.raft.commit_index and not (
            node.engine.loading or service.storage.error
        ):
            digest = data_digest(node.engine.ks.dbs, node.engine.release)
            first, name = self._digests.setdefault(index, (digest, node.name))
            if first != digest:
                self.violate("same-data", f"{name} and {node.name} differ after entry {index}")

    def run(self, duration_us: int) -> None:
        if not self.violations:
            self.world.run(self.world.now_us + duration_us)

    def leaders(self) -> list[SimRaftNode]:
        """Return the running members that lead, the one with the latest term last."""
        up = [each for each in self.nodes if each.state is not ProcessState.DOWN]
        leading = [each for each in up if each.service.machine.leading_term]
        return sorted(leading, key=lambda each: each.service.machine.leading_term)


class Faults:
    """Draws faults. Each generator begins one, and ends it after its ``yield``."""

    def __init__(self, group: Group, clients: list[str], rng: Random) -> None:
        self._group = group
        self._network = group.network
        self._rng = rng
        self._clients = clients
        kinds = [getattr(self, name) for name in dir(self) if name.startswith("fault_")]
        # A run uses only some kinds, so that these meet each other more often.
        self._kinds: list[Callable[[SimRaftNode], Iterator[None]]] = rng.sample(
            kinds, rng.choice([2, 3, 5, len(kinds)])
        )
        self._active: list[Iterator[None]] = []
        self._blocks: list[tuple[list[str], list[str]]] = []
        self.story: list[str] = []

    def inflict(self) -> None:
        """Begin a fault, aimed at the leader half of the time, and schedule its end."""
        rng, group = self._rng, self._group
        leaders = group.leaders()
        target = leaders[-1] if leaders and rng.random() < 0.5 else rng.choice(group.nodes)
        kind = rng.choice(self._kinds)
        duration_us = rng.randrange(1, int(rng.choice([0.05, 0.5, 2, 4, 8]) * TIMEOUT_US))
        start_s = group.world.now_us / 1e6
        self.story.append(f"{start_s:.3f} {kind.__name__} {target.name} {duration_us / 1e6:.3f}")
        fault = kind(target)
        next(fault)
        self._active.append(fault)
        group.world.after(duration_us, next, fault, None)

    def repair(self) -> None:
        for fault in self._active:
            next(fault, None)
        for node in self._group.nodes:
            node.boot()

    def _others(self, node: SimRaftNode) -> list[str]:
        return [name for name in self._group.names if name != node.name]

    def _blocked(self, *routes: tuple[list[str], list[str]]) -> Iterator[None]:
        self._blocks += routes
        for route in routes:
            self._network.block(*route)
        yield
        for route in routes:
            self._blocks.remove(route)
            self._network.release(*route)
        for route in self._blocks:
            self._network.block(*route)

    def fault_kill(self, node: SimRaftNode) -> Iterator[None]:
        node.kill()
        yield
        node.boot()

    def fault_power_cut(self, node: SimRaftNode) -> Iterator[None]:
        node.power_off()
        yield
        node.boot()

    def fault_power_cut_within_a_write(self, node: SimRaftNode) -> Iterator[None]:
        disk, target = node.disk, self._rng.choice(["write", "sync", "create", "rename", "remove"])

        def cut(action: str) -> None:
            if action == target and node._in_batch:
                disk._on_action = node._on_disk_action
                raise PowerCut
            node._on_disk_action(action)

        disk._on_action = cut
        yield
        disk._on_action = node._on_disk_action
        node.boot()

    def fault_blackout(self, node: SimRaftNode) -> Iterator[None]:
        for each in self._group.nodes:
            each.power_off()
        yield
        for each in self._group.nodes:
            each.boot()

    def fault_erase(self, node: SimRaftNode) -> Iterator[None]:
        nodes = self._group.nodes
        intact = [each for each in nodes if each is not node and _has_its_files(each)]
        if 2 * len(intact) > len(nodes):
            node.kill()
            node.erase()
        yield
        node.boot()

    def fault_full_disk(self, node: SimRaftNode) -> Iterator[None]:
        node.disk.room_bytes = self._rng.choice([0, 30, 3000])
        yield
        node.disk.room_bytes = None

    def fault_failing_sync(self, node: SimRaftNode) -> Iterator[None]:
        node.disk.faults[self._rng.choice(["sync", "sync_directory", "rename"])] = 5
        yield
        node.disk.faults.clear()

    def fault_slow_disk(self, node: SimRaftNode) -> Iterator[None]:
        node.sync_us = self._rng.randrange(TIMEOUT_US // 2)
        yield
        node.sync_us = 100

    def fault_pause(self, node: SimRaftNode) -> Iterator[None]:
        node.pause()
        yield
        node.resume()

    def fault_clock(self, node: SimRaftNode) -> Iterator[None]:
        node.clock.jump(self._rng.randrange(-3_600_000_000, 3_600_000_000))
        node.clock.drift(self._rng.choice([-900_000, -500_000, 500_000]))
        yield
        node.clock.drift(0)

    def fault_isolate(self, node: SimRaftNode) -> Iterator[None]:
        return self._blocked(([node.name], self._others(node)), (self._others(node), [node.name]))

    def fault_isolate_with_a_slow_clock(self, node: SimRaftNode) -> Iterator[None]:
        node.clock.drift(-900_000)
        rest = [*self._others(node), *(name for name in self._clients if name != "reader")]
        yield from self._blocked(([node.name], rest), (rest, [node.name]))
        node.clock.drift(0)

    def fault_split(self, node: SimRaftNode) -> Iterator[None]:
        everybody = [*self._group.names, *self._clients]
        side = [name for name in everybody if self._rng.random() < 0.5]
        rest = [name for name in everybody if name not in side]
        return self._blocked((side, rest), (rest, side))

    def fault_one_way(self, node: SimRaftNode) -> Iterator[None]:
        others = self._rng.sample(self._others(node), self._rng.randint(1, len(self._others(node))))
        return self._blocked(self._rng.choice([([node.name], others), (others, [node.name])]))

    def fault_slow_routes(self, node: SimRaftNode) -> Iterator[None]:
        routes = self._rng.choice([1, -1])
        sources, targets = [[node.name], self._others(node)][::routes]
        self._network.delay(sources, targets, self._rng.randrange(3 * TIMEOUT_US // 2))
        yield
        self._network.delay(sources, targets, 0)

    def fault_reset(self, node: SimRaftNode) -> Iterator[None]:
        self._network.cut(node.name, self._rng.choice(self._others(node)))
        yield

    def fault_command(self, node: SimRaftNode) -> Iterator[None]:
        command = self._rng.choice([b"FAILOVER", b"FAILOVER", b"SHUTDOWN", b"BGSAVE", b"SAVE"])
        node.ask([command], lambda reply: None)
        yield
        node.boot()


def _has_its_files(node: SimRaftNode) -> bool:
    return node.service.storage.notes.is_recovered and node.disk.exists("raft/log")


class Result(NamedTuple):
    problems: list[str]
    acknowledged: int  # operations
    service_timeouts: float  # from the last repair to the next acknowledged write
    story: list[str]


def simulate(seed: int) -> Result:
    """Run the seed: with three members if it is odd, and else with five."""
    rng = Random(seed)
    log_size = rng.choice(["1kb", "4kb", "20kb", "32mb"])
    group = Group(seed, 3 if seed % 2 else 5, [f"raft-log-max-size {log_size}"])
    group.network.settings.delay_max_us = rng.choice([1000, 1000, 10_000])
    workload = Workload(Random(seed), padding_bytes=rng.choice([0, 0, 300, 3000]))
    names = [*(f"c{number}" for number in range(rng.choice([1, 3]))), "reader"]
    clients = [Client(group.network, name, group.names, workload, rng) for name in names]
    Subscriber(group.network, "listener", group.names, workload, rng)
    faults = Faults(group, names, rng)
    pace_us = rng.choice([1, 2, 4]) * TIMEOUT_US
    while group.world.now_us < FAULTS_US and not group.violations:
        group.run(rng.randrange(pace_us))
        faults.inflict()
    group.run(rng.randrange(2 * TIMEOUT_US))
    faults.repair()
    repaired_us = group.world.now_us
    for client in clients:
        client.patience_us = TIMEOUT_US
        client.leave()  # It may be waiting for a host that has lost its power.
    group.run(SERVICE_TIMEOUTS * TIMEOUT_US)
    operations = workload.history.operations
    written_us = [
        each.end_us
        for each in operations
        if each.status == "ok" and each.f != "read" and each.call_us >= repaired_us
    ]
    if not written_us and not group.violations:
        group.violate("liveness", "no write within five election timeouts of the last repair")
    _finish(group, clients, workload)
    problems = group.violations[:1] or list(workload.problems())
    acknowledged = sum(each.status == "ok" for each in operations)
    service_timeouts = (min(written_us, default=repaired_us) - repaired_us) / TIMEOUT_US
    return Result(problems, acknowledged, service_timeouts, faults.story)


def _finish(group: Group, clients: list[Client], workload: Workload) -> None:
    """Read all objects once more, and compare the members' data."""
    for client in clients:
        client.final_keys = []
        client.leave()
    clients[0].final_keys = workload.keys()
    for _ in range(40):
        for node in group.nodes:
            node.boot()  # A shutdown may have ended only now.
        group.run(TIMEOUT_US)
        indexes = {each.service.dataset.applied_index for each in group.nodes}
        if (
            not clients[0].final_keys
            and len(indexes) == 1
            and all(map(_has_its_files, group.nodes))
        ):
            break
    else:
        group.violate("convergence", "the members do not catch up")
    for node in group.nodes:
        group.compare_data(node)


def removing(names: Sequence[str]) -> contextlib.AbstractContextManager[None]:
    return without([each for each in SAFEGUARDS if each.name in names])


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=seed_range, default=range(1, 101), metavar="A..B")
    parser.add_argument("--without", choices=[each.name for each in SAFEGUARDS], metavar="NAME")
    options = parser.parse_args()
    results = []
    with removing([options.without]):
        for seed in options.seeds:
            results.append(result := simulate(seed))
            if result.problems:
                print(f"seed {seed}: {result.problems[0]}", flush=True)
                if options.without:
                    return 1
                if len(options.seeds) == 1:
                    print(*result.story, sep="\n")
    failed = sum(bool(result.problems) for result in results)
    acknowledged = sum(result.acknowledged for result in results)
    slowest = max(result.service_timeouts for result in results)
    print(f"{len(results)} runs, {failed} failed; {acknowledged:,} operations acknowledged")
    print(f"Writes resumed at most {slowest:.2f} election timeouts after the last repair.")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())

"""Random faults of a simulated group, and damage to its files."""

import itertools
from collections.abc import Callable, Iterator
from functools import partial
from random import Random

from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.nodes.server import PORT
from pyredis.lab.raft.process import SimRaftNode
from pyredis.lab.world.world import US_PER_S
from pyredis.server.inmemory.disk import PowerCut
from tests.raft.simulation.conditions import Conditions
from tests.raft.simulation.group import TIMEOUT_US, Group, has_its_files

Kind = Callable[[SimRaftNode], Iterator[None]]


class Faults:
    """Draws faults. Each generator begins one, and ends it after its ``yield``."""

    longest_timeouts: tuple[float, ...] = (0.05, 0.5, 2, 4, 8)  # of a fault; one is drawn for each

    def __init__(
        self, group: Group, conditions: Conditions, clients: list[str], rng: Random
    ) -> None:
        self._group = group
        self._network = group.network
        self._rng = rng
        self._clients = clients
        self._conditions = conditions
        self._kinds = self._draw_kinds()
        self._active: list[Iterator[None]] = []
        self._blocks: list[tuple[list[str], list[str]]] = []
        self.story: list[str] = []

    def _draw_kinds(self) -> list[Kind]:
        """Choose only some kinds for a run, so that these meet each other more often."""
        kinds = [getattr(self, name) for name in dir(self) if name.startswith("fault_")]
        return self._rng.sample(kinds, self._rng.choice([2, 3, 5, len(kinds)]))

    def inflict(self) -> None:
        """Begin a fault, which targets the leader half of the time, and schedule its end."""
        rng, group = self._rng, self._group
        leaders = group.leaders()
        target = leaders[-1] if leaders and rng.random() < 0.5 else rng.choice(group.nodes)
        kind = rng.choice(self._kinds)
        duration_us = rng.randrange(1, int(rng.choice(self.longest_timeouts) * TIMEOUT_US))
        fault = self._begin(kind, target, f"{(group.world.now_us + duration_us) / 1e6:.3f}")
        group.world.after(duration_us, next, fault, None)

    def leave_behind(self) -> None:
        """Take a member away until the repair, so that it has much to catch up on."""
        node = self._rng.choice(self._group.nodes)
        kind = self._rng.choice([self.fault_kill, self.fault_erase])
        self._begin(kind, node, "the repair")

    def _begin(self, kind: Kind, node: SimRaftNode, end: str) -> Iterator[None]:
        start_s = self._group.world.now_us / 1e6
        self.story.append(f"{start_s:.3f} {kind.__name__} {node.name} until {end}")
        fault = kind(node)
        next(fault)
        self._active.append(fault)
        return fault

    def remove_leader(self) -> None:
        """Take the leader out of its office until the repair, in one of several ways."""
        kinds = [
            self.fault_kill,
            self.fault_pause,
            self._hang,
            self._kill_without_dns,
            self._hand_over,
        ]
        for leader in self._group.leaders():
            self._begin(self._rng.choice(kinds), leader, "the repair")

    def _hang(self, node: SimRaftNode) -> Iterator[None]:
        node.sync_us = 3600 * US_PER_S
        node.ask([b"SET", b"last", b"write"], lambda reply: None)
        yield
        node.power_off()
        self._conditions.impose(self._group)

    def _kill_without_dns(self, node: SimRaftNode) -> Iterator[None]:
        for each in self._group.nodes:
            each.host.resolver.fails = True
        for pair in itertools.combinations(self._group.names, 2):
            self._network.cut(*pair)
        node.kill()
        yield
        for each in self._group.nodes:
            each.host.resolver.fails = False

    def _hand_over(self, node: SimRaftNode) -> Iterator[None]:
        """Have the leader hand over soon after the restart of a follower."""
        follower = self._rng.choice([each for each in self._group.nodes if each is not node])
        follower.kill()
        follower.boot()
        self._group.run(self._rng.randrange(3 * TIMEOUT_US))
        to_follower = [b"FAILOVER", b"TO", follower.name.encode(), b"%d" % PORT]
        node.ask(self._rng.choice([[b"SHUTDOWN"], to_follower]), lambda reply: None)
        yield

    @property
    def are_active(self) -> bool:
        """Whether a fault has begun since the last ``repair``."""
        return bool(self._active)

    def repair(self) -> None:
        for fault in self._active:
            next(fault, None)
        self._active.clear()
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
            if action == target and node.in_batch:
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
        intact = [each for each in nodes if each is not node and has_its_files(each)]
        if 2 * len(intact) > len(nodes):
            node.kill()
            node.erase()
        yield
        node.boot()

    def fault_full_disk(self, node: SimRaftNode) -> Iterator[None]:
        node.disk.free_bytes = self._rng.choice([0, 30, 3000])
        yield
        node.disk.free_bytes = None

    def fault_failing_sync(self, node: SimRaftNode) -> Iterator[None]:
        node.disk.faults[self._rng.choice(["sync", "sync_directory", "rename"])] = 5
        yield
        node.disk.faults.clear()

    def fault_slow_disk(self, node: SimRaftNode) -> Iterator[None]:
        node.sync_us = self._rng.randrange(3 * TIMEOUT_US // 2)
        yield
        self._conditions.impose(self._group)

    def fault_throttle(self, node: SimRaftNode) -> Iterator[None]:
        routes = [([node.name], self._others(node)), (self._others(node), [node.name])]
        self._network.throttle(*self._rng.choice(routes), self._rng.choice([1000, 20_000]))
        yield
        self._conditions.impose(self._group)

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

    def fault_snapshot(self, node: SimRaftNode) -> Iterator[None]:
        node.ask([b"BGREWRITEAOF"], lambda reply: None)
        yield


class Damage(Faults):
    """Also changes files behind the members' backs, which Raft assumes never to happen."""

    longest_timeouts = (2, 8, 8)  # The others need time to go on without the member.

    def _draw_kinds(self) -> list[Kind]:
        outage = self._rng.choice([self.fault_kill, self.fault_isolate, self.fault_pause])
        going_back = self._rng.choice([self.damage_earlier_copy, self.damage_cut_log])
        flip = self._rng.choice([self.damage_bit_in_log, self.damage_bit_in_snapshot])
        return [going_back, going_back, flip, flip, outage, *super()._draw_kinds()[:1]]

    def leave_behind(self) -> None:
        for node in self._group.nodes:
            node.copy_disk()
        self._begin(self.fault_kill, self._rng.choice(self._group.nodes), "the repair")

    def inflict(self) -> None:
        for node in self._group.nodes:
            if self._rng.random() < 0.2:
                node.copy_disk()
        super().inflict()

    def _going_back(self, node: SimRaftNode, damage: Callable[[], None]) -> Iterator[None]:
        """Damage a stopped member. Some others may fail then, and all the rest run with it."""
        nodes = self._group.nodes
        running = [each for each in nodes if each is not node and each.state is ProcessState.UP]
        count = min(len(running), self._rng.choice([0, len(nodes) // 2, len(nodes) // 2]))
        absent = self._rng.sample(running, count)
        for each in (node, *absent):
            each.kill()
        damage()
        for each in nodes:
            if each not in absent:
                each.boot()
        yield
        for each in absent:
            each.boot()

    def damage_earlier_copy(self, node: SimRaftNode) -> Iterator[None]:
        return self._going_back(node, node.restore_disk)

    def damage_cut_log(self, node: SimRaftNode) -> Iterator[None]:
        size_bytes = self._rng.choice([1, 400, 4000])
        return self._going_back(node, partial(node.cut_log, size_bytes))

    def damage_bit_in_log(self, node: SimRaftNode) -> Iterator[None]:
        node.damage_log()
        yield

    def damage_bit_in_snapshot(self, node: SimRaftNode) -> Iterator[None]:
        node.damage_snapshot()
        # The damage matters once a member has to read that file, for itself or for another.
        outage = self._rng.choice([self.fault_erase, self.fault_erase, self.fault_kill])
        return outage(self._rng.choice(self._group.nodes))

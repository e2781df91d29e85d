"""A slot migration's source and target on a faulty network: one owner remains, with all writes.

The data is a single counter, which each command sets. ``Source`` and ``Target`` are minimal
drivers: they pause writes, receive claims and detect failures.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.base.interfaces.machine import Close, Connect, Connected, Lost, Received, Send, Tick
from pyredis.cluster.model.events import SlotMigrationDecision
from pyredis.cluster.server.migration import exporting, importing, wire
from pyredis.cluster.server.migration.tasks import IMPORT, MIGRATE, TRANSITIONS, State, Task
from pyredis.config.config import Config
from pyredis.protocol.resp import RequestReader

STEP_MS = 100
SLOTS = 0b11


class Source:
    """The node that owns the slots at the start."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.count = 0
        self.epoch = self.claimed = 5
        self.owns, self.is_paused = True, False
        self.sent_bytes = 0
        self.asked_ms: int | None = None
        self.machine = exporting.Exporter(Config(), lambda: self.epoch, self.may_reclaim)

    def may_reclaim(self, node_id: str, since_ms: int) -> bool:
        """Return whether the source may take its slots back: False at first, then always True.

        True stands for a target that has answered, or is flagged FAIL.
        """
        if self.asked_ms is None:
            self.asked_ms = self.world.now_ms
            return False
        return True

    def write(self) -> bool:
        if not self.owns or self.is_paused:
            return False
        self.count += 1
        if self.machine.task is not None:
            self.send()
        return True

    def send(self) -> None:
        data = b"%d" % self.count
        self.sent_bytes += len(data)
        self.world.down.append(wire.chunk(data))

    def request(self, argv: list[bytes]) -> None:
        now_ms, word = self.world.now_ms, argv[2]
        if word == b"COPY":
            if self.machine.task is not None or not self.owns:
                self.world.down.append(b"-NOTREADY\r\n")
                return
            self.sent_bytes = 0
            self.world.migrates = Task("t", SLOTS, "s", "d", MIGRATE, 0)
            self.perform(self.machine.begin(now_ms, 0, self.world.migrates))
        elif word == b"ACK":
            self.machine.acknowledge(now_ms, *map(int, argv[3:]))
        else:
            assert word == b"GIVEUP"
            self.perform(self.machine.on_giveup(now_ms))

    def perform(self, outcomes: Sequence[exporting.Action]) -> None:
        for each in outcomes:
            if isinstance(each, exporting.SendToTarget):
                self.world.down.append(each.data)
            elif isinstance(each, exporting.PauseSlots):
                self.is_paused = True
                self.send()
                self.epoch = max(self.epoch, each.epoch)
            elif isinstance(each, exporting.ResumeWrites):
                self.is_paused = False
            elif isinstance(each, exporting.Reclaim):
                self.epoch = self.claimed = self.epoch + 1
                self.world.claims.append(self)
            elif isinstance(each, exporting.End):
                self.asked_ms = None

    def step(self) -> None:
        if self.machine.task is not None and self.sent_bytes == 0:
            self.send()
        progress = exporting.Progress(
            self.sent_bytes > 0, self.is_paused, self.sent_bytes, self.epoch
        )
        self.perform(self.machine.advance(self.world.now_ms, progress))


class Target:
    """The node that imports the slots, with a stub of its data server."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.count = -1
        self.claimed = 3
        self.owns = False
        self.has_copy = True
        self.machine = importing.Importer(self)

    def wall_ms(self) -> int:
        return 0

    def silence_max_ms(self) -> int:
        return 3000

    def login(self) -> Sequence[bytes]:
        return ()

    def largest_epoch(self) -> int:
        return self.claimed

    def used_epoch(self) -> int:
        return self.claimed

    def is_replicated(self) -> bool:
        return True

    def is_copied(self) -> bool:
        return self.has_copy

    def write(self) -> bool:
        self.count += self.owns
        return self.owns

    def perform(self, outcomes: Sequence[importing.Action]) -> None:
        world = self.world
        for each in outcomes:
            if isinstance(each, Connect):
                world.open()
            elif isinstance(each, Send):
                world.up.append(each.data)
            elif isinstance(each, Close):
                world.close_after_sending()
            elif isinstance(each, importing.Run):
                self.count = int(each.commands)
            elif isinstance(each, importing.Claim):
                self.owns, self.claimed = True, each.epoch
                world.claims.append(self)
            elif isinstance(each, importing.Abandon):
                self.count = -1
            else:
                assert isinstance(each, importing.Expect | SlotMigrationDecision)

    def step(self) -> None:
        task = self.world.imports
        if self.machine.task is None and not task.is_finished:
            if task.state is State.FAILED:
                task.transition(State.NONE, 0)
            self.perform(self.machine.begin(self.world.now_ms, task, "s", 1, False))
        self.perform(self.machine.step(self.world.now_ms, Tick()))
        self.perform(self.machine.advance(self.world.now_ms))


class World:
    """Two simulated nodes, their migration link, and the slot claims in transit between them."""

    def __init__(self) -> None:
        self.now_ms = 1_000_000
        self.imports = Task("t", SLOTS, "s", "d", IMPORT, 0)
        self.migrates = Task("t", SLOTS, "s", "d", MIGRATE, 0)
        self.up: deque[bytes] = deque()  # from the target to the source
        self.down: deque[bytes] = deque()
        self.is_open = self.is_blocked = self.is_stalled = False
        self.link = 0
        self.written = 0
        self.claims: deque[Source | Target] = deque()
        self.source, self.target = Source(self), Target(self)

    def open(self) -> None:
        self.cut()
        self.link += 1
        self.is_open = True
        self.target.perform(self.target.machine.step(self.now_ms, Connected(self.link)))

    def close_after_sending(self) -> None:
        while self.up and not self.is_blocked:
            self.read_up()
        self.cut()

    def cut(self) -> None:
        """Close the link, and drop the data in transit."""
        if self.is_open:
            self.is_open = False
            self.source.perform(self.source.machine.on_link_lost(self.now_ms))
            self.up.clear()
            self.down.clear()
            self.target.perform(self.target.machine.step(self.now_ms, Lost(self.link)))

    def read_up(self) -> None:
        reader = RequestReader()
        reader.receive(self.up.popleft())
        while (argv := reader.next()) is not None:
            self.source.request(argv)

    def deliver_claims(self) -> None:
        """Deliver the cluster bus messages that claim slots, unless the target is stalled."""
        while self.claims and not self.is_stalled:
            source, target = self.source, self.target
            if self.claims.popleft() is target and target.claimed > source.claimed:
                source.owns = False
                source.perform(source.machine.on_new_owner(self.now_ms, "d"))
            elif source.claimed > target.claimed:
                target.owns = False

    def step(self) -> None:
        """Advance the clock, and deliver one message in each direction."""
        self.now_ms += STEP_MS
        self.deliver_claims()
        if not self.is_blocked:
            if self.up:
                self.read_up()
            if self.down and not self.is_stalled:
                event = Received(self.link, self.down.popleft())
                self.target.perform(self.target.machine.step(self.now_ms, event))
        self.source.step()
        if not self.is_stalled:
            self.target.step()

    def write(self) -> None:
        """Write to the node that accepts it, and assert that at most one does."""
        nodes = [self.source] if self.is_stalled else [self.source, self.target]
        taken = [node for node in nodes if node.write()]
        assert len(taken) <= 1, "two nodes accept writes"
        self.written += len(taken)


EVENTS = [
    *["turn"] * 12,
    *["write"] * 6,
    *("cut", "cut", "block", "block", "stall", "stall", "wait", "copy", "stop"),
]


@settings(max_examples=150, deadline=None)
@given(st.lists(st.sampled_from(EVENTS), max_size=60))
def test_one_owner_remains_with_every_write(events: list[str]) -> None:
    world = World()
    for event in events:
        if event == "turn":
            world.step()
        elif event == "write":
            world.write()
        elif event == "cut":
            world.cut()
        elif event == "block":
            world.is_blocked = not world.is_blocked
        elif event == "stall":
            world.is_stalled = not world.is_stalled
        elif event == "wait":
            for _ in range(40):
                world.step()
        elif event == "copy":
            world.target.has_copy = not world.target.has_copy
        elif not world.imports.is_finished:
            world.target.perform(world.target.machine.cancel("Canceled by user"))
    world.is_blocked = world.is_stalled = False
    world.target.has_copy = True
    for _ in range(600):
        world.step()
    world.write()
    owners = [node for node in (world.source, world.target) if node.owns]
    assert len(owners) == 1
    assert owners[0].count == world.written
    assert world.imports.state in (State.COMPLETED, State.CANCELED)
    assert (owners[0] is world.target) == (world.imports.state is State.COMPLETED)
    assert not world.source.is_paused


def test_every_state_is_reachable_and_has_transitions() -> None:
    reached = {State.NONE}.union(*TRANSITIONS.values())
    assert reached == set(State) == set(TRANSITIONS)

"""A replicated group whose writes ``Copies`` tracks. See ``stubs.py``."""

from typing import Any

from pyredis.lab.checks.copies import Copies
from tests.lab.checks.stubs import NOW, S, ScriptedModel, StubDataNode, StubRun


class TrackedGroup(StubRun):
    """The primary a and its replicas b and c, which all have the writes 0 and 1; and a lone d.

    They started at 1 s, and the writes arrived at 2 s.
    """

    def __init__(self, clients: str = "w") -> None:
        super().__init__("a b c d", "s", clients)
        self.written: list[str] = []  # the primaries that have executed a new write
        self.copies = Copies(
            ScriptedModel(self),
            lambda copy, client: self.written.append(copy.node.name),
            self.violations.append,
        )
        self.of = self.copies.of
        self.b.follow(self.a)
        self.c.follow(self.a)
        self.world.now_us = S
        for node in self.nodes.values():
            self.copies.on_ready(node, "")
        self.world.now_us = 2 * S
        for node in (self.a, self.b, self.c):
            self.hold(node, 0, 1)
        self.first = self.of["a"].tenure
        self.world.now_us = NOW
        self.written.clear()
        self.model.calls.clear()

    def hold(self, node: StubDataNode, *writes: int) -> None:
        node.hold(*writes)
        self.copies.observe(node)

    def send(self, node: StubDataNode, line: str) -> None:
        self.copies.on_command(node, line.encode().split())

    def promote(self, node: StubDataNode) -> Any:
        node.promote()
        self.copies.observe(node)
        return self.of[node.name].tenure

    def follow(self, node: StubDataNode, primary: StubDataNode, *, is_synced: bool = True) -> None:
        node.follow(primary, is_synced=is_synced)
        self.copies.observe(node)


def full_sync(run: TrackedGroup, node: StubDataNode, primary: StubDataNode, *writes: int) -> None:
    """Make a replica discard its data in two steps, and then load ``writes``."""
    node.follow(primary, is_synced=False)
    node.replication.receiver.snapshot = 1
    for kept in ((1,), ()):
        run.hold(node, *kept)
    node.follow(primary)
    run.hold(node, *writes)

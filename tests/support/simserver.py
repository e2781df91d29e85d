"""An in-process server with a simulated disk, which can be killed and restarted."""

import random
from collections.abc import Callable
from typing import Any

from pyredis.base.interfaces.system import ManualClock
from pyredis.commands.table import command_table
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from pyredis.node.node import DataNode
from pyredis.protocol.resp import encode_command
from pyredis.protocol.specs.registry import Table
from pyredis.server.inmemory.disk import SimDisk
from tests.support import EngineClient, to_argv
from tests.support.disks import ManualChildren


class SimServer:
    """An in-process server. Calling it runs a command; ``log`` has its log lines."""

    def __init__(
        self,
        disk: SimDisk,
        clock: ManualClock | None = None,
        table: Table | None = None,
        before: Callable[[EngineClient], object] = lambda client: None,
        **settings: Any,
    ) -> None:
        """Start the server and load its files; ``before`` runs during loading. Raises LoadError.

        Tests with thousands of servers can share one ``table`` if they do not need its counters.
        """
        self.disk = disk
        self.clock = clock or ManualClock()
        self.log: list[str] = []
        self.children = ManualChildren()
        config = Config()
        wanted = {"appendonly": "yes", "save": "", **settings}
        for name, value in wanted.items():
            config.load(name.replace("_", "-"), [str(value)])
        self.engine = Engine(
            config,
            self.clock,
            random.Random(1),
            table or command_table(),
            lambda level, text: self.log.append(text),
        )
        self.node = DataNode(self.engine)
        self.node.child.connect(self.children)
        self.node.saver.connect(disk)
        self.node.loader.connect(disk)
        self.node.aof.connect(disk)
        self.engine.begin_batch()
        loader = self.node.loader
        if loader.begin_loading():
            before(EngineClient(self.node, self.clock))
            while loader.load_slice() is not None:
                pass
        self.node.start()
        self.client = EngineClient(self.node, self.clock)

    def __call__(self, *args: Any) -> Any:
        return self.client(*args)

    def feed(self, *commands: tuple[Any, ...]) -> list[Any]:
        """Run several commands in one batch, and return their replies."""
        self.engine.begin_batch()
        wire = b"".join(encode_command(to_argv(command)) for command in commands)
        self.engine.feed(self.client.session, wire)
        self.engine.end_batch()
        self.engine.take_output()
        return self.client.replies()

    def tick(self, duration_ms: int = 100) -> None:
        """Advance the clock, and run the periodic tasks."""
        self.clock.advance(duration_ms)
        self.engine.begin_batch()
        self.engine.cron()
        self.engine.end_batch()

    def connect(self) -> EngineClient:
        """Return a new client."""
        return EngineClient(self.node, self.clock)

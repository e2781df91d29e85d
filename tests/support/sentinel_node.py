"""One Sentinel in this process, with a real engine and no network."""

import random

from pyredis.base.interfaces.system import ManualClock
from pyredis.config.config import Config
from pyredis.engine.engine import Engine
from pyredis.sentinel.machine import Sentinel
from pyredis.sentinel.model.settings import Settings
from pyredis.sentinel.server.commands import command_table
from pyredis.sentinel.server.service import SentinelNode
from tests.sentinel.world import Environment
from tests.support import EngineClient

NAME = "mymaster"
ID = "5" * 40


class Shell(Environment):
    """A stub shell that records the actions."""

    def __init__(self) -> None:
        self.saved: list[str] = []
        self.scripts: list[tuple[str, ...]] = []
        self.killed_jobs: list[int] = []
        self.is_full = False
        self.saves = 0
        self.lookups: list[str] = []

    def read(self, path: str) -> bytes:
        return "\n".join(self.saved).encode()

    def replace(self, path: str, content: bytes) -> None:
        if self.is_full:
            raise OSError(28, "No space left on device")
        self.saved = content.decode().splitlines()
        self.saves += 1

    def resolve(self, name: str) -> None:
        self.lookups.append(name)

    def run_script(self, job: int, argv: tuple[str, ...]) -> None:
        self.scripts.append(argv)

    def kill_script(self, job: int) -> None:
        self.killed_jobs.append(job)

    def exit(self, status: int) -> None:
        raise AssertionError(f"exit with {status}")


def new_sentinel() -> tuple[EngineClient, Shell]:
    """Return a client of a pyredis Sentinel that monitors a closed port."""
    clock = ManualClock()
    engine = Engine(Config(), clock, random.Random(1), command_table())
    machine = Sentinel(Settings(my_id=ID), clock, random.Random(1), Environment())
    shell = Shell()
    engine.config_path = "/etc/sentinel.conf"
    node = SentinelNode(engine, machine, shell, shell)
    service = node.service
    client = EngineClient(node, clock)
    machine.add_group(service.now_ms, NAME, "127.0.0.1", 1, 2)
    service.start()
    return client, shell

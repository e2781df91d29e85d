"""Helpers for the scripting tests: sample scripts, busy scripts and what scripts propagate."""

from typing import Any

from pyredis.engine.engine import Engine
from pyredis.node.node import DataNode
from tests.support import ROOT, EngineClient, Listener, new_client, new_node
from tests.support.clocks import TickingClock

KILLED = b"ERR Script killed by user with SCRIPT KILL..."
BUSY = b"BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE."


def corpus(name: str) -> list[str]:
    """Return the scripts of a file in ``tests/lua``, one per line."""
    lines = (ROOT / "tests" / "lua" / f"{name}.txt").read_text("utf-8").splitlines()
    return [line for line in lines if not line.startswith("-- ")]


def watched(**settings: Any) -> tuple[EngineClient, list[Any]]:
    """A client, and a record of the commands that its server propagates to the AOF and replicas."""
    client = new_client(**settings)
    units: list[Any] = []
    client.engine.feeds.append(Listener(units.append))
    client.engine.update_observers()
    return client, units


def commands(unit: list[Any]) -> list[bytes]:
    return [b" ".join(argv) for _, argv in unit]


def slow_pair() -> tuple[EngineClient, EngineClient, list[tuple[Any, ...]], list[Any]]:
    """Two clients, and a list of commands that the second sends while a script is busy."""
    engine = new_node(busy_reply_threshold=20)[0].engine
    clock = TickingClock()
    engine = Engine(engine.config, clock, engine.rng, engine.table)
    caller = EngineClient(DataNode(engine), clock)
    other = caller.another()
    requests: list[tuple[Any, ...]] = []
    replies: list[Any] = []

    def poll() -> None:
        if requests:
            other.send(*requests.pop(0))
            replies.extend(other.replies())

    engine.poll_clients = poll
    return caller, other, requests, replies

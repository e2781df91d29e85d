"""The Python examples in ARCHITECTURE.md and the READMEs run unmodified.

Examples that show how to drive a state machine leave the driver to the reader. These tests supply
one that delivers only clock ticks and stops after a short time.
"""

import random
import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyredis.base.interfaces.machine import Tick
from pyredis.base.interfaces.system import ManualClock
from pyredis.cluster.machine import Machine
from pyredis.config.config import Config
from pyredis.replication.replica import Replica
from pyredis.sentinel.machine import Sentinel
from pyredis.sentinel.model.settings import Settings
from tests.support import new_node

ROOT = Path(__file__).parent.parent
NAMES = (
    "ARCHITECTURE.md",
    "sentinel/README.md",
    "cluster/README.md",
    "pyredis/lab/README.md",
    "pyredis/replication/README.md",
)
EXAMPLES = {
    name: re.findall(r"^```python\n(.*?)^```", (ROOT / name).read_text(), re.S | re.M)
    for name in NAMES
}


class End(Exception):
    """Raised by the stub driver to end an example."""


def assumed_names() -> dict[str, Any]:
    """Return the names that the examples assume to exist."""
    server = SimpleNamespace(
        wall_ms=lambda: 0,
        offset=lambda: 0,
        silence_ms=lambda: 0,
        slots_with_keys=lambda: 0,
    )
    context = new_node()[0].replication.replica.context
    events = iter([Tick(), Tick()])

    def next_event(until: int | None) -> Tick:
        for event in events:
            return event
        raise End

    return {
        "Machine": Machine,
        "Sentinel": Sentinel,
        "Settings": Settings,
        "Random": random.Random,
        "clock": ManualClock(),
        "rng": random.Random(1),
        "config": Config(),
        "now_ms": 1000,
        "environment": SimpleNamespace(),
        "server": server,
        "nodes_conf": "",
        "perform": repr,
        "next_event": next_event,
        "Replica": Replica,
        "context": context,
    }


@pytest.mark.parametrize("name", NAMES)
def test_examples_run(name: str) -> None:
    assert EXAMPLES[name]
    for code in EXAMPLES[name]:
        try:
            exec(compile(code, name, "exec"), assumed_names())
        except End:
            pass

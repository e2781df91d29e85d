"""Every command runs on every kind of server, in both protocols and inside a transaction.

Command handlers are shared between kinds of server that are built from different components. A
handler that needs a component which its server lacks fails with "internal error".
"""

from collections.abc import Callable, Iterator
from random import Random
from typing import Final

import pytest

from compat.differential.generate import Template
from pyredis.protocol.specs.registry import Entry
from tests.support import EngineClient, new_client
from tests.support.cluster_node import start as cluster_node
from tests.support.sentinel_node import NAME, new_sentinel

ENDS_THE_PROCESS: Final = {
    *("DEBUG SEGFAULT", "DEBUG PANIC", "DEBUG RESTART", "DEBUG CRASH-AND-RECOVER"),
    *("DEBUG OOM", "DEBUG ASSERT"),
}
"""Tested on real processes, in tests/commands/test_debug.py."""
RECONFIGURES: Final = ("ACL", "CLUSTER", "CONFIG", "DEBUG", "SENTINEL", "CLIENT PAUSE")


def replica() -> EngineClient:
    client = new_client()
    assert client("REPLICAOF", "127.0.0.1", 1) == b"OK"
    return client


KINDS: Final[dict[str, Callable[[], EngineClient]]] = {
    "primary": new_client,
    "replica": replica,
    "cluster primary": cluster_node,
    "cluster replica": lambda: cluster_node(is_replica=True),
    "Sentinel": lambda: new_sentinel()[0],
}


def requests(entry: Entry, rng: Random) -> Iterator[list[bytes]]:
    """Yield test requests for a command: two with the fewest arguments, and two random ones."""
    words = entry.spec.name.encode().split()
    for filler in (b"1", NAME.encode()):
        yield [*words, *[filler] * (entry.arity_min - len(words))]
    if not entry.children:
        template = Template(entry, [b"{a}1", b"{a}2"])
        yield from (template.draw(rng) for _ in range(2))


@pytest.mark.sample(1)
@pytest.mark.parametrize("kind", KINDS)
def test_no_command_fails_with_an_internal_error(kind: str) -> None:
    rng, failed = Random(1), []
    server = KINDS[kind]()
    role = server.engine.role
    for entry in list(server.engine.table.all()):
        if entry.spec.name in ENDS_THE_PROCESS:
            continue
        engine = server.engine
        engine.config.enable_debug_command = "yes"
        for number, request in enumerate(requests(entry, rng)):
            client = server.another()
            client.send("HELLO", 2 + number % 2)
            for each in (["MULTI"], request, ["EXEC"]) if number == 3 else (request,):
                client.send(*each)
            if b"internal error" in client.take() or engine.stats.unexpected_errors:
                failed.append(request)
                engine.stats.unexpected_errors = 0
            engine.disconnect(client.session)
        if (
            entry.spec.name.startswith(RECONFIGURES)
            or engine.role != role
            or engine.exit_status is not None
        ):
            server = KINDS[kind]()
    assert not failed

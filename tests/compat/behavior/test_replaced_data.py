"""What WATCH and client tracking report when the dataset is replaced, compared with Redis."""

from contextlib import ExitStack, closing
from typing import Any

import pytest

from pyredis import local
from tests.compat.behavior.servers import connect, start

pytestmark = pytest.mark.needs("micromamba")

KEYS = ["key:0", "key:1", "key:2"]
"""The first key exists before and after a load of other data, and the second only before it."""
TRACKING_OPTIONS = [[], ["BCAST"], ["OPTIN"], ["OPTOUT"]]


class ObservedServer:
    """A server with one client for each tracking mode, and one that watches each key."""

    def __init__(self, stack: ExitStack, program: local.Program) -> None:
        server = start(stack, program, "--appendonly", "yes")
        self.admin = stack.enter_context(closing(server.client()))
        self.admin("SET", "key:0", "a")
        self.admin("SAVE")
        self.admin("MSET", "key:0", "b", "key:1", "b")
        self.admin("BGREWRITEAOF")
        self.wait_for_info(b"aof_rewrite_in_progress:0")
        self.trackers = []
        for options in TRACKING_OPTIONS:
            tracker = stack.enter_context(closing(server.client()))
            tracker("HELLO", 3)
            tracker("CLIENT", "TRACKING", "ON", *options)
            tracker("MGET", *KEYS)
            self.trackers.append(tracker)
        self.watchers = []
        for key in KEYS:
            watcher = stack.enter_context(closing(server.client()))
            watcher("WATCH", key)
            self.watchers.append(watcher)

    def wait_for_info(self, field: bytes) -> None:
        local.wait_until(lambda: field in self.admin("INFO"))

    def observations(self) -> dict[str, list[Any]]:
        """Return each tracker's next message, and the result of each watcher's transaction."""
        return {
            "messages": [tracker("PING") for tracker in self.trackers],
            "transactions": [(watcher("MULTI"), watcher("EXEC")) for watcher in self.watchers],
        }


@pytest.mark.parametrize(
    "command",
    [
        "DEBUG RELOAD",
        "DEBUG RELOAD NOSAVE",
        "DEBUG LOADAOF",
        "DEBUG POPULATE 3",
        "FLUSHALL",
    ],
)
def test_clients_learn_that_a_command_replaced_the_data(
    stack: ExitStack, reference_server: str, command: str
) -> None:
    def observe(program: local.Program) -> dict[str, list[Any]]:
        server = ObservedServer(stack, program)
        assert server.admin(*command.split()) == b"OK"
        return server.observations()

    assert observe(local.STAND_IN) == observe((reference_server,))


@pytest.mark.parametrize("diskless_load", ["disabled", "swapdb"])
def test_clients_learn_that_a_full_sync_replaced_the_data(
    stack: ExitStack, reference_server: str, diskless_load: str
) -> None:
    def observe(program: local.Program) -> dict[str, list[Any]]:
        replica = ObservedServer(stack, program)
        primary = connect(stack, program, "--repl-diskless-sync-delay", "0")
        primary("SET", "key:0", "c")
        replica.admin("CONFIG", "SET", "repl-diskless-load", diskless_load)
        replica.admin("REPLICAOF", *primary.socket.getpeername())
        replica.wait_for_info(b"master_link_status:up")
        return replica.observations()

    assert observe(local.STAND_IN) == observe((reference_server,))

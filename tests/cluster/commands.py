"""Runs CLUSTER subcommands on a stub node, which has no engine to dispatch them."""

from collections.abc import Callable
from typing import Any

from pyredis.cluster.model import slots
from pyredis.cluster.server import admin, status
from pyredis.protocol.resp import Error, encode
from tests.cluster.world import StubNode
from tests.support import parse_reply

COMMANDS: dict[str, Callable[..., Any]] = {
    **{
        name.upper().replace("_", "-"): getattr(admin, name)
        for name in (
            "addslots",
            "addslotsrange",
            "bumpepoch",
            "delslots",
            "delslotsrange",
            "failover",
            "flushslots",
            "forget",
            "meet",
            "replicate",
            "reset",
            "set_config_epoch",
            "setslot",
        )
    },
    **{
        name.upper().replace("_", "-"): getattr(status, name)
        for name in (
            "count_failure_reports",
            "getkeysinslot",
            "info",
            "links",
            "myid",
            "myshardid",
            "nodes",
            "replicas",
            "shards",
            "slot_stats",
        )
    },
    "COUNTKEYSINSLOT": lambda view, slot: view.server.count_keys(status.counted_slot(slot)),
    "SLOTS": status.slot_ranges,
    "KEYSLOT": lambda _, key: slots.slot_of(key),
}


def run(member: StubNode, *words: Any, resp3: bool = False) -> Any:
    """Run a CLUSTER subcommand, and return the reply as a client would parse it."""
    name, *arguments = words
    handler = COMMANDS[name]
    raw = [str(word).encode() for word in arguments]
    try:
        reply = member.command(lambda: handler(member.cluster, *raw))
    except Error as error:
        reply = error
    return parse_reply(encode(reply, resp3=resp3))[0]

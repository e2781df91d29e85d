"""A cluster on real processes: the files that it begins with, and its operator.

The work of the operator is that of ``operator.py``. Here he cannot look into the nodes, and asks
them by commands that Redis has, too.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING

from cluster.lab import forming, operator
from pyredis.protocol.nodes import read_line
from pyredis.protocol.replies import Failure, Reply, show, text
from pyredis.sim.real.addresses import PORT

if TYPE_CHECKING:
    from pyredis.sim.real.lab import RealRun


def first_files(run: RealRun, name: str) -> dict[str, str]:
    """The ``nodes.conf`` of a node, if it is one of the first."""
    content = forming.first_nodes_conf(run, name, PORT)
    if name in run.setup.programs:  # Redis 7.0 would take the id of a shard for a host name
        content = re.sub(r",,shard-id=\w+", "", content)
    return {"nodes.conf": content} if content else {}


def perform(run: RealRun, words: tuple[str, ...]) -> Iterator[None]:
    """Do what a step of a scenario says; yields after each command."""
    work = operator.plan(operator.Site(run, PORT, partial(_views, run)), words)
    reply: Reply = None
    asking: list[list[str]] = []
    while True:
        try:
            node, command = work.send(reply)
        except StopIteration:
            return
        # Each call has a connection of its own, and ASKING holds for one connection.
        *_, reply = run.ask_all(node, [*asking, operator.arguments(command)])
        asking = [[command]] if command == "ASKING" else []
        if isinstance(reply, Failure):
            run.remark(f"{' '.join(words)}: stopped at {node}: {command}: {show(reply)}")
            return
        yield


def _views(run: RealRun) -> dict[str, operator.View]:
    """What the primaries that answer say of themselves."""
    views = {}
    for name in run.scenario.nodes:
        for line in text(run.ask(name, ["CLUSTER", "NODES"])).splitlines():
            if " myself,master" in line:
                own = read_line(line)
                views[name] = operator.View(
                    own.id,
                    own.slots,
                    list(own.migrating),
                    list(own.importing),
                    partial(_count_keys, run, name),
                )
    return views


def _count_keys(run: RealRun, name: str, slot: int) -> int:
    reply = run.ask(name, ["CLUSTER", "COUNTKEYSINSLOT", str(slot)])
    return reply if isinstance(reply, int) else 0

"""What an operator does with a cluster while it runs: what ``redis-cli --cluster`` does for him.

    reshard 0-99 to b1    moves slots with their keys, one after the other
    ... steps 3           only the first three commands of that, as if the tool had been killed
    repair                finds slots that such a move has left half way, and finishes it

Both are sequences of commands, each sent when the one before was answered. So clients write, and
faults happen, in between. If a node does not answer, or refuses, the work stops where it is, as the
tool does; what is left is for ``repair``.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Collection, Generator, Iterable
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple, cast

from cluster.slots import ALL, members
from pyredis.protocol.replies import Failure, Reply, show
from pyredis.sim.server import PORT
from pyredis.sim.world import US_PER_MS, US_PER_S

if TYPE_CHECKING:
    from cluster.lab.process import ClusterNode
    from pyredis.sim.real.lab import RealRun
    from pyredis.sim.simulation import Simulation

Work = Generator[tuple[str, str], Reply, None]
"""Yields a node and a command, and is sent the reply."""

_KEYS_AT_ONCE: Final = 10
_ALL_KEYS: Final = 1_000_000
_PATIENCE_US: Final = 5 * US_PER_S


class View(NamedTuple):
    """What a primary believes of itself."""

    id: str
    slots: int  # a bit for each
    migrating: Collection[int]
    importing: Collection[int]
    count_keys: Callable[[int], int]  # of a slot


class Site(NamedTuple):
    """Where the work is done: in the simulator, or on real processes (``real.py``)."""

    run: Simulation | RealRun
    port: int  # of all nodes
    views: Callable[[], dict[str, View]]  # of the primaries that run, by their names


def plan(site: Site, words: tuple[str, ...]) -> Work:
    """The commands for a step of a scenario."""
    if words[0] == "reshard":
        first, _, last = words[1].partition("-")
        work = _reshard(site, range(int(first), int(last) + 1), words[3])
    else:
        work = _repair(site)
    reply: Reply = None
    try:
        for _step in range(int(words[-1])) if "steps" in words else itertools.count():
            reply = yield work.send(reply)
    except StopIteration:
        return
    except KeyError as error:
        site.run.remark(f"{' '.join(words)}: stopped, since {error.args[0]} is no primary any more")


def arguments(command: str) -> list[str]:
    """The words of a command of the plan."""
    return [word if word != '""' else "" for word in command.split()]


def perform(run: Simulation, words: tuple[str, ...]) -> None:
    """Begin to do what a step of a scenario says."""
    _Job(run, words, plan(Site(run, PORT, partial(_views, run)), words))


class _Job:
    """A sequence of commands being sent."""

    def __init__(self, run: Simulation, words: Iterable[str], work: Work) -> None:
        self._run = run
        self._name = " ".join(words)
        self._work = work
        self._rng = run.world.stream(f"operator {run.world.now_us}")
        self._asked = 0
        self._go_on(None)

    def _go_on(self, reply: Reply) -> None:
        """Send the next command."""
        try:
            node, command = self._work.send(reply)
        except StopIteration:
            return
        self._asked += 1
        asked = self._asked

        def on_reply(reply: Reply) -> None:
            if asked == self._asked:
                self._asked += 1
                if isinstance(reply, Failure):
                    self._stop(node, command, show(reply))
                else:
                    delay_us = self._rng.randrange(US_PER_MS // 4, 2 * US_PER_MS)
                    self._run.world.after(delay_us, self._go_on, reply)

        words = [word.encode() for word in arguments(command)]
        if self._run.nodes[node].ask(words, on_reply, "operator"):
            self._run.world.after(_PATIENCE_US, self._check, asked, node, command)
        else:
            self._stop(node, command, "it is down")

    def _check(self, asked: int, node: str, command: str) -> None:
        if asked == self._asked:
            self._asked += 1
            self._stop(node, command, "no reply")

    def _stop(self, node: str, command: str, why: str) -> None:
        self._run.remark(f"{self._name}: stopped at {node}: {command}: {why}")


def _views(run: Simulation) -> dict[str, View]:
    """What the primaries that run believe."""
    nodes = cast("dict[str, ClusterNode]", run.nodes)
    views = {name: node.cluster for name, node in nodes.items() if run.is_up(name)}
    return {
        name: View(
            view.myself.id,
            view.myself.slots,
            view.migrating,
            view.importing,
            view.server.count_keys,
        )
        for name, view in views.items()
        if not view.myself.is_replica
    }


def _reshard(site: Site, slots: Iterable[int], target: str) -> Work:
    for slot in slots:
        views = site.views()
        owners = [name for name, view in views.items() if view.slots >> slot & 1]
        if any(slot in view.importing for name, view in views.items() if name != target):
            site.run.remark(f"reshard: slot {slot} is on its way to another node, and is left out")
        elif owners and owners != [target]:
            yield from _open(site, slot, owners[0], target)
            yield from _move(site, slot, owners[0], target)


def _open(site: Site, slot: int, source: str, target: str) -> Work:
    views = site.views()
    yield target, f"CLUSTER SETSLOT {slot} IMPORTING {views[source].id}"
    yield source, f"CLUSTER SETSLOT {slot} MIGRATING {views[target].id}"


def _move(site: Site, slot: int, source: str, target: str) -> Work:
    """Move the keys, then tell all who has the slot: the new owner first."""
    target_id = site.views()[target].id
    yield from _move_keys(site, slot, source, target)
    others = [name for name in site.views() if name not in (source, target)]
    for name in (target, source, *others):
        yield name, f"CLUSTER SETSLOT {slot} NODE {target_id}"


def _move_keys(site: Site, slot: int, source: str, target: str) -> Work:
    host = site.run.network.host(target).address
    while True:
        keys: Any = yield source, f"CLUSTER GETKEYSINSLOT {slot} {_KEYS_AT_ONCE}"
        if not keys:
            return
        names = " ".join(key.decode() for key in keys)
        yield source, f'MIGRATE {host} {site.port} "" 0 1000 REPLACE KEYS {names}'


def _drop_doubles(site: Site, slot: int, stranger: str, owner: str) -> Work:
    """Of a key that both have, clients have used the copy of the owner: delete the other one."""
    command = f"CLUSTER GETKEYSINSLOT {slot} {_ALL_KEYS}"
    theirs: Any = yield stranger, command
    used: Any = yield owner, command
    for key in sorted(set(theirs) & set(used)):
        yield stranger, "ASKING"
        yield stranger, f"DEL {key.decode()}"


def _cover(site: Site) -> Work:
    """Have owners for slots that nobody claims, after a power cut. Not while a node is away."""
    views = site.views()
    claimed = 0
    for view in views.values():
        claimed |= view.slots
    if not all(map(site.run.is_up, site.run.scenario.nodes)) or not claimed:
        return
    for slot in members(ALL & ~claimed):
        name = max(views, key=lambda name: views[name].count_keys(slot))
        yield name, f"CLUSTER SETSLOT {slot} NODE {views[name].id}"
        yield name, "CLUSTER BUMPEPOCH"


def _repair(site: Site) -> Work:
    """Close all open slots, in the way that loses no key, and give out those that nobody claims."""
    yield from _cover(site)
    found = {slot for view in site.views().values() for slot in (*view.migrating, *view.importing)}
    for slot in sorted(found):
        views = site.views()
        opened = [
            name for name, view in views.items() if slot in (*view.migrating, *view.importing)
        ]
        owners = [name for name, view in views.items() if view.slots >> slot & 1]
        if not opened or len(owners) != 1:
            continue  # all is well, or they have not agreed yet
        (owner,) = owners
        strangers = [
            name
            for name, view in views.items()
            if name != owner and (slot in view.importing or view.count_keys(slot))
        ]
        if len(strangers) == 1 and slot in views[owner].migrating:
            yield from _open(site, slot, owner, strangers[0])
            yield from _move(site, slot, owner, strangers[0])
            continue
        for name in strangers:  # what had arrived goes back
            yield name, f"CLUSTER SETSLOT {slot} IMPORTING {views[owner].id}"
            yield from _drop_doubles(site, slot, name, owner)
            yield from _move_keys(site, slot, name, owner)
        for name in dict.fromkeys((*opened, *strangers)):
            yield name, f"CLUSTER SETSLOT {slot} STABLE"

"""The actions on a running group. They are written and parsed as in the lab's scenarios.

Actions arrive on their own threads. They run one at a time, and each returns only after it has
taken effect.
"""

from __future__ import annotations

import itertools
import re
import threading
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from pyredis.lab.clients.client import Load
from pyredis.lab.real.hub import Routes
from pyredis.lab.real.links import BLOCKED
from pyredis.lab.scenario.actions import parse_actions
from pyredis.lab.scenario.model import ScenarioError
from pyredis.lab.scenario.procedure import WAIT_MS, RunningProcedure
from pyredis.lab.scenario.procedure import arguments as command_words
from pyredis.lab.scenario.scope import Scope
from pyredis.lab.scenario.switch import switch
from pyredis.lab.scenario.tokenizer import Words
from pyredis.local import GROUP_NAME, Member, State, wait_until
from pyredis.protocol.client import replies
from pyredis.protocol.client.blocking import Client, ClientError
from pyredis.tools.console import ToolError
from pyredis.tools.up.group import Group
from pyredis.tools.up.options import LOAD, NETWORK_ACTIONS
from pyredis.tools.up.watch import TIMEOUT_S, SentinelStatus, ServerStatus

SWITCH_S: Final = 15.0
_SCENARIO_KINDS: Final = {"node": "replication", "sentinel": "sentinels", "cluster": "cluster"}
_PRIMARY: Final = re.compile(rf"\bprimary\b(?: of slot (\w+)| of {GROUP_NAME}\b)?")
_ADDRESS: Final = re.compile(r"\b[\d.]+:\d+\b")


class Operator:
    """Carries out actions on a group. All methods raise ToolError."""

    def __init__(self, group: Group) -> None:
        self._group = group
        self._lock = threading.Lock()

    def run(self, verb: str, *arguments: str) -> str:
        """Carry out an action, given as the words of a command line. Return a confirmation."""
        if not self._group.is_ready:
            raise ToolError("The group is still starting")
        if verb.endswith(":"):  # it may block, so it does not take the lock
            return self._command(self.node_named(verb[:-1]), arguments)
        scope = self._scope(f"pyredis up {verb}")
        with self._lock:
            try:
                if verb == "load":
                    return self._load(scope, Words([*arguments], scope.fail))
                return self._act(scope, verb, self._named(" ".join(arguments)))
            except ScenarioError as error:
                raise ToolError(str(error)) from error

    def node_named(self, text: str) -> Member:
        """Return the process of the node with this name or address, or of the primary."""
        name, processes = self._named(text), self._group.processes
        if name not in processes:
            raise ToolError(f"Unknown node {text}; choose from {', '.join(processes)}")
        return processes[name]

    # Parsing

    def _scope(self, source: str) -> Scope:
        layout, scope = self._group.layout, Scope(source)
        scope.nodes = [node.name for node in layout.servers]
        scope.sentinels = [node.name for node in layout.sentinels]
        scope.loads = [Load(name, ()) for name in layout.clients]
        return scope

    def _named(self, text: str) -> str:
        """Replace the addresses and the word ``primary`` in a text by the names of nodes."""
        text = _ADDRESS.sub(lambda match: self._group.layout.name_of(match[0]), text)
        return _PRIMARY.sub(lambda match: self._primary(match[1]), text)

    def _primary(self, slot: str | None) -> str:
        """Return the name of the running primary, or of the one that owns a slot."""
        group = self._group
        names = [node.name for node in group.primaries()]
        if slot is not None:
            if group.layout.kind != "cluster":
                raise ToolError("Only a cluster has slots")
            number = self._scope("pyredis up").slot(slot)
            names = [name for name in names if _owns(group.seen[name], number)]
        elif len(names) > 1:  # in a split brain, the one that most Sentinels name
            views = (each for each in group.seen.values() if isinstance(each, SentinelStatus))
            named = Counter(group.layout.name_of(each.primary) for each in views)
            names = [name for name, _ in named.most_common(1) if name in names] or names
        if not names:
            raise ToolError("No primary is running" + (f" for slot {slot}" if slot else ""))
        if len(names) > 1:
            *first, last = names
            more = ", or: primary of slot 7" if group.layout.kind == "cluster" and not slot else ""
            raise ToolError(
                f"There are {len(names)} primaries; say {', '.join(first)} or {last}{more}"
            )
        return names[0]

    def _act(self, scope: Scope, verb: str, text: str) -> str:
        if verb == "switch":
            return self._switch(self.node_named(text))
        if verb == "start" and not text:
            text = " ".join(name for name, each in self._group.processes.items() if not each.is_up)
            if not text:
                raise ToolError("All nodes are running")
        arguments = text.split()
        if verb != "cut":
            arguments = _as_sets(arguments, scope.hosts())
        words = Words([verb, *arguments], scope.fail)
        steps = parse_actions(scope, words)
        words.end()
        if verb in NETWORK_ACTIONS:
            return self._change_network(" ".join([verb, *arguments]), *steps[0])
        processes = [self._group.processes[name] for _, name in steps]
        for process in processes:
            _check_state(verb, process)
        self._group.step(" ".join([verb, *arguments]), [each.name for each in processes])
        return "\n".join(f"{each.name} {self._change_process(verb, each)}" for each in processes)

    # Processes

    def _change_process(self, verb: str, process: Member) -> str:
        report = self._group.hub.report
        if verb == "kill":
            report("status", process.name, change="down", reason="killed")
            process.kill()
            return "is killed"
        if verb in ("pause", "resume"):
            report("status", process.name, change=verb)
            (process.pause if verb == "pause" else process.resume)()
            return f"is {verb}d"
        if process.is_up:
            process.stop()
            report("status", process.name, change="down", reason="stopped")
        if verb == "stop":
            return "is stopped"
        self._group.launch(process)
        process.wait_until_ready()
        return "is running"

    def _command(self, process: Member, argv: Sequence[str]) -> str:
        _require(process, process.can_answer, f"is {process.state}")
        if not argv:
            raise ToolError(f"Add a command, as in: pyredis up {process.name}: PING")
        with Client(process.target) as client:
            # Only the command's name is recorded, since its arguments may be secret.
            self._group.step(f"{process.name}: {argv[0].upper()}", [process.name])
            return replies.text(client.call(*argv)).rstrip()

    def _switch(self, process: Member) -> str:
        """Promote a replica with a planned failover, which loses no writes."""
        group, node, name = self._group, process.node, process.name
        _require(process, not node.is_sentinel, "is a Sentinel, and has no data")
        _require(process, process.can_answer, f"is {process.state}")
        queries, kind = _Queries(group), _SCENARIO_KINDS[group.layout.kind]
        job = RunningProcedure(("switch", name), switch(queries, kind, name, queries.ip_and_port))
        reply: replies.Reply = None
        is_recorded = False
        while (request := job.advance(reply)) is not None:
            reply = None
            if not request:
                time.sleep(WAIT_MS / 1000)
                continue
            if not is_recorded:
                group.step(f"switch {name}", [name])
                is_recorded = True
            target, command = request
            reply = queries.ask(target, command_words(command))
        if job.error:
            raise ToolError(job.error)
        # The next action looks for the primary in what the group has seen.
        if kind == "cluster":
            wait_until(lambda: node in group.primaries(), SWITCH_S, f"{name} is a primary")
            return f"{name} is a primary now"
        wait_until(lambda: group.primaries() == [node], SWITCH_S, f"{name} is the only primary")
        return f"{name} is the primary now"

    # The network and the load

    def _change_network(self, action: str, verb: str, *arguments: str) -> str:
        """Apply a parsed step to the network; ``action`` is its text."""
        group, hub = self._group, self._group.hub
        if not group.layout.is_pyredis:
            raise ToolError(
                "The links of another server cannot be controlled; "
                "use a scenario with: pyredis lab run FILE --real --server PROGRAM"
            )
        ones, others = (*(each.split(",") for each in arguments[:2]), [], [])[:2]
        if verb == "cut":
            others = others or [*group.processes, *group.layout.clients]
            group.step(action, [*arguments])
            hub.cut(ones, others)
            for writer, (one, other) in itertools.product(group.writers, _both_ways(ones, others)):
                if writer.name == one:
                    writer.cut(other)
            return "The connections are reset"
        routes = Routes({} if verb == "heal" else hub.routes)
        pairs = _both_ways(ones, others) if verb == "partition" else itertools.product(ones, others)
        for pair in (pair for pair in pairs if pair[0] != pair[1]):
            if verb in ("partition", "block"):
                routes[pair] = BLOCKED
            elif verb == "delay" and routes.get(pair) != BLOCKED:
                routes[pair] = int(arguments[2]) / 1e6
            elif verb == "release" and routes.get(pair) == BLOCKED:
                del routes[pair]
        if routes == hub.routes:
            raise ToolError("This changes nothing" if routes else "The network has no fault")
        group.step(action, [*ones, *(others if verb != "partition" or " from " in action else ())])
        group.set_routes(routes, action)
        return f"In effect: {'; '.join(group.network)}" if routes else "The network is healed"

    def _load(self, scope: Scope, words: Words) -> str:
        writers = self._group.writers
        if words.accept("stop"):
            words.end()
            if not writers[0].is_running:
                raise ToolError("No load is running")
            for writer in writers:
                writer.stop()
            return "The load is stopped"
        rate = LOAD.default or 0
        if words.accept("rate") or words.left:
            rate = scope.count(words.next("a rate"), LOAD.high)
        words.end()
        for writer in writers:
            writer.start(rate)
        names = ", ".join(writer.name for writer in writers)
        return f"{names} {'each write' if writers[1:] else 'writes'} {rate} times a second"


class _Queries:
    """A group as the lab's procedures query it: an implementation of ``GroupQueries``."""

    def __init__(self, group: Group) -> None:
        self._layout, self._processes = group.layout, group.processes

    def ask(self, node: str, argv: list[str]) -> replies.Reply:
        if self._processes[node].can_answer:
            with suppress(ClientError), Client(self._processes[node].target, TIMEOUT_S) as client:
                return client.request(*argv)
        return replies.NO_ANSWER

    def is_up(self, node: str) -> bool:
        return self._processes[node].is_up

    def monitors(self) -> list[str]:
        return [each.name for each in self._layout.sentinels or self._layout.servers]

    def node_at(self, host: str, port: str) -> str:
        return self._layout.name_of(f"{host}:{port}")

    def ip_and_port(self, name: str) -> str:
        node = self._processes[name].node
        return f"{node.host} {node.port}"


def _as_sets(words: list[str], names: Sequence[str]) -> list[str]:
    """Join consecutive names into a set, since a shell expands ``{a,b}`` to ``a b``."""
    found = []
    for is_name, run in itertools.groupby(words, lambda word: word in names or "," in word):
        group = list(run)
        members = ",".join(group).strip("{}").replace(",", " ").split()
        found += [f"{{{','.join(members)}}}"] if is_name and members[1:] else group
    return found


def _both_ways(ones: list[str], others: list[str]) -> list[tuple[str, str]]:
    return [*itertools.product(ones, others), *itertools.product(others, ones)]


def _owns(seen: object, slot: int) -> bool:
    ranges = seen.member.slots if isinstance(seen, ServerStatus) and seen.member else ()
    bounds = (each.split("-") for each in ranges)
    return any(int(each[0]) <= slot <= int(each[-1]) for each in bounds)


def _check_state(verb: str, process: Member) -> None:
    """Raise ToolError unless the action ``verb`` applies to a process in its current state."""
    is_paused = process.state is State.PAUSED
    if verb == "start":
        other = "resume" if is_paused else "restart"
        problem = f"is {process.state}; try: pyredis up {other} {process.name}"
        _require(process, not process.is_up, problem)
    elif verb == "resume":
        _require(process, is_paused, "is not paused")
    elif verb != "restart":
        _require(process, process.is_up, "is not running")
        _require(process, verb != "pause" or not is_paused, "is already paused")


def _require(process: Member, condition: bool, problem: str) -> None:
    if not condition:
        raise ToolError(f"{process.name} {problem}")

"""The actions of ``pyredis up``: command lines become steps of a scenario, and get an answer.

The lab parses them and carries them out. Here an action that would have no effect is an error, and
each returns only after it has taken effect. Actions arrive on their own threads, and run one at a
time on the main thread.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Final, NoReturn

from pyredis.lab.clients.client import Load
from pyredis.lab.scenario.actions import parse_actions
from pyredis.lab.scenario.groups import running_primary
from pyredis.lab.scenario.scope import Scope
from pyredis.lab.scenario.tokenizer import Words
from pyredis.local import GROUP_NAME, Member, State
from pyredis.local.process import START_S, STOP_S
from pyredis.protocol.client import replies
from pyredis.protocol.client.blocking import Client
from pyredis.testbed.actions import POLL_S, Operator
from pyredis.tools.console import ToolError
from pyredis.tools.up.group import WatchedGroup
from pyredis.tools.up.options import LOAD, NETWORK_ACTIONS
from pyredis.tools.up.watch import ServerStatus

SWITCH_S: Final = 15.0
_PRIMARY: Final = re.compile(rf"\bprimary\b(?: of slot (\w+)| of {GROUP_NAME}\b)?")
_ADDRESS: Final = re.compile(r"\b[\d.]+:\d+\b")
_DONE: Final = {"kill": "killed", "stop": "stopped", "pause": "paused", "resume": "resumed"}


class Actions:
    """The actions on one group. The methods raise ToolError, ScenarioError or StartError."""

    def __init__(self, group: WatchedGroup) -> None:
        self._group = group
        self._failures: list[str] = []
        self._operator = Operator(group, lambda _, why: self._failures.append(why))
        self._queue: SimpleQueue[tuple[Callable[[], str], Future[str]]] = SimpleQueue()

    def serve_forever(self) -> NoReturn:
        """Carry out the actions that other threads ask for."""
        while True:
            self._group.sleep(POLL_S)
            while not self._queue.empty():
                function, result = self._queue.get()
                try:
                    result.set_result(function())
                except Exception as error:
                    result.set_exception(error)

    def run(self, verb: str, *arguments: str) -> str:
        """Carry out an action, given as the words of a command line. Return a confirmation."""
        if verb.endswith(":") and self._group.is_ready:  # it may block, so it stays on this thread
            return self._command(self.node_named(verb[:-1]), arguments)
        return self._in_turn(lambda: self._act(verb, " ".join(arguments)))

    def node_named(self, text: str) -> Member:
        """Return the process of the node with this name or address, or of the primary."""
        processes = self._group.processes
        name = text if text in processes else self._in_turn(lambda: self._named(text))
        if name not in processes:
            raise ToolError(f"Unknown node {text}; choose from {', '.join(processes)}")
        return processes[name]

    def _in_turn(self, function: Callable[[], str]) -> str:
        """Call a function on the main thread, after the earlier ones."""
        if not self._group.is_ready:
            raise ToolError("The group is still starting")
        self._queue.put((function, result := Future[str]()))
        return result.result()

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
        group, is_cluster = self._group, self._group.kind == "cluster"
        if slot is not None and not is_cluster:
            raise ToolError("Only a cluster has slots")
        if slot is None and group.layout.shards > 1:
            raise ToolError("A cluster has several primaries; name one, or say: primary of slot 7")
        if name := self._find_primary(self._scope("pyredis up").slot(slot or "0")):
            return name
        raise ToolError("No primary is running" + (f" for slot {slot}" if slot else ""))

    def _find_primary(self, slot: int) -> str:
        of = {"cluster": ("slot", str(slot)), "sentinels": (GROUP_NAME,)}
        return running_primary(self._group, of.get(self._group.kind, ()))

    def _act(self, verb: str, text: str) -> str:
        group, scope = self._group, self._scope(f"pyredis up {verb}")
        if verb == "load":
            return self._load(scope, Words(text.split(), scope.fail))
        if verb == "start" and not text:
            text = " ".join(itertools.filterfalse(group.is_up, group.processes))
            if not text:
                raise ToolError("All nodes are running")
        arguments = self._named(text).split()
        if verb != "cut":
            arguments = _as_sets(arguments, scope.hosts())
        action, words = " ".join([verb, *arguments]), Words([verb, *arguments], scope.fail)
        steps = parse_actions(scope, words)
        words.end()
        if verb in NETWORK_ACTIONS:
            return self._change_network(action, steps[0])
        processes = [group.processes[name] for _, name in steps]
        for process in processes:
            _check_state(verb, process)
        group.step(action)
        return "\n".join(f"{each.name} is {self._change(verb, each)}" for each in processes)

    # Processes

    def _change(self, verb: str, process: Member) -> str:
        """Apply an action to a process, wait for its effect, and return what the node now is."""
        operator, name = self._operator, process.name
        self._failures.clear()
        if verb in ("stop", "restart") and process.state is State.PAUSED:
            operator.apply("resume", name)
        operator.apply(verb, name)
        while operator.procedures:
            operator.wait(POLL_S)
        self._await_exit(process)
        if self._failures:
            raise ToolError(self._failures[0])
        if verb == "switch":
            self._await(lambda: self._is_promoted(process), SWITCH_S, f"{name} is a primary")
            return "a primary now" if self._group.kind == "cluster" else "the primary now"
        if verb not in _DONE:
            operator.wait(0)  # a restart continues there
            self._await(process.is_ready, START_S, f"{name} is ready")
        return _DONE.get(verb, "running")

    def _await_exit(self, process: Member) -> None:
        """Wait until a node that was sent SHUTDOWN has exited. Raises ToolError if it is killed."""

        def obstacle() -> str:
            return process.name if process.is_up and process.is_stopping else ""

        if self._operator.wait_for(obstacle, STOP_S):
            process.terminate()  # SHUTDOWN may not have arrived, as after a change of the port
            if self._operator.wait_for(obstacle, STOP_S):
                self._operator.apply("kill", process.name)
                raise ToolError(f"{process.name} did not shut down, and was killed without saving.")

    def _is_promoted(self, process: Member) -> bool:
        """Return whether the display and the next action take a node for a primary."""
        group, seen = self._group, self._group.seen[process.name]
        if not isinstance(seen, ServerStatus) or seen.primary:
            return False
        if seen.member is None:
            names = [node.name for node in group.primaries()]
            return names == [process.name] and self._find_primary(0) == process.name
        slots = [int(each.partition("-")[0]) for each in seen.member.slots[:1]]
        return all(self._find_primary(slot) == process.name for slot in slots)

    def _await(self, condition: Callable[[], bool], seconds: float, what: str) -> None:
        if self._operator.wait_for(lambda: "" if condition() else what, seconds):
            raise ToolError(f"Timed out after {seconds:g} seconds, waiting until {what}")

    def _command(self, process: Member, argv: Sequence[str]) -> str:
        _require(process, process.can_answer, f"is {process.state}")
        if not argv:
            raise ToolError(f"Add a command, as in: pyredis up {process.name}: PING")
        with Client(process.target) as client:
            # Only the command's name is recorded, since its arguments may be secret.
            self._group.step(f"{process.name}: {argv[0].upper()}")
            return replies.text(client.call(*argv)).rstrip()

    # The network and the load

    def _change_network(self, action: str, words: tuple[str, ...]) -> str:
        """Apply a parsed step to the network; ``action`` is its text."""
        group = self._group
        if not group.layout.is_pyredis:
            raise ToolError(
                "The links of another server cannot be controlled; "
                "use a scenario with: pyredis lab run FILE --real --server PROGRAM"
            )
        if words[0] != "cut" and group.routes.after(*words) == group.routes:
            raise ToolError("This changes nothing" if group.network else "The network has no fault")
        group.step(action)
        self._operator.apply(*words)
        if words[0] == "cut":
            return "The connections are reset"
        return (
            f"In effect: {'; '.join(group.network)}" if group.network else "The network is healed"
        )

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


def _as_sets(words: list[str], names: Sequence[str]) -> list[str]:
    """Join consecutive names into a set, since a shell expands ``{a,b}`` to ``a b``."""
    found = []
    for is_name, run in itertools.groupby(words, lambda word: word in names or "," in word):
        group = list(run)
        members = ",".join(group).strip("{}").replace(",", " ").split()
        found += [f"{{{','.join(members)}}}"] if is_name and members[1:] else group
    return found


def _check_state(verb: str, process: Member) -> None:
    """Raise ToolError unless the action ``verb`` applies to a process in its current state."""
    is_paused = process.state is State.PAUSED
    if verb == "start":
        other = "resume" if is_paused else "restart"
        problem = f"is {process.state}; try: pyredis up {other} {process.name}"
        _require(process, not process.is_up, problem)
    elif verb == "resume":
        _require(process, is_paused, "is not paused")
    elif verb == "switch":
        _require(process, process.can_answer, f"is {process.state}")
    elif verb != "restart":
        _require(process, process.is_up, "is not running")
        _require(process, verb != "pause" or not is_paused, "is already paused")


def _require(process: Member, condition: bool, problem: str) -> None:
    if not condition:
        raise ToolError(f"{process.name} {problem}")

"""The actions of ``pyredis up``: command lines become steps of a scenario, and get an answer.

The lab parses them and carries them out. Here an action that would have no effect is an error, and
each returns only after it has taken effect. Actions arrive on their own threads, and run one at a
time on the main thread.
"""

import itertools
import re
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from queue import SimpleQueue
from typing import Any, Final

from pyredis.lab.clients.load import Load
from pyredis.lab.scenario.actions import Action, parse_actions
from pyredis.lab.scenario.actions.base import DOWN, PAUSED, UP, NodeAction, ServerAction
from pyredis.lab.scenario.actions.network import Cut, Heal, NetworkAction, RouteAction, RouteChange
from pyredis.lab.scenario.actions.operator import Move, Switch
from pyredis.lab.scenario.actions.process import Restart, Resume, Start, Stop
from pyredis.lab.scenario.actions.targets import Primary
from pyredis.lab.scenario.groups import running_primary
from pyredis.lab.scenario.scope import Scope
from pyredis.lab.scenario.tokenizer import Words
from pyredis.local import Member
from pyredis.local.process import START_S, STOP_S
from pyredis.protocol.client import replies
from pyredis.protocol.client.blocking import Client
from pyredis.testbed.actions import POLL_S, Operator
from pyredis.testbed.route_changes import routes_after
from pyredis.tools.console import ToolError
from pyredis.tools.up.group import WatchedGroup, await_shutdown
from pyredis.tools.up.options import LOAD
from pyredis.tools.up.watch import ServerStatus

SWITCH_S: Final = 15.0
_PRIMARY: Final = re.compile(r"\bprimary\b(?: of slot (?P<slot>\w+)| of (?P<group>[\w.-]+))?")
_ADDRESS: Final = re.compile(r"\b[\w.-]+:\d+\b")


class Actions:
    """The actions on one group. The methods raise ToolError, ScenarioError or StartError."""

    def __init__(self, group: WatchedGroup) -> None:
        self._group = group
        self._failures: list[str] = []
        self._operator = Operator(group, lambda _, why: self._failures.append(why))
        self._queue: SimpleQueue[tuple[Callable[[], Any], Future[Any]]] = SimpleQueue()

    def serve(self) -> None:
        """Carry out the actions that other threads have asked for so far."""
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

    def stop_all(self) -> None:
        """Shut down all nodes. A server that cannot save goes on running."""
        try:
            self._in_turn(self._group.stop)
        except ToolError as error:
            raise ToolError(
                f"{error}\nThe group has not ended. Remove the cause, and repeat: pyredis up stop\n"
                "To give up the unsaved writes, first run: pyredis up kill NODE"
            ) from error

    def node_named(self, text: str) -> Member:
        """Return the process of the node with this name or address, or of the primary."""
        processes = self._group.processes
        name = text if text in processes else self._in_turn(lambda: self._named(text))
        if name not in processes:
            raise ToolError(f"Unknown node {text}; choose from {', '.join(processes)}")
        return processes[name]

    def _in_turn[Result](self, function: Callable[[], Result]) -> Result:
        """Call a function on the main thread, after the earlier ones."""
        if not self._group.is_ready:
            raise ToolError("The group is still starting")
        result = Future[Result]()
        self._queue.put((function, result))
        return result.result()

    # Parsing

    def _scope(self, source: str) -> Scope:
        layout = self._group.layout
        scope = Scope(source)
        scope.is_cluster = self._group.kind == "cluster"
        scope.nodes = [node.name for node in layout.servers]
        scope.sentinels = [node.name for node in layout.sentinels]
        scope.loads = [Load(name, ()) for name in layout.clients]
        return scope

    def _named(self, text: str) -> str:
        """Replace the addresses and the word ``primary`` in a text by the names of nodes."""
        text = _ADDRESS.sub(lambda match: self._group.layout.name_of(match[0]), text)
        return _PRIMARY.sub(lambda match: self._primary(match["slot"], match["group"]), text)

    def _primary(self, slot: str | None, group_name: str | None) -> str:
        """Return the name of the running primary, or of the one that owns a slot."""
        group = self._group
        is_cluster = self._group.kind == "cluster"
        if group_name not in (None, group.layout.group_name):
            raise ToolError(f"This group is not named {group_name}; just say: primary")
        if slot is not None and not is_cluster:
            raise ToolError("Only a cluster has slots")
        if slot is None and group.layout.shards > 1:
            raise ToolError("A cluster has several primaries; name one, or say: primary of slot 7")
        if name := self._find_primary(self._scope("pyredis up").slot(slot or "0")):
            return name
        raise ToolError("No primary is running" + (f" for slot {slot}" if slot else ""))

    def _find_primary(self, slot: int) -> str:
        name = self._group.layout.group_name
        primaries = {"cluster": Primary(slot=slot), "sentinels": Primary(group=name)}
        return running_primary(self._group, primaries.get(self._group.kind, Primary()))

    def _act(self, verb: str, arguments: str) -> str:
        scope = self._scope(f"pyredis up {verb}")
        if verb == "load":
            return self._load(scope, Words(arguments.split(), scope.fail))
        line = self._scenario_line(scope, verb, arguments)
        words = Words(line, scope.fail)
        actions = parse_actions(scope, words)
        words.end()
        for action in actions:
            self._check(action)
        self._group.step(" ".join(line))
        self._carry_out(actions)
        confirmations = [self._confirm(action) for action in actions]
        return "\n".join(dict.fromkeys(confirmations))

    def _scenario_line(self, scope: Scope, verb: str, arguments: str) -> list[str]:
        """Return the words with which a scenario would say the same as a command line."""
        group = self._group
        if verb == Start.spec.verb and not arguments:
            arguments = " ".join(name for name in group.processes if not group.is_up(name))
            if not arguments:
                raise ToolError("All nodes are running")
        words = self._named(arguments).split()
        if verb != Cut.spec.verb:  # There, two names are the two ends of a connection.
            words = _as_sets(words, scope.hosts())
        return [verb, *words]

    # Refusals

    def _check(self, action: Action) -> None:
        """Raise ToolError if an action is impossible now, or would have no effect."""
        if isinstance(action, ServerAction):
            self._check_state(action)
        elif isinstance(action, NodeAction):
            _require_answers(self._group.processes[action.name])
        elif isinstance(action, NetworkAction):
            self._check_network(action)

    def _check_state(self, action: ServerAction) -> None:
        name = action.name
        state = self._group.state_of(name)
        if state in action.spec.acts_on:
            return
        if UP in action.spec.acts_on:
            problem = "is not running" if state is DOWN else "is already paused"
        elif PAUSED in action.spec.acts_on:
            problem = "is not paused"
        else:
            instead = Resume(name) if state is PAUSED else Restart(name)
            problem = f"is {self._group.processes[name].state}; try: pyredis up {instead}"
        raise ToolError(f"{name} {problem}")

    def _check_network(self, action: NetworkAction) -> None:
        group = self._group
        if not group.layout.is_pyredis:
            raise ToolError(
                "The links of another server cannot be controlled; "
                "use a scenario with: pyredis lab run FILE --real --server PROGRAM"
            )
        if isinstance(action, RouteChange) and routes_after(group.routes, action) == group.routes:
            raise ToolError("This changes nothing" if group.network else "The network has no fault")

    # Effects

    def _carry_out(self, actions: Sequence[Action]) -> None:
        """Begin the actions of one line together, as a scenario does, and wait for their end."""
        self._failures.clear()
        for action in actions:
            if isinstance(action, Stop | Restart):
                self._group.resume(action.name)  # A paused process would not see SHUTDOWN.
            self._operator.apply(action)
        while self._operator.is_busy:
            self._operator.wait(POLL_S)
        for action in actions:
            if isinstance(action, ServerAction):
                self._await_exit(self._group.processes[action.name])
        if self._failures:
            raise ToolError(self._failures[0])

    def _confirm(self, action: Action) -> str:
        """Wait until the group is as an action should leave it, and describe that state."""
        group = self._group
        match action:
            case Resume(name=name):
                return f"{name} is resumed"
            case ServerAction(name=name, spec=spec):
                if spec.leads_to and spec.leads_to[-1] is UP:
                    self._await_ready(group.processes[name])
                return f"{name} is {group.processes[name].state}"
            case Switch(name=name):
                self._await(lambda: self._is_promoted(name), SWITCH_S, f"{name} is a primary")
                return f"{name} is {'a' if group.kind == 'cluster' else 'the'} primary now"
            case Move(name=name):
                return f"The move has begun. To follow it: pyredis up logs {name} -f"
            case Cut():
                return "The connections are reset"
            case RouteAction() | Heal():
                faults = "; ".join(group.network)
                return f"In effect: {faults}" if faults else "The network is healed"
            case _:
                return f"Done: {action}"

    def _await_ready(self, process: Member) -> None:
        self._operator.wait(0)  # This starts the new process of a restart.
        self._await(process.is_ready, START_S, f"{process.name} is ready")

    def _await_exit(self, process: Member) -> None:
        """Wait until a node that was sent SHUTDOWN has exited. Raises ToolError if it is killed."""

        def obstacle() -> str:
            return process.name if process.is_up and process.is_stopping else ""

        if self._operator.wait_for(obstacle, STOP_S):
            process.terminate()  # SHUTDOWN may not have arrived, as after a change of the port
            await_shutdown(process)
            if process.is_up:
                self._group.kill(process.name)
                raise ToolError(f"{process.name} did not shut down, and was killed without saving.")

    def _is_promoted(self, name: str) -> bool:
        """Return whether the display and the next action take a node for a primary."""
        seen = self._group.seen[name]
        if not isinstance(seen, ServerStatus) or seen.primary:
            return False
        if seen.member is None:
            names = [node.name for node in self._group.primaries()]
            return names == [name] and self._find_primary(0) == name
        slots = [int(each.partition("-")[0]) for each in seen.member.slots[:1]]
        return all(self._find_primary(slot) == name for slot in slots)

    def _await(self, condition: Callable[[], bool], seconds: float, what: str) -> None:
        if self._operator.wait_for(lambda: "" if condition() else what, seconds):
            raise ToolError(f"Timed out after {seconds:g} seconds, waiting until {what}")

    # Commands and the load

    def _command(self, process: Member, argv: Sequence[str]) -> str:
        _require_answers(process)
        if not argv:
            raise ToolError(f"Add a command, as in: pyredis up {process.name}: PING")
        with Client(process.target) as client:
            # Only the command's name is recorded, since its arguments may be secret.
            self._group.step(f"{process.name}: {argv[0].upper()}")
            return replies.text(client.call(*argv)).rstrip()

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
        return f"{names} {'each write' if len(writers) > 1 else 'writes'} {rate} times a second"


def _as_sets(words: list[str], names: Sequence[str]) -> list[str]:
    """Join consecutive names into a set, since a shell expands ``{a,b}`` to ``a b``."""
    found = []
    for is_name, run in itertools.groupby(words, lambda word: word in names or "," in word):
        group = list(run)
        members = ",".join(group).strip("{}").replace(",", " ").split()
        found += [f"{{{','.join(members)}}}"] if is_name and len(members) > 1 else group
    return found


def _require_answers(process: Member) -> None:
    if not process.can_answer:
        raise ToolError(f"{process.name} is {process.state}")

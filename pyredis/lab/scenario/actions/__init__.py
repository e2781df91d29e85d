"""The actions of scenarios, such as ``kill n1`` or ``n2: REPLICAOF n1``.

Each verb is a class that reads and prints its own text. Its ``spec`` has the facts that the checks,
the shrinker, the story and ``pyredis up`` need, so none of these has a list of verbs.

    base.py       ``Spec``, and the base classes
    targets.py    the target of an action: a name, or whichever server is the primary
    process.py    kill, pause, start and the like
    disk.py       full, slow and erased disks, and damaged files
    host.py       clocks, addresses and name resolution
    network.py    partitions, delays and connection resets
    operator.py   commands, planned failovers and atomic moves of slots
    cluster.py    resharding, and changes of a cluster's members

An action is only a value. Two executors carry it out: ``lab/run/actions.py`` in the simulator, and
``testbed/actions.py`` on real processes. CONTRIBUTING.md has the recipe "Add a fault".
"""

from typing import TYPE_CHECKING, Final, get_args

from pyredis.lab.scenario.actions.base import ServerAction
from pyredis.lab.scenario.actions.cluster import ClusterAction
from pyredis.lab.scenario.actions.disk import DiskAction
from pyredis.lab.scenario.actions.host import HostAction
from pyredis.lab.scenario.actions.network import Cut, NetworkAction
from pyredis.lab.scenario.actions.operator import Command, OperatorAction, PauseActor, ResumeActor
from pyredis.lab.scenario.actions.process import ProcessAction
from pyredis.lab.scenario.scope import ScenarioError
from pyredis.lab.scenario.tokenizer import Words
from pyredis.lab.wording import unknown

if TYPE_CHECKING:
    from pyredis.lab.scenario.scope import ScenarioError, Scope

Action = ProcessAction | NetworkAction | DiskAction | HostAction | OperatorAction | ClusterAction

ACTION_TYPES: Final[tuple[type[Action], ...]] = get_args(Action)
BY_VERB: Final = {
    each.spec.verb: each for each in ACTION_TYPES if each not in (Command, PauseActor, ResumeActor)
}
"""The classes by their first word. A command has no verb, and actors share those of processes."""


def parse_actions(scope: Scope, words: Words) -> list[Action]:
    """Parse an action. One on a set of servers, or on a ``host``, becomes one for each member.

    Raises ScenarioError.
    """
    if words.is_at("primary") or words.has_colon_next():
        return [Command.parse(scope, words)]
    verb = words.keyword("an action")
    words.split_arrows()
    action_type = _type_of(scope, verb)
    target = scope.spelled(words.peek())
    is_set = target.startswith("{") or target in scope.colocated
    if is_set and issubclass(action_type, ServerAction | Cut):
        return _parse_for_each_member(action_type, scope, words)
    if target in scope.actors and target not in scope.hosts():
        for actor_type in (PauseActor, ResumeActor):
            if verb == actor_type.spec.verb:
                return [actor_type.parse(scope, words)]
    return [action_type.parse(scope, words)]


def _type_of(scope: Scope, verb: str) -> type[Action]:
    if verb not in BY_VERB or not BY_VERB[verb].is_available(scope):
        verbs = [name for name, each in BY_VERB.items() if each.is_available(scope)]
        problem = unknown(verb, "an action", ["NODE: COMMAND", *verbs])
        raise ScenarioError(problem, scope.source, scope.line)
    return BY_VERB[verb]


def _parse_for_each_member(action_type: type[Action], scope: Scope, words: Words) -> list[Action]:
    members, *arguments = words.rest()
    actions = []
    for member in scope.name_set(members, scope.host):
        if member in scope.servers() or action_type is Cut:  # Clients have connections, too.
            own_words = Words([member, *arguments], scope.fail)
            actions.append(action_type.parse(scope, own_words))
            own_words.end()
    if not actions:
        scope.fail("a host with a server", members)
    return actions

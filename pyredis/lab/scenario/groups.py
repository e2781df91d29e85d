"""Queries about a group: who its primary is, and whether its Sentinels agree on that.

They use only standard commands, so they also work on real processes. A Sentinel that is
down is skipped. One that is up but does not reply makes a condition fail.
"""

from collections import Counter
from collections.abc import Callable, Iterable
from typing import Any, Final, NamedTuple, Protocol

from pyredis.lab.scenario.actions import Action
from pyredis.lab.scenario.actions.network import RouteAction
from pyredis.lab.scenario.actions.targets import Primary, Target
from pyredis.protocol.client.replies import Reply, text

SENTINEL_PORT: Final = 26379


class GroupQueries(Protocol):
    """The interface through which conditions and procedures query a simulated or real run."""

    def ask(self, node: str, argv: list[str]) -> Reply:
        """Run a non-blocking command on a node and return the reply, or NO_ANSWER."""

    def is_up(self, node: str) -> bool:
        """Return whether a node's process exists, running or paused."""

    def monitors(self) -> list[str]:
        """Return the names of all Sentinels or all cluster nodes, including those that are down."""

    def node_at(self, host: str, port: str) -> str:
        """Return the name of the node at an address, or "host:port" if there is none."""


class Agreement(NamedTuple):
    """The value that all running Sentinels or cluster nodes report, or why there is none."""

    value: str = ""
    problem: str = ""


def agreement_of(reported: dict[str, str]) -> Agreement:
    """Compare the values that one or more servers have reported, given by server."""
    if len(set(reported.values())) > 1:
        return Agreement(
            problem=", ".join(f"{name} reports {value}" for name, value in reported.items())
        )
    return Agreement(next(iter(reported.values())))


def agreed_primary(run: GroupQueries, group: str) -> Agreement:
    """Ask all running Sentinels for the name of a group's primary."""
    return _ask_sentinels(run, group, lambda fields: run.node_at(fields["ip"], fields["port"]))


def agreed_config_epoch(run: GroupQueries, group: str) -> Agreement:
    """Ask all running Sentinels for a group's config epoch."""
    return _ask_sentinels(run, group, lambda fields: fields["config-epoch"])


def _ask_sentinels(
    run: GroupQueries, group: str, value_of: Callable[[dict[str, str]], str]
) -> Agreement:
    reported: dict[str, str] = {}
    for sentinel in filter(run.is_up, run.monitors()):
        fields = as_fields(run.ask(sentinel, ["SENTINEL", "MASTER", group]))
        if not fields:
            return Agreement(problem=f"{sentinel} does not report the group {group}")
        reported[sentinel] = value_of(fields)
    if not reported:
        return Agreement(problem="no Sentinel is running")
    return agreement_of(reported)


def resolve_primaries(run: GroupQueries, action: Action) -> Action | None:
    """Replace each ``primary`` in an action with the server that most Sentinels or nodes name.

    Return None if they name no running server, or if that leaves a network fault with one side.
    """
    primaries = [each for each in action.hosts() if isinstance(each, Primary)]
    if not primaries:
        return action
    replacements: dict[Target, str | None] = {}
    for primary in primaries:
        name = running_primary(run, primary)
        if not name:
            return None
        replacements[primary] = name
        if isinstance(action, RouteAction):
            replacements[name] = None  # The primary must not be on the other side too.
    return action.with_hosts(replacements)


def running_primary(run: GroupQueries, primary: Primary) -> str:
    """Return the primary that most Sentinels or nodes name; "" if that server is not running."""
    reported = [_named_primary(run, each, primary) for each in run.monitors() if run.is_up(each)]
    votes = Counter(name for name in reported if name)
    if not votes:
        return ""
    [(name, _)] = votes.most_common(1)
    is_server = ":" not in name  # ``node_at`` returns host:port for an address that no server has.
    return name if is_server and run.is_up(name) else ""


def _named_primary(run: GroupQueries, node: str, primary: Primary) -> str:
    """Return the primary that a node reports for a group, a slot or itself; "" if none."""
    if primary.group:
        fields = as_fields(run.ask(node, ["SENTINEL", "MASTER", primary.group]))
        return run.node_at(fields["ip"], fields["port"]) if fields else ""
    if primary.slot is not None:
        return _named_owner(run, node, primary.slot)
    match run.ask(node, ["ROLE"]):
        case [b"master", *_]:
            return node
        case [_, host, port, *_]:
            return run.node_at(text(host), text(port))
        case _:
            return ""


def _named_owner(run: GroupQueries, node: str, slot: int) -> str:
    ranges = run.ask(node, ["CLUSTER", "SLOTS"])
    if isinstance(ranges, list):
        for first, last, (host, port, *_), *_ in ranges:
            if first <= slot <= last:
                return run.node_at(text(host), text(port))
    return ""


def disagreement(run: GroupQueries, group: str) -> str:
    """Return how the Sentinels disagree about a group, or "" if they agree.

    They agree if all Sentinels name one server, that server is a primary, and all running replicas
    are connected to it.
    """
    primary, problem = agreed_primary(run, group)
    if problem:
        return problem
    role = run.ask(primary, ["ROLE"])
    if not isinstance(role, list) or role[0] != b"master":
        return f"{primary} should be the primary, but its ROLE is {text(role)}"
    sentinel = next(filter(run.is_up, run.monitors()))
    for replica in map(as_fields, run.ask(sentinel, ["SENTINEL", "REPLICAS", group])):
        name = run.node_at(replica["ip"], replica["port"])
        if run.is_up(name):
            role = run.ask(name, ["ROLE"])
            if not isinstance(role, list) or role[0] != b"slave":
                return f"{name} should be a replica, but its ROLE is {text(role)}"
            followed = run.node_at(text(role[1]), text(role[2]))
            if followed != primary or role[3] != b"connected":
                return f"{name} follows {followed} ({text(role[3])}), not {primary}"
    return ""


def count_events(logs: Iterable[list[str]], event: str) -> int:
    """Return the number of lines in these logs that contain ``event`` as whole words."""
    return sum(f" {event} " in f" {line} " for log in logs for line in log)


def as_fields(reply: Any) -> dict[str, str]:
    """Convert a flat array of names and values to a dict; return {} for any other reply."""
    if not isinstance(reply, list):
        return {}
    return dict(zip(map(text, reply[::2]), map(text, reply[1::2]), strict=True))

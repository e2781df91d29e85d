"""The protocol rules that a student's function can replace, and how each enters the server.

A ``Rule`` has a template for the student and an adapter. The adapter is patched in for the function
of the server that implements the rule, as ``lab/run/safeguards.py`` does. It converts the server's
state to plain values, calls the student's function, and converts the result back. The lab's checks
keep the built-in rules, so a wrong function cannot hide its mistakes from them.
"""

from __future__ import annotations

import math
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.base.defects import Defects
from pyredis.cluster.model.events import ClaimReason
from pyredis.cluster.model.nodes import Health
from pyredis.cluster.model.slots import SLOTS
from pyredis.cluster.rules import claims, health, redirects
from pyredis.cluster.server import admission, commands, keys, routes, service
from pyredis.course.exercises.submission import Module, SubmissionError
from pyredis.lab.nodes import node as simulated
from pyredis.lab.run.safeguards import Patch, patched
from pyredis.protocol.resp import Error
from pyredis.replication.history import Refusal as ResyncRefusal
from pyredis.replication.history import ReplicationHistory
from pyredis.sentinel.model.votes import Refusal, Vote
from pyredis.sentinel.rules import election, selection

if TYPE_CHECKING:
    from pyredis.cluster.model.nodes import KnownNode
    from pyredis.cluster.model.view import Cluster
    from pyredis.replication.backlog import Backlog
    from pyredis.sentinel.model.group import Group
    from pyredis.sentinel.model.instances import MonitoredNode

Function = Callable[..., Any]

_CACHED_CALLS: Final = 50_000
_CALLS_AT_ONCE: Final = 500
_RECENT_CALLS: Final = 3
_ROUTES: Final = ("SERVE", "ASK", "MOVED", "TRYAGAIN")
_REDIRECTIONS: Final = (b"ASK", b"MOVED", b"TRYAGAIN")


class Parameter(NamedTuple):
    """A parameter of a student's function, as its template documents it."""

    name: str
    annotation: str
    meaning: str


class Returns(NamedTuple):
    """The valid results of a student's function."""

    annotation: str
    description: str
    is_valid: Callable[[object], bool]


class Rule(NamedTuple):
    """A protocol rule as a function of plain values."""

    name: str  # of the student's function
    summary: str
    parameters: Sequence[Parameter]
    returns: Returns
    patches: Callable[[Function], Sequence[Patch]]  # which make the servers call a function

    def template(self) -> str:
        """Return the source of the function, with its documentation and without a body."""
        result = self.returns.description
        lines = [
            f"def {self.name}(",
            *(f"    {each.name}: {each.annotation}," for each in self.parameters),
            f") -> {self.returns.annotation}:",
            f'    """{self.summary}',
            "",
            "    Args:",
            *(f"        {each.name}: {each.meaning}" for each in self.parameters),
            "",
            "    Returns:",
            f"        {result[0].upper()}{result[1:]}.",
            '    """',
            "    raise NotImplementedError",
        ]
        return "\n".join(lines) + "\n"


class Replacement:
    """A student's functions in place of the built-in rules, and a record of their calls.

    A function must depend on its arguments only: it is asked once for each combination of them. So
    a run can be repeated exactly, whatever the function does.
    """

    def __init__(
        self,
        module: Module,
        rules: Iterable[Rule],
        on_output: Callable[[str], object] | None = None,
    ) -> None:
        """``on_output`` gets what the functions print."""
        self.rules = list(rules)
        self.calls: Counter[str] = Counter()
        """How often the servers have called each function."""
        self.recent: deque[str] = deque(maxlen=_RECENT_CALLS)
        """The last different calls with their results and printed output, the latest last."""
        self._module = module
        self._on_output = on_output
        self._ask = lru_cache(_CACHED_CALLS, typed=True)(self._ask_module)

    def installed(self) -> AbstractContextManager[None]:
        """Make all servers in this process call the functions, within a ``with`` block.

        The servers' code then raises SubmissionError if a function fails. It relies on the rules,
        so it may also break after a wrong decision. That is not reported as a bug of the server.
        """
        patches: list[Patch] = [
            (Defects, "log_bug", lambda defects, *lines: defects.log(self.breakdown())),
            (simulated, "traceback_lines", lambda hidden: [self.breakdown()]),
        ]
        for rule in self.rules:
            patches += rule.patches(partial(self.call, rule.name))
        return patched(patches)

    def breakdown(self) -> str:
        """Return a sentence for a server that cannot go on with the functions' decisions."""
        last = f" The last one: {self.recent[-1]}" if self.recent else ""
        return f"The server cannot carry out the decisions of your function.{last}"

    def call(self, name: str, *arguments: object) -> Any:
        """Call a function for a server, and return its result. Raises SubmissionError."""
        self.calls[name] += 1
        value, text = self._ask(name, *arguments)
        if text in self.recent:
            self.recent.remove(text)
        self.recent.append(text)
        return value

    def call_each(self, name: str, arguments: Sequence[tuple[object, ...]]) -> list[Any]:
        """Return a function's result for each tuple of arguments. Raises SubmissionError."""
        self.calls[name] += len(arguments)
        results: list[Any] = []
        while len(results) < len(arguments):
            part = arguments[len(results) : len(results) + _CALLS_AT_ONCE]
            values = self._module.call_each(name, part)
            for call, value in zip(part, values, strict=False):
                results.append(_validated(name, call, value))
            if len(values) < len(part):  # Repeat the call that has failed, to get its message.
                value, _ = self._ask(name, *part[len(values)])
                results.append(value)
        return results

    def _ask_module(self, name: str, *arguments: object) -> tuple[Any, str]:
        """Call a function, and return its validated result and a description of the call."""
        try:
            value, output = self._module.call(name, arguments)
        except SubmissionError as error:
            raise SubmissionError(f"{error} (in the call {_call(name, arguments)})") from None
        if self._on_output is not None:
            self._on_output(output)
        printed = f" and printed {output.strip()!r}" if output.strip() else ""
        return _validated(name, arguments, value), show_call(name, arguments, value) + printed


def _call(name: str, arguments: Sequence[object]) -> str:
    pairs = zip(RULES[name].parameters, arguments, strict=True)
    keywords = ", ".join(f"{parameter.name}={value!r}" for parameter, value in pairs)
    return f"{name}({keywords})"


def show_call(name: str, arguments: Sequence[object], value: object) -> str:
    """Return a call and its result in words."""
    return f"{_call(name, arguments)} returned {repr(value)[:200]}"


def _validated(name: str, arguments: Sequence[object], value: Any) -> Any:
    """Return a result in the rule's type: 1 is True, and 3.0 is 3. Raises SubmissionError."""
    returns = RULES[name].returns
    if not returns.is_valid(value):
        advice = " Is a return statement missing?" if value is None else ""
        raise SubmissionError(
            f"{show_call(name, arguments, value)}, but must return {returns.description}.{advice}"
        )
    if returns.annotation == "bool":
        return bool(value)
    if returns.annotation == "int":
        return int(value)
    return value


def defined_rules(module: Module, filename: str) -> list[Rule]:
    """Return the rules for which a file has a function. Raises SubmissionError if it has none."""
    found = [rule for name, rule in RULES.items() if name in module.names]
    if not found:
        raise SubmissionError(f"{filename} defines none of the functions {', '.join(RULES)}")
    return found


# Adapters. A student's function gives only a decision. Where the server also needs a reason for its
# log, the adapter takes the built-in rule's reason, or a plausible reason if the decisions differ.


def _partial_resync(function: Function) -> Sequence[Patch]:
    built_in = ReplicationHistory.why_no_partial_resync

    def adapter(
        history: ReplicationHistory, backlog: Backlog | None, replid: str, offset: int
    ) -> ResyncRefusal | None:
        reason = built_in(history, backlog, replid, offset)
        if backlog is None:
            return reason
        last = backlog.first + backlog.length - 1
        can_continue = function(
            replid.lower(),
            offset,
            history.replid,
            history.replid2,
            history.second_offset,
            backlog.first,
            last,
        )
        if can_continue:
            return None
        return reason or ResyncRefusal.NOT_IN_BACKLOG

    return [(ReplicationHistory, "why_no_partial_resync", adapter)]


def _votes_needed(function: Function) -> Sequence[Patch]:
    def adapter(group: Group) -> Any:
        reachable = 1 + sum(not peer.is_down for peer in group.peers.values())
        return function(1 + len(group.peers), reachable, group.settings.quorum)

    return [(election, "votes_needed", adapter)]


def _vote(function: Function) -> Sequence[Patch]:
    built_in = election.why_refused

    def adapter(last: Vote, current_epoch: int, epoch: int) -> Refusal | None:
        if function(epoch, last.epoch, current_epoch):
            return None
        return built_in(last, current_epoch, epoch) or Refusal.ALREADY_VOTED

    return [(election, "why_refused", adapter)]


def _replica_choice(function: Function) -> Sequence[Patch]:
    def adapter(replica: MonitoredNode) -> tuple[object, ...]:
        report = replica.report
        key = function(replica.host, report.priority, report.replica_offset, replica.run_id)
        return comparable(key)

    return [(selection, "sort_key", adapter)]


def comparable(key: object) -> tuple[object, ...]:
    """Return a sort key that can be compared with any other.

    A student's keys may mix types. So each part is preceded by a rank of its type: numbers sort
    first, then strings, bytes and sequences.
    """
    if isinstance(key, str):
        return 1, key
    if isinstance(key, bytes):
        return 2, key
    if isinstance(key, tuple | list):
        return 3, *map(comparable, key)
    return 0, key


def _is_sort_key(value: object) -> bool:
    if isinstance(value, tuple | list):
        return all(map(_is_sort_key, value))
    if isinstance(value, float):
        return not math.isnan(value)
    return isinstance(value, int | str | bytes)


def _no_fast_path() -> Patch:
    """Return a patch that sends every request through the full slot check."""
    return admission, "stable_slots", lambda cluster, for_reads=False: 0


def _key_slot(function: Function) -> Sequence[Patch]:
    importers = admission, commands, keys, redirects, routes, service
    patches = [(module, "slot_of", function) for module in importers]
    return [*patches, _no_fast_path()]


def _route(function: Function) -> Sequence[Patch]:
    def adapter(
        cluster: Cluster, request: redirects.Request, count_missing: Callable[[Any], int]
    ) -> Error | None:
        error = redirects.redirect(cluster, request, count_missing)
        is_special = request.is_migrate or request.is_sharded or request.is_readonly
        is_refused = error is not None and not error.text.startswith(_REDIRECTIONS)
        if is_special or is_refused or not request.keys:  # The task does not cover these cases.
            return error
        slot = vars(redirects)["slot_of"](request.keys[0])  # ``_key_slot`` may have replaced it.
        owner = cluster.table.owners[slot]
        target = cluster.migrating.get(slot)
        assert owner is not None
        # A transaction may name a key several times.
        count = len(request.keys) if len(set(request.keys)) > 1 else 1
        missing = min(count, count_missing(request.keys))
        is_owner = owner is cluster.myself
        is_migrating = target is not None
        is_importing = slot in cluster.importing
        word = function(is_owner, is_migrating, is_importing, request.is_asking, count, missing)
        if word == "SERVE":
            return None
        if word == "TRYAGAIN":
            return Error(redirects.TRYAGAIN)
        node = target if word == "ASK" and target is not None else owner
        return redirects.redirection(cluster, word, slot, node, request)

    return [(admission, "redirect", adapter), _no_fast_path()]


def _failure(function: Function) -> Sequence[Patch]:
    def adapter(cluster: Cluster, node: KnownNode) -> Any:
        ages_ms = sorted(
            cluster.now_ms - since_ms
            for voter_id, since_ms in node.failure_reports.items()
            if cluster.nodes[voter_id].is_voter
        )
        is_pfail = node.health is Health.PFAIL
        is_voter = bool(cluster.myself.is_voter)
        voters = len(cluster.voters())
        return function(is_pfail, is_voter, tuple(ages_ms), voters, cluster.node_timeout_ms)

    return [(health, "has_failed", adapter)]


def _claim(function: Function) -> Sequence[Patch]:
    built_in = claims.judge
    lost = ClaimReason.EPOCH_NOT_LARGER

    def adapter(config_epoch: int, owner_epoch: int | None, is_released: bool) -> ClaimReason:
        if not function(config_epoch, owner_epoch, is_released):
            return lost
        reason = built_in(config_epoch, owner_epoch, is_released)
        return ClaimReason.LARGER_EPOCH if reason is lost else reason

    return [(claims, "judge", adapter)]


_BOOLEAN: Final = Returns("bool", "True or False", lambda value: value in (False, True))

_ALL_RULES: Final = (
    Rule(
        name="can_continue",
        summary="Decide whether a primary answers PSYNC with a partial resynchronization.",
        parameters=[
            Parameter(
                "replid", "str", 'The replication ID in the request; "?" if the replica has none.'
            ),
            Parameter("offset", "int", "The offset of the first byte that the replica needs."),
            Parameter("my_replid", "str", "The ID of this server's replication stream."),
            Parameter("my_replid2", "str", "The ID that it had before its promotion, or 40 zeros."),
            Parameter("second_offset", "int", "The offset of the first byte since then, or -1."),
            Parameter("first", "int", "The offset of the oldest byte in the backlog."),
            Parameter("last", "int", "The offset of the newest byte; first - 1 if there is none."),
        ],
        returns=_BOOLEAN,
        patches=_partial_resync,
    ),
    Rule(
        name="votes_needed",
        summary="Return how many votes a Sentinel needs to lead a failover, its own included.",
        parameters=[
            Parameter(
                "sentinels", "int", "How many Sentinels monitor the group, this one included."
            ),
            Parameter("reachable", "int", "How many of them it can reach now, itself included."),
            Parameter("quorum", "int", "The group's configured quorum."),
        ],
        returns=Returns("int", "an integer from 1 to 1000", lambda value: value in range(1, 1001)),
        patches=_votes_needed,
    ),
    Rule(
        name="may_grant",
        summary="Decide whether this Sentinel votes for the candidate that asks.",
        parameters=[
            Parameter("epoch", "int", "The epoch of the candidate's election."),
            Parameter("voted_epoch", "int", "The epoch of this Sentinel's last vote, or 0."),
            Parameter(
                "known_epoch", "int", "The greatest epoch that it has heard of, this one included."
            ),
        ],
        returns=_BOOLEAN,
        patches=_vote,
    ),
    Rule(
        name="sort_key",
        summary=(
            "Return a replica's sort key. The leader promotes the replica with the smallest key."
        ),
        parameters=[
            Parameter("host", "str", "The replica's host name or IP address."),
            Parameter(
                "priority", "int", "Its replica-priority. A replica with 0 is never a candidate."
            ),
            Parameter(
                "offset", "int", "Its replication offset: how many bytes of the stream it has."
            ),
            Parameter("run_id", "str", "The random ID of its process: 40 hexadecimal digits."),
        ],
        returns=Returns("tuple", "a tuple of numbers and strings", _is_sort_key),
        patches=_replica_choice,
    ),
    Rule(
        name="key_slot",
        summary="Return the hash slot of a key.",
        parameters=[Parameter("key", "bytes", "The key: any bytes. It can be empty.")],
        returns=Returns(
            "int", f"an integer from 0 to {SLOTS - 1}", lambda value: value in range(SLOTS)
        ),
        patches=_key_slot,
    ),
    Rule(
        name="route",
        summary="Decide what a cluster node does with a command whose keys are all in one slot.",
        parameters=[
            Parameter("is_owner", "bool", "Whether this node owns the slot."),
            Parameter("is_migrating", "bool", "Whether it is moving the slot to another node."),
            Parameter("is_importing", "bool", "Whether it is receiving the slot from its owner."),
            Parameter(
                "is_asking", "bool", "Whether the client sent ASKING just before the command."
            ),
            Parameter("keys", "int", "How many keys the command names; at least 1."),
            Parameter("missing", "int", "How many of them do not exist on this node."),
        ],
        returns=Returns(
            "str",
            "one of " + ", ".join(f'"{word}"' for word in _ROUTES),
            lambda value: isinstance(value, str) and value in _ROUTES,
        ),
        patches=_route,
    ),
    Rule(
        name="has_failed",
        summary="Decide whether this cluster node flags another node FAIL, and broadcasts that.",
        parameters=[
            Parameter("is_pfail", "bool", "Whether this node itself flags the other node PFAIL."),
            Parameter("is_voter", "bool", "Whether this node is a voter: a primary with slots."),
            Parameter("report_ages_ms", "tuple[int, ...]", "The age of each other voter's report."),
            Parameter("voters", "int", "How many voters the cluster has, failed ones included."),
            Parameter("node_timeout_ms", "int", "The setting cluster-node-timeout."),
        ],
        returns=_BOOLEAN,
        patches=_failure,
    ),
    Rule(
        name="claim_wins",
        summary="Decide whether this cluster node assigns a slot to a primary that claims it.",
        parameters=[
            Parameter(
                "claim_epoch", "int", "The config epoch of the primary that claims the slot."
            ),
            Parameter(
                "owner_epoch", "int | None", "The owner's config epoch; None without an owner."
            ),
            Parameter("is_released", "bool", "Whether the owner has stopped claiming the slot."),
        ],
        returns=_BOOLEAN,
        patches=_claim,
    ),
)

RULES: Final = {rule.name: rule for rule in _ALL_RULES}
"""The rules, by the name of the student's function."""

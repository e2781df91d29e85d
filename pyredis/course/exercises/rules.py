"""The functions of the server that a student can write, and how the student's take their place.

A student's function has the name, the parameters and the results of the server's, so its body would
also work in the server's file. It may run in another process, though. So an argument that is an
object is passed as a copy with only the attributes that the ``Rule`` lists, and a member of an
enumeration comes back as its name.

The lab's checks keep the built-in rules, so a wrong function cannot hide its mistakes from them.
"""

import inspect
import math
import re
from annotationlib import Format
from collections import Counter, deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from enum import Enum
from functools import cache, lru_cache
from operator import attrgetter
from textwrap import dedent
from types import SimpleNamespace
from typing import Any, Final, NamedTuple

from pyredis.base.bug_log import BugLog
from pyredis.cluster.model.events import ClaimReason
from pyredis.cluster.rules import claims, health, redirects
from pyredis.cluster.server import admission, commands, keys, routes, service
from pyredis.course.exercises.submission import Module, SubmissionError
from pyredis.course.library import repository_path
from pyredis.lab.nodes import node as simulated
from pyredis.lab.run.safeguards import Patch, patched
from pyredis.protocol.hash_slots import SLOTS, slot_of
from pyredis.replication import history
from pyredis.sentinel.model import votes
from pyredis.sentinel.rules import election, selection

Function = Callable[..., Any]

_CACHED_CALLS: Final = 50_000
_CALLS_AT_ONCE: Final = 500
_RECENT_CALLS: Final = 3


class Returns(NamedTuple):
    """The valid results of a student's function."""

    description: str
    is_valid: Callable[[Any], bool]
    for_server: Callable[[Any], object]  # converts a valid result to the type that the server needs
    enumeration: type[Enum] | None = None


class Rule(NamedTuple):
    """A function of the server that a student can write."""

    function: Function
    places: Sequence[object]  # the modules, or the class, in which the servers look it up
    summary: str  # in place of the docstring, which would give the solution away
    inputs: Mapping[str, str]  # the meaning of each parameter, or of each "parameter.attribute"
    returns: Returns
    also: Sequence[Patch] = ()  # what else must be replaced for the function to decide

    @property
    def name(self) -> str:
        """The name of the function."""
        return self.function.__name__

    @property
    def file(self) -> str:
        """The path of the server's function in the repository."""
        return repository_path(self.function.__module__.replace(".", "/") + ".py")

    def template(self) -> str:
        """Return the source of the function without a body, after that of its result's type."""
        lines = []
        if self.returns.enumeration is not None:
            source = inspect.getsource(self.returns.enumeration)
            named = re.sub(r"(\w+) = auto\(\)", r'\1 = "\1"', source)
            lines += ["from enum import Enum", "", "", named]
        signature, _, _ = dedent(inspect.getsource(self.function)).partition('"""')
        lines += [
            "",
            f'{signature}"""{self.summary}',
            "",
            "    It can use:",
            *(f"        {name}: {meaning}" for name, meaning in self.inputs.items()),
            "",
            f"    It returns {self.returns.description}.",
            '    """',
            "    raise NotImplementedError",
        ]
        return "\n".join(lines) + "\n"

    def read_inputs(self, arguments: Sequence[object]) -> list[object]:
        """Return the values of the inputs in a server's call. The attributes of None are None."""
        by_parameter = dict(zip(_parameters(self.function), arguments, strict=True))
        values = []
        for name in self.inputs:
            parameter, _, attribute = name.partition(".")
            value = by_parameter[parameter]
            if attribute and value is not None:
                value = attrgetter(attribute)(value)
            values.append(value)
        return values

    def arguments(self, values: Sequence[object]) -> tuple[object, ...]:
        """Return arguments in which ``read_inputs`` would find these values."""
        by_parameter: dict[str, Any] = {}
        for name, value in zip(self.inputs, values, strict=True):
            if value is None:
                continue
            *owners, last = name.split(".")
            attributes = by_parameter
            for owner in owners:
                attributes = vars(attributes.setdefault(owner, SimpleNamespace()))
            attributes[last] = value
        return tuple(by_parameter.get(each) for each in _parameters(self.function))


@cache
def _parameters(function: Function) -> list[str]:
    # Some annotations name what only a type checker imports.
    return list(inspect.signature(function, annotation_format=Format.FORWARDREF).parameters)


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
            (BugLog, "log_bug", lambda bug_log, *lines, error=None: bug_log.log(self.breakdown())),
            (simulated, "error_lines", lambda error: [self.breakdown()]),
        ]
        for rule in self.rules:
            patches += [(place, rule.name, self._substitute(rule)) for place in rule.places]
            patches += rule.also
        return patched(patches)

    def _substitute(self, rule: Rule) -> Function:
        def substitute(*arguments: object) -> object:
            result = self.call(rule.name, *rule.read_inputs(arguments))
            return rule.returns.for_server(result)

        return substitute

    def breakdown(self) -> str:
        """Return a sentence for a server that cannot go on with the functions' decisions."""
        last = f" The last one: {self.recent[-1]}" if self.recent else ""
        return f"The server cannot carry out the decisions of your function.{last}"

    def call(self, name: str, *arguments: object) -> Any:
        """Return the result of a function for the values of its inputs. Raises SubmissionError."""
        self.calls[name] += 1
        value, text = self._ask(name, *arguments)
        if text in self.recent:
            self.recent.remove(text)
        self.recent.append(text)
        return value

    def call_each(self, name: str, arguments: Sequence[tuple[object, ...]]) -> list[Any]:
        """Return a function's result for each tuple of inputs. Raises SubmissionError."""
        self.calls[name] += len(arguments)
        results: list[Any] = []
        while len(results) < len(arguments):
            part = arguments[len(results) : len(results) + _CALLS_AT_ONCE]
            values = self._module.call_each(name, list(map(RULES[name].arguments, part)))
            for call, value in zip(part, values, strict=False):
                results.append(_validated(name, call, value))
            if len(values) < len(part):  # Repeat the call that has failed, to get its message.
                value, _ = self._ask(name, *part[len(values)])
                results.append(value)
        return results

    def _ask_module(self, name: str, *arguments: object) -> tuple[Any, str]:
        """Call a function, and return its validated result and a description of the call."""
        try:
            value, output = self._module.call(name, RULES[name].arguments(arguments))
        except SubmissionError as error:
            raise SubmissionError(f"{error} (in the call {_call(name, arguments)})") from None
        if self._on_output is not None:
            self._on_output(output)
        printed = f" and printed {output.strip()!r}" if output.strip() else ""
        return _validated(name, arguments, value), show_call(name, arguments, value) + printed


def _call(name: str, arguments: Sequence[object]) -> str:
    pairs = zip(RULES[name].inputs, arguments, strict=True)
    keywords = ", ".join(f"{each}={value!r}" for each, value in pairs)
    return f"{name}({keywords})"


def show_call(name: str, arguments: Sequence[object], value: object) -> str:
    """Return a call and its result in words."""
    return f"{_call(name, arguments)} returned {repr(value)[:200]}"


def _validated(name: str, arguments: Sequence[object], value: Any) -> Any:
    """Return a result if it is valid. Raises SubmissionError."""
    returns = RULES[name].returns
    if not returns.is_valid(value):
        advice = " Is a return statement missing?" if value is None else ""
        raise SubmissionError(
            f"{show_call(name, arguments, value)}, but must return {returns.description}.{advice}"
        )
    return value


def defined_rules(module: Module, filename: str) -> list[Rule]:
    """Return the rules for which a file has a function. Raises SubmissionError if it has none."""
    found = [rule for name, rule in RULES.items() if name in module.names]
    if not found:
        raise SubmissionError(f"{filename} defines none of the functions {', '.join(RULES)}")
    return found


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


def _member_of(enumeration: type[Enum]) -> Returns:
    names = list(enumeration.__members__)
    description = f"a {enumeration.__name__}"
    return Returns(description, lambda value: value in names, enumeration.__getitem__, enumeration)


def _refusal_or_none(refusal: type[Enum]) -> Returns:
    members = refusal.__members__
    description = "the first Refusal that applies, or None"
    return Returns(description, lambda value: value in (None, *members), members.get, refusal)


def _integer(least: int, greatest: int) -> Returns:
    valid = range(least, greatest + 1)
    return Returns(f"an integer from {least} to {greatest}", lambda value: value in valid, int)


_NO_FAST_PATH: Final[Patch] = admission, "stable_slots", lambda cluster, for_reads=False: 0
"""Sends every request through the full slot check."""

_ALL_RULES: Final = (
    Rule(
        history.ReplicationHistory.why_no_partial_resync,
        places=[history.ReplicationHistory],
        summary="Decide whether a primary answers PSYNC with a partial resync.",
        inputs={
            "replid": 'The replication ID in the request; "?" if the replica has none.',
            "offset": "The offset of the first byte that the replica needs.",
            "self.replid": "The ID of this server's replication stream.",
            "self.replid2": "The ID that it had before its promotion, or 40 zeros.",
            "self.second_offset": "The offset of the first byte since then, or -1.",
            "backlog.first": "The offset of its oldest byte. Without a backlog, backlog is None.",
            "backlog.end": "The offset that its next byte will have.",
        },
        returns=_refusal_or_none(history.Refusal),
    ),
    Rule(
        election.votes_needed,
        places=[election],
        summary="Return how many votes a Sentinel needs to lead a failover, its own included.",
        inputs={
            "voters": "How many Sentinels monitor the group, this one included.",
            "quorum": "The group's configured quorum.",
        },
        returns=_integer(1, 1000),
    ),
    Rule(
        election.why_refused,
        places=[election],
        summary="Decide whether this Sentinel refuses its vote to the candidate that asks.",
        inputs={
            "last.epoch": "The epoch of this Sentinel's last vote, or 0.",
            "current_epoch": "The greatest epoch that it has heard of, the candidate's included.",
            "epoch": "The epoch of the candidate's election.",
        },
        returns=_refusal_or_none(votes.Refusal),
    ),
    Rule(
        selection.sort_key,
        places=[selection],
        summary="Return a replica's sort key. The leader promotes the one with the smallest key.",
        inputs={
            "replica.host": "Its host name or IP address.",
            "replica.report.priority": "Its replica-priority. With 0 it is never a candidate.",
            "replica.report.replica_offset": "How many bytes of the stream it has.",
            "replica.run_id": "The random ID of its process: 40 hexadecimal digits.",
        },
        returns=Returns("a tuple of numbers and strings", _is_sort_key, comparable),
    ),
    Rule(
        slot_of,
        places=[admission, commands, keys, redirects, routes, service],
        summary="Return the hash slot of a key.",
        inputs={"key": "Any bytes. It can be empty."},
        returns=_integer(0, SLOTS - 1),
        also=[_NO_FAST_PATH],
    ),
    Rule(
        redirects.route,
        places=[redirects],
        summary="Decide what a cluster node does with a command whose keys are all in one slot.",
        inputs={
            "is_owner": "Whether this node owns the slot.",
            "is_migrating": "Whether it is moving the slot to another node.",
            "is_importing": "Whether it is receiving the slot from its owner.",
            "is_asking": "Whether the client sent ASKING just before the command.",
            "keys": "How many different keys the command names; at least 1.",
            "missing": "How many of them this node lacks; 0 unless it is migrating or importing.",
        },
        returns=_member_of(redirects.Route),
        also=[_NO_FAST_PATH],
    ),
    Rule(
        health.has_failed,
        places=[health],
        summary="Decide whether this cluster node flags another node FAIL, and broadcasts that.",
        inputs={
            "is_pfail": "Whether this node itself flags the other node PFAIL.",
            "is_primary": "Whether this node is a primary.",
            "report_ages_ms": "The age of each other primary's report, in any order.",
            "voters": "How many primaries with slots the cluster has, failed ones included.",
            "node_timeout_ms": "The setting cluster-node-timeout.",
        },
        returns=Returns("True or False", lambda value: value in (False, True), bool),
    ),
    Rule(
        claims.judge,
        places=[claims],
        summary="Decide whether this cluster node assigns a slot to a primary that claims it.",
        inputs={
            "config_epoch": "The config epoch of the primary that claims the slot.",
            "owner_epoch": "The owner's config epoch; None without an owner.",
            "is_released": "Whether the owner has stopped claiming the slot.",
        },
        returns=_member_of(ClaimReason),
    ),
)

RULES: Final = {rule.name: rule for rule in _ALL_RULES}
"""The rules, by the name of the function."""

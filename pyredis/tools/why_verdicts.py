"""The first line of ``pyredis why``: one sentence that sums up the answers of all members.

Besides its sentences for people, a reply to WHY has codes, from which this module concludes. A
group counts as healthy only if each code is a known routine one, so that an answer with an unknown
code is shown rather than hidden.
"""

from collections.abc import Collection, Iterable, Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from pyredis.cluster.model.events import Ineligibility
from pyredis.cluster.server import explain as cluster
from pyredis.raft.server import status as raft
from pyredis.sentinel.server import explain as sentinel

DATA_TOPICS: Final = ("codes", "leader-id", "term")
"""The topics of a reply to WHY that are for programs. The others say the same in sentences."""

Answers = dict[str, list[str]]
"""One node's reply to WHY: the lines of text for each topic."""


MIGRATION_TOPIC: Final = "slot-migration"


class Migration(Enum):
    """The code that the tool adds to a cluster node's answers, from CLUSTER MIGRATION STATUS."""

    STUCK = auto()


class HealthVerdict(NamedTuple):
    """The state of a group."""

    text: str
    topic: str = ""  # the one that explains the problem; "" if the group is healthy


class _Symptom(NamedTuple):
    """An answer that shows a problem. Each table below begins with the most telling one."""

    codes: list[Enum]  # Any one of them shows it.
    topic: str
    text: str  # "{nodes}" stands for the nodes that have sent such a code


_PROBLEM: Final = "a problem is reported by {nodes}"

_SENTINEL_ROUTINE: Final = (sentinel.Requirement.SDOWN,)
_SENTINEL_SYMPTOMS: Final = (
    _Symptom([sentinel.Requirement.VOTES], "failover", "a failover waits for votes for {nodes}"),
    _Symptom(
        [
            sentinel.Requirement.SELECTION,
            sentinel.Requirement.PROMOTION,
            sentinel.Requirement.RECONFIGURATION,
        ],
        "failover",
        "a failover is in progress, led by {nodes}",
    ),
    _Symptom(
        [sentinel.Requirement.TURN, sentinel.Requirement.NO_DELAY],
        "failover",
        "the primary is down, and the next attempt at a failover has not begun",
    ),
    _Symptom(
        [sentinel.Requirement.QUORUM],
        "failover",
        "the primary is down for {nodes}, but is not marked ODOWN",
    ),
    _Symptom([sentinel.Requirement.NO_TILT], "failover", "TILT mode suspends failovers on {nodes}"),
    _Symptom(
        [sentinel.Finding.LATE_REPLY],
        "failover",
        "the primary's reply is late, but it does not count as down yet",
    ),
    _Symptom(
        [sentinel.Finding.CANNOT_FAIL_OVER],
        "failover",
        "no failover is needed, but {nodes} could not carry one out",
    ),
    _Symptom([sentinel.Finding.FAULTY_PRIMARY, sentinel.Finding.CANNOT_SAVE], "failover", _PROBLEM),
    _Symptom(
        [sentinel.Finding.REJECTED_COMMAND],
        "rejected-commands",
        "no failover is needed, but a server has rejected a command",
    ),
    _Symptom(
        [sentinel.Finding.PEER_DOWN],
        "sentinels",
        "no failover is needed, but a Sentinel is unreachable",
    ),
    _Symptom(
        [sentinel.Finding.UNEXPECTED_ID],
        "sentinels",
        "no failover is needed, but a Sentinel has an unexpected ID",
    ),
)

_CLUSTER_ROUTINE: Final = (Ineligibility.NOT_A_REPLICA, Ineligibility.PRIMARY_NOT_FAILED)
_CLUSTER_SYMPTOMS: Final = (
    _Symptom(
        [cluster.Wait.DELAY, cluster.Wait.VOTES],
        "failover",
        "a failover waits for votes for {nodes}",
    ),
    _Symptom(
        [cluster.Finding.CANNOT_FLAG_FAIL],
        "failover",
        "without a majority, {nodes} cannot take over",
    ),
    _Symptom(
        [Ineligibility.NO_FAILOVER, Ineligibility.DATA_TOO_OLD],
        "failover",
        "a primary has failed; {nodes} may not take over",
    ),
    _Symptom([cluster.Finding.REFUSES_CLIENTS], "state", "clients are refused by {nodes}"),
    _Symptom(
        [cluster.Finding.SUSPECTS_NODE],
        "suspects",
        "a node is suspected by {nodes}, but is not flagged FAIL",
    ),
    _Symptom([cluster.Finding.GUARDED], "state", _PROBLEM),
    _Symptom(
        [
            Ineligibility.PRIMARY_UNKNOWN,
            Ineligibility.LOADING,
            Ineligibility.PRIMARY_WITHOUT_SLOTS,
            Ineligibility.PAUSE_ENDING,
        ],
        "failover",
        "{nodes} cannot take over",
    ),
    _Symptom(
        [Migration.STUCK],
        MIGRATION_TOPIC,
        "no failover is in progress, but a slot migration is stuck on {nodes}",
    ),
)

_RAFT_ROUTINE: Final = (raft.Requirement.NONE, raft.Requirement.TIMER)  # a leader, a follower


def verdict_on(
    command: str, answers: Mapping[str, Answers], silent: Collection[str]
) -> HealthVerdict:
    """Sum up the ``answers`` of a group's members, which are given by name.

    ``command`` is "SENTINEL", "CLUSTER" or "RAFT". The members in ``silent`` have not answered.
    """
    if not answers:
        return HealthVerdict("no member has answered")
    if command == "SENTINEL":
        healthy = HealthVerdict("the primary answers, so no failover is needed")
        return _first_symptom(_SENTINEL_SYMPTOMS, _SENTINEL_ROUTINE, answers) or healthy
    if command == "CLUSTER":
        nodes = "the nodes that answer" if silent else "all nodes"
        healthy = HealthVerdict(f"{nodes} serve clients, and no failover is in progress")
        problem = _first_symptom(_CLUSTER_SYMPTOMS, _CLUSTER_ROUTINE, answers)
        # In a healthy cluster, whoever is refused is a stranger.
        if problem and (refused := [name for name, each in answers.items() if each.get("bus")]):
            return HealthVerdict(f"links of the bus are refused at {', '.join(refused)}", "bus")
        return problem or healthy
    return _raft_verdict(answers, silent)


def _first_symptom(
    symptoms: Iterable[_Symptom], routine: Collection[Enum], answers: Mapping[str, Answers]
) -> HealthVerdict | None:
    for codes, topic, text in symptoms:
        nodes = [
            name
            for name, by_topic in answers.items()
            if any(code.name in by_topic.get("codes", ()) for code in codes)
        ]
        if nodes:
            return HealthVerdict(text.format(nodes=", ".join(nodes)), topic)
    if nodes := [name for name, each in answers.items() if not _is_routine(each, routine)]:
        return HealthVerdict(_PROBLEM.format(nodes=", ".join(nodes)), "failover")
    return None


def _is_routine(answers: Answers, routine: Collection[Enum]) -> bool:
    """Return whether a node has sent one of the ``routine`` codes, and no other code."""
    return any(answers.get("codes") == [code.name] for code in routine)


def _raft_verdict(answers: Mapping[str, Answers], silent: Collection[str]) -> HealthVerdict:
    claims = {
        name: (each["leader-id"][0], each["term"][0])
        for name, each in answers.items()
        if each.get("leader-id") and each.get("term")
    }
    different_claims = set(claims.values())
    if not different_claims:
        return HealthVerdict("no leader is known", "leader")
    if len(different_claims) > 1:
        return HealthVerdict("the members disagree on the leader or its term", "leader")
    leader, term = different_claims.pop()
    if leader in silent:
        return HealthVerdict(f"the last known leader, {leader}, does not answer", "leader")
    claim = f"{leader} leads term {term}"
    others = [
        name
        for name, each in answers.items()
        if name not in claims or not _is_routine(each, _RAFT_ROUTINE)
    ]
    if others:
        return HealthVerdict(f"{claim}, but a problem is reported by {', '.join(others)}", "leader")
    # The summary names the silent members anyway, so the errors of links to them add nothing.
    errors = (line for each in answers.values() for line in each.get("peers", ()))
    if any(line.partition(": ")[0] not in silent for line in errors):
        return HealthVerdict(f"{claim}, but some members cannot reach each other", "peers")
    return HealthVerdict(claim)

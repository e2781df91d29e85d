"""What a rule of the grader is, and the rules that are about whole runs rather than single calls.

A rule's ``place`` refers to Ongaro and Ousterhout, "In Search of an Understandable Consensus
Algorithm (Extended Version)", 2014. The task lists each rule with the sentence that it has here.
"""

from collections.abc import Callable
from enum import Enum, IntEnum, auto
from typing import Final, NamedTuple

from pyredis.course.exercises.algorithms.raft.step import Evidence, Step


class Topic(IntEnum):
    """What a level adds to the earlier ones."""

    ELECTIONS = 1
    REPLICATION = 2
    PERSISTENCE = 3
    LATE_MESSAGES = 4
    SERVER = 5


class Rule(NamedTuple):
    """Something that a student's Raft must do."""

    name: str
    topic: Topic  # The rule is checked in this topic's level and in all later levels.
    place: str  # in the paper
    sentence: str


class Passed(Enum):
    """The ways in which a call does not break a rule."""

    HOLDS = auto()  # The rule's situation has occurred. Only this earns credit.
    UNTESTED = auto()


HOLDS: Final = Passed.HOLDS
UNTESTED: Final = Passed.UNTESTED


class Critical(NamedTuple):
    """A violation that can elect two leaders, corrupt the committed log, or stall the group.

    Many rules also have minor violations: a second vote is critical, and a needless refusal is not.
    """

    reason: str


RuleVerdict = Passed | Critical | str
"""A string says how the rule is broken. It continues a sentence after the member's name."""

CheckFunction = Callable[[Step, Evidence], RuleVerdict]


class Check(NamedTuple):
    """A rule about single calls, with the function that checks a call."""

    rule: Rule
    function: CheckFunction


def rule(topic: Topic, place: str) -> Callable[[CheckFunction], Check]:
    """Turn a function into a check. Its name and docstring are what the student reads."""

    def decorate(function: CheckFunction) -> Check:
        sentence = " ".join((function.__doc__ or "").replace("``", "`").split())
        return Check(Rule(function.__name__.replace("_", "-"), topic, place, sentence), function)

    return decorate


def holds_if(situation: object) -> Passed:
    """Return the verdict on a faultless call, given whether the rule's situation has occurred."""
    return HOLDS if situation else UNTESTED


PATIENCE_TIMEOUTS: Final = 30  # election timeouts allowed for split votes, and for catching up

CONTRACT: Final = Rule(
    "contract",
    Topic.ELECTIONS,
    "the task",
    "No method raises an exception, and all values are in the ranges that the driver accepts.",
)
CATCH_UP: Final = Rule(
    "catch-up",
    Topic.REPLICATION,
    "Figure 2, Leaders; 5.3",
    "A leader goes back after a refusal and forward after a success, until the follower has its "
    "whole log and its commit index. From then on, it does not send those entries again.",
)
SAFETY: Final = Rule(
    "safety",
    Topic.ELECTIONS,
    "Figure 3",
    "The five properties hold in a group after every call, and the clients' history is "
    "linearizable.",
)
PROGRESS: Final = Rule(
    "progress",
    Topic.ELECTIONS,
    "2; 5.6",
    f"Every bare majority elects a leader and commits within {PATIENCE_TIMEOUTS} election "
    "timeouts. A healthy group keeps its leader, and its messages do not multiply.",
)
REAL_SERVER: Final = Rule(
    "real-server",
    Topic.SERVER,
    "7; 8",
    "Servers that run the class lose no write, and serve clients again after crashes, snapshots, "
    "a handover and the loss of a disk.",
)

"""The format of a story: plain values that are saved as JSON. The types here are its definition.

Times are integer microseconds of virtual time. Nodes have their names from the scenario, never IDs
or addresses. Lists are in the order of time. ``VERSION`` changes when a key is removed or changes
its meaning; readers must ignore keys and event types that they do not know.
"""

import json
from collections.abc import Iterable
from functools import cache
from types import UnionType
from typing import (
    Any,
    Final,
    Literal,
    NotRequired,
    TypedDict,
    Union,
    cast,
    get_args,
    get_origin,
    get_type_hints,
    is_typeddict,
)

from pyredis.lab.history.picture import Picture
from pyredis.lab.measures import PhaseName
from pyredis.lab.scenario.vocabulary import Deployment

NodeType = Literal["data", "sentinel", "client"]

EventType = Literal[
    "fault",
    "command",
    "reply",
    "decision",
    "message",
    "why",
    "link",
    "data",
    "role",
    "loss",
    "lock",
    "print",
    "process",
    "violation",
]

DataChange = Literal[
    "incomplete",  # a server has started without data that it had
    "erased",  # a full sync has replaced data that its source lacks
    "replayed",  # a start has loaded a journal
    "taken-back",  # a primary has copied the data of a replica
    "kept",  # a server has put a copy of its data, or of a file, into the folder ``kept``
]

ProcessStatus = Literal["up", "down", "paused"]

NodeRole = Literal["primary", "replica", "sentinel"]


VERSION: Final = 5
_READABLE_VERSIONS: Final = (4, VERSION)  # Version 4 has one more key, ``terms``, which is ignored.
MARKER: Final = "pyredis-story"
"""The key that identifies a story. Its value is the version."""


class StoryError(ValueError):
    """A text is not a valid story. The message is one sentence for the user."""


class StoryNode(TypedDict):
    """A host of the scenario."""

    name: str
    type: NodeType
    machine: NotRequired[str]  # if a ``host`` statement places it on one
    wait_replicas: NotRequired[int]  # of a client that sends WAIT after each write
    process: NotRequired[str]  # of a recording client: its name in the client history
    functions: NotRequired[list[str]]  # those operations, such as "read"


class Because(TypedDict):
    """The steps that caused something, as found by experiment (``counterfactual.py``)."""

    steps: list[int]  # event IDs; the effect is gone or much smaller without any one of them
    text: str  # such as "because of 'kill n1'"


class Event(TypedDict):
    """An event of a run. ``EVENT_KEYS`` lists the types, and the optional keys that each has."""

    id: int  # its index in ``Story.events``
    time: int
    type: EventType
    node: str  # "" if it concerns no single node
    text: str  # one sentence
    cause: int | None  # the ID of the event that it follows in the protocol (``inference.py``)
    because: NotRequired[Because]  # of a major decision, a sync or a change of data, by experiment
    major: bool  # whether summaries list it: a step, suspicion, election, sync and so on
    action: NotRequired[str]  # a step of the scenario, in its syntax
    line: NotRequired[int]  # in ``file``; for a fault, in the scenario (0 if it is random)
    nodes: NotRequired[list[str]]  # the hosts that a fault names
    command: NotRequired[str]  # sent to ``node`` by a step, or a procedure such as ``reshard``
    reply: NotRequired[str]  # to a step's command; OK is recorded only if that has a label
    rule: NotRequired[str]  # a decision's class name, such as "VoteGranted"
    numbers: NotRequired[dict[str, Any]]  # the decision's fields
    terms: NotRequired[dict[str, str]]  # anchors in the glossary, by the marked words of ``text``
    phase: NotRequired[PhaseName]  # the phase of an outage that a decision ends
    subject: NotRequired[str]  # the node that it suspects, clears or replaces
    incidental: NotRequired[bool]  # it suspects a replica or a Sentinel, so no failover follows
    clears: NotRequired[bool]  # it ends the suspicion of its subject
    successor: NotRequired[str]  # the node that it makes a primary
    note: NotRequired[str]  # whole sentences on the rule, if its timing would be a surprise
    file: NotRequired[str]  # "" if the decision is known from a log, as those of Redis are
    function: NotRequired[str]
    to: NotRequired[str]
    arrived: NotRequired[int | None]  # None if the message was never delivered
    name: NotRequired[str]  # a message's command name or packet type
    fields: NotRequired[dict[str, Any]]
    reply_to: NotRequired[int]  # absent if the request was a heartbeat
    group: NotRequired[str]  # the Sentinel group of a WHY reply; "" in a cluster
    lines: NotRequired[list[str]]  # the whole reply to SENTINEL WHY or CLUSTER WHY
    unmet: NotRequired[str]  # the name of the first of ``Story.conditions`` that is not met
    manual: NotRequired[bool]  # whether an operator has requested the failover
    until: NotRequired[int]  # the end of a client's lease, by its own count
    status: NotRequired[ProcessStatus]
    change: NotRequired[DataChange]  # what has happened to a server's data (``data_changes.py``)
    kind: NotRequired[str]  # the name of the check that failed


EVENT_KEYS: Final[dict[EventType, tuple[str, ...]]] = {
    "fault": ("action", "line", "nodes"),
    "command": ("command",),
    "reply": ("command", "reply"),
    "decision": ("rule", "numbers", "file", "line", "function"),
    "message": ("to", "arrived", "name", "fields"),
    "why": ("group", "lines", "unmet", "manual"),
    "link": (),
    "data": ("change", "fields"),
    "role": (),  # a real primary has become a replica
    "loss": (),  # a client of real servers has found that writes are missing
    "lock": ("until",),
    "print": (),
    "process": ("status",),
    "violation": ("kind",),
}

Heartbeats = TypedDict(
    "Heartbeats", {"from": str, "to": str, "name": str, "sent": list[int], "delay": list[int]}
)
"""The routine messages of one type between two hosts. A delay of -1 means never delivered."""


class Deadline(TypedDict):
    """A running timer."""

    name: str
    since: int
    at: int


class Reports(TypedDict):
    """How many nodes are known to suspect a node, and how many must for ODOWN or FAIL."""

    about: str
    count: int
    needed: int


class Ballot(TypedDict):
    """The votes for a candidate that it knows of."""

    epoch: int
    voters: list[str]
    needed: int
    won: NotRequired[bool]  # of a Sentinel, which keeps its ballot while it leads the failover


class Acks(TypedDict):
    """Successive writes of a client that one server acknowledged under one replication ID."""

    client: str
    node: str
    replid: str
    numbers: list[int]
    times: list[int]
    offsets: list[int]  # of the server, after each write


class State(TypedDict, total=False):
    """A node's state and its view of other nodes. Each kind of node has only some of the keys."""

    # All servers
    status: ProcessStatus
    role: NodeRole
    primary: str | None  # the one that a replica follows, or that a Sentinel names
    # Data nodes
    offset: int  # the replication offset; sampled every 100 ms at most on an idle node
    link: bool  # whether a replica's link is up
    syncing: bool  # whether it has sent PSYNC, and is waiting for the reply or for a snapshot
    priority: int  # its replica-priority
    replid: str  # the first digits of its replication ID
    fork: list[Any] | None  # its previous replication ID, and the last offset that it shares
    # Data nodes in the simulator (``data.py``)
    link_error: str  # why a link that is down has last failed, or "" (``syncs.py``)
    busy: Literal["", "loading", "guard"]  # what keeps a running server from serving its data
    backlog: int | None  # the offset of the first byte in the backlog
    writes: dict[str, list[list[int]]]  # by client: the ranges of write numbers that it has
    key_count: int  # in database 0
    keys: list[list[str]]  # a few of them: the name, and the value if it is a short string
    expiries: dict[str, int]  # when those of these keys that have a TTL expire
    synced: int | None  # with an AOF: the offset up to which that is fsynced
    unsaved: int | None  # without one: the changes since the last snapshot
    journal: dict[str, list[list[int]]] | None  # while it has one: the writes that are fsynced
    snapshots: bool  # whether it has save points
    lease: Deadline | None  # with min-replicas-to-write: until its replicas' reports are too old
    # Sentinels, cluster nodes and members of a Raft group, whose epoch is their term
    epoch: int
    config_epoch: int
    vote: str | None
    suspects: list[str]  # SDOWN or PFAIL
    failed: list[str]  # ODOWN or FAIL
    phase: str  # of its election or failover, "tilt", or ""
    deadline: Deadline | None  # the timer that expires next
    reports: Reports | None
    ballot: Ballot | None
    refuses: str  # why it serves no clients, as a sentence without its subject; "" if it does
    # Sentinels
    groups: dict[str, str]  # each group's primary; the other keys describe the first group
    notes: list[str]  # of a student's monitor, which stands in their place
    # Cluster nodes
    slots: list[list[int]]  # its own, as ranges
    migrating: list[list[Any]]  # slots that it is moving: first, last and the target
    importing: list[list[Any]]  # slots that it is receiving: first, last and the source
    pauses_writes: bool  # for a handoff, a manual failover or CLIENT PAUSE
    hidden_count: int | None  # in the simulator: its keys in hidden slots; None if it hides no slot
    hidden_keys: list[str]  # the names of those that are among ``keys``
    primaries: list[str]  # the owners of slots, in its view
    # Members of a Raft group
    log: list[list[int]]  # runs of entries: their term, the first index and the last
    snapshot: int  # the last entry that the snapshot has replaced
    commit: int
    matches: dict[str, int]  # of a leader: the last entry that each follower has acknowledged
    nexts: dict[str, int]  # of a leader: the entry that it will send to each follower next
    commands: list[str] | None  # of a short log: each entry's first write, such as "SET x", or ""
    held: int  # the clients whose replies wait
    # Clients
    server: str  # the server that acknowledged the last write
    connections: int  # how many it has opened so far
    queue: int  # with a cache: the queries that its database has yet to answer
    # The network
    blocked: list[list[str]]  # routes: source and target
    slow: list[list[Any]]  # routes: source, target and added delay


class StateChange(TypedDict):
    """The keys of a node's state that have changed."""

    time: int
    node: str  # "" is the network
    set: State


Reason = TypedDict("Reason", {"node": str, "from": int, "until": int, "text": str})
"""A time in which a node had one and the same reason to wait, or to refuse clients."""

Phase = TypedDict(
    "Phase",
    {
        "name": PhaseName,
        "from": int,
        "until": int,
        "text": str,  # what ended it; "" if the outage did not end
        "event": int | None,  # the decision that ended it
        "reasons": list[Reason],
    },
)

Outage = TypedDict(
    "Outage",
    {
        "client": str,
        "from": int,
        "until": int,
        "ended": bool,  # False if it lasted until the client or the run stopped
        "because": NotRequired[Because],
        "note": NotRequired[str],  # a limit of the measurement
        "phases": list[Phase],  # they cover the outage without gaps
    },
)


class Turn(TypedDict):
    """A turning point for lost writes (``losses.py``)."""

    event: int | None  # None if it has not happened yet
    text: str  # what it means for them


Loss = TypedDict(
    "Loss",
    {
        "client": str,
        "count": int,
        "ranges": list[list[int]],  # ranges of write numbers: first and last
        "node": str,  # the server that acknowledged the writes
        "from": int,
        "until": int,
        "reached": list[str] | None,  # the other servers that ever had them; None if unknown
        "doom": NotRequired[Turn],  # in the simulator, but not in a Raft group
        "discard": NotRequired[Turn],  # likewise
        "because": NotRequired[Because],
    },
)
"""Acknowledged writes that are lost, and that had the same copies and the same end."""


class Unavailable(TypedDict):
    """Acknowledged writes that still exist, but that no primary serves at the end."""

    client: str
    count: int
    where: str


class CacheTotals(TypedDict):
    """What a client with a cache has experienced."""

    client: str
    hits: int
    misses: int
    bypasses: int  # lookups that could not be sent to the cache
    longest_wait: int  # for the database
    longest_wait_at: int


class Totals(TypedDict):
    """What the clients have measured over the whole run."""

    acknowledged: int  # writes
    has_mix: bool  # whether a client also sent other commands, which are not counted
    losses_known: bool  # False if real processes could not be asked for the writes at the end
    longest_outage: int  # it may be too short to be in ``Story.outages``
    load_end: int  # when the last client stopped
    caches: list[CacheTotals]


LineKind = Literal[
    "heading",
    "event",
    "no-outage",
    "outage",
    "phase",  # of the outage above it
    "reason",  # within the phase above it
    "loss-total",
    "loss",
    "open",  # two primaries remain, so the losses are not final
    "unavailable",
    "cache",
    "guarantee",  # one that the client history has, or that is undecided
    "broken-guarantee",
    "culprit",  # an operation that breaks the guarantee above it
    "note",
]


class SummaryLine(TypedDict):
    """A line of the summary (``summary.py``)."""

    kind: LineKind
    label: str  # a time, a duration or a count that stands before the text, or ""
    text: str


class Source(TypedDict):
    """The source code of a function that made a decision."""

    line: int  # the number of its first line
    text: str


class Condition(TypedDict):
    """A condition of a failover, and the place of the rule that checks it."""

    name: str
    text: str  # a sentence about the deciding node, which holds if the condition is met
    waiting: str  # what that node does while this is its first unmet condition
    automatic: bool  # whether only automatic failovers have this condition
    file: str
    line: int
    function: str


class Scene(TypedDict):
    """A step of an introduction (``course/introduction.py``)."""

    time: int
    event: int | None
    nodes: list[str]  # those that appear on the stage
    parts: list[str]  # the parts of the picture that appear, as in a scenario's ``view``
    text: str
    terms: NotRequired[dict[str, str]]  # as in an event


class Story(TypedDict):
    """Everything that is known about one run."""

    title: str
    source: str
    seed: int
    kind: Deployment
    scenario: str  # as text, with random faults expanded
    given: NotRequired[str]  # the scenario in its user's words, and options that change the servers
    view: list[str]  # the parts of the picture that the scenario chooses, if it does
    actors: list[str]  # its named connections, such as alice in "n1/alice: PING"
    has_expectations: bool
    without: list[str]  # the disabled safeguards
    end: int
    trace: str  # the hash; empty for real processes, which no seed reproduces
    passed: bool
    summary: list[SummaryLine]  # empty while a simulation is still running
    totals: NotRequired[Totals]
    nodes: list[StoryNode]
    events: list[Event]
    heartbeats: list[Heartbeats]
    states: list[StateChange]
    acks: NotRequired[list[Acks]]  # only in the simulator
    outages: list[Outage]
    losses: list[Loss]
    unavailable: list[Unavailable]
    flags: list[str]  # the protocol's words for ``suspects`` and ``failed``
    conditions: list[Condition]  # in the order of the checks
    sources: dict[str, Source]  # by "file:function"
    unmeasured: NotRequired[bool]  # the clients are a student's: outages and losses are unknown
    introduction: NotRequired[list[Scene]]  # the page opens with it
    history: NotRequired[Picture]  # if clients have recorded operations


def dumps(story: Story) -> str:
    """Return a story as compact JSON, in ASCII."""
    return json.dumps({MARKER: VERSION, **story}, separators=(",", ":"))


def loads(text: str | bytes) -> Story:
    """Parse and validate a story. Raises StoryError."""
    try:
        found = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise StoryError("not a story: it is not valid JSON") from error
    if not isinstance(found, dict) or MARKER not in found:
        raise StoryError(f'not a story: the key "{MARKER}" is missing')
    if (version := found.pop(MARKER)) not in _READABLE_VERSIONS:
        raise StoryError(f"unsupported story version {version!r:.20}, expected {VERSION}")
    _check_type(found, Story, "")
    story = cast(Story, found)
    _check_references(story)
    return story


_hints = cache(get_type_hints)


def _check_type(value: Any, expected: Any, path: str) -> None:
    """Raise StoryError unless ``value`` has the type ``expected``; ``path`` is its place."""
    if expected is Any:
        return
    if is_typeddict(expected):
        _check_record(value, expected, path)
        return
    origin = get_origin(expected) or expected
    args = get_args(expected)
    if origin in (Union, UnionType):  # All unions here have the form ``X | None``.
        if value is not None:
            _check_type(value, args[0], path)
    elif origin is Literal:  # Readers ignore the kinds that they do not know.
        _check_class(value, str, path)
    else:
        _check_class(value, origin, path)
        if args:
            _check_items(value.values() if origin is dict else value, args[-1], path)


def _check_class(value: object, expected: type, path: str) -> None:
    if type(value) is not expected:
        raise StoryError(f"damaged story: {path} has the wrong type")


def _check_record(value: Any, expected: Any, path: str) -> None:
    _check_class(value, dict, path)
    for key, hint in _hints(expected).items():
        key_path = f"{path}.{key}" if path else key
        if key in value:
            _check_type(value[key], hint, key_path)
        elif key in expected.__required_keys__:
            raise StoryError(f"damaged story: {key_path} is missing")


def _check_items(items: Iterable[object], expected: Any, path: str) -> None:
    for at, item in enumerate(items):
        if type(item) is not expected:  # This saves a call for each number of a long list.
            _check_type(item, expected, f"{path}[{at}]")


def _check_references(story: Story) -> None:
    """Raise StoryError unless events are complete, and all IDs exist. Causes form no cycle."""
    events = story["events"]
    for at, event in enumerate(events):
        for key in EVENT_KEYS.get(event["type"], ()):
            if key not in event:
                raise StoryError(f"damaged story: events[{at}].{key} is missing")
        earlier = (event["cause"], event.get("reply_to"))
        if event["id"] != at or any(each is not None and not 0 <= each < at for each in earlier):
            raise StoryError(f"damaged story: events[{at}] has an invalid ID or cause")
    for at, outage in enumerate(story["outages"]):
        ids = (phase["event"] for phase in outage["phases"])
        if any(each is not None and not 0 <= each < len(events) for each in ids):
            raise StoryError(f"damaged story: outages[{at}] refers to an unknown event")
    for at, loss in enumerate(story["losses"]):
        ids = (turn["event"] for turn in (loss.get("doom"), loss.get("discard")) if turn)
        if any(id_ is not None and not 0 <= id_ < len(events) for id_ in ids):
            raise StoryError(f"damaged story: losses[{at}] refers to an unknown event")
    effects: list[Event | Outage | Loss] = [*events, *story["outages"], *story["losses"]]
    steps = (step for each in effects if "because" in each for step in each["because"]["steps"])
    if any(not 0 <= each < len(events) for each in steps):
        raise StoryError("damaged story: a cause is an unknown event")

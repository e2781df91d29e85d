"""What a protocol tells the story of a run: its sentences, its conditions and its nodes' cards.

``Narrator`` itself describes plain replication. Each protocol derives from it, in its
``narrator.py``. A narrator only reads, so it can also look at a node in a real process.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import Enum
from typing import (
    TYPE_CHECKING,
    Any,
    ClassVar,
    Final,
    Literal,
    NamedTuple,
    NotRequired,
    Protocol,
    TypedDict,
)

from pyredis.base.timers import NEVER
from pyredis.lab.world.world import US_PER_MS
from pyredis.node.node import DataNode
from pyredis.protocol.client.replies import Reply, text
from pyredis.replication.replica import State as Link

if TYPE_CHECKING:
    from pyredis.lab.measures import PhaseName
    from pyredis.node.node import Node

State = dict[str, Any]
"""What the card of a node shows. ``story/format.py`` describes the keys."""

ID_DIGITS: Final = 8  # of a replication ID
OVERDUE_MS: Final = 50  # every PING starts a timer; it is shown only if the reply is this late
_SYNC_STATES: Final = (Link.RECEIVE_PSYNC_REPLY, Link.TRANSFER, Link.LOADING)


class Sentence(NamedTuple):
    """How a story tells one type of decision.

    The template has no subject, and ``story/decisions.py`` defines its format specs. In its place
    can stand a function that gets the decision's fields, and returns the template.
    ``lab/glossary.py`` defines how it marks a term.
    """

    template: str | Callable[[Mapping[str, Any]], str]
    is_major: bool = False  # summaries list it
    ends: PhaseName | Literal[""] = ""  # the phase of an outage that it ends
    about: str = ""  # the field with the node that it suspects, clears or replaces
    promotes: str = ""  # the field with the new primary; "self" if that is the deciding node
    clears: bool = False  # it ends a suspicion, and is major only if that suspicion was
    note: str = ""  # why the rule acts when it does, in whole sentences
    note_after_ms: int = 0  # the note applies only to a decision this long after its cause
    by_reason: Mapping[str, Sentence] | None = None  # those that replace it for some reasons

    def given(self, fields: Mapping[str, Any]) -> Sentence:
        """Return the sentence for a decision with these fields."""
        return (self.by_reason or {}).get(fields.get("reason", ""), self)


class Requirement(NamedTuple):
    """A condition of a failover. Both texts are about the deciding node."""

    code: Enum
    met: str  # a sentence that holds if the condition is met
    waiting: str  # what the node did for as long as this was its first unmet condition
    rule: Callable[..., Any]  # the function that checks it
    is_automatic: bool = False  # a failover that an operator has requested skips it


class Timer(NamedTuple):
    """A running timer, on the node's monotonic clock. Timers are ordered by their ends."""

    end_ms: int
    start_ms: int
    name: str


class Answer(TypedDict):
    """A node's own account of a failover. ``story/format.py`` describes the keys."""

    group: str
    lines: list[str]
    unmet: str
    manual: bool
    awaits_ping: NotRequired[bool]  # it only reports a pending PING; stories omit this key


class Content(NamedTuple):
    """A decoded message. One without a description is routine, and is recorded as a heartbeat."""

    name: str
    description: str = ""  # what the sender did, such as "asked a for a full sync"
    fields: dict[str, Any] | None = None
    topic: str | None = None  # a repetition of the last message with this topic is a heartbeat
    is_major: bool = False
    terms: dict[str, str] | None = None  # anchors in the glossary, by words of the description


class Names(Protocol):
    """The translation of addresses and IDs to the names of nodes."""

    ids: dict[str, str]  # the names of Sentinels and cluster nodes, by ID

    def host(self, address: str, port: int = 0) -> str:
        """Return the name of the node at an address, or the address if it is unknown."""

    def named(self, text: str) -> str:
        """Replace the IDs and the ``host:port`` addresses in a text by the names of the nodes."""


class Clock(Protocol):
    """A node's monotonic clock, and its relation to the time of the story."""

    def monotonic_us(self) -> int:
        """Return the time on the node's monotonic clock."""

    def until_us(self, time_ms: int) -> int:
        """Return the time of the story at which the monotonic clock reaches ``time_ms``."""


class MessageReader(Protocol):
    """The decoder of one direction of a connection that does not speak RESP."""

    def messages(self, data: bytes, to: str, names: Names) -> Iterator[Content]:
        """Yield the messages that end in ``data``. Raises ValueError for invalid bytes."""


class Narrator:
    """The narrator of plain replication, and the base of those of the protocols."""

    sentences: ClassVar[Mapping[str, Sentence]] = {}
    """By the class name of each ``Decision`` that the protocol emits."""
    reasons: ClassVar[Mapping[str, str]] = {}
    """The ``{why}`` of a sentence, by the name of the decision's ``reason``."""
    requirements: tuple[Requirement, ...] = ()
    """The conditions of a failover, in the order in which the rules check them."""
    flags: tuple[str, str] = ("suspected", "failed")
    """The protocol's words for the keys ``suspects`` and ``failed`` of a state."""
    has_streams = True
    """Whether replicas follow the primary's stream. Otherwise ``state`` describes their logs."""
    sample_us = 100 * US_PER_MS
    """The least time between two samples of a node that makes no decision."""

    def node_id(self, node: Node) -> str:
        """Return the ID by which the protocol's messages name a node; "" if it has none."""
        return ""

    def address_of(self, value: object) -> tuple[str, int] | None:
        """Return the host and port if a value in a decision stands for a node; otherwise None."""
        return None

    def state(self, node: Node, clock: Clock, names: Names) -> State:
        """Return the state of a running server, and its view of the other nodes."""
        assert isinstance(node, DataNode)
        followed = node.replication.address
        return {
            "role": "replica" if followed else "primary",
            "primary": names.host(*followed) if followed else None,
            "priority": node.engine.config.replica_priority,
            **stream_state(node),
        }

    def answers(self, node: Node, clock: Clock, names: Names) -> Iterator[Answer]:
        """Yield the node's first unmet requirement, for each group whose failover it decides."""
        return iter(())

    def request(self, name: str, argv: list[Any], to: str, names: Names) -> Content | None:
        """Describe a RESP request of the protocol; return None for any other."""
        return None

    def reply(self, request: str, reply: Reply, to: str, names: Names) -> Content | None:
        """Describe the reply to the request with this name, or a push; None for any other."""
        return None

    def reader(self, first: bytes) -> MessageReader | None:
        """Return the decoder for a connection that begins with these bytes; None for RESP."""
        return None


def stream_state(node: DataNode) -> State:
    """Return a data node's link, its position in its stream, and where that stream forked."""
    stream = node.replication.history
    fork = [stream.replid2[:ID_DIGITS], stream.second_offset - 1]
    return {
        "link": node.replication.link_up,
        "syncing": node.replication.replica.state in _SYNC_STATES,
        "offset": stream.offset,
        "replid": stream.replid[:ID_DIGITS],
        "fork": fork if stream.second_offset > 0 else None,
    }


def clock_ms(clock: Clock) -> int:
    """Return the time on a node's monotonic clock."""
    return clock.monotonic_us() // US_PER_MS


def next_deadline(clock: Clock, timers: Iterable[Timer]) -> State | None:
    """Return the timer that expires next, converted to virtual time, or None if none runs."""
    now_ms = clock_ms(clock)
    first = min((each for each in timers if now_ms < each.end_ms < NEVER), default=None)
    if first is None:
        return None
    return {
        "name": first.name,
        "since": clock.until_us(first.start_ms),
        "at": clock.until_us(first.end_ms),
    }


def answer_lines(answer: dict[bytes, Any], names: Names) -> list[str]:
    """Convert the texts of a reply to WHY to lines, of which the first is on the failover."""
    lines: list[str] = []
    topics = [topic for topic in answer if topic != b"codes"]
    for topic in sorted(topics, key=lambda topic: topic != b"failover"):
        values = answer[topic] if isinstance(answer[topic], list) else [answer[topic]]
        lines += (f"{topic.decode()}: {names.named(text(value))}" for value in values if value)
    return lines

"""The messages of a story, decoded from the bytes that hosts send to each other.

Nearly all traffic is routine: PING, INFO, the clients' commands, the replication stream, and any
message that says the same as the last one of its type between the same two hosts. These are
*heartbeats*, of which only the times are kept. Every other message becomes an event.
"""

from collections import deque
from collections.abc import Collection
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyredis.lab.run.narrator import Content, MessageReader, Narrator
from pyredis.protocol.client.replies import Failure, Push, Reply, ReplyReader, show, text

if TYPE_CHECKING:
    from pyredis.lab.story.event_log import SimEventLog
    from pyredis.lab.story.format import Event, Heartbeats
    from pyredis.lab.story.syncs import SyncRecorder
    from pyredis.lab.world.network import Endpoint

_GET_MASTER_ADDR: Final = "SENTINEL get-master-addr-by-name"
_ROLE_COMMANDS: Final = ("SLAVEOF", "REPLICAOF", "FAILOVER")
REFUSALS: Final = (
    "MOVED",
    "ASK",
    "TRYAGAIN",
    "CLUSTERDOWN",
    "READONLY",
    "MASTERDOWN",
    "LOADING",
    "NOREPLICAS",
    "MISCONF",
    "BUSY",
    "NOAUTH",
    "NOPERM",
    "DENIED",
    "OOM",
    "NOMASTERLINK",
)
"""Error codes that are caused by the server's state, unlike WRONGTYPE, for example."""


class _Request(NamedTuple):
    """A request that has no reply yet."""

    name: str
    event_id: int | None  # None for a heartbeat


class _Heartbeat(NamedTuple):
    """One message of a series."""

    series: Heartbeats
    position: int


class _InFlight(NamedTuple):
    """A message that has been sent, but not delivered."""

    end_offset: int  # in its stream
    message: Event | _Heartbeat


class _Stream:
    """One direction of a connection."""

    def __init__(self, endpoint: Endpoint, reader: MessageReader | None) -> None:
        self.connection = endpoint.name
        self.sender = endpoint.host.name
        self.receiver = endpoint.peer.host.name
        self.reader = reader  # None for RESP
        self.values = ReplyReader()
        self.is_opaque = False  # it carries a snapshot or a replication stream
        self.unanswered: deque[_Request] = deque()
        self.sent_bytes = 0
        self.arrived_bytes = 0
        self.in_flight: deque[_InFlight] = deque()


class MessageRecorder:
    """An observer of the network that adds messages to an event log."""

    def __init__(
        self,
        event_log: SimEventLog,
        clients: Collection[str],
        narrator: Narrator,
        syncs: SyncRecorder,
    ) -> None:
        self._syncs = syncs
        self._narrator = narrator
        self.heartbeats: dict[tuple[str, str, str], Heartbeats] = {}
        self._event_log = event_log
        self._clients = clients
        self._streams: dict[tuple[str, str], _Stream] = {}  # by connection and receiver
        self._last: dict[tuple[str, str, str], str] = {}  # by sender, receiver and topic

    def on_send(self, endpoint: Endpoint, data: bytes) -> None:
        """Record the messages that end in ``data``, which a host is sending."""
        sender = endpoint.host.name
        receiver = endpoint.peer.host.name
        if sender == receiver:
            return
        stream = self._streams.get((endpoint.name, receiver))
        if stream is None:
            reader = self._narrator.reader(data)
            stream = self._streams[endpoint.name, receiver] = _Stream(endpoint, reader)
        stream.sent_bytes += len(data)
        if stream.is_opaque:
            self._add(stream, Content("stream"))
            return
        try:
            if stream.reader is not None:
                for content in stream.reader.messages(data, receiver, self._event_log):
                    self._add(stream, content)
            elif endpoint.name.startswith(f"{sender}-"):  # The sender has opened the connection.
                self._on_requests(stream, data)
            else:
                self._on_replies(stream, self._streams.get((endpoint.name, sender)), data)
        except ValueError:  # neither RESP nor a packet
            stream.is_opaque = True

    def on_arrival(self, connection: str, receiver: str, data: bytes) -> None:
        """Record the arrival time of the messages that end in ``data``."""
        stream = self._streams.get((connection, receiver))
        if stream is None:
            return
        stream.arrived_bytes += len(data)
        now_us = self._event_log.now_us
        while stream.in_flight and stream.in_flight[0].end_offset <= stream.arrived_bytes:
            message = stream.in_flight.popleft().message
            if isinstance(message, _Heartbeat):
                series, at = message
                series["delay"][at] = now_us - series["sent"][at]
            else:
                message["arrived"] = now_us
                self._event_log.inputs[receiver] = message["id"]

    def on_served(self, server: str, client: str) -> None:
        """Note an acknowledged write, so that the next error reply is recorded as an event."""
        for kind in REFUSALS:
            self._last.pop((server, client, kind), None)

    def _add(self, stream: _Stream, content: Content, request: int | None = None) -> int | None:
        """Record a message. Return the ID of its event, or None if it is a heartbeat."""
        is_event = bool(content.description)
        if content.topic is not None:
            key = stream.sender, stream.receiver, content.topic
            if self._last.get(key) == content.description:
                is_event = False
            self._last[key] = content.description
        if is_event:
            return self._add_event(stream, content, request)
        self._add_heartbeat(stream, content.name)
        return None

    def _add_heartbeat(self, stream: _Stream, name: str) -> None:
        series = self.heartbeats.setdefault(
            (stream.sender, stream.receiver, name),
            {"from": stream.sender, "to": stream.receiver, "name": name, "sent": [], "delay": []},
        )
        heartbeat = _Heartbeat(series, len(series["sent"]))
        series["sent"].append(self._event_log.now_us)
        series["delay"].append(-1)  # not delivered yet
        stream.in_flight.append(_InFlight(stream.sent_bytes, heartbeat))

    def _add_event(self, stream: _Stream, content: Content, request: int | None) -> int:
        event = self._event_log.add(
            "message",
            stream.sender,
            f"{stream.sender} {content.description}",
            cause=self._event_log.contexts.get(stream.sender) if request is None else request,
            major=content.is_major,
            to=stream.receiver,
            arrived=None,
            name=content.name,
            fields=content.fields or {},
        )
        if content.terms:
            event["terms"] = content.terms
        if request is not None:
            event["reply_to"] = request
        stream.in_flight.append(_InFlight(stream.sent_bytes, event))
        return event["id"]

    # RESP

    def _on_requests(self, stream: _Stream, data: bytes) -> None:
        stream.values.receive(data)
        for argv in stream.values.replies():
            if isinstance(argv, list) and argv:
                content = self._request(argv, stream)
                event = self._add(stream, content)
                stream.unanswered.append(_Request(content.name, event))
                if content.is_major and event is not None:
                    self._event_log.orders[stream.sender] = event

    def _request(self, argv: list[Any], stream: _Stream) -> Content:
        name = text(argv[0]).upper()
        to = stream.receiver
        if name in ("SENTINEL", "CLUSTER") and len(argv) > 1:
            name += " " + text(argv[1]).lower()
        elif stream.sender in self._clients and name not in ("ROLE", "WAIT"):
            return Content("write")
        if content := self._narrator.request(name, argv, to, self._event_log):
            return content
        if name == "PSYNC":
            fields = {"replid": text(argv[1]), "offset": text(argv[2])}
            self._syncs.on_psync(stream.connection, stream.sender, **fields)
            wanted = "a full sync" if argv[1] == b"?" else f"the stream from offset {text(argv[2])}"
            return Content(name, f"asked {to} for {wanted}", fields)
        if name in _ROLE_COMMANDS:
            words = list(map(text, argv))
            fields = {"arguments": " ".join(words[1:])}
            is_promotion = [each.upper() for each in words[1:]] == ["NO", "ONE"]
            return Content(name, f"sent {' '.join(words)} to {to}", fields, is_major=is_promotion)
        return Content(name)

    def _on_replies(self, stream: _Stream, requests: _Stream | None, data: bytes) -> None:
        unanswered = deque() if requests is None else requests.unanswered
        if unanswered and unanswered[0].name in ("PSYNC", "RDBCHANNEL"):
            data = data.lstrip(b"\n")  # keep-alives, while the snapshot is prepared
        stream.values.receive(data)
        for reply in stream.values.replies():
            is_message = isinstance(reply, list) and reply[:1] == [b"message"]
            is_push = is_message or isinstance(reply, Push)
            name, request = unanswered.popleft() if unanswered and not is_push else ("", None)
            content = self._reply(name, reply, stream)
            if request:  # The reply to an event is an event too, even if it repeats the last one.
                content = content._replace(topic=None)
            self._add(stream, content, request)
            if name == "PSYNC" and not isinstance(reply, Failure):
                stream.is_opaque = True
                return

    def _reply(self, name: str, reply: Reply, stream: _Stream) -> Content:
        """Decode the reply to a request of the type ``name``."""
        to = stream.receiver
        if isinstance(reply, Failure):
            kind = reply.partition(" ")[0]
            error = self._event_log.named(reply)
            if name == "PSYNC":
                self._syncs.on_psync_error(stream.connection, error)
            if kind in REFUSALS or name in (*_ROLE_COMMANDS, "PSYNC"):
                is_major = to in self._clients
                return Content(
                    kind,
                    f"replied to {to}: {error}",
                    {"error": error},
                    topic=kind,
                    is_major=is_major,
                )
        elif content := self._narrator.reply(name, reply, to, self._event_log):
            return content
        elif name == _GET_MASTER_ADDR and isinstance(reply, list):
            primary = self._event_log.host(text(reply[0]))
            return Content("reply", f"sent {to} to {primary}", {"primary": primary}, topic=name)
        elif name == "PSYNC":
            return self._sync_reply(text(reply), stream)
        elif name in _ROLE_COMMANDS:
            return Content("reply", f"accepted the {name} of {to}", {"reply": show(reply)})
        return Content("PONG" if name == "PING" else "reply")

    def _sync_reply(self, reply: str, stream: _Stream) -> Content:
        """Decode CONTINUE, or FULLRESYNC with the reason that the primary had for it."""
        kind = reply.partition(" ")[0]
        if kind == "GIVEBACK":
            description = f"asked {stream.receiver} for the data that it had lost (startup-guard)"
            terms = {"startup-guard": "startup-guard"}
            return Content(kind, description, {"reply": reply}, is_major=True, terms=terms)
        sync = "partial resync" if kind == "CONTINUE" else "full sync"
        description = f"began a {sync} of {stream.receiver}"
        reason = self._syncs.take_reason(stream.connection)
        if reason and kind != "CONTINUE":
            description += f": {reason}"
        terms = {sync: sync.replace(" ", "-")}
        return Content(kind, description, {"reply": reply}, is_major=True, terms=terms)

"""A trace as readable lines: whole messages in place of bytes, and names in place of IDs."""

import re
from collections.abc import Iterator, Sequence
from typing import Final

from pyredis.cluster.model import packets
from pyredis.lab.cluster.narrator import describe_packet
from pyredis.lab.sentinel.narrator import HELLO_CHANNEL
from pyredis.lab.world.trace import Record, show_line, show_record
from pyredis.protocol.client.replies import ReplyReader, show, text

_ID: Final = re.compile(r"\b[0-9a-f]{40}\b")
_MESSAGES_MAX: Final = 8  # on one line
_MESSAGE_CHARACTERS: Final = 200


def readable(records: Sequence[Record]) -> Iterator[tuple[Record, str]]:
    """Yield each record with its line. All are read first, so that every ID has its name."""
    decoder = Decoder()
    lines = list(map(decoder.line, records))
    return zip(records, map(decoder.named, lines), strict=True)


class Decoder:
    """Turns the records of one run into lines. A message is shown where its last byte arrives."""

    def __init__(self) -> None:
        self._names: dict[str, str] = {}
        self._streams: dict[tuple[str, str], _Stream] = {}

    def line(self, record: Record) -> str:
        """Return the line of the next record, with the names that are known so far."""
        time_us, kind, *fields = record
        if kind == "data":
            link, receiver, data = fields
            if (stream := self._streams.get((link, receiver))) is None:
                stream = self._streams[link, receiver] = _Stream(link, receiver, data, self._names)
            if (decoded := stream.decode(data)) is not None:
                text = f"{link} -> {receiver} {len(data)}B {decoded}"
                return self.named(show_line(time_us, kind, text))
        return self.named(show_record(record))

    def named(self, line: str) -> str:
        """Replace the IDs of nodes by their names."""
        return _ID.sub(lambda match: self._names.get(match[0], match[0]), line)


class _Stream:
    """One direction of a connection. It adds the ID of its sender to ``names``."""

    def __init__(self, link: str, receiver: str, first: bytes, names: dict[str, str]) -> None:
        one, _, other = link.partition("#")[0].partition("-")  # as in "n2-n1#3"
        self._sender = other if one == receiver else one
        self._receiver = receiver
        self._names = names
        is_bus = packets.SIGNATURE.startswith(first[: len(packets.SIGNATURE)])
        self._packets = packets.PacketReader() if is_bus else None
        self._values = ReplyReader()
        self._is_opaque = False  # it carries a snapshot or a replication stream

    def decode(self, data: bytes) -> str | None:
        """Return the messages that end in ``data``, or None if it cannot be decoded."""
        if self._is_opaque:
            return None
        try:
            if self._packets is None:
                messages = list(self._resp(data))
            else:
                messages = list(self._bus(self._packets, data))
        except ValueError:
            self._is_opaque = True
        if self._is_opaque:  # ``_resp`` also sets this, when a synchronization begins.
            return None
        if len(messages) > _MESSAGES_MAX:
            return " | ".join(messages[:_MESSAGES_MAX]) + " ..."
        return " | ".join(messages) or "(part of a message)"

    def _bus(self, reader: packets.PacketReader, data: bytes) -> Iterator[str]:
        for packet in reader.feed(data):
            message = packets.decode(packet)
            self._names[message.header.node_id] = self._sender
            content = describe_packet(message, self._receiver, str)
            if content.description:
                yield f"{content.name}: {self._sender} {content.description}"
            else:
                yield content.name

    def _resp(self, data: bytes) -> Iterator[str]:
        self._values.receive(data)
        for value in self._values.replies():
            if isinstance(value, str) and value.startswith(("FULLRESYNC", "CONTINUE")):
                self._is_opaque = True
                return
            if isinstance(value, list) and value[:2] == [b"PUBLISH", HELLO_CHANNEL]:
                for run_id in _ID.findall(text(value[2:])):
                    self._names[run_id] = self._sender
            shown = show(value, _MESSAGE_CHARACTERS)
            yield shown if shown.isprintable() else ascii(shown)

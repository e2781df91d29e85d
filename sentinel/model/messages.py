"""The hello message and its wire format. ``rules/hello.py`` sends and processes it."""

import re
from functools import lru_cache
from typing import Final, NamedTuple

from pyredis.config.config import decode, encode
from pyredis.sentinel.model.settings import PORT_MAX

_SEPARATOR = ","
_FIELDS = 8
_WORD: Final = re.compile(r"[!-~]{1,255}")
"""A valid ID or host. These are untrusted input, and are written to the configuration file."""


class Hello(NamedTuple):
    """A hello message, with its fields in wire order."""

    host: str
    port: int
    run_id: str
    epoch: int
    group: str
    primary_host: str
    primary_port: int
    config_epoch: int

    def payload(self) -> bytes:
        """Return the message as it is published: its fields, separated by commas."""
        return encode(_SEPARATOR.join(map(str, self)))


@lru_cache(maxsize=256)  # the same message arrives through every server of the group
def parse_hello(payload: bytes) -> Hello | None:
    """Parse the comma-separated payload of a hello message. Return None if it is malformed."""
    fields = decode(payload).split(_SEPARATOR)
    if len(fields) != _FIELDS:
        return None
    host, port, run_id, epoch, group, primary_host, primary_port, config_epoch = fields
    if not all(map(_WORD.fullmatch, (host, run_id, primary_host))):
        return None
    numbers = (port, epoch, primary_port, config_epoch)
    if not all(number.isascii() and number.isdigit() and len(number) < 20 for number in numbers):
        return None
    if max(int(port), int(primary_port)) > PORT_MAX:
        return None
    return Hello(
        host,
        int(port),
        run_id,
        int(epoch),
        group,
        primary_host,
        int(primary_port),
        int(config_epoch),
    )

"""The boundary between a student's code and its host: what it may ask for, and what it gets back.

A request that is not allowed raises ValueError. The text of that error is a phrase that completes
the sentence "The code asked for ...".
"""

import math
from collections.abc import Iterable
from importlib.util import find_spec
from typing import Final, Literal

from pyredis.lab.world.world import US_PER_S
from pyredis.protocol.client.replies import Failure, Reply, text
from pyredis.protocol.resp import encode_command

Status = Literal["ok", "timeout", "lost"]
"""How a request has ended. The module ``lab`` raises an exception for the last two."""

REQUEST_MAX_BYTES: Final = 10_000
_WAIT_MIN_S: Final = 0.001  # Time must pass, even in a loop of waits for 0 seconds.
_WAIT_MAX_S: Final = 3600
_LUA_COMMANDS: Final = ("EVAL", "FCALL", "FUNCTION", "SCRIPT")
_HAS_LUA: Final = find_spec("lupa") is not None
_FORBIDDEN: Final = frozenset(
    """ACL BGREWRITEAOF BGSAVE CLIENT CLUSTER CONFIG DEBUG FAILOVER HELLO MIGRATE MODULE MONITOR
    PSUBSCRIBE PSYNC PUBLISH REPLCONF REPLICAOF SAVE SENTINEL SHUTDOWN SLAVEOF SSUBSCRIBE SUBSCRIBE
    SYNC""".split()
)
"""Commands of operators and servers, and those after which replies do not match the commands."""
_ALLOWED: Final = {
    "CLIENT": "GETNAME ID INFO SETINFO SETNAME".split(),
    "CLUSTER": "INFO KEYSLOT MYID NODES REPLICAS SHARDS SLOTS".split(),
    "SENTINEL": "GET-MASTER-ADDR-BY-NAME MASTER MASTERS REPLICAS SENTINELS SLAVES".split(),
}
"""The subcommands that are exempt."""


def duration_us(duration_s: float) -> int:
    """Convert a wait that a student's code asks for. Raises ValueError if it is invalid."""
    if not math.isfinite(duration_s):
        raise ValueError(f"a time of {duration_s} seconds")
    return round(min(max(duration_s, _WAIT_MIN_S), _WAIT_MAX_S) * US_PER_S)


def check_size(request: bytes) -> None:
    """Raise ValueError if an encoded request is too large."""
    if len(request) > REQUEST_MAX_BYTES:
        raise ValueError(f"a request of more than {REQUEST_MAX_BYTES:,} bytes")


def encode_allowed(commands: Iterable[object]) -> bytes:
    """Return commands in RESP. Raises ValueError if a client may not send them."""
    request = b"".join(map(_checked_command, commands))
    check_size(request)
    return request


def _checked_command(words: object) -> bytes:
    if not (isinstance(words, list) and words and all(type(each) is bytes for each in words)):
        raise ValueError("a command that is not a list of words")
    name = text(words[0]).upper()
    subcommand = text(words[1]).upper() if len(words) > 1 else ""
    if name in _FORBIDDEN and subcommand not in _ALLOWED.get(name, ()):
        shown = f"{name} {subcommand[:40]}" if name in _ALLOWED else name
        raise ValueError(f"{shown}, which the clients of these exercises may not send")
    if name.startswith(_LUA_COMMANDS) and not _HAS_LUA:
        raise ValueError(f"{name[:40]}, but Lua cannot run in the browser; use MULTI and WATCH")
    return encode_command(words)


def plain_reply(reply: Reply) -> object:
    """Return a reply in built-in types. An error is a tuple with its text."""
    if isinstance(reply, list):
        return [*map(plain_reply, reply)]
    if isinstance(reply, str):
        return (str(reply),) if isinstance(reply, Failure) else str(reply)
    return reply

"""A server with an index of four books, which has a field of each kind."""

import shlex
import struct
from typing import Any

from pyredis.modules.search.limits import QueryLimits
from tests.support import EngineClient, ReplyError, new_client
from tests.support.clocks import TickingClock

UNLIMITED = QueryLimits(lambda: 0, timeout_ms=0)
SCHEMA = (
    "SCHEMA title TEXT WEIGHT 2 SORTABLE note TEXT NOSTEM INDEXEMPTY genre TAG "
    "code TAG SEPARATOR ; CASESENSITIVE year NUMERIC INDEXMISSING SORTABLE shop GEO "
    "vector VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"
)
BOOKS = {
    "a": "title 'Rivers of the North' note maps genre 'Travel, Old World' year 1998 shop 13.4,52.5",
    "b": "title 'The river cook' note 'north sea' genre food code 'X-1;y' year 2015 shop 2.3,48.9",
    "c": "title 'North by the cold river' note '' genre travel,food year 2000",
    "d": "title 'Über cooking' code x-1",
}


def point(x: float) -> bytes:
    """Return a vector on the axis on which the books are at 0, 1, 2 and 3."""
    return struct.pack("<2f", x, 0)


def send(client: EngineClient, request: str) -> Any:
    return client(*shlex.split(request))


def new_library(options: str = "") -> EngineClient:
    client = new_client()
    assert send(client, f"FT.CREATE books {options} {SCHEMA}") == b"OK"
    for x, (key, fields) in enumerate(BOOKS.items()):
        client("HSET", key, *shlex.split(fields), "vector", point(x))
    return client


def slow_down(client: EngineClient, step_us: int) -> TickingClock:
    """Let time pass during the commands of a server: so much for each reading of its clock."""
    clock = TickingClock(step_us)
    client.engine.clock_ns = clock.monotonic_ns
    return clock


def search(client: EngineClient, query: str, options: str = "") -> Any:
    """Search in dialect 2, unless the options name another, with some parameters."""
    parameters = ["PARAMS", 6, "word", "North", "year", 2000, "vector", point(2.25)]
    return client("FT.SEARCH", "books", query, "DIALECT", 2, *parameters, *shlex.split(options))


def ranked(client: EngineClient, query: str, options: str = "") -> str:
    """Return the keys of the hits in the order of the reply, as one string."""
    reply = search(client, query, f"NOCONTENT {options}")
    assert not isinstance(reply, ReplyError), reply
    return b"".join(reply[1:]).decode()


def found(client: EngineClient, query: str, options: str = "") -> str:
    """Like ``ranked``, but in alphabetical order."""
    return "".join(sorted(ranked(client, query, options)))


def as_dict(pairs: list[Any]) -> dict[bytes, Any]:
    return dict(zip(pairs[::2], pairs[1::2], strict=True))


def is_error(reply: Any, text: str) -> bool:
    return isinstance(reply, ReplyError) and text.encode() in reply

"""TS.READ, which follows a series as XREAD follows a stream.

The client keeps a *cursor*: the timestamp from which it wants samples. With BLOCK, it waits until
there are enough of them. At the timeout it gets those that exist, and if the series is deleted
meanwhile, none.
"""

from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from pyredis.commands.args import integer
from pyredis.data.keyspace.database import Database
from pyredis.engine.context import Context
from pyredis.engine.sessions.session import Block
from pyredis.modules.family import FamilyCommands, arity_error
from pyredis.modules.timeseries import options as parse
from pyredis.modules.timeseries.reads import number_reply
from pyredis.modules.timeseries.samples import TIME_MAX
from pyredis.modules.timeseries.series import Series, tsdb_error
from pyredis.protocol.resp import Reply

command = FamilyCommands("timeseries", since="8.10.0")


class _Limits(NamedTuple):
    """The options of TS.READ. Without BLOCK, ``least`` is 0."""

    timeout_ms: int = 0
    least: int = 0
    most: int | None = None


@command.read(
    "TS.READ",
    -3,
    "key timestamp [BLOCK milliseconds min-count:integer] [MAX_COUNT max-count:integer]",
    "O(N) to return N samples",
    flags="blocking",
)
def ts_read(ctx: Context, key: bytes, place: bytes, *words: bytes) -> Reply | Block:
    """Returns the samples from a timestamp on; can block until there are enough.

    ``-`` stands for the oldest sample, ``+`` for the newest, and ``$`` for those after it.
    """
    limits = _parse_limits(words)
    cursor_ms = 0 if place in (b"-", b"+", b"$") else parse.natural(place, "invalid timestamp")
    series = ctx.db.read_as(key, Series)
    blocked = ctx.session.blocked
    if blocked is not None and blocked.block.parsed is not None:  # the command is being retried
        if series is None:
            return []
        cursor_ms = blocked.block.parsed
    elif series is not None and place in (b"+", b"$") and (newest := series.samples.last()):
        cursor_ms = newest[0] + (place == b"$")
    reply = partial(_samples, ctx.db, key, cursor_ms, limits.most, resp3=ctx.resp3)
    if _count_from(series, cursor_ms) >= limits.least:
        return reply()
    if ctx.ks.unit.depth:
        raise tsdb_error(
            "blocking TS.READ (with BLOCK) is not allowed inside MULTI, EVAL, or a deny-blocking "
            "context"
        )
    deadline_ms = limits.timeout_ms and ctx.monotonic_ms + limits.timeout_ms
    exists = series is not None
    return Block((key,), deadline_ms, reply, Series, on_removal=exists, parsed=cursor_ms)


def _count_from(series: Series | None, cursor_ms: int) -> int:
    if series is None:
        return 0
    return len(series.samples) - series.samples.rank(max(cursor_ms, series.floor_ms))


def _samples(db: Database, key: bytes, cursor_ms: int, most: int | None, *, resp3: bool) -> Reply:
    """Return the reply. This also runs at the timeout, outside of any command."""
    series = db.data.get(key)
    if type(series) is not Series or db.is_expired(key):
        return []
    run = series.window(cursor_ms, TIME_MAX, most)
    places = range(*run.indexes(cursor_ms, TIME_MAX))[:most]
    return [[run.times[at], number_reply(run.values[at], resp3)] for at in places]


def _parse_limits(words: Sequence[bytes]) -> _Limits:
    limits = _Limits()
    while words:
        option = words[0].upper()
        if option == b"BLOCK" and not limits.least and len(words) > 2:
            error = "BLOCK milliseconds must be a non-negative integer"
            timeout_ms = parse.natural(words[1], error)
            least = integer(words[2], f"ERR TSDB: {error}")  # Redis' module gives this text too
            if least < 1:
                raise tsdb_error("BLOCK min_count must be a positive integer")
            limits, words = limits._replace(timeout_ms=timeout_ms, least=least), words[3:]
        elif option == b"MAX_COUNT" and limits.most is None and len(words) > 1:
            most = parse.natural(words[1], "MAX_COUNT must be a positive integer", low=1)
            limits, words = limits._replace(most=most), words[2:]
        else:
            raise arity_error("TS.READ")
    if limits.most is not None and limits.least > limits.most:
        raise tsdb_error("BLOCK min_count must be <= MAX_COUNT")
    return limits

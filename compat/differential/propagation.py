"""Captures and compares the commands that a primary propagates to its replicas.

The harness connects to a server process as a replica: it sends ``PSYNC``, discards the RDB file,
and reads the replication stream. The leader's commands come from a feed (see
``pyredis.data.keyspace.unit``). A feed contains no SELECT, so the reference's SELECT commands are
removed and each command is stored with its database. MULTI and EXEC have no database. PING is
ignored.

The arguments must be equal, with three exceptions: timestamps may differ slightly, random members
may differ, and pyredis sends the form of a command that the oldest replica understands.
"""

from collections import deque
from collections.abc import Collection
from typing import Final, NamedTuple

from compat.differential.sequences import Argv
from compat.differential.undefined import SLACK_MS, name, same
from compat.environments import reference_release
from compat.replies import Incomplete, parse, parse_all
from pyredis.protocol.client.blocking import Connection, Target

_LARGE: Final = 10**11
_FRAME: Final = (b"MULTI", b"EXEC")
_SELECT: Final = b"SELECT"
_FIRST_OPTION: Final = {
    b"SET": 3,
    b"MSETEX": 2,
    b"HSETEX": 2,
    b"HPEXPIREAT": 3,
    b"SADDEX": 2,
    b"SPEXPIREAT": 3,
}
_WITH_VALUE: Final = b"EX PX EXAT PXAT IFEQ IFNE IFDEQ IFDNE".split()
NO_DATABASE: Final = -1


class Propagated(NamedTuple):
    """A propagated command and its database index, which is ``NO_DATABASE`` for MULTI and EXEC."""

    db: int
    argv: Argv

    def __str__(self) -> str:
        words = b" ".join(self.argv).decode("latin-1")
        return words if self.db == NO_DATABASE else f"{self.db}: {words}"


def propagated(db: int, argv: Argv) -> Propagated:
    """Return the record of a propagated command. MULTI and EXEC get no database."""
    return Propagated(NO_DATABASE if argv[0].upper() in _FRAME else db, argv)


class FeedTap:
    """A recorder of the commands that the in-process engine propagates."""

    kind = "replicas"

    def __init__(self) -> None:
        self._pieces: list[tuple[int, bytes]] = []

    def take(self, db_index: int, wire: bytes, head: bytes = b"") -> None:
        """Record encoded commands for a database. Called by the engine."""
        self._pieces.append((db_index, head + wire))

    def commands(self) -> list[Propagated]:
        """Return and clear the commands recorded since the last call."""
        pieces, self._pieces = self._pieces, []
        return [propagated(db, argv) for db, wire in pieces for argv in parse_all(wire)]


class ReplicaTap(Connection):
    """A fake replica that reads a server's replication stream. Raises OSError if it closes."""

    def __init__(self, port: int, timeout_s: float = 10.0) -> None:
        super().__init__(Target(port=port), timeout_s)
        self._db = 0
        self.send("PSYNC", "?", -1)
        for _ in self.read_snapshot():
            pass

    def until(self, mark: Argv) -> list[Propagated]:
        """Read and return the propagated commands up to, but not including, ``mark``."""
        found: list[Propagated] = []
        at = 0
        while True:
            try:
                argv, at = parse(self.buffer, at)
            except Incomplete:
                self.buffer, at = self.buffer[at:], 0
                self.fill()
                continue
            if argv == mark:
                self.buffer = self.buffer[at:]
                return found
            word = argv[0].upper()
            if word == _SELECT:
                self._db = int(argv[1])
            elif word not in (b"PING", b"REPLCONF"):
                found.append(propagated(self._db, argv))


def difference(
    expected: list[Propagated],
    got: list[Propagated],
    has_pops: bool = False,
    additional: Collection[bytes] = (),
) -> tuple[Propagated | None, Propagated | None] | None:
    """Return the first pair of commands that differ, or None if the streams are equivalent.

    An element of the pair is None if its stream has ended. With ``has_pops``, members were chosen
    at random, so those of SREM are compared by their number only. ``got`` may have more of the
    commands that ``additional`` names, and the transactions that these need.
    """
    if expected == got:
        return None
    if has_pops:
        expected, got = ([*map(_counted, stream)] for stream in (expected, got))
    missing = deque(map(_outcome, expected))
    for other in map(_outcome, got):
        one = missing[0] if missing else None
        if one is not None and (_as_hset(one) == other or _equivalent(_changed(one, other), other)):
            missing.popleft()
        elif not additional or name(other.argv) not in (*additional, *_FRAME):
            return one, other
    return (missing[0], None) if missing else None


def _counted(each: Propagated) -> Propagated:
    if each.argv[0].upper() != b"SREM":
        return each
    return Propagated(each.db, [b"SREM", each.argv[1], b"%d" % (len(each.argv) - 2)])


def _outcome(each: Propagated) -> Propagated:
    """Remove the conditions from a command, and put its other options into a fixed order.

    Redis propagates the conditions and the client's order of options; pyredis sends the outcome.
    """
    word, argv = each.argv[0].upper(), each.argv
    if word == b"DELEX":
        return Propagated(each.db, [b"DEL", argv[1]])
    if word not in _FIRST_OPTION:
        return each
    at = _FIRST_OPTION[word] + (2 * int(argv[1]) if word == b"MSETEX" else 0)
    head, ttl, fields = [word, *argv[1:at]], [], []
    while at < len(argv):
        option = argv[at].upper()
        values = int(option in _WITH_VALUE)
        if option in (b"FIELDS", b"MEMBERS"):
            values = 1 + int(argv[at + 1]) * (2 if word == b"HSETEX" else 1)
            fields = [option, *argv[at + 1 : at + 1 + values]]
        elif option == b"EXAT":
            ttl = [b"PXAT", argv[at + 1] + b"000"]
        elif option in (b"EX", b"PX", b"PXAT", b"KEEPTTL"):
            ttl = [option, *argv[at + 1 : at + 1 + values]]
        at += 1 + values
    return Propagated(each.db, head + ttl + fields)


def _changed(one: Propagated, other: Propagated) -> Propagated:
    """Redis before 8.12 also names the fields whose TTL HPERSIST or HGETEX has not changed."""
    at = {b"HPERSIST": 4, b"HPEXPIREAT": 5}.get(one.argv[0].upper())
    if at is None or reference_release().has("8.12"):
        return one
    named = iter(one.argv[at:])
    is_part = all(field in named for field in other.argv[at:])
    return Propagated(one.db, one.argv[: at - 2] + other.argv[at - 2 :]) if is_part else one


def _as_hset(each: Propagated) -> Propagated:
    """Redis propagates each HINCRBYFLOAT as HSETEX; pyredis only if the field has a TTL."""
    argv = each.argv
    if argv[:1] + argv[2:5] == [b"HSETEX", b"KEEPTTL", b"FIELDS", b"1"]:
        return Propagated(each.db, [b"HSET", argv[1], *argv[5:]])
    return each


def _equivalent(one: Propagated, other: Propagated) -> bool:
    """Return whether two commands are equal apart from timestamps and the case of LMOVE options.

    Trimming thresholds may differ too, because Redis may name an entry that was already deleted.
    """
    word = one.argv[0].upper()
    if one.db != other.db or len(one.argv) != len(other.argv) or word != other.argv[0].upper():
        return False
    before = b""
    for theirs, mine in zip(one.argv[1:], other.argv[1:], strict=True):
        equal = theirs == mine or _near(theirs, mine)
        restored = word == b"RESTORE" and not equal and same([b"DUMP"], theirs, mine)
        spelled = word == b"LMOVE" and theirs.upper() == mine
        trimmed = word in (b"XADD", b"XTRIM") and before == b"=" and b"-" in theirs
        # Redis sends the position before a delivery; the XGROUP SETID after it is compared.
        position = word == b"XCLAIM" and before == b"LASTID" and _id(theirs) < _id(mine)
        # An ID, which Redis sends, does not cover the entries that ACKED removes after a gap.
        by_length = (theirs.upper(), mine) == (b"MINID", b"MAXLEN") and b"ACKED" in map(
            bytes.upper, other.argv
        )
        if not (equal or restored or spelled or trimmed or position or by_length):
            return False
        before = mine
    return True


def _id(text: bytes) -> list[int]:
    return [int(part) for part in text.split(b"-")]


def _near(one: bytes, other: bytes) -> bool:
    """Return whether both arguments are timestamps in ms, at most SLACK_MS apart."""
    if not (one.isdigit() and other.isdigit()):
        return False
    moments = int(one), int(other)
    return min(moments) > _LARGE and abs(moments[0] - moments[1]) <= SLACK_MS

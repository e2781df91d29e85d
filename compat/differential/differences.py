"""The known differences between Redis and pyredis, each with its reason.

Each row is as narrow as possible. A difference that no row covers is a bug.
"""

import itertools
import re
from collections import deque
from collections.abc import Callable, Container
from dataclasses import dataclass
from typing import Any, Final

from compat.differential import vectorsets
from compat.differential.undefined import name, same
from compat.environments import reference_release
from compat.replies import is_error, items
from compat.specs import docs_facts, info_facts
from pyredis.commands.args import INT64_MAX, canonical_integer
from pyredis.commands.data.strings import COMPARISONS
from pyredis.data.datatypes.registry import type_of
from pyredis.data.structures.lists import List
from pyredis.data.structures.stream_groups import UNKNOWN
from pyredis.data.structures.streams import Stream
from pyredis.protocol.doubles import format_double


@dataclass(frozen=True)
class Row:
    """A known difference from the reference server.

    ``covers(request, reference reply, our reply)`` returns whether the row explains a difference.
    ``ends`` means that the datasets diverge, so the rest of the sequence is not compared.
    ``needs_script`` limits the row to the results of scripts.
    """

    commands: tuple[str, ...]  # those that the command matrix marks
    title: str
    reason: str
    covers: Callable[[list[bytes], Any, Any], bool]
    ends: bool = False
    needs_script: bool = False


def explain(argv: list[bytes], expected: Any, got: Any, *, in_script: bool = False) -> Row | None:
    """Return the known difference that explains a mismatch, or None."""
    fixed = () if reference_release().has("8.12") else FIXED_IN_8_12
    rows = (row for row in (*ROWS, *fixed) if in_script or not row.needs_script)
    return next((row for row in rows if row.covers(argv, expected, got)), None)


def _embedded(argv: list[bytes], expected: Any, got: Any) -> bool:
    return name(argv) == b"OBJECT ENCODING" and (expected, got) in (
        (b"raw", b"embstr"),
        (b"quicklist", b"listpack"),
        *itertools.product((b"template-listpack", b"template-array"), (b"listpack", b"hashtable")),
    )


def _vector_set_copy(argv: list[bytes], expected: Any, got: Any) -> bool:
    return name(argv) == b"COPY" and expected == ("-", b"ERR not supported for this module key")


def _saturates(argv: list[bytes], expected: Any, got: Any) -> bool:
    if isinstance(expected, list) and isinstance(got, list) and len(expected) == len(got):
        pairs = zip(expected, got, strict=True)
        return all(one == other or _saturates(argv, one, other) for one, other in pairs)
    return (expected, got) == (-INT64_MAX - 1, INT64_MAX)


def _is_refused_as_write(argv: list[bytes], expected: Any, got: Any) -> bool:
    is_refused = is_error(got) and b"has no permissions to run the 'V" in got[1]
    return is_refused and name(argv) in (b"VADD", b"VREM", b"VSETATTR")


def _has_misidentified_keys(argv: list[bytes], expected: Any, got: Any) -> bool:
    if name(argv) == b"COMMAND GETKEYSANDFLAGS" and _lacks_flags(expected, got):
        return True
    return name(argv) in (b"COMMAND GETKEYS", b"COMMAND GETKEYSANDFLAGS") and argv[2].upper() in (
        b"PFMERGE",
        b"XREAD",
        b"XREADGROUP",
        b"GEORADIUS",
        b"GEORADIUSBYMEMBER",
    )


def _stores(argv: list[bytes]) -> int:
    """Return how many arguments of a GEORADIUS command look like STORE or STOREDIST."""
    if name(argv) not in (b"GEORADIUS", b"GEORADIUSBYMEMBER"):
        return 0
    return sum(arg.upper() in (b"STORE", b"STOREDIST") for arg in argv)


def _lacks_flags(expected: Any, got: Any) -> bool:
    """Return whether both replies list the same keys, and the reference gives them no flags."""
    return (
        type(expected) is type(got) is list
        and not any(items(flags) for _, flags in expected)
        and sorted(key for key, _ in expected) == sorted(key for key, _ in got)
    )


_A_KEY: Final = re.compile(rb" to access (a|the '.*') key", re.DOTALL)


def _is_key_refused(reply: Any) -> bool:
    starts = (b"NOPERM ", b"ERR ACL failure in script: ")
    return is_error(reply) and reply[1].startswith(starts) and bool(_A_KEY.search(reply[1]))


def _unchecked_key(argv: list[bytes], expected: Any, got: Any) -> bool:
    if _stores(argv) > 1:
        return _is_key_refused(expected) != _is_key_refused(got)
    if name(argv) in (b"XREAD", b"XREADGROUP") and _is_key_refused(got):
        is_malformed = is_error(expected) and expected[1].startswith(b"ERR ")
        return is_malformed and reference_release().has("8.12")
    if _stores(argv) and _is_key_refused(expected):  # in a malformed request
        return is_error(got) and got[1].startswith(b"ERR ") and not _is_key_refused(got)
    if name(argv) == b"ACL DRYRUN":
        return expected == ("+", b"OK") and [arg.upper() for arg in argv[3:-1]] == [b"PFMERGE"]
    return (
        name(argv) == b"PFMERGE"
        and len(argv) == 2
        and _is_key_refused(got)
        and not is_error(expected)
    )


def sent(argv: list[bytes], data: dict[bytes, Any], queued: bool) -> bool:
    """Return whether to send a request: False if Redis is known to diverge on it."""
    return not (
        (queued and is_login(argv))
        or vectorsets.may_update(argv, data, queued)
        or _may_only_grow(argv, {} if queued else data)
        or _is_mishandled_set(argv)
        or _from_the_end(argv)
        or _refills_lists(argv, data)
        or _may_only_forget(argv, data)
        or _overflows(argv)
        or _may_leave_a_counter(argv, None if queued else data)
        or (not reference_release().has("8.12") and _meets_old_bug(argv, None if queued else data))
    )


def is_login(argv: list[bytes]) -> bool:
    """Detect a request that authenticates. Redis omits its error if other replies are unsent."""
    return b"AUTH" in map(bytes.upper, argv)


def serves(argv: list[bytes], waiting: Container[bytes]) -> bool:
    """Return whether a request may change the type of a key on which a client is blocked.

    No released version of Redis serves the blocked client in that case.
    """
    return not _STORING.isdisjoint(map(bytes.upper, argv)) and any(arg in waiting for arg in argv)


_STORING: Final = frozenset(
    b"SORT ZUNIONSTORE ZINTERSTORE ZDIFFSTORE ZRANGESTORE GEOSEARCHSTORE GEORADIUS "
    b"GEORADIUSBYMEMBER".split()
)
_BITFIELD_WRITE: Final = re.compile(rb"OVERFLOW (\w+)|(?:SET|INCRBY) [IU](\d+) (#?)(\d+)")
_FAR_BELOW: Final = re.compile(rb"SET (U\d+ \S+ -\d|I\d+ \S+ -\d{19})")
_WRAPS: Final = re.compile(rb"\s*-0*[1-9]\d*")


def _is_mishandled_set(argv: list[bytes]) -> bool:
    """Detect two defects of SET in Redis 8.8.0.

    It replies twice to GET with a malformed digest, and accepts NX or XX after a comparison.
    """
    if [arg.upper() for arg in argv[:1]] != [b"SET"]:
        return False
    words = [arg.upper() for arg in argv[3:]]
    for at, word in enumerate(words[:-1]):
        if word in (b"IFDEQ", b"IFDNE") and len(words[at + 1]) != 16 and b"GET" in words:
            return True
        if word in COMPARISONS and not {b"NX", b"XX"}.isdisjoint(words[at + 2 :]):
            return True
    return False


def _may_only_grow(argv: list[bytes], data: dict[bytes, Any]) -> bool:
    """Detect a BITFIELD that extends its string although all its writes may fail.

    Redis then neither propagates the command nor signals the change.
    """
    words = [arg.upper() for arg in argv]
    if b"BITFIELD" not in words[:-1]:
        return False
    at = words.index(b"BITFIELD")
    value = data.get(argv[at + 1]) if at == 0 else None  # a script may change the key first
    size_bits = 8 * len(value) if isinstance(value, bytes | bytearray) else 0
    overflow, grows = b"WRAP", False
    for mode, bits, scaled, offset in _BITFIELD_WRITE.findall(b" ".join(words[at + 2 :])):
        overflow = mode or overflow
        if bits and overflow != b"FAIL":
            return at > 0 and b"FAIL" in words  # a script may call BITFIELD several times
        if bits:
            grows |= int(offset) * (int(bits) if scaled else 1) + int(bits) > size_bits
    return grows


def _may_only_forget(argv: list[bytes], data: dict[bytes, Any]) -> bool:
    """Detect XDELEX with DELREF on a stream in which a deleted entry is still pending.

    Redis removes such a reference, but neither counts nor propagates that change.
    """
    words = [arg.upper() for arg in argv]
    if words[:1] != [b"XDELEX"] or b"DELREF" not in words:
        return False
    stream = data.get(argv[1])
    groups = stream.groups.values() if isinstance(stream, Stream) else ()
    return any(entry_id not in stream for group in groups for entry_id, _ in group.pending.items())


def _overflows(argv: list[bytes]) -> bool:
    """Detect a number that wraps around in Redis 8.8, which then changes the wrong data.

    These are the index of LSET, the TTL of RESTORE, a value far below the minimum in a saturating
    BITFIELD, and a negative number such as -05 in a stream ID, an array index or a cursor.
    """
    words = [arg.upper() for arg in argv]
    word, number = words[0] if words else b"", canonical_integer(b"".join(words[2:3])) or 0
    if word == b"LSET":
        return not -(1 << 31) <= number < 1 << 31
    if word.startswith(b"RESTORE"):
        return number > INT64_MAX - (1 << 42) and b"ABSTTL" not in words
    if word == b"BITFIELD":
        return b"SAT" in words and bool(_FAR_BELOW.search(b" ".join(words)))
    if word.startswith(b"X"):
        return any(_WRAPS.fullmatch(arg.partition(b"-")[2]) for arg in argv[1:])
    has_unsigned = word.startswith(b"AR") or word.endswith(b"SCAN")
    return has_unsigned and any(
        _WRAPS.fullmatch(arg) and canonical_integer(arg) is None for arg in argv[1:]
    )


def _may_leave_a_counter(argv: list[bytes], data: dict[bytes, Any] | None) -> bool:
    """Detect a request that moves a group or ``entries-added``. Redis then reports a wrong lag."""
    words = [arg.upper() for arg in argv]
    option = {b"XSETID": b"ENTRIESADDED", b"XCLAIM": b"LASTID"}.get(b"".join(words[:1]))
    if option not in words[2:-1]:
        return False
    if data is None:
        return True
    stream = data.get(argv[1])
    groups = stream.groups.values() if isinstance(stream, Stream) else ()
    return any(group.entries_read != UNKNOWN for group in groups)


def _meets_old_bug(argv: list[bytes], data: dict[bytes, Any] | None) -> bool:
    """Detect a request that may leave the data in another form in Redis before 8.12.

    There, SORT converts a small sorted set to the large encoding, and a trim by ID keeps a node
    that has only deleted entries left. ``data`` is None if it is not known yet.
    """
    words = [arg.upper() for arg in argv]
    value = data.get(argv[1]) if data and len(argv) > 1 else None
    if words[:1] in ([b"SORT"], [b"SORT_RO"]):
        is_zset = value is not None and type_of(value).name == b"zset"
        return data is None or (is_zset and not getattr(value, "skiplist", False))
    if words[:1] in ([b"XADD"], [b"XTRIM"]) and b"MINID" in words:
        nodes = value.nodes if isinstance(value, Stream) else ()
        return data is None or any(node.ids[-1:] != [node.last_id] for node in nodes)
    return False


def propagated_in_addition(requests: list[list[bytes]]) -> set[bytes]:
    """Return the commands that only pyredis may propagate for these requests.

    Redis tells its replicas neither that pending entries were read again, nor of a new consumer
    that has claimed nothing.
    """
    names = set()
    for argv in requests:
        words = [arg.upper() for arg in argv]
        if words[:1] in ([b"XCLAIM"], [b"XAUTOCLAIM"]):
            names.add(b"XGROUP CREATECONSUMER")
        elif words[:1] == [b"XREADGROUP"] and b"STREAMS" in words:
            streams = words[words.index(b"STREAMS") + 1 :]
            if set(streams[len(streams) // 2 :]) != {b">"}:
                names.add(b"XCLAIM")
    return names


def _refills_lists(argv: list[bytes], data: dict[bytes, Any]) -> bool:
    """Detect a change of list-max-listpack-size while a quicklist exists.

    In Redis the list's existing nodes keep it a quicklist; pyredis has no such nodes.
    """
    return b"list-max-listpack-size" in map(bytes.lower, argv) and any(
        isinstance(value, List) and isinstance(value.items, deque) for value in data.values()
    )


def _from_the_end(argv: list[bytes]) -> bool:
    """Detect a negative LIMIT offset, which Redis counts from the end of a skiplist."""
    words = [arg.upper() for arg in argv]
    return (
        argv[:1] != []
        and words[0][:1] == b"Z"
        and any(
            word == b"LIMIT" and offset[:1] == b"-" for word, offset in itertools.pairwise(words)
        )
    )


def _help(argv: list[bytes], expected: Any, got: Any) -> bool:
    shapes = type(expected) is list and type(got) is list and expected[:1] == got[:1]
    return shapes and argv[-1].upper() == b"HELP"


def _spec(argv: list[bytes], expected: Any, got: Any) -> bool:
    facts = {b"COMMAND INFO": info_facts, b"COMMAND DOCS": docs_facts}.get(name(argv))
    return facts is not None and len(argv) == 3 and facts(expected) == facts(got)


def _has_longer_scores(argv: list[bytes], expected: Any, got: Any) -> bool:
    if name(argv) != b"ZSCAN" or is_error(expected) or is_error(got):
        return False
    cursor, page = expected
    shortened = list(page)
    shortened[1::2] = [format_double(float(score)) for score in page[1::2]]
    return same(argv, [cursor, shortened], got)


def _has_fewer_positions(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Return whether ARLASTITEMS differs for an array with gaps, as a null or our limit shows."""
    if name(argv) != b"ARLASTITEMS" or type(expected) is not list:
        return False
    if is_error(got):
        return b"count exceeds maximum" in got[1]
    return len(got) > len(expected) or any(type(item) is not bytes for item in expected)


FIXED_IN_8_12: Final = (
    Row(("ZSCAN",), "scores in ZSCAN", "Redis 8.8 prints 17 digits", _has_longer_scores),
    Row(("ARLASTITEMS",), "arrays with gaps", "Redis 8.8 stops too early", _has_fewer_positions),
)
"""The differences from a reference before 8.12, where pyredis has the newer behavior."""

ROWS: Final = (
    Row(
        ("COMMAND DOCS", "COMMAND INFO"),
        "descriptions of commands",
        "pyredis has its own prose, and Valkey's options",
        _spec,
    ),
    Row(("HELP",), "help texts", "pyredis has its own", _help),
    Row(
        ("COMMAND GETKEYS", "COMMAND GETKEYSANDFLAGS"),
        "keys of requests with the word STREAMS or STORE where it is no option",
        "Redis searches for the first one, so it finds keys that the command does not use; and it "
        "forgets the destination of a PFMERGE without sources, and all flags if numkeys is like 01",
        _has_misidentified_keys,
    ),
    Row(
        ("PFMERGE", "GEORADIUS", "GEORADIUSBYMEMBER", "ACL DRYRUN"),
        "permissions for the destination of a PFMERGE without sources, and to one of several",
        "Redis finds no key in such a request, so it does not check permissions; of several STORE "
        "options it checks the first and uses the last; 8.12 finds none in a malformed XREAD",
        _unchecked_key,
        ends=True,
    ),
    Row(
        ("OBJECT ENCODING",),
        "encoding of short strings, of lists that have shrunk, and of imported hashes",
        "Redis keeps the key and its expiry in one allocation with the value, which leaves less "
        "room; it converts a quicklist back only when a single node is left; and after HIMPORT it "
        "shares the names of fields among hashes",
        _embedded,
    ),
    Row(
        ("COPY",),
        "COPY of a vector set",
        "the module of Redis does not implement it",
        _vector_set_copy,
        ends=True,
    ),
    Row(
        ("VADD", "VREM", "VSETATTR"),
        "permissions for writes to a vector set",
        "Redis leaves these commands out of @write",
        _is_refused_as_write,
        ends=True,
    ),
    Row(
        ("EVAL",),
        "a script's result of 2**63",
        "Redis' conversion from Lua's double overflows to the smallest integer",
        _saturates,
        needs_script=True,
    ),
)

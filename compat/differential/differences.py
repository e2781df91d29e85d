"""The known differences between the reference server and pyredis, each with its reason.

The reference is Redis 7.0.15 by default. pyredis follows Redis 7.2 and later, so replies differ
where Redis itself has changed. Such a row states the versions it applies to, and a later reference
must agree with pyredis. Each row is as narrow as possible. A difference that no row covers is a
bug.
"""

from __future__ import annotations

import itertools
import re
from collections import deque
from collections.abc import Callable, Container, Sequence
from dataclasses import dataclass
from typing import Any, Final

from compat.differential import vectorsets
from compat.differential.undefined import name, same
from compat.replies import is_error, items
from pyredis.commands.data.strings import COMPARISONS
from pyredis.data.structures.lists import List

Version = tuple[int, int]


@dataclass(frozen=True)
class Row:
    """A known difference from the reference server.

    ``covers(request, reference reply, our reply)`` returns whether the row explains a difference.
    ``ends`` means that the datasets diverge, so the rest of the sequence is not compared. The row
    applies to reference versions from ``since`` up to, but not including, ``before``.
    """

    title: str
    reason: str
    covers: Callable[[list[bytes], Any, Any], bool]
    ends: bool = False
    since: Version = (0, 0)
    before: Version = (99, 0)


OLDEST: Final[Version] = (7, 0)


def explain(argv: list[bytes], expected: Any, got: Any, version: Version = OLDEST) -> Row | None:
    """Return the known difference that explains a mismatch with this Redis version, or None."""
    return next(
        (
            row
            for row in ROWS
            if row.since <= version < row.before and row.covers(argv, expected, got)
        ),
        None,
    )


def _encoding(argv: list[bytes], expected: Any, got: Any) -> bool:
    return name(argv) == b"OBJECT ENCODING" and (expected, got) in (
        (b"quicklist", b"listpack"),
        (b"hashtable", b"listpack"),
        (b"listpack", b"skiplist"),
    )


def _embedded(argv: list[bytes], expected: Any, got: Any) -> bool:
    return name(argv) == b"OBJECT ENCODING" and (expected, got) in (
        (b"raw", b"embstr"),
        (b"quicklist", b"listpack"),
    )


def _vector_set_copy(argv: list[bytes], expected: Any, got: Any) -> bool:
    return name(argv) == b"COPY" and expected == ("-", b"ERR not supported for this module key")


def _stale_range(argv: list[bytes], expected: Any, got: Any) -> bool:
    error = ("-", b"ERR One or more scores can't be converted into double")
    return name(argv) in (b"SORT", b"SORT_RO") and expected == error and not is_error(got)


def _far_timeout(argv: list[bytes], expected: Any, got: Any) -> bool:
    texts = b"ERR timeout is negative", b"ERR timeout is out of range"
    return is_error(expected) and is_error(got) and (expected[1], got[1]) == texts


def _has_misidentified_keys(argv: list[bytes], expected: Any, got: Any) -> bool:
    if name(argv) in (b"XREAD", b"XREADGROUP") and is_error(expected) and is_error(got):
        return expected[1].startswith(b"NOPERM ") and got[1].startswith(b"ERR Unbalanced ")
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


def _is_key_refused(reply: Any) -> bool:
    starts = (b"NOPERM ", b"ERR ACL failure in script: ", b"ERR The user executing ")
    return is_error(reply) and reply[1].startswith(starts) and _refused(reply[1]) == b"key"


def _unchecked_key(argv: list[bytes], expected: Any, got: Any) -> bool:
    if _stores(argv) > 1:
        return _is_key_refused(expected) != _is_key_refused(got)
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


def _scores(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Return whether two replies are equal apart from the formatting of doubles."""
    word = name(argv)
    if word[:1] not in (b"Z", b"B", b"H") and word not in (b"OBJECT ENCODING", *_SCRIPTS):
        return False
    return same(argv, _read_doubles(expected), _read_doubles(got))


_SCRIPTS: Final = (b"EVAL", b"EVALSHA", b"EVAL_RO", b"EVALSHA_RO", b"FCALL", b"FCALL_RO")


_DIGITS: Final = 12  # decimal places of a coordinate that are compared


def _read_doubles(reply: Any, digits: int | None = None) -> Any:
    elements = items(reply)
    if elements is not None:
        read = [_read_doubles(element, digits) for element in elements]
        return read if type(reply) is list else (reply[0], read)
    text = reply[1] if type(reply) is tuple and reply[0] == "," else reply
    if type(text) is bytes:
        try:
            number = float(text)
            return (",", repr(number if digits is None else round(number, digits)).encode())
        except ValueError:
            pass
    return reply


def _coordinates(argv: list[bytes], expected: Any, got: Any) -> bool:
    return name(argv)[:3] == b"GEO" and same(
        argv, _read_doubles(expected, _DIGITS), _read_doubles(got, _DIGITS)
    )


def _hello(argv: list[bytes], expected: Any, got: Any) -> bool:
    return (
        name(argv) == b"HELLO"
        and is_error(expected)
        and is_error(got)
        and expected[1].startswith(b"WRONGPASS")
        and got[1].startswith(b"ERR ")
    )


def _unbalanced(argv: list[bytes], expected: Any, got: Any) -> bool:
    return (
        is_error(expected)
        and is_error(got)
        and expected[1].startswith((b"ERR Unbalanced XREAD list", b"ERR Unbalanced 'xread' list"))
        and got[1].startswith(b"ERR Unbalanced 'xread")
    )


def _lag(argv: list[bytes], expected: Any, got: Any) -> bool:
    return name(argv) in (b"XINFO GROUPS", b"XINFO STREAM") and same(
        argv, _without(expected, _LAG), _without(got, (*_LAG, *_newer_than(expected)))
    )


def _newer_fields(argv: list[bytes], expected: Any, got: Any) -> bool:
    return name(argv) in (b"XINFO CONSUMERS", b"XINFO STREAM") and same(
        argv, expected, _without(got, _newer_than(expected))
    )


def _newer_than(reply: Any) -> list[bytes]:
    """Return the newer fields that a reply of the reference lacks. The others are compared."""
    return [field for field in _NEWER_FIELDS if _without(reply, [field]) == reply]


_NEWER_FIELDS: Final = (
    *(b"inactive", b"active-time", b"idmp-duration", b"idmp-maxsize", b"pids-tracked"),
    *(b"iids-tracked", b"iids-added", b"iids-duplicates", b"nacked-count"),
)
_LAG: Final = (b"lag",)


def _without(reply: Any, names: Sequence[bytes]) -> Any:
    """Return the reply without the named fields, at any depth."""
    elements = items(reply)
    if elements is None:
        return reply
    kept: list[Any] = []
    for element in elements:
        if kept and type(kept[-1]) is bytes and kept[-1] in names:
            kept.pop()
        else:
            kept.append(_without(element, names))
    return kept if type(reply) is list else (reply[0], kept)


def _gone_group(argv: list[bytes], expected: Any, got: Any) -> bool:
    return (
        name(argv) == b"XREADGROUP"
        and is_error(got)
        and got[1].startswith(b"NOGROUP No such key")
        and is_error(expected)
        and expected[1]
        in (
            b"NOGROUP the consumer group this client was blocked on no longer exists",
            b"UNBLOCKED the stream key no longer exists",
        )
    )


def _users(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Return whether two ACL replies differ only in what Redis 7.2 reworded or added."""
    if name(argv) in (b"ACL GETUSER", b"ACL LIST") and not is_error(expected):
        return bool(_without_rules(expected) == _without_rules(got))
    if name(argv) == b"ACL DRYRUN" and type(expected) is type(got) is bytes:
        named = re.sub(rb"^User .* has no", b"This user has no", got)
        return bool(expected == re.sub(rb"'([^\0]*)\0.*'", rb"'\1'", named, flags=re.DOTALL))
    theirs, ours = _error_text(argv, expected), _error_text(argv, got)
    if theirs.startswith(_BAD_RULE):  # 7.2 shows a selector from its beginning
        return ours.startswith(_BAD_RULE)
    return (
        theirs.startswith((b"NOPERM ", b"EXECABORT ", b"ERR The user executing "))
        and (b"NOPERM " in ours or ours.startswith(b"ERR ACL failure in script: "))
        and _refused(theirs) == _refused(ours)
    )


_BAD_RULE: Final = b"ERR Error in ACL SETUSER modifier '("


def _error_text(argv: list[bytes], reply: Any) -> bytes:
    """Return the message of an error reply, or of an error that a script returned as a string."""
    if is_error(reply):
        text: bytes = reply[1]
        return text
    return reply if type(reply) is bytes and name(argv) in _SCRIPTS else b""


def _revoked_permission(argv: list[bytes], expected: Any, got: Any) -> bool:
    return (
        name(argv) in _WAITING
        and is_error(got)
        and got[1].startswith(b"NOPERM ")
        and not is_error(expected)
    )


_WAITING: Final = (
    *(b"BLPOP", b"BRPOP", b"BLMPOP", b"BLMOVE", b"BRPOPLPUSH", b"BZPOPMIN", b"BZPOPMAX"),
    *(b"BZMPOP", b"XREAD", b"XREADGROUP"),
)


def _other_streams(argv: list[bytes], expected: Any, got: Any) -> bool:
    if name(argv) not in (b"XREAD", b"XREADGROUP") or b"BLOCK" not in map(bytes.upper, argv):
        return False
    some, all_of_them = items(expected), items(got)
    if not some or not all_of_them or len(some) >= len(all_of_them):
        return False
    return all(each in all_of_them for each in some)


def _refused(text: bytes) -> bytes | None:
    """Return what an ACL error denies: b"command", b"key" or b"channel"; None if none of them."""
    found = re.search(rb"run (?:the '.*'|this) (command)|(channel)|(key)", text)
    return found and next(filter(None, found.groups()))


def _without_rules(reply: Any) -> Any:
    """Return an ACL GETUSER or ACL LIST reply without sanitize-payload and command rules."""
    elements = items(reply)
    if elements is None:
        if type(reply) is not bytes or not reply.startswith(b"user "):
            return reply
        words = re.split(rb"[ ()]+", reply)
        return [word for word in words if word != b"sanitize-payload" and word[:1] not in b"+-"]
    kept: list[Any] = []
    for each in elements:
        if kept and kept[-1] == b"commands":
            kept.append(b"")
        elif each != b"sanitize-payload":
            kept.append(_without_rules(each))
    return kept if type(reply) is list else (reply[0], kept)


def sent(
    argv: list[bytes], data: dict[bytes, Any], queued: bool, version: Version = OLDEST
) -> bool:
    """Return whether to send a request: False if this Redis version is known to diverge on it.

    For example, 7.2 added WITHSCORE to ZRANK and ZREVRANK. 7.0 rejects it as an arity error, which
    aborts a transaction and precedes the ACL check. Also since 7.2, XREADGROUP, XCLAIM and
    XAUTOCLAIM create their consumer even if they find nothing for it, and XSETID takes deleted IDs
    into account.
    """
    if version >= (7, 4) and (
        (argv[:1] and argv[0].upper() == b"AUTH") or b"AUTH" in map(bytes.upper, argv)
    ):
        return False  # 7.4.7 and 8.0.2 may never send the error for a failed AUTH
    if vectorsets.may_update(argv, data, queued) or _may_only_grow(argv, {} if queued else data):
        return False
    if version < (8, 2) and _reads_ahead(argv, {} if queued else data):
        return False
    if _is_mishandled_set(argv) or (
        version < (8, 8) and (_sets_in_the_past(argv) or _lists_policies(argv))
    ):
        return False
    if version < (8, 4) and _has_free_field_order(argv):
        return False
    if version >= (7, 2):
        return not (_from_the_end(argv) or _refills_lists(argv, data))
    if _newer_arity(argv) or _refused_later(argv):
        return False
    word = argv[0].upper() if argv else b""
    if word == b"COMMAND" and argv[1:2] and argv[1].upper().startswith(b"GETKEYS"):
        # 7.2 takes a command without arguments
        overwrites = b"SINTERSTORE" in map(bytes.upper, argv)  # which 7.0 calls an update
        return len(argv) > 3 and not _newer_arity(argv[2:]) and not overwrites
    if word == b"ACL" and _newer_arity(argv[3:]):
        return False
    if word == b"ACL" and argv[1:2] and argv[1].upper() == b"SETUSER":
        # 7.0 crashes when a subscriber takes its own channels away
        return {b"reset", b"resetchannels"}.isdisjoint(map(bytes.lower, argv))
    if word in (b"XCLAIM", b"XAUTOCLAIM") and len(argv) > 3:
        return not queued and _has_consumer(data, argv[1], argv[2], argv[3])
    if word == b"XREADGROUP" and len(argv) > 5:
        return not queued and all(_has_consumer(data, key, argv[2], argv[3]) for key in argv[5:])
    if word == b"XSETID" and len(argv) > 1:
        return not queued and not getattr(data.get(argv[1]), "max_deleted_id", 0)
    return True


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


def _sets_in_the_past(argv: list[bytes]) -> bool:
    """Detect a SET whose time has passed. 8.8 deletes the key at once; 7.x stores it, expired."""
    pasts = {b"EXAT": 2 * 10**9, b"PXAT": 2 * 10**12}  # generated times are far from the present
    return [arg.upper() for arg in argv[:1]] == [b"SET"] and any(
        time.isdigit() and float(time) < pasts.get(word.upper(), 0)
        for word, time in itertools.pairwise(argv[3:])
    )


def _has_free_field_order(argv: list[bytes]) -> bool:
    """Detect a hash command that does not end with its fields, which only 8.4 and later parse."""
    words = [arg.upper() for arg in argv]
    if not words or not re.fullmatch(rb"HP?EXPIRE(AT)?|H[GS]ETEX", words[0]):
        return False
    if b"FIELDS" not in words[:-2]:
        return True
    at = words.index(b"FIELDS")
    count = (len(argv) - at - 2) / (2 if words[0] == b"HSETEX" else 1)
    options = words[3:at] if b"EXPIRE" in words[0] else []
    is_valid = options in ([], [b"NX"], [b"XX"], [b"GT"], [b"LT"])
    return not is_valid or argv[at + 1] != b"%g" % count


def _lists_policies(argv: list[bytes]) -> bool:
    """Detect an invalid maxmemory-policy, whose error lists the LRM policies since 8.6."""
    return any(
        name.lower() == b"maxmemory-policy" and value.lower() not in _OLD_POLICIES
        for name, value in itertools.pairwise(argv[2:])
    )


_OLD_POLICIES: Final = (
    b"volatile-lru volatile-lfu volatile-random volatile-ttl allkeys-lru allkeys-lfu "
    b"allkeys-random noeviction"
).split()


def _reads_ahead(argv: list[bytes], data: dict[bytes, Any]) -> bool:
    """Detect an ENTRIESREAD above the stream's entries-added count, which Redis 8.2 clamps."""
    return any(
        word.upper() == b"ENTRIESREAD"
        and count.isdigit()
        and float(count) > getattr(data.get(argv[2]), "entries_added", 0)
        for word, count in itertools.pairwise(argv[3:])
    )


def _refills_lists(argv: list[bytes], data: dict[bytes, Any]) -> bool:
    """Detect a change of list-max-listpack-size while a quicklist exists.

    In Redis the list's existing nodes keep it a quicklist; pyredis has no such nodes.
    """
    return b"list-max-listpack-size" in map(bytes.lower, argv) and any(
        isinstance(value, List) and isinstance(value.items, deque) for value in data.values()
    )


def _from_the_end(argv: list[bytes]) -> bool:
    """Detect a negative LIMIT offset, which later versions count from the end of a skiplist."""
    words = [arg.upper() for arg in argv]
    return (
        argv[:1] != []
        and words[0][:1] == b"Z"
        and any(
            word == b"LIMIT" and offset[:1] == b"-" for word, offset in itertools.pairwise(words)
        )
    )


def _refused_later(argv: list[bytes]) -> bool:
    """Detect invalid requests that later versions always reject, but 7.0 may accept."""
    word = argv[0].upper() if argv else b""
    if word in (b"SCAN", b"SSCAN", b"HSCAN", b"ZSCAN"):
        return not all(map(bytes.isdigit, argv[1 + (word != b"SCAN") :][:1]))
    if [word, *map(bytes.upper, argv[1:2])] == [b"ACL", b"SETUSER"]:
        return _NESTED.search(b" ".join(argv[3:])) is not None
    if word in (b"BITCOUNT", b"BITPOS"):
        numbers = argv[2 + (word == b"BITPOS") :]
        if len(numbers) == 3 and numbers[2].upper() in (b"BIT", b"BYTE"):
            numbers.pop()
        right = len(numbers) == 2 or (word == b"BITPOS" and len(numbers) == 1)
        return bool(numbers) and not (right and all(map(_INTEGER.fullmatch, numbers)))
    return word == b"CONFIG" and b"maxmemory-samples" in map(bytes.lower, argv)


_NESTED: Final = re.compile(rb"(^| )\([^)]* \(")
_INTEGER: Final = re.compile(rb"-?(0|[1-9]\d{0,17})")


def _has_consumer(data: dict[bytes, Any], key: bytes, group: bytes, consumer: bytes) -> bool:
    """Return False if the group exists but does not have this consumer yet."""
    found = getattr(data.get(key), "groups", {}).get(group)
    return found is None or consumer in found.consumers


def _newer_arity(argv: list[bytes]) -> bool:
    return argv[0].upper() in (b"ZRANK", b"ZREVRANK") and len(argv) > 3 if argv else False


def _help(argv: list[bytes], expected: Any, got: Any) -> bool:
    shapes = type(expected) is list and type(got) is list and expected[:1] == got[:1]
    return shapes and argv[-1].upper() == b"HELP"


MESSAGES_LAST: Final = Row(
    "order of a reply and of messages to the same client",
    "7.2 sends pushes that a command causes for its own client after the reply, 7.0 before "
    "or inside it; the judge sorts them",
    lambda argv, expected, got: False,
    before=(7, 2),
)
SERVED_CHANGES: Final = Row(
    "counters and misses of blocked clients",
    "7.2 runs the command of a served client again, with its look-ups and changes; 7.0 did not",
    lambda argv, expected, got: False,
    before=(7, 2),
)
"""The judge leaves out these counters, and keymiss events, if a client blocked in the sequence."""

POPS_PROPAGATED: Final = Row(
    "propagation of SPOP and RESTORE",
    "7.0 sends an SREM for each member, later versions one for 1024 of them; and UNLINK instead "
    "of DEL where the old value is to be freed slowly",
    lambda argv, expected, got: False,
    before=(7, 2),
)
GROUP_POSITION_PROPAGATED: Final = Row(
    "propagation of XREADGROUP",
    "7.4 adds the group's last ID and its entries-read counter, which 7.0 omits",
    lambda argv, expected, got: False,
    before=(7, 4),
)
"""These two rows concern the replication stream; see ``propagation.py``."""

ROWS: Final = (
    MESSAGES_LAST,
    SERVED_CHANGES,
    POPS_PROPAGATED,
    GROUP_POSITION_PROPAGATED,
    Row("HELP", "pyredis has its own help texts", _help),
    Row(
        "encodings of lists, sets and sorted sets",
        "7.2 stores short lists and short sets of strings as listpacks, and makes a skip list of a "
        "sorted set when it is given too many members, even if it has them",
        _encoding,
        before=(7, 2),
    ),
    Row(
        "keys of requests with the word STREAMS or STORE where it is no option",
        "Redis searches for the first one, so it finds keys that the command does not use; and it "
        "forgets the destination of a PFMERGE without sources, and all flags if numkeys is like 01",
        _has_misidentified_keys,
    ),
    Row(
        "permissions for the destination of a PFMERGE without sources, and to one of several",
        "Redis finds no key in such a request, so it does not check permissions; of several STORE "
        "options it checks the first and uses the last",
        _unchecked_key,
        ends=True,
    ),
    Row(
        "SORT after a number that was out of range",
        "Redis reads a stale errno that an earlier command has set",
        _stale_range,
        ends=True,
    ),
    Row(
        "HELLO with a wrong password and a wrong option",
        "7.2 reads all options before it looks at the password",
        _hello,
        before=(7, 2),
    ),
    Row(
        "unbalanced XREAD and XREADGROUP",
        "7.2 names the command and the special ID in the error, 8.x also the ID +",
        _unbalanced,
        before=(8, 8),
    ),
    Row(
        "a group or its stream that is deleted while a client waits in it",
        "7.2 runs the command again, whose error is the usual one",
        _gone_group,
        before=(7, 2),
    ),
    Row(
        "newer fields in XINFO CONSUMERS and XINFO STREAM",
        "7.2 adds inactive and active-time, 8.6 the idempotent producers, 8.8 nacked-count",
        _newer_fields,
        before=(8, 8),
    ),
    Row(
        "lag in XINFO GROUPS and XINFO STREAM",
        "later versions count what was deleted or trimmed after a group's last delivered ID",
        _lag,
        before=(8, 0),
    ),
    Row(
        "timeouts beyond 64 bits",
        "7.2 says out of range where 7.0 let them overflow",
        _far_timeout,
        before=(7, 2),
    ),
    Row(
        "ACL GETUSER, ACL LIST, ACL DRYRUN, and what a user is refused",
        "7.2 shows sanitize-payload and the rules for commands as given, and names the user",
        _users,
        before=(7, 2),
    ),
    Row(
        "a blocked client whose user loses permission for the command or the key",
        "7.2 runs the command again when the key is ready, and so checks permissions again",
        _revoked_permission,
        ends=True,
        before=(7, 2),
    ),
    Row(
        "a wait for several streams that end up with entries at once",
        "7.2 runs the command again, which reads all of them; 7.0 replies with the first",
        _other_streams,
        ends=True,
        before=(7, 2),
    ),
    Row(
        "encoding of short strings, and of lists that have shrunk",
        "8.2 keeps the key and its expiry in one allocation with the value, which leaves less "
        "room; and Redis converts a quicklist back only when a single node is left",
        _embedded,
        since=(8, 2),
    ),
    Row(
        "COPY of a vector set",
        "the module of Redis does not implement it",
        _vector_set_copy,
        ends=True,
        since=(8, 0),
    ),
    Row(
        "text of coordinates",
        "8.0 prints the shortest digits that read back, others twenty significant ones",
        _coordinates,
        since=(8, 0),
    ),
    Row(
        "text of doubles",
        "7.2 prints the shortest digits that read back, 7.0 seventeen",
        _scores,
        before=(7, 2),
    ),
)

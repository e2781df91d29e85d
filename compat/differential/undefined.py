"""Comparison rules for replies that Redis leaves partly undefined.

    order        members of sets and hashes, names of keys: compared after sorting
    random       random members and keys: their number and type, and that they are distinct
    cursors      SCAN: a complete scan is sorted and compared, a partial one only by its types
    time         values that depend on the time of a command: equal within ``SLACK_MS``
    identity     IDs, addresses, memory: only the type

Some requests have undefined effects on the data and are not sent: see ``is_defined``.

Some encodings have a defined order: a listpack keeps insertion order, and an intset is sorted.
``exact`` identifies them, and their data is compared exactly. The commands in ``RANDOM_WRITES``
leave random data behind, so the generator deletes their key immediately.
"""

from collections.abc import Callable
from typing import Any, Final

from compat.differential import vectorsets
from compat.environments import reference_release
from compat.replies import is_error, is_message, items
from pyredis.commands.data.strings import COMPARISONS
from pyredis.config.config import Config
from pyredis.data.datatypes.digest import Digest
from pyredis.data.datatypes.registry import type_of
from pyredis.data.structures.hashes import Hash
from pyredis.data.structures.sets import HASHTABLE, LISTPACK, Set, is_integer
from pyredis.data.structures.streams import Stream
from pyredis.persistence.rdb.payload import dump, restore
from pyredis.protocol.specs.families import FAMILIES

SLACK_MS: Final = 2500
_UNSUBSCRIBES: Final = (b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"SUNSUBSCRIBE")
_SUBSCRIBES: Final = (b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE")
RANDOM_WRITES: Final = frozenset((b"SPOP",))

Same = Callable[[list[bytes], Any, Any], bool]


def same(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Return whether two replies to a command are equal as far as Redis defines them."""
    if expected == got:
        return True
    rule = _RULES.get(name(argv))
    return rule is not None and rule(argv, expected, got)


def name(argv: list[bytes]) -> bytes:
    """Return a request's command name in upper case, including its subcommand if any."""
    word = argv[0].upper()
    if word in _CONTAINERS and len(argv) > 1:
        return word + b" " + argv[1].upper()
    return word


def is_defined(
    argv: list[bytes], data: dict[bytes, Any], config: Config, gone: bool, queued: bool
) -> bool:
    """Return whether a command's effect on this data is defined. Other commands are not sent.

    The following are undefined:

    * a lexicographic range over members with different scores;
    * RANDOMKEY and SCAN if there are expired keys (``gone``), since they delete those that they
      encounter, and RESTORE over such a key;
    * the order of SORT BY nosort on a set, and of equal weights in SORT with ALPHA and BY.

    In a transaction (``queued``) the data is not known yet, so none of these is sent.
    ``_has_open_encoding`` describes a further case.
    """
    word = argv[0].upper() if argv else b""
    if word in (b"RANDOMKEY", b"SCAN", b"RESTORE", b"RESTORE-ASKING"):
        return not gone and not queued
    if word in (b"SORT", b"SORT_RO"):
        words = [arg.upper() for arg in argv]
        open_order = b"ALPHA" in words and b"BY" in words
        if open_order and (b"STORE" in words or (b"GET" in words and b"LIMIT" in words)):
            return False
        if _nosort(words, argv):
            return not queued and not isinstance(data.get(argv[1]), Set)
    if word in (b"SUNIONSTORE", b"SDIFFSTORE"):
        return not _has_open_encoding([data.get(key) for key in argv[2:]], config)
    if word == b"XADD" and b"*" in argv[2:]:  # a time-based ID
        return False
    if word in _UNSUBSCRIBES or (
        word == b"CLIENT" and [each.upper() for each in argv[1:2]] == [b"REPLY"]
    ):
        return not queued  # a missing reply would break the framing of EXEC's reply
    if word in _SUBSCRIBES:  # multiple replies would break the framing of EXEC's reply
        return not queued or len(argv) <= 2
    key = _lex_key(word, argv)
    if key is None:
        return True
    order = getattr(data.get(key), "order", None)
    return not queued and (not order or order[0][0] == order[-1][0])


def _nosort(words: list[bytes], argv: list[bytes]) -> bool:
    """Return whether a SORT has any BY pattern without ``*``, which disables sorting."""
    return any(
        word == b"BY" and b"*" not in pattern
        for word, pattern in zip(words[2:-1], argv[3:], strict=True)
    )


def _has_open_encoding(sources: list[object], config: Config) -> bool:
    """Return whether the order of a hash table can decide the encoding of a set stored from these.

    The result begins as an intset. If integers fill that first, it becomes a hash table. If another
    member comes earlier, it becomes a listpack.
    """
    sets = [each for each in sources if isinstance(each, Set)]
    integers = {member for each in sets for member in each.members if is_integer(member)}
    return len(integers) > config.set_max_intset_entries and any(
        each.encoding_id == HASHTABLE
        and {is_integer(member) for member in each.members} == {True, False}
        and Set.of(each.members, config).encoding_id == LISTPACK
        for each in sets
    )


def _lex_key(word: bytes, argv: list[bytes]) -> bytes | None:
    """Return the key of a lexicographic range command, or None for any other command."""
    if word in (b"ZRANGE", b"ZRANGESTORE"):
        if not any(arg.upper() == b"BYLEX" for arg in argv):
            return None
        at = 1 if word == b"ZRANGE" else 2
    elif word[:1] == b"Z" and b"LEX" in word:
        at = 1
    else:
        return None
    return argv[at] if len(argv) > at else None


def hits_counted(argv: list[bytes]) -> bool:
    """Return False for SCAN, whose number of keyspace hits is undefined with TYPE.

    The same holds for a SET with a comparison, which Redis before 8.12 counts as a hit.
    """
    words = [arg.upper() for arg in argv]
    if b"SET" in words and not COMPARISONS.isdisjoint(words):
        return reference_release().has("8.12")
    return argv[0].upper() != b"SCAN" if argv else True


def in_order(argv: list[bytes], replies: list[Any]) -> list[Any]:
    """Return the top-level replies to one command in a canonical order.

    Unsubscribing from all channels lists them in any order, and the copies of a message that
    matches several patterns arrive in any order too.
    """
    if argv[0].upper() in _UNSUBSCRIBES and len(argv) == 1:
        parts = [items(reply) or [reply, None, None] for reply in replies]
        names = sorted((part[1] for part in parts), key=repr)
        return [[part[0], each, *part[2:]] for part, each in zip(parts, names, strict=True)]
    messages = sorted(filter(is_message, replies), key=repr)
    return [reply for reply in replies if not is_message(reply)] + messages


def same_events(expected: list[bytes], got: list[bytes]) -> bool:
    """Return whether two event lists match, allowing keymiss events in any order (as from SORT)."""
    if expected == got:
        return True
    one, other = ([e for e in each if b"keymiss" not in e] for each in (expected, got))
    return one == other and sorted(expected) == sorted(got)


def exact(encoding: bytes, words: set[bytes]) -> bool:
    """Return whether the elements of a value with this encoding have a defined order.

    A listpack does not if it may have been stored from unordered sets, judging by ``words``, the
    command names of the sequence.
    """
    stored = not words.isdisjoint((b"SUNIONSTORE", b"SINTERSTORE", b"SDIFFSTORE"))
    return encoding in (b"ziplist", b"intset") or (encoding == b"listpack" and not stored)


_CONTAINERS: Final = frozenset(
    b"ACL CLIENT COMMAND CONFIG DEBUG FUNCTION LATENCY MEMORY MODULE OBJECT PUBSUB SCRIPT SLOWLOG "
    b"HIMPORT XGROUP XINFO".split()
)


def _sign(reply: Any) -> Any:
    """Return the type of a reply: its RESP prefix or Python type."""
    if type(reply) is tuple:
        return reply[0]
    return type(reply)


def _unordered(argv: list[bytes], expected: Any, got: Any) -> bool:
    first, second = items(expected), items(got)
    if first is None or second is None or _sign(expected) != _sign(got):
        return False
    return sorted(first, key=repr) == sorted(second, key=repr)


def _categories(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Compare ACL categories, apart from those of modules, which the reference may lack."""
    modules = [family.name.encode() for family in FAMILIES]
    first, second = items(expected), items(got)
    if first is None or second is None or _sign(expected) != _sign(got):
        return False
    theirs, ours = (
        [repr(name) for name in each if name not in modules] for each in (first, second)
    )
    return sorted(theirs) == sorted(ours)


def _array_info(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Compare ARINFO replies, ignoring the values that describe the memory layout."""
    first, second = items(expected), items(got)
    if not first or not second or is_error(got) or _sign(expected) != _sign(got):
        return False
    theirs, ours = (dict(zip(each[::2], each[1::2], strict=True)) for each in (first, second))
    defined = b"count len next-insert-index slices slice-size".split()
    return theirs.keys() == ours.keys() and all(theirs[name] == ours[name] for name in defined)


def _unordered_pairs(argv: list[bytes], expected: Any, got: Any) -> bool:
    first, second = items(expected), items(got)
    if first is None or second is None or _sign(expected) != _sign(got):
        return False
    return _pairs(first) == _pairs(second)


def _fields(argv: list[bytes], expected: Any, got: Any) -> bool:
    bare = b"NOVALUES" in map(bytes.upper, argv)
    return (_unordered if bare else _unordered_pairs)(argv, expected, got)


def _pairs(flat: list[Any]) -> list[Any]:
    return sorted(zip(flat[::2], flat[1::2], strict=False), key=repr)


def unordered_maps(argv: list[bytes], reply: Any) -> Any:
    """Return a script's reply with its maps and sets sorted, since Lua tables are unordered.

    A RESP2 client receives a map as a flat array. Those of XINFO are recognised by their field
    names; other commands that return maps have their own rules.
    """
    elements = items(reply)
    if elements is None:
        return reply
    settled = [unordered_maps(argv, each) for each in elements]
    if type(reply) is list:
        named = all(type(each) is bytes for each in settled[::2])
        flat = name(argv).startswith(b"XINFO ") and len(settled) % 2 == 0 and named
        return _in_order(settled) if flat else settled
    return reply[0], sorted(settled, key=repr) if reply[0] == "~" else _in_order(settled)


def _in_order(flat: list[Any]) -> list[Any]:
    return [each for pair in _pairs(flat) for each in pair]


def _shape(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Return whether two replies have the same types and lengths, recursively."""
    first, second = items(expected), items(got)
    if first is None or second is None:
        if first is not second or _sign(expected) != _sign(got):
            return False
        return not (type(expected) is tuple and expected[0] == "-")
    return (
        _sign(expected) == _sign(got)
        and len(first) == len(second)
        and all(_shape(argv, one, other) for one, other in zip(first, second, strict=True))
    )


def _random(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Compare two replies of random elements: same shape, and no repeats for a positive count."""
    if not _shape(argv, expected, got):
        return False
    elements = items(got)
    if elements is None or len(argv) < 3 or argv[2][:1] == b"-":
        return True
    members = [repr(element) for element in elements]
    if len(argv) > 3:  # WITHVALUES, WITHSCORES: flat in RESP2
        members = members[::2] if not items(elements[0] if elements else None) else members
    return len(set(members)) == len(members)


def _near_deep(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Compare recursively, with a tolerance for timestamps and for the fields in ``_AGES``."""
    first, second = items(expected), items(got)
    if first is None or second is None:
        if type(expected) is int and type(got) is int:
            late = min(expected, got) > _LARGE and abs(expected - got) < SLACK_MS
            return late or expected == got
        return bool(expected == got)
    if _sign(expected) != _sign(got) or len(first) != len(second):
        return False
    before = None
    for one, other in zip(first, second, strict=True):
        aged = before in _AGES and type(one) is int and type(other) is int
        # Since 8.12, the shape of the tree depends on the nodes that were deleted.
        if before in _EXPIRING or (
            before == b"radix-tree-nodes" and reference_release().has("8.12")
        ):
            pass
        elif not (abs(one - other) < SLACK_MS if aged else _near_deep(argv, one, other)):
            return False
        before = one if type(one) is bytes else None
    return True


def _claimed(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Compare XREADGROUP replies, with a tolerance for the idle times that CLAIM adds."""
    first, second = items(expected), items(got)
    if (
        first is None
        or second is None
        or _sign(expected) != _sign(got)
        or len(first) != len(second)
    ):
        return bool(expected == got)
    if len(first) == 4 and type(first[2]) is type(second[2]) is int:  # ID, fields, idle, count
        is_near = abs(first[2] - second[2]) <= SLACK_MS
        return is_near and first[:2] + first[3:] == second[:2] + second[3:]
    return all(_claimed(argv, one, other) for one, other in zip(first, second, strict=True))


def _pending(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Compare extended XPENDING replies, with a tolerance for the idle time."""
    if type(expected) is not list or type(got) is not list or len(expected) != len(got):
        return False
    for one, other in zip(expected, got, strict=True):
        if not (type(one) is list and type(other) is list and len(one) == len(other) == 4):
            return False
        if one[:2] + one[3:] != other[:2] + other[3:] or abs(one[2] - other[2]) > SLACK_MS:
            return False
    return True


_EXPIRING: Final = (b"pids-tracked", b"iids-tracked")  # Redis lowers them in a periodic task
_LARGE: Final = 10**9
_AGES: Final = (b"idle", b"inactive", b"seen-time", b"active-time")


def _sort(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Compare SORT ... BY ... ALPHA replies, in which the order of equal weights is undefined."""
    words = [arg.upper() for arg in argv]
    if b"BY" not in words or b"ALPHA" not in words:
        return False
    rule = _shape if b"LIMIT" in words or b"GET" in words else _unordered
    return rule(argv, expected, got)


def _scan(same_elements: Same) -> Same:
    def rule(argv: list[bytes], expected: Any, got: Any) -> bool:
        if not (type(expected) is list and type(got) is list and len(expected) == len(got) == 2):
            return False
        at = 2 if name(argv) != b"SCAN" else 1
        if argv[at] == expected[0] == got[0] == b"0":
            return same_elements(argv, expected[1], got[1])
        return type(got[0]) is bytes and type(got[1]) is list

    return rule


def _near(slack: int) -> Same:
    def rule(argv: list[bytes], expected: Any, got: Any) -> bool:
        if type(expected) is not int or type(got) is not int:
            return False
        return abs(expected - got) <= slack and expected >= 0 and got >= 0

    return rule


def _each(rule: Same) -> Same:
    def apply(argv: list[bytes], expected: Any, got: Any) -> bool:
        if type(expected) is not list or type(got) is not list or len(expected) != len(got):
            return False
        return all(a == b or rule(argv, a, b) for a, b in zip(expected, got, strict=True))

    return apply


def _type_only(argv: list[bytes], expected: Any, got: Any) -> bool:
    return _sign(expected) == _sign(got) and not (type(got) is tuple and got[0] == "-")


def _unordered_deep(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Return whether two replies have the same elements in any order, recursively."""
    return repr(_sorted(expected)) == repr(_sorted(got))


def _sorted(reply: Any) -> Any:
    elements = items(reply)
    if elements is None:
        return reply
    found = sorted(map(_sorted, elements), key=repr)
    return found if type(reply) is list else (reply[0], found)


def _dump(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Compare DUMP payloads by type and value, ignoring compression and hash table order."""
    if type(expected) is not bytes or type(got) is not bytes:
        return False
    kinds = {expected[0], got[0]}
    if len(kinds) > 1 and not (kinds <= _SETS or kinds <= _STREAMS or kinds & _IMPORTED):
        return False
    values = [_restored(payload) for payload in (expected, got)]
    return bool(values[0] == values[1])


_SETS: Final = {2, 20, 34}
_IMPORTED: Final = {29, 31}  # hashes that only Redis stores with shared names
_STREAMS: Final = {19, 21, 26, 27}
"""The RDB types of sets and streams. pyredis writes the oldest one that can hold the value."""


def _restored(payload: bytes) -> Any:
    """Decode a DUMP payload into a comparable value."""
    value = restore(payload, Config())
    if isinstance(value, Set):
        return sorted((bytes(each), value.deadline(each) is None) for each in value.listing())
    if isinstance(value, Hash):
        return sorted((bytes(name), bytes(text)) for name, text in value.fields.items())
    if (record := type_of(value)).name == b"vectorset":  # without its graph
        record.digest(value, digest := Digest())
        return digest.value, record.undigested_state(value)
    if isinstance(value, Stream):  # with the times of deliveries
        value.producers = None  # Redis omits the expired records
        return len(dump(value, 10, compresses=False))
    return dump(value, 10, compresses=False)


def _hello(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Compare HELLO replies, ignoring the server name, version, client ID and modules."""
    first, second = items(expected), items(got)
    if not first or not second or is_error(got) or _sign(expected) != _sign(got):
        return False
    return first[::2] == second[::2] and all(
        each in _OWN or one == other
        for each, one, other in zip(first[::2], first[1::2], second[1::2], strict=True)
    )


_OWN: Final = (b"server", b"version", b"id", b"modules")
_LOG_OWN: Final = (b"age-seconds", b"client-info")
_LOG_NEWER: Final = (b"entry-id", b"timestamp-created", b"timestamp-last-updated")


def _log(argv: list[bytes], expected: Any, got: Any) -> bool:
    """Compare ACL LOG replies, ignoring times, entry IDs, client info and the object's case."""
    if type(expected) is not list or type(got) is not list:
        return False
    return [_entry(each) for each in expected] == [_entry(each) for each in got]


def _entry(entry: Any) -> list[Any]:
    flat = items(entry) or []
    pairs = zip(flat[::2], flat[1::2], strict=True)
    kept = [pair for pair in pairs if pair[0] not in (*_LOG_OWN, *_LOG_NEWER)]
    return [(name, text.upper() if name == b"object" else text) for name, text in kept]


_SECONDS: Final = (SLACK_MS + 999) // 1000
_RULES: Final[dict[bytes, Same]] = {
    **dict.fromkeys(b"SMEMBERS SUNION SINTER SDIFF HKEYS HVALS KEYS".split(), _unordered),
    b"HGETALL": _unordered_pairs,
    **dict.fromkeys(b"SPOP SRANDMEMBER HRANDFIELD ZRANDMEMBER RANDOMKEY".split(), _random),
    b"XPENDING": _pending,
    b"XREADGROUP": _claimed,
    b"XINFO STREAM": _near_deep,
    b"XINFO CONSUMERS": _near_deep,
    b"SORT": _sort,
    b"SORT_RO": _sort,
    b"SCAN": _scan(_unordered),
    b"SSCAN": _scan(_unordered),
    b"HSCAN": _scan(_fields),
    b"ZSCAN": _scan(_unordered_pairs),
    **dict.fromkeys([b"TTL", b"EXPIRETIME"], _near(_SECONDS)),
    **dict.fromkeys([b"PTTL", b"PEXPIRETIME"], _near(SLACK_MS)),
    **dict.fromkeys(b"HTTL HEXPIRETIME STTL SEXPIRETIME".split(), _each(_near(_SECONDS))),
    **dict.fromkeys(b"HPTTL HPEXPIRETIME SPTTL SPEXPIRETIME".split(), _each(_near(SLACK_MS))),
    **dict.fromkeys([b"PUBSUB CHANNELS", b"PUBSUB SHARDCHANNELS"], _unordered),
    **dict.fromkeys([b"CLIENT ID", b"CLIENT INFO", b"TIME", b"INFO"], _type_only),
    # Shared integer objects may be idle for long, and a queued command references its arguments.
    # After a change of maxmemory-policy, the LFU counter holds leftover LRU clock bits.
    **dict.fromkeys([b"OBJECT IDLETIME", b"OBJECT REFCOUNT", b"OBJECT FREQ"], _type_only),
    **dict.fromkeys(
        [b"MEMORY USAGE", b"LOLWUT", b"FUNCTION DUMP", b"FUNCTION STATS", b"ACL GENPASS"],
        _type_only,
    ),
    b"CLIENT LIST": _type_only,
    b"DUMP": _dump,
    b"ARINFO": _array_info,
    b"VSIM": vectorsets.same_matches,
    b"VEMB": vectorsets.same_components,
    b"VLINKS": vectorsets.same_links,
    b"VINFO": vectorsets.same_info,
    b"VRANDMEMBER": _random,
    b"CONFIG GET": _unordered_pairs,
    b"FUNCTION LIST": _unordered_deep,
    b"ACL CAT": _categories,
    b"ACL LOG": _log,
    b"HELLO": _hello,
    b"COMMAND COUNT": _type_only,
}

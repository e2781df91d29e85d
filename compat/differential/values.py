"""The argument values for generated requests: small pools, by argument name and type.

The pools are small so that the requests of a sequence hit the same keys, fields and members. They
include boundary values and some invalid ones. Values listed twice are chosen more often.
"""

from collections.abc import Sequence
from typing import Final

KEYS: Final = {
    "string": [b"str:1", b"str:2", b"str:3"],
    "list": [b"list:1", b"list:2", b"list:3"],
    "set": [b"set:1", b"set:2", b"set:3"],
    "hash": [b"hash:1", b"hash:2"],
    "sorted-set": [b"zset:1", b"zset:2", b"zset:3"],
    "stream": [b"stream:1", b"stream:2"],
    "array": [b"array:1", b"array:2"],
    "vectorset": [b"vectors:1", b"vectors:2", b"vectors:3", b"vectors:4"],
    "geo": [b"geo:1", b"zset:1"],
    "hyperloglog": [b"hll:1", b"hll:2", b"str:1"],
}
MAKE_CONSUMER: Final = [b"XGROUP", b"CREATECONSUMER", b"stream:1", b"g1", b"c1"]
MAKE_GROUP: Final = [b"XGROUP", b"CREATE", b"stream:1", b"g1", b"0", b"MKSTREAM"]
EXISTING_IDS: Final = (b"1-0", b"2-0", b"3-0")
MAKE_PENDING: Final = (
    *([b"XADD", b"stream:1", entry_id, b"a", b"1"] for entry_id in EXISTING_IDS),
    [b"XREADGROUP", b"GROUP", b"g1", b"c1", b"COUNT", b"2", b"STREAMS", b"stream:1", b">"],
)
ALL_KEYS: Final = sorted({key for keys in KEYS.values() for key in keys} | {b"none", b"", b"w:a"})
SOURCES: Final = {"bitmap": ["string"], "sorted-set": ["sorted-set"] * 6 + ["set"]}

WORDS: Final = (
    *(b"a", b"b", b"c", b"d", b"e", b"1", b"2", b"3", b"10", b"-5", b"3.5", b"", b"0"),
    *(b"x" * 70, b"long enough not to fit", b"\xff\x00\r\n", b"9223372036854775807", b"007"),
    *(b"A", b"abc", b"foobar", b"1e3", b"-0", b"12345678901234567890", b" 1", b"inf"),
)
INTEGERS: Final = (
    *(b"0", b"1", b"2", b"3", b"4", b"5", b"7", b"10", b"-1", b"-2", b"-3", b"-10", b"100"),
    *(b"9223372036854775807", b"-9223372036854775808", b"9223372036854775808", b"1.5", b"abc"),
    *(b"", b" 1", b"+1", b"01", b"4294967296", b"-0"),
)
SMALL: Final = (b"0", b"1", b"1", b"2", b"2", b"3", b"5", b"10", b"-1", b"-2")
DOUBLES: Final = (
    *(b"0", b"1", b"1", b"2", b"3", b"-1", b"1.5", b"0.1", b"3.25", b"-2.75", b"10", b"1e3"),
    *(b"inf", b"-inf", b"+inf", b"nan", b"1e308", b"-1e308", b"0.3", b"1e-5", b"0x10"),
    *(b"abc", b"", b" 1", b"1 ", b"17179869184.5", b"123456789012345678", b"3.0"),
)
PLAIN_DOUBLES: Final = (b"0", b"1", b"1", b"2", b"3", b"-1", b"1.5", b"0.5", b"3.25", b"10")
SCORE_BOUNDS: Final = (
    *(b"0", b"1", b"2", b"3", b"(1", b"(2", b"(0", b"-inf", b"+inf", b"inf", b"1.5", b"-1", b"(3"),
    *(b"(inf", b"10", b"-inf", b"+inf", b"-inf", b"+inf", b"abc", b"(", b"nan", b"", b"[1", b"1e3"),
)
LEX_BOUNDS: Final = (
    *(b"-", b"+", b"-", b"+", b"[a", b"(a", b"[b", b"(c", b"[1", b"(foobar", b"[", b"(", b"[zz"),
    *(b"a", b"", b"++", b"[\xff"),
)
PATTERNS: Final = (
    *(b"*", b"*", b"str:*", b"*1", b"?et:[12]", b"[^s]*", b"nothing", b"a*", b"h[a-i]sh*", b""),
    *(b"\\*", b"list:?", b"[", b"**:*", b"*[0-9]", b"[z-a]*", b"x*x"),
)
SORT_PATTERNS: Final = (
    *(
        b"w:*",
        b"nosort",
        b"#",
        b"hash:*->a",
        b"str:*",
        b"hash:1->*",
        b"*",
        b"w:*->",
        b"*:1",
        b"none*",
    ),
)
ENCODINGS: Final = (
    b"u8",
    b"i8",
    b"u1",
    b"i64",
    b"u63",
    b"u64",
    b"i5",
    b"i65",
    b"u0",
    b"8",
    b"U8",
    b"",
)
CHANNELS: Final = (b"ch1", b"ch2", b"news.a", b"")
JUNK: Final = (
    *(
        b"",
        b"junk",
        b"-1",
        b"0",
        b"99",
        b"*",
        b"\x01\x00",
        b"NX",
        b"GET",
        b"COUNT",
        b"LIMIT",
        b"nan",
    ),
    *(b"1.0", b"(1", b"str:1", b"x" * 300, b"\r\n", b"18446744073709551616"),
)

BY_NAME: Final[dict[str, Sequence[bytes]]] = {
    "count": (*SMALL, b"100", b"-5", b"9223372036854775808", b"x"),
    "num-matches": (*SMALL, b"100"),
    "exactly": SMALL,
    "maxcount": (*SMALL, b"100"),
    "maxsize": (b"0", b"1", b"30", b"45", b"60", b"70", b"80", b"100", b"130", b"200", b"x"),
    "fieldset-name": (b"one", b"one", b"one", b"two"),
    "rank": (*SMALL, b"-3"),
    "limit": SMALL,
    "offset": (
        *SMALL,
        b"7",
        b"8",
        b"9",
        b"15",
        b"31",
        b"63",
        b"100",
        b"500",
        b"4294967296",
        b"#1",
        b"#3",
    ),
    "index": (*SMALL, b"-3", b"100", b"-100"),
    "start": (*SMALL, b"-3", b"100", b"-100"),
    "stop": (*SMALL, b"-3", b"100", b"-100"),
    "end": (*SMALL, b"-3", b"100", b"-100"),
    "bit": (b"0", b"1", b"0", b"1", b"2", b"-1", b"x"),
    "cursor": (b"0", b"0", b"0", b"0", b"0", b"0", b"5", b"-1", b"x", b"18446744073709551615"),
    "destination-db": (b"0", b"1", b"2", b"15", b"16", b"-1", b"x"),
    "db": (b"0", b"1", b"2", b"15", b"16", b"-1", b"x", b"4294967296"),
    "index1": (b"0", b"1", b"2", b"16", b"x"),
    "index2": (b"0", b"1", b"2", b"16", b"-1"),
    "encoding": ENCODINGS,
    "timeout": (b"0", b"0", b"0", b"0", b"1000", b"-1", b"abc", b"nan", b"1e300"),
    "channel": CHANNELS,
    "shardchannel": CHANNELS,
    "message": WORDS,
    "type": (b"string", b"list", b"set", b"zset", b"hash", b"stream", b"nosuch", b"STRING"),
    "protover": (b"2", b"3", b"3", b"4", b"x"),
    "connection-name": (b"me", b"", b"a b", b"bad\n", b"ok"),
    "clientname": (b"me", b"a b"),
    "command": (b"GET",),
    "score": DOUBLES,
    "weight": DOUBLES,
    "lowerbound": (*SMALL, *SMALL, *INTEGERS, b"-inf", b"0.5"),
    "upperbound": (*SMALL, b"10", b"100", *INTEGERS, b"inf", b"2.5"),
    "increment": (*INTEGERS, b"9223372036854775806", b"-9223372036854775807"),
    "decrement": (*INTEGERS, b"-9223372036854775807"),
}
IDS: Final = (
    *(b"1-1", b"1-2", b"2-1", b"3-0", b"5-5", b"7", b"0-1", b"10", b"11-*", b"12-3", b"20-1"),
    *(b"0", b"0-0", b"18446744073709551615-18446744073709551615", b"abc", b"1-", b"", b"1-1-1"),
)
RISING: Final = (b"1-*", b"2-*", b"3-*", b"5-*", b"7-*", b"10-*", b"100-*", b"9999-*")
ID_RANGE: Final = (
    *IDS,
    b"-",
    b"+",
    b"-",
    b"+",
    b"-",
    b"+",
    b"(1-1",
    b"(2",
    b"(-",
    b"(18446744073709551615",
)
GROUPS: Final = (b"g1", b"g1", b"g2", b"nogroup", b"")
CONSUMERS: Final = (b"c1", b"c1", b"c2", b"other")
OF_STREAMS: Final[dict[str, Sequence[bytes]]] = {
    "id": IDS,
    "threshold": (*SMALL, *IDS, b"3", b"5", b"2"),
    "stream-id": IDS,
    "pid": (b"p1", b"p1", b"p2", b""),
    "iid": (b"i1", b"i2", b"i3", b""),
    "idmp-duration": (b"1000", b"100", b"86400", b"86401", b"0", b"x"),
    "idmp-maxsize": (b"1", b"2", b"100", b"10001", b"0", b"x"),
    "last-id": IDS,
    "lastid": IDS,
    "max-deleted-id": IDS,
    "start": ID_RANGE,
    "end": ID_RANGE,
    "group": GROUPS,
    "consumer": CONSUMERS,
    "min-idle-time": (b"0", b"0", b"0", b"1000000", b"-1", b"abc"),
    "ms": (b"0", b"1000000", b"-1", b"x"),
    "milliseconds": (b"0", b"0", b"1000000", b"-1", b"x"),
    "entries-added": (*SMALL, b"100"),
    "entries-read": (*SMALL, b"-1", b"100"),
    "unix-time-milliseconds": (b"1000000000000", b"0", b"9000000000000", b"-1", b"x"),
}
OF_GEO: Final[dict[str, Sequence[bytes]]] = {
    "longitude": (
        b"13.361389",
        b"15.087269",
        b"13.583333",
        b"-122.27",
        b"0",
        b"1",
        b"180",
        b"-180",
        b"200",
        b"x",
    ),
    "latitude": (
        b"38.115556",
        b"37.502669",
        b"37.316667",
        b"1.5",
        b"0",
        b"1",
        b"85.05112878",
        b"-86",
        b"x",
    ),
    **dict.fromkeys(
        ("radius", "width", "height"),
        (b"0", b"10", b"100", b"200", b"400.5", b"5000", b"1000000", b"-1", b"nan", b"x", b"1e30"),
    ),
}
PUBSUB_PATTERNS: Final = (b"ch*", b"news.?", b"*", b"[cn]*")

_INDEXES: Final = (
    *(b"0", b"0", b"0", b"1", b"1", b"2", b"3", b"4", b"5", b"7", b"10", b"20", b"20", b"4095"),
    *(b"4096", b"10000000000", b"18446744073709551613", b"18446744073709551614", b"+1", b"-1"),
    *(b"18446744073709551615", b"9223372036854775807"),
)
_REGEXES: Final = (
    *(
        b"^[a-c]$",
        b"o+b",
        b"^-?[0-9]+$",
        b"\\.",
        b"A|B",
        b"(x{10}){7}",
        b"[[:alpha:]]{3}",
        b"\xff.",
    ),
    *(b"[^]0-9]", b"\\d\\.\\d", b"\\r.$", b"*a", b"x{,2}", b"(", b")", b"[", b"a**", b"(a)\\1"),
    *(
        b"a{2,1}",
        b"\\b[-a-z]\\b",
        b"[z-a]",
        b"\\<not\\>",
        b"\\s",
        b"(?i)a",
        b"x{1}{2}",
        b"()",
        b"[\\d-]",
        b"\\",
    ),
)
OF_ARRAYS: Final = {
    **dict.fromkeys(("index", "start", "end"), _INDEXES),
    **dict.fromkeys(("size", "count", "limit"), (*SMALL, b"3", b"4", b"4", b"100", b"x")),
    "value": (*WORDS, *DOUBLES, b"-0.0", b"0.7", b"1e4000", b"2305843009213693952", b"1.10"),
    "pattern": (*PATTERNS, *_REGEXES),
}

"""Hostile requests for any command, and the data that they run on (``tests.soak.costs``).

The arguments of a request follow the command's synopsis. Most are small, and one or two are
adversarial: numbers with thousands of digits, globs full of stars and brackets, runs of one byte,
huge counts, damaged payloads, or thousands of arguments. Such requests are mostly refused, so half
of all are *plausible*: as large and costly, but with the keys and numbers that the command expects.
An input can also be a small request repeated up to 64 KB. Each key holds a few thousand elements,
since the sender could add them. A *large* input is one request of up to 1 MB.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import cache
from hashlib import sha1
from random import Random
from typing import Final, NamedTuple

from pyredis.cluster.server.commands import command_table as cluster_table
from pyredis.commands.table import command_table
from pyredis.data.datatypes.registry import type_of
from pyredis.modules import filters
from pyredis.persistence.rdb.payload import dump
from pyredis.protocol.resp import encode_command
from pyredis.protocol.specs.families import FAMILIES
from pyredis.protocol.specs.registry import Entry, Spec
from pyredis.protocol.specs.releases import numbers as version_of
from pyredis.protocol.specs.synopsis import Argument, arguments
from tests.modules.examples import EXAMPLES
from tests.soak.fuzz_restore import mutant
from tests.support import hostile_search, new_client
from tests.support.payloads import seal

INPUT_MAX_BYTES: Final = 64 * 1024
LARGE_BYTES: Final = 1024 * 1024

_BATCHES: Final = (
    "BF.MADD BF.INSERT BF.MEXISTS CF.INSERT CF.INSERTNX CF.MEXISTS CMS.INCRBY CMS.QUERY TOPK.ADD "
    "TOPK.INCRBY TOPK.COUNT TDIGEST.ADD TDIGEST.RANK TDIGEST.REVRANK TDIGEST.BYRANK "
    "TDIGEST.BYREVRANK TDIGEST.CDF TDIGEST.QUANTILE TS.MADD TOPK._ADD_SEEDED TOPK._INCRBY_SEEDED"
).split()
ARGUMENTS_MAX: Final = {
    **dict.fromkeys(_BATCHES, 100),
    **dict.fromkeys(("TS.CREATE", "TS.ALTER", "TS.ADD", "TS.INCRBY", "TS.DECRBY"), 1000),  # labels
    **dict.fromkeys(("JSON.GET", "JSON.MSET", "ARGREP"), 8),
    "JSON.SET": 1,  # FPHA rounds each number of the value
}
"""How often these commands repeat an argument at most. Their requests are never large.

Each item, label, path or predicate takes far longer than reading it does, and no limit keeps their
total short. So a request that is full of them would block the server for longer than is allowed.
"""

_ALSO: Final = ("SORT", "SORT_RO", "KEYS")
_EXTENDED: Final = ("BITOP", "XREADGROUP", "RESTORE", "GEOSEARCH", "GEOSEARCHSTORE")
"""Old commands with new input that their history does not mention, such as BYPOLYGON."""
_PROGRAMS: Final = "EVAL EVAL_RO EVALSHA EVALSHA_RO SCRIPT FUNCTION FCALL FCALL_RO".split()
"""Programs may take as long as they like."""
_SCRIPT: Final = b"return 1"

Argv = list[bytes]


# The data

_SIZE: Final = 3000
_KEYS: Final = {
    "string": (b"digits", b"text", b"number"),
    "bitmap": (b"text", b"bits"),
    "hyperloglog": (b"hll", b"hll:2"),
    "list": (b"list", b"list:2"),
    "set": (b"set", b"numbers"),
    "hash": (b"hash", b"hash:2"),
    "sorted-set": (b"zset", b"zset:2"),
    "geo": (b"geo",),
    "stream": (b"stream", b"stream:2"),
    **{name: (name.encode(), b"%b:big" % name.encode(), b"new") for name in EXAMPLES},
    "cuckoo": (b"cuckoo", b"cuckoo:big", b"cuckoo:tables", b"new"),
}
_REGEXES: Final = (b"(a*)*b", b"(a|aa)+$", b"(.{200}){4}", b"a.{30}b", b"[^b]*", b"(", b"(((a?)))")
_FILTERS: Final = (
    *((b"(", b")"), (b"!", b""), (b"9**", b""), (b".n+", b""), (b"[1,", b"]"), (b"'", b"\\")),
    *((b"'a' in .s or ", b""), (b"'1'/", b"%0")),
)
"""Texts to repeat before and after an operand of a FILTER expression."""
_ALL_KEYS: Final = sorted({key for keys in _KEYS.values() for key in keys})


def populate() -> Iterator[Argv]:
    """Return the requests that create the data."""
    yield [b"FLUSHALL"]
    numbers = [b"%d" % number for number in range(_SIZE)]
    members = [b"member:%d" % number for number in range(_SIZE)]
    yield [b"MSET", b"digits", b"1" * 20_000, b"text", b"a" * 20_000, b"number", b"17"]
    yield [b"SETBIT", b"bits", b"500000", b"1"]
    yield [b"PFADD", b"hll", *members]
    yield [b"PFADD", b"hll:2", *numbers]
    yield [b"RPUSH", b"list", *members]
    yield [b"RPUSH", b"list:2", *numbers]
    yield [b"SADD", b"set", *members]
    yield [b"SADD", b"numbers", *numbers]
    yield [
        b"HSET",
        b"hash",
        *(word for pair in zip(members, numbers, strict=True) for word in pair),
    ]
    yield [b"HSET", b"hash:2", b"a" * 5000, b"b" * 5000]
    yield [
        b"ZADD",
        b"zset",
        *(word for pair in zip(numbers, members, strict=True) for word in pair),
    ]
    yield [b"ZADD", b"zset:2", *(word for member in members for word in (b"0", member))]
    places = ((b"%f" % (at / 100), b"%f" % (at / 50), b"m%d" % at) for at in range(1500))
    yield [b"GEOADD", b"geo", *(word for place in places for word in place)]
    for key in _KEYS["stream"]:
        yield [b"XGROUP", b"CREATE", key, b"g", b"0", b"MKSTREAM"]
        for number in range(1, 1001):
            yield [b"XADD", key, b"%d-1" % number, b"field", b"value"]
        yield [b"XREADGROUP", b"GROUP", b"g", b"c", b"STREAMS", key, b">"]
    for member in members[:100]:
        yield [b"XADD", b"stream:2", b"IDMP", b"producer", member, b"*", b"field", b"value"]
    yield [b"XNACK", b"stream:2", b"g", b"FAIL", b"IDS", b"2", b"1-1", b"7-1"]
    yield [b"SCRIPT", b"LOAD", _SCRIPT]
    for name, example in EXAMPLES.items():
        for words in example.requests():
            if words[-1] != "CHUNK":
                yield [word.replace("{k}", name).encode() for word in words]
    rows = b",".join(b'{"a":[%d,"%b"],"n":%d}' % (at, b"a" * 20, at) for at in range(_SIZE // 5))
    deep = b'{"a":[' * 60 + b"1" + b"]}" * 60
    yield [
        b"JSON.SET",
        b"json:big",
        b"$",
        b'{"a":[%b],"o":%b,"s":"%b"}' % (rows, deep, b"a" * 9000),
    ]
    yield [b"BF.INSERT", b"bloom:big", b"CAPACITY", b"100", b"EXPANSION", b"1", b"ITEMS", *members]
    yield [b"CF.RESERVE", b"cuckoo:tables", b"128"]
    yield [b"CF.INSERT", b"cuckoo:tables", b"ITEMS", *members]
    yield [b"CF.RESERVE", b"cuckoo:big", b"2048", b"MAXITERATIONS", b"65535", b"EXPANSION", b"0"]
    yield [b"CF.INSERT", b"cuckoo:big", b"ITEMS", *members[:1700]]
    yield [b"ARSET", b"array:big", b"0", *numbers, *members, b"a" * 20_000, b"1e-4900"]
    yield [b"ARSET", b"array:big", b"9000", *(b"1e-%d" % (4900 - at) for at in range(_SIZE))]
    yield [b"ARMSET", b"array:big", *(word for at in numbers for word in (at + b"0" * 12, at))]
    for at, member in enumerate(members[:300]):
        vector = b"VALUES", b"3", b"%d" % (at % 17), b"%d" % (at % 7), b"1"
        yield [b"VADD", b"vectorset:big", *vector, member, b"SETATTR", b'{"n":%d,"s":"a"}' % at]
    yield [b"CMS.INITBYDIM", b"cms:big", b"3000", b"32"]
    yield [b"TOPK.RESERVE", b"topk:big", b"1000", b"100", b"32", b"0.9"]
    yield [b"TOPK.ADD", b"topk:big", *members[:500]]
    yield [b"TDIGEST.CREATE", b"tdigest:big", b"COMPRESSION", b"1000"]
    yield [b"TDIGEST.ADD", b"tdigest:big", *numbers]
    big = b"timeseries:big"
    yield [b"TS.CREATE", big, b"DUPLICATE_POLICY", b"LAST", b"LABELS", b"room", b"a"]
    for number, aggregator in enumerate((b"twa", b"std.s")):
        yield [b"TS.CREATE", b"timeseries:%d" % number, b"LABELS", b"room", b"b"]
        rule = b"AGGREGATION", aggregator, b"1000"
        yield [b"TS.CREATERULE", big, b"timeseries:%d" % number, *rule]
    yield [b"TS.MADD", *(word for at in numbers for word in (big, at + b"0", at))]
    yield from hostile_search.populate()


def day_of_samples() -> Iterator[Argv]:
    """Return the requests that give a series one sample a second for a day, and daily rules."""
    big = b"timeseries:big"
    for aggregator in (b"avg", b"min", b"max", b"twa"):
        daily = b"timeseries:" + aggregator
        yield [b"TS.CREATE", daily, b"LABELS", b"room", b"b"]
        yield [b"TS.CREATERULE", big, daily, b"AGGREGATION", aggregator, b"86400000"]
    samples = ((big, b"%d000" % second, b"%d" % (second % 97)) for second in range(30, 86_400))
    yield [b"TS.MADD", *(word for sample in samples for word in sample)]


@cache
def _values() -> dict[bytes, object]:
    """Return the values of the types that are new or have a new encoding, by key."""
    client = new_client()
    for request in populate():
        client.send(*request)
    keys = [key for name in (*EXAMPLES, "stream") for key in _KEYS[name] if key != b"new"]
    return {key: client.engine.ks.dbs[0].data[key] for key in keys}


@cache
def _payloads() -> list[tuple[bytes, bytes]]:
    """Return keys with their DUMP payloads, compressed or not, as far as these fit in an input."""
    found = [
        (key, dump(value, compresses=each))
        for key, value in _values().items()
        for each in (False, True)
    ]
    return [(key, payload) for key, payload in found if len(payload) < INPUT_MAX_BYTES - 500]


# Requests


def _damaged(rng: Random, data: bytes) -> bytes:
    """Change up to three places, often near the start, where the counts and sizes are."""
    content = bytearray(data)
    for _ in range(rng.choice((0, 1, 1, 1, 2, 3))):
        at = rng.randrange(min(len(data), rng.choice((60, len(data)))))
        if rng.random() < 0.8:
            content[at : at + 1] = rng.choice((b"\0", b"\1", b"\x7f", b"\xff"))
        else:  # in RDB, 0x81 begins a length of 64 bits
            content[at : at + 1] = rng.choice((b"", b"\x81" + b"\x7f" * 8, rng.randbytes(2)))
    return bytes(content)


def _run(rng: Random, size: int) -> bytes:
    """Return a string of the given length that consists of only a few distinct bytes."""
    unit = rng.choice((b"a", b"1", b"0", b" ", b"\\", b"ab", b"\0", b"\xff", b"-", b"9", b"1,"))
    return (unit * (size // len(unit) + 1))[:size] + rng.choice((b"", b"", b"x", b"1"))


def _long_number(rng: Random, size: int) -> bytes:
    digits = rng.choice((b"1", b"9", b"0", b"12345"))
    text = (digits * (size // len(digits) + 1))[:size]
    begin = rng.choice((b"", b"", b"-", b"0x", b"0.", b".", b"(", b"+", b" ", b"[", b"#"))
    end = rng.choice((b"", b"x", b".5", b"e5", b"e-60000", b"e", b"-1", b"-*", b".", b"p1", b"\0"))
    return begin + text + end


def _long_glob(rng: Random, size: int) -> bytes:
    units = (b"a*", b"*a", b"?", b"[^a]", b"[a-z]", b"*?", b"\\a", b"[", b"[^b]*", b"a", b"*", b"-")
    unit = b"".join(rng.choices(units, k=rng.choice((1, 1, 2, 3))))
    end = rng.choice((b"", b"b", b"*", b"*b", b"]"))
    return rng.choice((b"", b"*")) + (unit * (size // len(unit) + 1))[:size] + end


def _json_path(rng: Random, size: int) -> bytes:
    steps = (
        b".a", b".o", b".s", b".n", b"[0]", b"[-1]", b".*", b"..*", b"..a", b"[0,0,0]", b"[1:]",
        b"[?(@.n>5)]", b"[?(@..a)]", b"[?(@..*..*..*..*)]",
        b"[?(@==$.a)]", b'..[?(@=~"(a*)*b")]', b"[?($.s=~$.s)]",
        b'[?($.s=~"(.*a){200}b")]', b"[?(", b"['", b"\\'", b"/",
    )  # fmt: skip
    unit = b"".join(rng.choices(steps, k=rng.choice((0, 1, 1, 1, 2, 3))))
    return rng.choice((b"$", b"$", b"")) + unit * max(1, size // (len(unit) + 1)) or b"."


def _json_text(rng: Random, size: int) -> bytes:
    if size == 0:
        return rng.choice((b"1", b"2.5", b"1e308", b"null", b'"a"', b"[[]]", b'{"a":{"n":null}}'))
    units = (b"[],", b'{"a":1},', b"0.123456789,", b'"\\ud83d\\ude00",', b"1" * 30 + b",", b"[")
    unit = rng.choice(units)
    return rng.choice((b"[%b0]" % (unit * (size // len(unit))), b'"%b"' % (b"a" * size)))


_INTEGERS: Final = (b"0", b"1", b"2", b"-1", b"10", b"1000", b"-5000", b"100000", b"3000")
_EXTREMES: Final = (b"9223372036854775807", b"-9223372036854775807", b"2147483647", b"4294967296")
_DOUBLES: Final = (b"0", b"1", b"-inf", b"+inf", b"(5", b"1e308", b"5e-324", b"0.1", b"1500", b"13")
_IDS: Final = (b"-", b"+", b"0", b"1-1", b"500-1", b"$", b">", b"*", b"18446744073709551615", b"(5")
_OWN_POOLS: Final[dict[str, Sequence[bytes]]] = {
    "group": (b"g",),
    "consumer": (b"c", b"other"),
    "min": (b"-inf", b"-", b"[m", b"(0", b"0"),
    "max": (b"+inf", b"+", b"[n", b"(5000", b"5000"),
    "encoding": (b"u8", b"i64", b"u1"),
    "command": (b"GET", b"SORT", b"XREAD", b"ZUNIONSTORE"),
    "command-name": (b"get", b"sort", b"xinfo"),
    **dict.fromkeys(("error-rate", "error", "probability", "decay"), (b"0.5", b"1e-6", b"1e-18")),
    **dict.fromkeys(("quantile", "low-cut-quantile", "high-cut-quantile"), (b"0", b"0.3", b"1")),
    "depth": (b"1", b"7", b"32"),
    **dict.fromkeys(("timestamp", "align"), (b"0", b"15", b"29990", b"40000", _EXTREMES[0])),
    "from-timestamp": (b"-", b"0", b"1500"),
    "to-timestamp": (b"+", b"20000", _EXTREMES[0]),
    **dict.fromkeys(("aggregator", "reducer"), (b"avg", b"var.p", b"countall")),
    "aggregators": (b"twa", b"last", b"std.s,sum", b"twa," * 15 + b"twa"),
    "bucket-timestamp": (b"-", b"~", b"+"),
    "filter": (b"room=a", b"room=(a,b)", b"room!=c", b"x="),
    "label": (b"room", b"x"),
    "bucket-duration": (b"1", b"2", b"3", b"10", b"1000"),
    **dict.fromkeys(("lowerbound", "upperbound"), (b"-5000", b"17", b"100000", _EXTREMES[0])),
    **dict.fromkeys(("ifdeq-digest", "ifdne-digest"), (b"0123456789abcdef",)),
    **dict.fromkeys(("longitude", "latitude"), (b"0", b"7.5", b"15", b"30", b"-85")),
    **dict.fromkeys(("startslot", "endslot"), (b"16001", b"16383")),
    **dict.fromkeys(("slot", "start-slot", "end-slot"), (b"0", b"1000", b"16000")),
    "metric": (b"key-count",),
    "cursor": (b"0", b"x-{06S}-0", b"x-{set}-9999999999"),
    "sha1": (sha1(_SCRIPT).hexdigest().encode(),),
    "capability": (b"redirect",),
    "size": (b"48", b"4096", b"1048576"),
    "iterator": (b"0", b"1", b"2"),
}
_POOLS_BY_COMMAND: Final[dict[bytes, dict[str, Sequence[bytes]]]] = {
    b"CLIENT": {"endpoint-type": (b"none",)},
    b"HOTKEYS": {"count": (b"1", b"2"), "k": (b"1", b"64")},
    b"INCREX": {"key": (b"number", b"new")},
    b"XTRIM": {"threshold": (b"0", b"500")},
    b"XADD": {"threshold": (b"0", b"500"), "id": (b"9000000000000-*",)},
    b"VRANGE": {"start": (b"-", b"[m"), "end": (b"+",)},
    b"VADD": {"numlinks": (b"4", b"16", b"4096"), "key": (b"vectorset:big", b"new")},
    b"CMS.MERGE": dict.fromkeys(("destination", "source"), (b"cms:big",)),
    b"JSON.STRAPPEND": {"value": (b'"a"', b'"%b"' % (b"a" * 20_000))},
    b"TS.CREATERULE": {"destkey": (b"timeseries3",)},
    b"TS.DELETERULE": {"destkey": (b"timeseries2", b"timeseries:0")},
    **{
        name: {"min": (b"-inf", b"0"), "max": (b"+inf", b"5000")}
        for name in (b"TS.RANGE", b"TS.REVRANGE", b"TS.MRANGE", b"TS.MREVRANGE")
    },
}


class _Writer:
    """Generates one request, argument by argument."""

    def __init__(self, rng: Random, entry: Entry, is_large: bool) -> None:
        self.rng = rng
        self.argv: Argv = entry.spec.name.encode().split(b" ")
        self.keys = _KEYS.get(entry.spec.group, _ALL_KEYS)
        self.is_json = entry.spec.group == "json"
        self.repeats_max = ARGUMENTS_MAX.get(entry.spec.name, 300_000)
        self.room = (LARGE_BYTES if is_large else INPUT_MAX_BYTES) - 500
        self.is_large = is_large
        # The probability of an adversarial argument.
        self.heavy = 0.9 if is_large else rng.choice((0.2, 0.5, 0.9))
        self.options = rng.choice((0.1, 0.5, 0.5, 0.9))  # probability of an optional argument
        self.is_plausible = rng.random() < 0.5
        self.count_at = 0  # position of the count of the following arguments
        self.is_repeating = False
        self.repeats = 0  # of the last repeated argument
        self.variant = ""  # what is counted separately, such as the type of a payload

    def write(self, argument: Argument) -> None:
        """Generate an argument, or omit it if it is optional."""
        rng = self.rng
        if argument.optional and rng.random() > self.options:
            return
        if not argument.multiple:
            self._once(argument, argument.token)
            return
        times = rng.choice((1, 2, 3))
        if rng.random() < self.heavy:
            times = 300_000 if self.is_large else rng.choice((100, 1000, 300_000))
            times = min(times, self.repeats_max)
        if self.is_plausible and argument.token == "WEIGHTS":
            times = self.repeats
        if argument.token and not argument.multiple_token:
            self._add(argument.token.encode())
        reserve, done = self.room // (50 if self.is_large else 4), 0  # for the later arguments
        self.is_repeating = True
        while done < times and self.room > 100 and (done < 3 or self.room > reserve):
            self._once(argument, argument.token if argument.multiple_token else None)
            done += 1
        self.repeats, self.is_repeating = done, False
        if self.count_at:
            self.argv[self.count_at] = b"%d" % done
            self.count_at = 0

    def _once(self, argument: Argument, token: str | None) -> None:
        if token is not None:
            self._add(token.encode())
        if argument.name == "format" and self.argv[0] in (b"VADD", b"VSIM"):
            self._vector()
        elif argument.name in ("vector", "vector-or-element"):
            pass  # written with its format
        elif argument.name == "from" and self.argv[0].startswith(b"GEOSEARCH") and self._polygon():
            pass
        elif argument.name == "by" and self.variant:
            pass  # a polygon has no center and no shape
        elif argument.token == "STREAMS":
            names = self.rng.choices(self.keys, k=self.rng.choice((1, 2, 2000)))
            for word in (*names, *self.rng.choices(_IDS, k=len(names))):
                self._add(word)
        elif argument.type == "oneof":
            self.write(self.rng.choice(argument.children))
        elif argument.type == "block":
            for child in argument.children:
                self.write(child)
        elif argument.type != "pure-token":
            if argument.name in ("numkeys", "numfields", "nummembers", "numids", "numranges"):
                self.count_at = len(self.argv)
            self._add(self._value(argument))

    def _polygon(self) -> bool:
        """Generate BYPOLYGON, which no synopsis has, half of the time; return whether it did."""
        if self.rng.random() < 0.5:
            return False
        count = self.rng.choice((3, 20, 100, 256, 1000, 2500) if self.heavy else (3, 20))
        corners = [b"%.1f" % self.rng.uniform(0, 30) for _ in range(2 * count)]
        self.variant = "BYPOLYGON"
        self.argv += b"BYPOLYGON", b"%d" % count, *corners
        return True

    def restore(self) -> None:
        """Replace a key with a damaged value, on which later requests then run."""
        key, payload = self.rng.choice(_payloads())
        self.variant = type_of(_values()[key]).name.decode()
        version = int.from_bytes(payload[-10:-8], "little")
        self.argv += key, b"0", seal(_damaged(self.rng, payload[:-10]), version), b"REPLACE"

    def load_chunk(self) -> None:
        """Send a damaged header or table of a filter."""
        key = self.rng.choice(self.keys[:-1])
        value = _values()[key]
        assert isinstance(value, filters.Filter)
        table = self.rng.choice((value.tables[0], b"\xff" * len(value.tables[0])))
        key, cursor, data = self.rng.choice(
            ((b"new", 1, value.header()), (key, 1 + len(table), table))
        )
        self.argv += key, b"%d" % cursor, _damaged(self.rng, data)

    def search(self) -> None:
        """Send a query, a pipeline or a definition that is valid, or nearly so."""
        size = self.room if self.rng.random() < self.heavy else 100
        self.argv += hostile_search.arguments(self.rng, self.argv[0], size)

    def _vector(self) -> None:
        rng = self.rng
        size = rng.choice((3, 3, 3, 64, 1000, 15_000))
        blob = rng.choice((rng.randbytes(4 * size), b"\0\0\x80?" * size))
        values = rng.choices((b"1", b"-2", b"0", b"0.5", b"1e38"), k=min(size, 5000))
        forms = [b"FP32", blob], [b"VALUES", b"%d" % len(values), *values], [b"ELE", b"member:1"]
        for word in rng.choice(forms[:2] if self.argv[0] == b"VADD" else forms):
            self._add(word)

    def _expected(self, argument: Argument) -> Sequence[bytes]:
        """Return values that the command is likely to accept; none if any kind of string may do."""
        command, kind, name = self.argv[0], argument.type, argument.name
        if pool := _POOLS_BY_COMMAND.get(command, {}).get(name) or _OWN_POOLS.get(name):
            return pool
        if kind == "key":
            is_creation = command.endswith((b".RESERVE", b".CREATE")) or b".INIT" in command
            return (b"new",) if is_creation else [key for key in self.keys if key != b"new"]
        if self.is_json and name == "path" and self.rng.random() < 0.6:
            return b"$..*", b"$..a", b"$..n", b"$.a[*].a", b"$.a[?(@.n>5)]", b"$.s", b"$"
        if kind == "integer":
            return b"1", b"2", b"10", b"1000", b"3000", b"100000"
        if kind == "unix-time":
            return b"1", b"4000000000", b"4000000000000"
        if kind == "double":
            return b"1", b"0.1", b"13", b"1500", b"5e-324"
        if command.startswith(b"X") and name in ("id", "stream-id", "threshold"):
            return (b"%d-1" % self.rng.randint(1, 1000),)
        return ()

    def _value(self, argument: Argument) -> bytes:
        rng, kind, name = self.rng, argument.type, argument.name
        is_heavy = rng.random() < self.heavy and self.room > 1000
        if self.is_large and self.is_plausible and (self.is_repeating or kind != "string"):
            is_heavy = False  # the room is for many arguments
        size = rng.choice((100, 4000, self.room - 200)) if is_heavy else 0
        if self.argv[0].startswith(b"FT.") and name in hostile_search.POOLS and rng.random() < 0.9:
            return rng.choice(hostile_search.POOLS[name])
        if self.is_plausible and (pool := self._expected(argument)):
            return rng.choice(pool)
        if kind == "key" and not (is_heavy and rng.random() < 0.05):
            return rng.choice(self.keys if rng.random() < 0.95 else _ALL_KEYS)
        if name == "expression":
            before, after = rng.choice(_FILTERS)
            times = max(size, 0) // len(before + after) * (rng.random() < 0.7)
            return before * times + b".n" + after * times
        if name == "dim":
            return rng.choice((b"1", b"2", b"64", b"1000", b"15000"))
        if self.argv[-1] == b"RE":
            return rng.choice(_REGEXES) * rng.choice((1, 1, 2, 100))
        if self.argv[0] == b"ARGREP" and name in ("start", "end"):
            return rng.choice((b"-", b"+"))
        if kind == "pattern" or name == "pattern":
            return (
                _long_glob(rng, size)
                if is_heavy
                else rng.choice((b"*", b"m*1*", b"?*", b"#", b"x"))
            )
        if self.is_json and name in ("path", "value"):
            # Hostile texts are mostly refused early, so well-formed small ones must be common.
            size = size if rng.random() < 0.4 else 0
            return _json_path(rng, size) if name == "path" else _json_text(rng, size)
        if name == "serialized-value":
            return mutant(rng)
        if name in _OWN_POOLS and rng.random() < 0.8:
            return rng.choice(_OWN_POOLS[name])
        if is_heavy and rng.random() < 0.7:
            return _long_number(rng, size) if kind != "string" else _run(rng, size)
        if kind == "integer":
            return rng.choice(_INTEGERS if rng.random() < 0.85 else _EXTREMES)
        if kind == "double":
            return rng.choice(_DOUBLES)
        if "id" in name or name in ("start", "end", "threshold"):
            return rng.choice(_IDS)
        if self.is_large and rng.random() < 0.98:
            return b"%x" % rng.getrandbits(20)  # as many different ones as fit
        return b"member:%d" % rng.randrange(_SIZE)

    def _add(self, word: bytes) -> None:
        self.argv.append(word)
        self.room -= len(word) + 8


_BY_HAND: Final[dict[str, Callable[[_Writer], None]]] = {
    "RESTORE": _Writer.restore,
    "BF.LOADCHUNK": _Writer.load_chunk,
    "CF.LOADCHUNK": _Writer.load_chunk,
    **dict.fromkeys(("FT.SEARCH", "FT.AGGREGATE", "FT.CREATE", "FT._CREATEIFNX"), _Writer.search),
}
"""The generators for most requests of the commands whose checksum or parser stops random bytes."""


def is_new(spec: Spec) -> bool:
    """Return whether a command, or some of its input, came after Redis 7.4."""
    # A new option of a command like SHUTDOWN does not count.
    history = () if "dangerous" in spec.categories else spec.history
    versions = spec.since, *(version for version, _ in history)
    is_of_family = any(spec.group == family.name for family in FAMILIES)
    return is_of_family or spec.name in _EXTENDED or max(map(version_of, versions)) >= (8, 0)


def targets(only: Sequence[str] = (), new: bool = False) -> list[Entry]:
    """Return the commands for which to generate requests, or those of them that are in ``only``.

    The result includes every new command, regardless of its ACL categories. Unless ``new`` is set,
    it also includes the commands allowed by ``+@all -@dangerous``, and SORT and KEYS.
    """
    plain = {entry.spec.name: entry for entry in command_table().all(with_families=True)}
    found = []
    for entry in cluster_table().all(with_families=True):
        spec = entry.spec
        is_allowed = "dangerous" not in spec.categories or spec.name in _ALSO
        is_old = is_allowed and spec.name in plain and spec.name.split()[0] not in _PROGRAMS
        is_wanted = is_new(spec) or (is_old and not new)
        if is_wanted and not entry.children and (not only or spec.name in only):
            found += [entry] * (len(EXAMPLES) if spec.name == "RESTORE" else 1)
    return found


class Input(NamedTuple):
    """A request, and how often it is sent. ``label`` is its command, and perhaps a variant."""

    argv: Argv
    times: int
    label: str
    is_write: bool
    protocol: int

    @property
    def needs_cluster(self) -> bool:
        """Whether only a cluster node runs the command."""
        return self.argv[0] in (b"CLUSTER", b"CLUSTERSCAN", b"TRIMSLOTS")

    @property
    def wire(self) -> bytes:
        """The bytes to send."""
        return encode_command(self.argv) * self.times

    def __str__(self) -> str:
        """Format as one line, abbreviating long and numerous arguments."""
        argv = self.argv
        words = [
            repr(word)[2:-1] if len(word) < 30 else f"{repr(word[:20])[2:-1]}...({len(word)} bytes)"
            for word in argv[:14]
        ]
        more = f" ... ({len(argv)} arguments)" if len(argv) > 14 else ""
        return " ".join(words) + more + (f"  {self.times} times" if self.times > 1 else "")


def case(entries: Sequence[Entry], seed: int, number: int, is_large: bool = False) -> Input:
    """Generate the random request that a seed and a case number determine."""
    rng = Random(f"{seed}.{number}")
    often = rng.random() < 0.15 and not is_large
    # Large cases are slow, so a search has time for only a few for each command.
    entry = entries[number % len(entries)] if is_large else rng.choice(entries)
    writer = _Writer(rng, entry, is_large and entry.spec.name not in ARGUMENTS_MAX)
    if often:
        writer.heavy = 0.0
    if entry.spec.name in _BY_HAND and rng.random() < 0.8:
        _BY_HAND[entry.spec.name](writer)
    else:
        for argument in arguments(entry.spec):
            writer.write(argument)
    times = max(1, INPUT_MAX_BYTES // len(encode_command(writer.argv))) if often else 1
    label = f"{entry.spec.name} {writer.variant}".rstrip()
    return Input(writer.argv, times, label, entry.write, rng.choice((2, 3)))

"""The workload of simulated clients: random operations on values of all types.

An *operation* is a short pipeline of requests. There are only a few keys, so several clients change
the same values. Some requests fail, for example after a RENAME has changed a key's type; that is
harmless as long as all copies of the data stay equal. A *mix* is a list of command families, by
default all except scripts, which are slow, and the types that a Redis without modules lacks.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Final

Request = list[bytes]
Operation = list[Request]
Choices = tuple[str, ...]  # requests, one of which is chosen

KEYS: Final = 6
_SCRIPT: Final = (
    b"local n = redis.call('INCR', KEYS[1]) "
    b"if n % 3 == 0 then redis.call('RPUSH', KEYS[2], n) end "
    b"return redis.call('LLEN', KEYS[2])"
)


def request(text: str) -> Request:
    """Split a command line at whitespace into a request."""
    return text.encode().split()


class Picker:
    """A source of random keys, values and numbers that draws from one generator."""

    __slots__ = ("_rng", "_tag")

    def __init__(self, rng: Random, tag: str = "") -> None:
        self._rng = rng
        self._tag = tag  # in every key

    def number(self, limit: int) -> int:
        """Return a random integer from 0 to ``limit - 1``."""
        return self._rng.randrange(limit)

    def key(self, prefix: str) -> str:
        """Return a random key from the small fixed set of keys with this prefix."""
        return f"{prefix}{self._rng.randrange(KEYS)}{self._tag}"

    def one_of(self, choices: Sequence[str]) -> str:
        """Return a random element of ``choices``."""
        return choices[self._rng.randrange(len(choices))]

    def word(self) -> str:
        """Return a random hexadecimal value: usually about 10 characters, sometimes about 300."""
        is_long = self._rng.randrange(16) == 0
        size = 300 if is_long else 1 + self._rng.randrange(8)
        return f"{self._rng.getrandbits(40):x}" * (size // 10 + 1)


def _strings(pick: Picker) -> Choices:
    key = pick.key("s")
    n = pick.number(100)
    return (
        f"SET {key} {pick.word()}",
        f"SET {key} {n} XX GET",
        f"APPEND {key} {pick.word()}",
        f"INCRBY n{key} {n}",
        f"INCRBYFLOAT f{key} {n / 4}",
        f"SETRANGE {key} {n} {pick.word()}",
        f"GETSET {key} {pick.word()}",
        f"MSET {key} {n} {pick.key('s')} {n}",
        f"DEL {key}",
        f"SETBIT b{key} {n} {n & 1}",
        f"GETDEL {key}",
        f"COPY {key} {pick.key('s')} REPLACE",
        f"RENAME {key} {pick.key('s')}",
    )


def _expiry(pick: Picker) -> Choices:
    key = pick.key("e")
    ms = 50 + pick.number(4000)
    return (
        f"SET {key} {pick.word()} PX {ms}",
        f"SET {key} {pick.word()}",
        f"PEXPIRE {key} {ms}",
        f"PERSIST {key}",
        f"GETEX {key} PX {ms}",
        f"GET {key}",
        f"PSETEX {key} {ms} {ms}",
        f"INCR c{key}",
        f"PEXPIRE c{key} {ms} NX",
        f"EXPIRE {pick.key('l')} {1 + ms // 1000}",
        f"PEXPIRE {pick.key('h')} {ms}",
    )


def _lists(pick: Picker) -> Choices:
    key = pick.key("l")
    return (
        f"RPUSH {key} {pick.word()} {pick.number(9)}",
        f"LPUSH {key} {pick.number(9)}",
        f"LPOP {key} {pick.number(3)}",
        f"RPOP {key}",
        f"LMOVE {key} {pick.key('l')} LEFT RIGHT",
        f"LTRIM {key} 0 20",
        f"LSET {key} 0 {pick.number(9)}",
        f"LREM {key} 1 {pick.number(9)}",
        f"LINSERT {key} BEFORE {pick.number(9)} x",
        f"LMPOP 2 {key} {pick.key('l')} LEFT COUNT 2",
    )


def _sets(pick: Picker) -> Choices:
    key = pick.key("t")
    n = pick.number(40)
    return (
        f"SADD {key} {n} {n * 7 % 50} m{n}",
        f"SADD {key} {pick.word()}",
        f"SREM {key} {n}",
        f"SPOP {key}",
        f"SPOP {key} 3",
        f"SMOVE {key} {pick.key('t')} {n}",
        f"SUNIONSTORE {pick.key('t')} {key} {pick.key('t')}",
        f"SINTERSTORE {pick.key('t')} {key} {pick.key('t')}",
    )


def _hashes(pick: Picker) -> Choices:
    key = pick.key("h")
    n = pick.number(20)
    return (
        f"HSET {key} f{n} {pick.word()} g{n} {n}",
        f"HINCRBY {key} i{n} {n}",
        f"HINCRBYFLOAT {key} d{n} {n / 8}",
        f"HDEL {key} f{n}",
        f"HSETNX {key} f{n} {n}",
    )


def _fields(pick: Picker) -> Choices:
    """Return commands for hash field expiration, which Redis has since 7.4."""
    key = pick.key("h")
    n = pick.number(20)
    return (
        f"HPEXPIRE {key} {100 + 100 * n} FIELDS 1 f{n}",
        f"HPEXPIRE {key} {100 + 100 * n} FIELDS 2 f{n} g{n}",
        f"HPERSIST {key} FIELDS 1 f{n}",
        f"HSET {key} f{n} {n}",
    )


def _zsets(pick: Picker) -> Choices:
    key = pick.key("z")
    n = pick.number(40)
    return (
        f"ZADD {key} {n} m{n} {n / 3:.3f} o{n}",
        f"ZINCRBY {key} {n / 7:.3f} m{n}",
        f"ZREM {key} m{n}",
        f"ZPOPMIN {key}",
        f"ZPOPMAX {key} 2",
        f"ZREMRANGEBYRANK {key} 30 -1",
        f"ZUNIONSTORE {pick.key('z')} 2 {key} {pick.key('z')} AGGREGATE MAX",
        f"ZRANGESTORE {pick.key('z')} {key} 0 10",
        f"GEOADD g{key} {n}.5 {n}.25 p{n}",
    )


def _streams(pick: Picker) -> Choices:
    key = pick.key("x")
    n = pick.number(9)
    return (
        f"XADD {key} * f {n}",
        f"XADD {key} MAXLEN ~ 20 * f {pick.word()} g {n}",
        f"XTRIM {key} MAXLEN 10",
        f"XGROUP CREATE {key} grp $ MKSTREAM",
        f"XREADGROUP GROUP grp c{n & 1} COUNT 2 STREAMS {key} >",
        f"XAUTOCLAIM {key} grp c{n & 1} 0 0 COUNT 2",
        f"XGROUP DELCONSUMER {key} grp c{n & 1}",
        f"XSETID {key} 99999999999999-{n}",
    )


def _json(pick: Picker) -> Choices:
    key = pick.key("j")
    n = pick.number(9)
    return (
        f'JSON.SET {key} $ {{"n":{n},"list":[],"text":""}} NX',
        f'JSON.SET {key} $.f{n} {{"word":"{pick.word()}"}}',
        f"JSON.NUMINCRBY {key} $.n {n / 4}",
        f"JSON.ARRAPPEND {key} $.list {n} [{n}]",
        f"JSON.ARRPOP {key} $.list {n}",
        f'JSON.STRAPPEND {key} $.text "{n}"',
        f'JSON.MERGE {key} $ {{"f{n}":null,"m":{{"x{n}":true}}}}',
        f"JSON.MSET {key} $.a {n} {pick.key('j')} $.b {n}",
        f"JSON.DEL {key} $.f{n}",
    )


def _arrays(pick: Picker) -> Choices:
    key = pick.key("ar")
    n = pick.number(20)
    return (
        f"ARSET {key} {n} {pick.word()} {n / 4}",
        f"ARMSET {key} {n**9} {n} {n} {pick.word()}",
        f"ARINSERT {key} {pick.word()}",
        f"ARRING {key} {8 + n // 16} {n} {pick.word()}",
        f"ARSEEK {key} {n}",
        f"ARDEL {key} {n}",
        f"ARDELRANGE {key} {n} {n**9}",
    )


def _vectors(pick: Picker) -> Choices:
    key = pick.key("")
    n = pick.number(30)
    values = f"VALUES 3 {n} {pick.number(9) - 4} 0.1"
    return (
        f"VADD v{key} {values} e{n}",
        f'VADD vr{key} REDUCE 2 {values} e{n} NOQUANT M 4 SETATTR {{"n":{n}}}',
        f'VSETATTR v{key} e{n} {{"word":"{pick.word()}"}}',
        f"VREM v{key} e{n}",
        f"VSIM vr{key} {values} FILTER .n>9",
    )


def _sketches(pick: Picker) -> Choices:
    key = pick.key("")
    n = pick.number(40)
    return (
        f"BF.INSERT bloom{key} CAPACITY 4 ITEMS {n} {pick.word()}",
        f"CF.INSERT cuckoo{key} CAPACITY 16 ITEMS {n} {n + 1}",
        f"CF.DEL cuckoo{key} {n}",
        f"CMS.INITBYDIM cms{key} 8 3",
        f"CMS.INCRBY cms{key} {n} {n}",
        f"CMS.MERGE cms{key} 1 {pick.key('cms')}",
        f"TOPK.RESERVE topk{key} 3 4 2 0.9",
        f"TOPK.ADD topk{key} {n} {n // 2} {n // 8}",
        f"TDIGEST.CREATE tdigest{key} COMPRESSION 2",
        f"TDIGEST.ADD tdigest{key} {n} {n / 4} {n * n}",
        f"TDIGEST.QUANTILE tdigest{key} 0.5",
    )


def _timeseries(pick: Picker) -> Choices:
    key = pick.key("ts")
    destination = pick.key("tsd")
    n = pick.number(200)
    return (
        f"TS.ADD {key} * {n / 4} RETENTION 3000 CHUNK_SIZE 48 ON_DUPLICATE SUM LABELS n {n % 3}",
        f"TS.MADD {key} * {n} {pick.key('ts')} * nan",
        f"TS.INCRBY {key} {n}",
        f"TS.ADD {key} {n} {n} ON_DUPLICATE MAX",
        f"TS.DEL {key} {n} {'+' if n < 20 else 2 * n}",
        f"TS.CREATE {destination}",
        f"TS.CREATERULE {key} {destination} AGGREGATION {'twa' if n % 2 else 'avg'} {10 * n + 1}",
        f"RENAME {destination} {pick.key('tsd')}",
        f"PEXPIRE {destination} {50 * n + 1}",
        f"TS.MRANGE - + LATEST COUNT 3 FILTER n={n % 3}",
    )


def _others(pick: Picker) -> Choices:
    n = pick.number(100)
    return (
        f"PFADD p0 {n} {n * n}",
        "PFMERGE p1 p0",
        f"BITFIELD bf INCRBY u5 #{n} 3",
        "BITOP OR bo bs0 bs1",
        "SORT l0 ALPHA STORE sorted",
        f"MOVE {pick.key('s')} 1",
        f"UNLINK {pick.key('x')} {pick.key('z')}",
    )


def _transactions(pick: Picker) -> Operation:
    inner = [_drawn(family, pick) for family in (_lists, _strings, _expiry)]
    return [request("MULTI"), *inner, request("EXEC")]


def _databases(pick: Picker) -> Operation:
    return [request(f"SELECT {1 + pick.number(3)}"), _drawn(_strings, pick), request("SELECT 0")]


def _scripts(pick: Picker) -> Operation:
    return [[b"EVAL", _SCRIPT, b"2", pick.key("ns").encode(), pick.key("l").encode()]]


def _drawn(family: Callable[[Picker], Choices], pick: Picker) -> Request:
    return request(pick.one_of(family(pick)))


def _one_of(family: Callable[[Picker], Choices]) -> Callable[[Picker], Operation]:
    """Return a generator of operations that each consist of one random request of ``family``."""
    return lambda pick: [_drawn(family, pick)]


FAMILIES: Final[dict[str, Callable[[Picker], Operation]]] = {
    "strings": _one_of(_strings),
    "expiry": _one_of(_expiry),
    "lists": _one_of(_lists),
    "sets": _one_of(_sets),
    "hashes": _one_of(_hashes),
    "fields": _one_of(_fields),
    "zsets": _one_of(_zsets),
    "streams": _one_of(_streams),
    "others": _one_of(_others),
    "transactions": _transactions,
    "databases": _databases,
    "scripts": _scripts,
    "json": _one_of(_json),
    "sketches": _one_of(_sketches),
    "timeseries": _one_of(_timeseries),
    "arrays": _one_of(_arrays),
    "vectors": _one_of(_vectors),
}
MODULE_MIX: Final = ("json", "sketches", "timeseries", "arrays", "vectors")
"""The families that run only if they are named, because a redis-server may lack their commands."""
CORE_MIX: Final = tuple(name for name in FAMILIES if name not in MODULE_MIX)
DEFAULT_MIX: Final = tuple(name for name in CORE_MIX if name != "scripts")
CLUSTER_MIX: Final = tuple(name for name in DEFAULT_MIX if name not in ("others", "databases"))
"""The families that work in a cluster: they use only database 0, and all keys have the hash tag."""


def permanent_keys(tag: str) -> list[bytes]:
    """Return the keys of database 0 that no operation deletes and that never expire."""
    prefixes = ("ns", "fs", "bs", "gz")
    return [f"{prefix}{n}{tag}".encode() for prefix in prefixes for n in range(KEYS)]


class Workload:
    """An endless sequence of random operations from the chosen families of commands."""

    def __init__(self, rng: Random, mix: Sequence[str] = DEFAULT_MIX, tag: str = "") -> None:
        """Create the workload. All keys get the hash tag ``tag``, so that they are in one slot."""
        self._pick = Picker(rng, tag)
        self._families = [FAMILIES[name] for name in mix]

    def next(self) -> Operation:
        """Return the next random operation. O(1)."""
        family = self._families[self._pick.number(len(self._families))]
        return family(self._pick)

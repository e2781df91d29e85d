"""Commands on large values, and scripts. ``bench.cpu`` has every command on small values."""

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any, Final

from bench.cpu.load import Clients
from bench.features.frame import Cost, Run, Sender, row
from bench.features.inputs import filled, names
from bench.servers import Server

Setup = Callable[[Run, int], list[list[Any]]]


def one_list(run: Run, size: int) -> list[list[Any]]:
    return filled("RPUSH a", run.rng.choices(range(1_000_000), k=size))


def _words(run: Run, size: int) -> list[list[Any]]:
    return filled("RPUSH a", names(run.rng, size))


def _hash(run: Run, size: int) -> list[list[Any]]:
    return filled("HSET a", names(run.rng, 2 * size), 2)


def sets(run: Run, size: int) -> list[list[Any]]:
    members = names(run.rng, 2 * size)
    return [each for key in "ab" for each in filled(f"SADD {key}", run.rng.sample(members, size))]


def _sorted_set(run: Run, size: int) -> list[list[Any]]:
    pairs = [(run.rng.random(), name) for name in names(run.rng, size)]
    return filled("ZADD a", [word for pair in pairs for word in pair], 2)


def stream(run: Run, size: int) -> list[list[Any]]:
    entries = [["XADD", "a", "*", "user", name, "event", "login"] for name in names(run.rng, size)]
    return [*entries, "XGROUP CREATE a g 0".split(), "XREADGROUP GROUP g c STREAMS a >".split()]


def _places(run: Run, size: int) -> list[list[Any]]:
    uniform = run.rng.uniform
    places = [(uniform(13, 14), uniform(52, 53), name) for name in names(run.rng, size)]
    return filled("GEOADD a", [word for place in places for word in place], 3)


def bitmaps(run: Run, size: int) -> list[list[Any]]:
    zeros = ["SET", "zeros", bytes(size)]
    return [zeros, *(["SET", key, run.rng.randbytes(size)] for key in "ab")]


def _counters(run: Run, size: int) -> list[list[Any]]:
    return [each for key in "abc" for each in filled(f"PFADD {key}", names(run.rng, size))]


def _keys(run: Run, size: int) -> list[list[Any]]:
    return filled("MSET", names(run.rng, 2 * size), 2)


_ELEMENTS: Final = (1000, 100_000)
_BYTES: Final = (10_000, 10_000_000)
_REPEATABLE: Final[list[tuple[str, Setup, tuple[int, ...], list[str]]]] = [
    # the input, how it is made, its sizes, and commands; HALF is half of the size
    (
        "a list of {}",
        one_list,
        _ELEMENTS,
        ["LPOS a none", "LREM a 0 none", "SORT a", "DUMP a"],
    ),
    ("a list of {} words", _words, _ELEMENTS, ["DUMP a"]),
    ("a hash of {}", _hash, _ELEMENTS, ["HGETALL a", "MEMORY USAGE a SAMPLES 0"]),
    (
        "sets of {}",
        sets,
        _ELEMENTS,
        ["SINTER a b", "SUNIONSTORE c a b", "SUNIONCARD 2 a b", "SDIFFCARD 2 a b"],
    ),
    ("a sorted set of {}", _sorted_set, _ELEMENTS, ["ZRANGEBYSCORE a 0 1", "ZUNIONSTORE c 2 a a"]),
    (
        "a stream of {}",
        stream,
        (500, 20_000),
        [
            "XRANGE a - +",
            "XAUTOCLAIM a g d 0 0 COUNT HALF",
            "XREADGROUP GROUP g d COUNT 10 CLAIM 9999999 STREAMS a >",
        ],
    ),
    ("{} places", _places, _ELEMENTS, ["GEOSEARCH a FROMLONLAT 13.5 52.5 BYRADIUS 20 km ASC"]),
    (
        "{} bytes",
        bitmaps,
        _BYTES,
        ["BITCOUNT a", "BITOP XOR c a b", "BITPOS zeros 1", "SETBIT a HALF 1", "GET a"],
    ),
    ("{} keys", _keys, _ELEMENTS, ["KEYS m0*"]),
]


def _repeat(setup: Setup, command: str, run: Run, size: int) -> Cost:
    request = [size // 2 or 1 if word == "HALF" else word for word in command.split()]
    return run.commands([request], setup(run, size))


for _input, _setup, _sizes, _commands in _REPEATABLE:
    for _command in _commands:
        _name = " ".join(
            word
            for word in _command.split()[:2]
            if word.isupper() and word not in ("GROUP", "HALF")
        )
        row(f"{_name}, {_input}", *_sizes)(partial(_repeat, _setup, _command))


# The following requests are so short that a round trip for each would hide their own cost.


def _ranges(length: int, run: Run, size: int) -> Cost:
    starts = [run.rng.randint(size // 4, 3 * size // 4) for _ in range(100)]
    requests = [["LRANGE", "a", at, at + length - 1] for at in starts]
    return run.commands(requests, one_list(run, size))


for _length in (10, 100):
    _title = f"LRANGE of {_length} in the middle, 100 times, a list of {{}}"
    row(_title, *_ELEMENTS)(partial(_ranges, _length))


def _on_counters(command: str, run: Run, size: int) -> Cost:
    return run.commands([command.split()] * 100, _counters(run, size))


for _command in ("PFCOUNT a b c", "PFMERGE d a b c"):
    _title = f"{_command.split()[0]}, 100 times, 3 counters of {{}}"
    row(_title, 100, 20_000)(partial(_on_counters, _command))


@row("SCAN of 10, 100 times, {} keys", *_ELEMENTS)
def short_pages(run: Run, size: int) -> Cost:
    def sender(server: Server) -> Sender:
        cursors = [b"0"]
        while (cursor := server.call("SCAN", cursors[-1])[0]) != b"0":
            cursors.append(cursor)
        later_half = cursors[len(cursors) // 2 :]  # The first pages build pyredis' index.
        requests = [["SCAN", each] for each in run.rng.choices(later_half, k=100)]
        return Sender(server, stack.enter_context(Clients(server.target, 1)), requests)

    with run.servers(_keys(run, size)) as servers, ExitStack() as stack:
        return run.best(*map(sender, servers))


@row("LMOVEM of {} elements, 100 times", 1, 1000)
def move_elements(run: Run, size: int) -> Cost:
    there, back = (
        ["LMOVEM", *keys, "LEFT", "RIGHT", "COUNT", size, "BULK"] for keys in ("ab", "ba")
    )
    return run.commands([there, back] * 50, one_list(run, size))


@row("SADDEX of {} members, 100 times", 1, 1000)
def add_expiring_members(run: Run, size: int) -> Cost:
    requests = [
        ["SADDEX", "a", "EX", 1000, "MEMBERS", size, *names(run.rng, size)] for _ in range(100)
    ]
    return run.commands(requests, before=[["DEL", "a"]])


@row("SCAN of {} keys, 100 at a time", *_ELEMENTS)
def scan(run: Run, size: int) -> Cost:
    """A single page would not do: while pyredis builds its index, a page is slow and empty."""

    def whole(server: Server) -> float:
        started_s, cursor = server.cpu_s(), b""
        while cursor != b"0":
            cursor, _ = server.call("SCAN", cursor or 0, "COUNT", 100)
        return server.cpu_s() - started_s

    with run.servers(_keys(run, size)) as servers:
        return run.best(*(partial(whole, server) for server in servers))


@row("RESTORE, a list of {}", *_ELEMENTS)
def restore(run: Run, size: int) -> Cost:
    with run.servers(one_list(run, size)) as (ours, _):
        payload = ours.call("DUMP", "a")
    return run.commands([["RESTORE", "a", 0, payload, "REPLACE"]])


@row("PFADD of 1 new element, {} times", 100, 10_000)
def pfadd_one(run: Run, size: int) -> Cost:
    requests = [["PFADD", "a", name] for name in names(run.rng, size)]
    return run.commands(requests, before=[["DEL", "a"]])


@row("PFADD of {} new elements", 1000, 100_000)
def pfadd_many(run: Run, size: int) -> Cost:
    return run.commands(filled("PFADD a", names(run.rng, size)), before=[["DEL", "a"]])


@row("BITFIELD of {} operations", 10, 1000)
def bitfield(run: Run, size: int) -> Cost:
    operations = [("INCRBY", "u8", 8 * run.rng.randrange(10_000), 1) for _ in range(size)]
    return run.commands([["BITFIELD", "a", *(word for each in operations for word in each)]])


@row("LCS, {} bytes", 100, 2000)
def common_subsequence(run: Run, size: int) -> Cost:
    strings = [["SET", key, "".join(run.rng.choices("ACGT", k=size))] for key in "ab"]
    return run.commands([["LCS", "a", "b"]], strings)


@row("PUBLISH, 100 times to {} subscribers", 5, 500)
def publish(run: Run, size: int) -> Cost:
    def sender(server: Server) -> Sender:
        stack.enter_context(Clients(server.target, size, [("SUBSCRIBE", "news")]))
        return Sender(server, stack.enter_context(Clients(server.target, 1)), requests)

    requests = [["PUBLISH", "news", name] for name in names(run.rng, 100)]
    with run.servers() as servers, ExitStack() as stack:
        return run.best(*map(sender, servers))


_LOOPS: Final = {
    "bit": "x = bit.bxor(bit.band(x + i, 0xffff), bit.lshift(i, 3))",
    "struct": "x = struct.unpack('>I4', struct.pack('>I4H', i, 7))",
    "math.random": "x = x + math.random(100)",
    "cjson": "x = cjson.decode(cjson.encode({id = i, name = 'Ada', tags = {'a', 'b'}})).id",
    "cmsgpack": "x = cmsgpack.unpack(cmsgpack.pack({id = i, name = 'Ada', tags = {'a', 'b'}})).id",
    "redis.call": "x = redis.call('INCR', KEYS[1])",
}


def _loop(body: str, run: Run, size: int) -> Cost:
    script = f"local x = {run.rng.randrange(1000)} for i = 1, {size} do {body} end return x"
    return run.commands([["EVAL", script, 1, "a"]])


for _name, _body in _LOOPS.items():
    row(f"Lua's {_name}, a loop of {{}}", 100, 10_000)(partial(_loop, _body))

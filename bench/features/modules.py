"""Vector sets, search, JSON, time series and Bloom filters.

Of these, Redis' packages have only vector sets. The peer of search is SQLite's FTS5, in this
process. The others run in ``pyredis.testing``, beside fakeredis.
"""

import json
import sqlite3
from array import array
from contextlib import closing
from functools import partial
from typing import Any, Final

import fakeredis

import pyredis.testing
from bench.cpu.load import Clients
from bench.features.frame import Commands, Cost, Run, Sender, cpu_s, row
from bench.features.inputs import names, texts
from bench.servers import OURS

_DIMENSIONS: Final = 768
_WORDS: Final = 100
_CREATE: Final = "FT.CREATE books SCHEMA body TEXT".split()


def _vector(run: Run) -> bytes:
    return array("f", array("b", run.rng.randbytes(_DIMENSIONS))).tobytes()


def _additions(run: Run, size: int, quantization: str) -> list[list[Any]]:
    return [
        ["VADD", "a", "FP32", _vector(run), name, quantization] for name in names(run.rng, size)
    ]


def _vadd(quantization: str, run: Run, size: int) -> Cost:
    return run.commands(_additions(run, size, quantization), before=[["DEL", "a"]])


def _vsim(quantization: str, run: Run, size: int) -> Cost:
    queries = [["VSIM", "a", "FP32", _vector(run)] for _ in range(5)]
    return run.commands(queries, _additions(run, size, quantization))


for _name in ("Q8", "NOQUANT", "BIN"):
    row(f"VADD {_name}, {{}} vectors", 100, 1000)(partial(_vadd, _name))
    row(f"VSIM {_name}, 5 times in {{}} vectors", 100, 5000 if _name == "Q8" else 1000)(
        partial(_vsim, _name)
    )


def _documents(bodies: list[str]) -> list[list[Any]]:
    writes = [["HSET", f"book:{number}", "body", body] for number, body in enumerate(bodies)]
    return [_CREATE, *writes, ["FT.SEARCH", "books", "none"]]  # a query waits for the index


def _fts5(bodies: list[str]) -> sqlite3.Connection:
    database = sqlite3.connect(":memory:")
    database.execute("CREATE VIRTUAL TABLE books USING fts5(body, tokenize=porter)")
    with database:
        database.executemany("INSERT INTO books VALUES (?)", zip(bodies))
    return database


@row("search: indexing {} documents", 200, 20_000, peer="SQLite")
def indexing(run: Run, size: int) -> Cost:
    def ours() -> float:
        # A new server has no cached stems. Its first index imports the libraries.
        setup = [*_documents(["first"]), ["FT.DROPINDEX", "books", "DD"]]
        with run.server(OURS, setup) as server, Clients(server.target, 1) as clients:
            return Sender(server, clients, _documents(bodies))()

    _, bodies = texts(run.rng, size, _WORDS)
    return run.best(ours, lambda: cpu_s(lambda: _fts5(bodies).close()))


@row("search: 10 words and 10 prefixes in {} documents", 200, 5000, peer="SQLite")
def searching(run: Run, size: int) -> Cost:
    def peer() -> None:
        for query in queries:
            database.execute(f"SELECT count(*) {match}", [query]).fetchall()
            database.execute(f"SELECT body {match} ORDER BY rank LIMIT 10", [query]).fetchall()

    words, bodies = texts(run.rng, size, _WORDS)
    queries = [*words[10:20], *(word[:3] + "*" for word in words[20:30])]
    match = "FROM books WHERE books MATCH ?"
    with (
        run.server(OURS, _documents(bodies)) as server,
        Clients(server.target, 1) as clients,
        closing(_fts5(bodies)) as database,
    ):
        ours = Sender(server, clients, [["FT.SEARCH", "books", query] for query in queries])
        return run.best(ours, lambda: cpu_s(peer))


@row("search: HINCRBY of an unindexed field, {} times", 1000, peer="Redis without an index")
def unindexed_field(run: Run, size: int) -> Cost:
    create, *writes, wait = _documents(texts(run.rng, 100, _WORDS)[1])
    changes = [["HINCRBY", run.rng.choice(writes)[1], "views", 1] for _ in range(size)]
    with (
        run.servers(writes) as (ours, peer),
        Clients(ours.target, 1) as our_clients,
        Clients(peer.target, 1) as its_clients,
    ):
        ours.call(*create)
        sender = Sender(ours, our_clients, [*changes, wait], before=[wait])
        return run.best(sender, Sender(peer, its_clients, changes))


def _in_process(run: Run, timed: Commands, setup: Commands = ()) -> Cost:
    def send(client: Any, commands: Commands) -> None:
        for command in commands:
            client.execute_command(*command)

    clients = pyredis.testing.FakeRedis(), fakeredis.FakeRedis(server=fakeredis.FakeServer())
    for client in clients:
        send(client, setup)
    return run.calls(*(partial(send, client, timed) for client in clients))


@row("JSON.SET and JSON.GET, {} objects", 10, 10_000, peer="fakeredis")
def json_document(run: Run, size: int) -> Cost:
    people = [{"name": name, "tags": ["a"], "x": run.rng.random()} for name in names(run.rng, size)]
    return _in_process(run, [["JSON.SET", "a", "$", json.dumps(people)], ["JSON.GET", "a", "$"]])


@row("TS.MADD and TS.RANGE, {} samples", 100, 10_000, peer="fakeredis")
def time_series(run: Run, size: int) -> Cost:
    samples = [word for at in range(1, size + 1) for word in ("a", at, run.rng.random())]
    average = "TS.RANGE a - + AGGREGATION avg 100".split()
    return _in_process(run, [["DEL", "a"], ["TS.CREATE", "a"], ["TS.MADD", *samples], average])


def _two_series(command: str, run: Run, size: int) -> Cost:
    setup: list[list[Any]] = [["TS.CREATE", key, "LABELS", "name", key] for key in "ab"]
    for key in "ab":
        times = sorted(run.rng.sample(range(1, 2 * size + 1), size))
        setup.append(["TS.MADD", *(word for at in times for word in (key, at, run.rng.random()))])
    return _in_process(run, [command.split()], setup)


for _command in ("TS.NRANGE 2 a b - +", "TS.READ a -"):
    _title = _command.split()[0] + ", {} samples"
    row(_title, 100, 10_000, peer="fakeredis")(partial(_two_series, _command))


@row("TS.QUERYLABELS, {} series", 10, 1000, peer="fakeredis")
def label_values(run: Run, size: int) -> Cost:
    setup = [["TS.CREATE", name, "LABELS", "name", name] for name in names(run.rng, size)]
    return _in_process(run, [["TS.QUERYLABELS", "VALUES", "name"]], setup)


@row("BF.MADD of {} elements", 100, 10_000, peer="fakeredis")
def bloom_filter(run: Run, size: int) -> Cost:
    return _in_process(run, [["DEL", "a"], ["BF.MADD", "a", *names(run.rng, size)]])

"""``python -m compat.module_types``: compare filters, sketches and time series with Redis' modules.

    python -m compat.module_types --reference PATH              20,000 commands for each type
    python -m compat.module_types --reference PATH --record     renews the data for ``make test``

PATH starts a Redis 8.12 that has RedisBloom and RedisTimeSeries, which conda-forge does not offer.
Both servers get the same random commands, and must give the same replies. Then each server's data
must reach the other by payloads, a snapshot, both forms of the AOF, and replication.

The texts of errors are not compared, and numbers only to nine digits. The commands avoid what
``docs/modules.md`` lists as different: a t-digest stays too small to merge observations, and no
empty bucket begins before the time 0, and ``twa`` meets no NaN. The series have neither a
retention nor compaction rules.
"""

import argparse
import contextlib
import json
import lzma
import re
import shutil
from collections.abc import Iterator, Sequence
from pathlib import Path
from random import Random
from typing import Any, Final

from compat.environments import ROOT, new_server
from compat.wire import ReplyError, WireClient
from pyredis import local
from pyredis.protocol.client.blocking import to_argv
from pyredis.protocol.resp import encode_command
from pyredis.tools.console import exit_on_signals

RECORDED: Final = ROOT / "tests" / "modules" / "written_by_8_12"
_OPTIONS: Final = ("--repl-diskless-sync-delay", "0", "--appendfsync", "no")
_TIMEOUT_S: Final = 60.0
_ROUND: Final = 100  # commands after which a comparison begins with new keys

_WORDS: Final = {
    "key": "1|2|3",
    "item": "a|b|c|d|e|f|<number>|item-number-<number>",
    "items": "<item>|<item> <item>|<item> <item> <item> <item>",
    "small": "1|2|3|4|8",
    "increment": "1|1|2|5|0|40|200|-1|-3|x|30000",
    "large": "<increment>|<increment>|<increment>|4294967295|9223372036854775807",
    "cell": "|CELL_SIZE 1|CELL_SIZE 1|cell_size 2|CELL_SIZE 8|CELL_SIZE <small>|CELL_SIZE",
    "fraction": "0.01|0.1|0.3|0.5|0.9|0|1",
    "range": "- +|<number> +|- <number>|<small> 3<small>|2<small> 4<small>|5<small> 59",
    "aggregator": "avg|sum|min|max|range|count|first|last|last|std.p|var.s|twa|twa|countall",
    "filter": "||FILTER_BY_VALUE <small> <number>|FILTER_BY_TS <times>",
    "times": " ".join(["<number>"] * 20),
    "buckets": "AGGREGATION <aggregator> <duration> <empty>|AGGREGATION <aggregator>,<aggregator> "
    "<duration> <empty>|ALIGN <small> AGGREGATION <aggregator> <duration> BUCKETTIMESTAMP mid|"
    "ALIGN start AGGREGATION <aggregator> <duration> EMPTY|",
    "duration": "3|5|10|25",
    "empty": "|EMPTY",
    "count": "|||COUNT <small>",
    "policy": "LAST|FIRST|MIN|MAX|SUM|BLOCK",
}
"""The alternatives for each placeholder. ``<number>`` is a number below 100."""

_COMMANDS: Final = {
    "bloom": """BF.RESERVE bf<key> <fraction> <small> EXPANSION <small>; BF.ADD bf<key> <item>;
        BF.MADD bf<key> <items>; BF.INSERT bf<key> CAPACITY <small> NONSCALING ITEMS <items>;
        BF.EXISTS bf<key> <item>; BF.MEXISTS bf<key> <items>; BF.CARD bf<key>;
        BF.INFO bf<key> CAPACITY; BF.INFO bf<key> FILTERS""",
    "cuckoo": """CF.RESERVE cf<key> <number> BUCKETSIZE <small> EXPANSION <key>;
        CF.ADD cf<key> <item>; CF.ADDNX cf<key> <item>; CF.INSERT cf<key> CAPACITY 16 ITEMS <items>;
        CF.INSERTNX cf<key> NOCREATE ITEMS <items>; CF.DEL cf<key> <item>; CF.COUNT cf<key> <item>;
        CF.EXISTS cf<key> <item>; CF.MEXISTS cf<key> <items>""",
    "cms": """CMS.INITBYDIM cms<key> 7 2 <cell>; CMS.INITBYPROB cms<key> 0.3 <fraction> <cell>;
        CMS.INCRBY cms<key> <item> <increment>; CMS.INCRBY cms<key> <item> <large> <item> <small>;
        CMS.MERGE cms<key> 1 cms<key>; CMS.MERGE cms<key> 2 cms<key> cms<key> WEIGHTS 1 <increment>;
        CMS.QUERY cms<key> <items>; CMS.INFO cms<key>""",
    "topk": """TOPK.RESERVE top<key> <small> <small> <key> <decay>; TOPK.ADD top<key> <items>;
        TOPK.INCRBY top<key> <item> <number> <item> <increment>; TOPK.INCRBY top<key> <item> 0;
        TOPK.QUERY top<key> <items>; TOPK.COUNT top<key> <items>; TOPK.LIST top<key> WITHCOUNT;
        TOPK.INFO top<key>""",
    "tdigest": """TDIGEST.CREATE td<key> COMPRESSION 1000; TDIGEST.ADD td<key> <number> <number>.5;
        TDIGEST.ADD td<key> <number>; TDIGEST.MIN td<key>; TDIGEST.MAX td<key>;
        TDIGEST.QUANTILE td<key> <fraction>; TDIGEST.CDF td<key> <number>;
        TDIGEST.RANK td<key> <number>; TDIGEST.REVRANK td<key> <number>;
        TDIGEST.BYRANK td<key> <small>; TDIGEST.BYREVRANK td<key> <small>;
        TDIGEST.TRIMMED_MEAN td<key> 0.1 <fraction>""",
    "timeseries": """TS.CREATE ts<key> CHUNK_SIZE 48 DUPLICATE_POLICY <policy> LABELS group a;
        TS.ADD ts<key> <number> <number> ON_DUPLICATE <policy> LABELS group a;
        TS.MADD ts<key> <number> <small> ts<key> <number> <number>.25; TS.GET ts<key>;
        TS.INCRBY ts<key> <small> TIMESTAMP <number> LABELS group a; TS.DEL ts<key> <number> 30;
        TS.RANGE ts<key> <range> <filter> <count> <buckets>;
        TS.RANGE ts<key> <range> <filter> <count> <buckets>;
        TS.REVRANGE ts<key> <range> <filter> <count> <buckets>;
        TS.MADD gaps <number> nan gaps <number> <small>; TS.CREATE gaps;
        TS.RANGE gaps - + AGGREGATION last,sum,countnan,max <duration> <empty>;
        TS.NRANGE 2 ts<key> ts<key> <range> <filter> <count>; TS.READ ts<key> <number>;
        TS.MRANGE <range> <filter> AGGREGATION <aggregator> <duration> FILTER group=a
        GROUPBY group REDUCE max""",
}
TYPES: Final = tuple(_COMMANDS)

_READS: Final = """BF.SCANDUMP bf# 1; BF.CARD bf#; CF.SCANDUMP cf# 1; CMS.INFO cms#;
    CMS.QUERY cms# a b c d e f; TOPK.LIST top# WITHCOUNT; TOPK.COUNT top# a b c d e f;
    TDIGEST.QUANTILE td# 0 0.3 0.5 1; TS.RANGE ts# - +"""
READS: Final = [read.split() for key in "123" for read in _READS.replace("#", key).split(";")]
"""The requests whose replies show the data."""


def requests(types: Sequence[str], count: int, seed: int, decay: str = "1") -> list[list[str]]:
    """Return random requests. Top-K is deterministic only with a ``decay`` of 1."""
    rng = Random(seed)

    def expand(text: str) -> str:
        return re.sub(r"<(\w+)>", lambda found: choose(found[1]), text)

    def choose(name: str) -> str:
        if name == "number":
            return str(rng.randrange(100))
        return decay if name == "decay" else expand(rng.choice(_WORDS[name].split("|")))

    templates = [template for name in types for template in _COMMANDS[name].split(";")]
    return [expand(rng.choice(templates)).split() for _ in range(count)]


def rounds(name: str, count: int, seed: int) -> Iterator[list[list[str]]]:
    """Yield short sequences of requests for one type, each of which begins without keys."""
    for number in range(count // _ROUND):
        yield [["FLUSHALL"], *requests([name], _ROUND, seed * 1_000_000 + number)]


def comparable(reply: Any) -> Any:
    """Return a reply as JSON data, without the texts of errors and the last digits of numbers."""
    if isinstance(reply, ReplyError):
        return "error"
    if isinstance(reply, list):
        return [comparable(part) for part in reply]
    if isinstance(reply, bytes):
        with contextlib.suppress(ValueError):
            return f"{round(float(reply), 9) + 0.0:.9g}"
        return reply.decode("latin-1")
    return reply


def _replies(client: WireClient, sent: Sequence[Sequence[object]]) -> list[Any]:
    client.socket.sendall(b"".join(encode_command(to_argv(request)) for request in sent))
    return [comparable(client.read()) for _ in sent]


@contextlib.contextmanager
def _connected(server: local.LocalServer) -> Iterator[WireClient]:
    with server, contextlib.closing(WireClient(server.port, _TIMEOUT_S)) as client:
        yield client


def differences(reference: local.Program, name: str, count: int, seed: int) -> Iterator[str]:
    """Describe each reply to random commands of one type that differs."""
    with (
        _connected(new_server(reference)) as redis,
        _connected(new_server(local.STAND_IN)) as pyredis,
    ):
        for sent in rounds(name, count, seed):
            both = zip(sent, _replies(redis, sent), _replies(pyredis, sent), strict=True)
            for request, expected, actual in both:
                if actual != expected:
                    yield f"{' '.join(request)}\n  Redis:   {expected}\n  pyredis: {actual}"


def _info(client: WireClient, field: str) -> str:
    return str(client("INFO").decode().partition(f"\n{field}:")[2].partition("\r")[0])


def _rewrite_aof(client: WireClient) -> None:
    client("BGREWRITEAOF")
    local.wait_until(lambda: _info(client, "aof_rewrite_in_progress") == "0", _TIMEOUT_S, "AOF")


def _from_file(path: Path, program: local.Program) -> list[Any]:
    """Return the data of a server that starts with a snapshot, or with the folder of an AOF."""
    server = new_server(program, "--appendonly", "yes" if path.is_dir() else "no")
    path.copy_into(server.folder)
    with _connected(server) as client:
        return _replies(client, READS)


def transfers(
    sender: local.Program, receiver: local.Program, seed: int
) -> Iterator[tuple[str, bool]]:
    """Yield each way of transferring the data, and whether it arrived unchanged."""
    source = new_server(sender, *_OPTIONS, "--appendonly", "yes")
    with _connected(source) as first, _connected(new_server(receiver, *_OPTIONS)) as second:
        _replies(first, requests(TYPES, 1000, seed, decay="0.9"))
        data = _replies(first, READS)
        for key in first("KEYS", "*"):
            second("RESTORE", key, 0, first("DUMP", key))
        yield "DUMP and RESTORE", _replies(second, READS) == data
        yield "AOF", _from_file(source.folder / "appendonlydir", receiver) == data
        first("SAVE")
        yield "snapshot", _from_file(source.folder / "dump.rdb", receiver) == data
        first("CONFIG", "SET", "aof-use-rdb-preamble", "no")
        _rewrite_aof(first)
        yield "rewritten AOF", _from_file(source.folder / "appendonlydir", receiver) == data

        second("FLUSHALL")
        second("REPLICAOF", local.HOST, source.port)
        local.wait_until(lambda: _info(second, "master_link_status") == "up", _TIMEOUT_S, "link")
        yield "full sync", _replies(second, READS) == data
        _replies(first, requests(TYPES, 1000, seed + 1, decay="0.9"))
        first("WAIT", 1, int(_TIMEOUT_S * 1000))
        is_equal = _replies(second, READS) == _replies(first, READS)
        yield "replication stream", is_equal and _info(first, "sync_full") == "1"


def record(reference: local.Program) -> None:
    """Store Redis' replies to random commands, and its files with the data that they hold."""
    RECORDED.mkdir(exist_ok=True)
    server = new_server(reference, *_OPTIONS, "--appendonly", "yes")
    with _connected(server) as client:
        _replies(client, requests(TYPES, 600, seed=1, decay="0.9"))
        recording: dict[str, Any] = {"data": _replies(client, READS)}
        client("SAVE")
        shutil.copyfile(server.folder / "dump.rdb", RECORDED / "snapshot.rdb")
        [commands] = server.folder.glob("appendonlydir/*.incr.aof")
        shutil.copyfile(commands, RECORDED / "commands.aof")
        for name in TYPES:
            sent = [request for part in rounds(name, 1500, seed=1) for request in part]
            recording[name] = list(zip(sent, _replies(client, sent), strict=True))
    (RECORDED / "replies.json.xz").write_bytes(lzma.compress(json.dumps(recording).encode()))


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface. Return 1 if a check fails."""
    parser = argparse.ArgumentParser("python -m compat.module_types", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("--reference", required=True, help="starts Redis with its modules")
    parser.add_argument("--type", choices=TYPES, action="append", help="all by default")
    parser.add_argument("--commands", type=int, default=20_000, help="for each type")
    parser.add_argument("--seed", type=int, default=1, help="of the random commands")
    parser.add_argument("--record", action="store_true", help="only renew the tests' data")
    options = parser.parse_args(arguments)
    redis = (options.reference,)
    if options.record:
        record(redis)
        return 0
    is_kept = True
    for name in options.type or TYPES:
        found = list(differences(redis, name, options.commands, options.seed))
        print(f"{name}: {len(found)} of {options.commands} replies differ", *found[:5], sep="\n")
        is_kept &= not found
    for title, programs in {
        "pyredis to Redis": (local.STAND_IN, redis),
        "Redis to pyredis": (redis, local.STAND_IN),
    }.items():
        for how, is_equal in transfers(*programs, options.seed):
            print(f"{'ok' if is_equal else 'FAILED':8}{title}: {how}", flush=True)
            is_kept &= is_equal
    return 0 if is_kept else 1


if __name__ == "__main__":
    exit_on_signals()
    raise SystemExit(main())

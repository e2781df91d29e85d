"""Random commands of all families leave equal data on a primary, on its replica and in its files.

The keys are few and shared, and the values are edge cases, so that commands meet each other's
results, fail halfway, and cross renames, copies and expiry.
"""

import re
from random import Random
from typing import Any, Final

import pytest
import redis
import time_machine

from pyredis.testing import SentinelGroup

POOLS: Final = {
    "json": "j1 j2 j3",
    "path": r"""$ . a .a $.a $.b $.a[0] $.a[-1] $.b.a $..a $..* $.* $.*.* $..[0] $..[-1,0] $.a[::-1]
        $..[1:] $[*][*] $..[?(@>0)] $..[?(@.a)] ..a $.["é\n"] $['\\'] $.b["0"] $.. $. $[0,0]""",
    "value": r"""1 -0 -0.0 0.1 1e308 5e-324 9223372036854775807 18446744073709551615 true null []
        123456789012345678901234567890 "é" "\ud83d\ude00" "\ud83d" NaN {} [1,[2,[]],{"a":3}]
        {"b":{"0":[true],"a":"s"},"a":[1,2.5,{"a":[]}]} {"a":null,"é\n":[0],"\\":{"'\"":1}}""",
    "series": "s1 s2 s3 s4",
    "time": "0 1 4 9 10 11 19 25 40 41 77 100 130 9223372036854775807",
    "aggregator": "avg sum twa last std.s countnan range",
    "policy": "BLOCK FIRST LAST MIN SUM",
    "number": "0 -0.0 1 0.1 -7.5 1e308 -1e308 5e-324 nan inf 3",
    "small": "1 2 3 4 10 30",
    "index": "0 1 2 -1 -2 7",
    "position": "0 1 2 5 4095 4096 70000 18446744073709551614",
    "item": "a b c d e f g h 1 2.5 é",
    "sketch": "k1 k2",
    "key": "j1 j2 s1 s2 s3 s4 bf:k1 cf:k1 cms:k1 top:k1 td:k1 ar:k1 v:k1",
}
"""The words that may replace each ``<name>`` in a template."""

TEMPLATES: Final = {
    "json": """JSON.SET <json> $ <value>; JSON.SET <json> <path> <value>;
        JSON.SET <json> $ {"a":[1,[2],{"a":[true,"s"]}],"b":{"a":0.5,"0":[]}};
        JSON.SET <json> <path> <value> NX; JSON.SET <json> <path> <value> XX FPHA FP16;
        JSON.MSET <json> <path> <value> <json> <path> <value>; JSON.MERGE <json> <path> <value>;
        JSON.DEL <json> <path>; JSON.CLEAR <json> <path>; JSON.TOGGLE <json> <path>;
        JSON.NUMINCRBY <json> <path> <value>; JSON.NUMMULTBY <json> <path> <number>;
        JSON.NUMPOWBY <json> <path> <index>; JSON.STRAPPEND <json> <path> <value>;
        JSON.ARRAPPEND <json> <path> <value> <value>; JSON.ARRINSERT <json> <path> <index> <value>;
        JSON.ARRPOP <json> <path> <index>; JSON.ARRTRIM <json> <path> <index> <index>;
        JSON.GET <json> <path> <path>; JSON.RESP <json> <path>""",
    "series": """TS.CREATE <series> CHUNK_SIZE 48 DUPLICATE_POLICY <policy> LABELS l <item>;
        TS.ALTER <series> RETENTION <time>; TS.ALTER <series> IGNORE <small> 1 LABELS l <item>;
        TS.ADD <series> <time> <number> ON_DUPLICATE <policy>; TS.ADD <series> * <number>;
        TS.MADD <series> <time> <number> <series> <time> <number> <series> <time> <number>;
        TS.INCRBY <series> <number> TIMESTAMP <time>; TS.DEL <series> <time> <time>;
        TS.DEL <series> <time> +; TS.DELETERULE <series> <series>; RENAME <series> <series>;
        TS.CREATERULE <series> <series> AGGREGATION <aggregator> <small> <time>;
        TS.MREVRANGE - <time> LATEST AGGREGATION <aggregator> <small> FILTER l=(a,b,c,d)""",
    "sketches": """BF.INSERT bf:<sketch> CAPACITY <small> NONSCALING ITEMS <item> <item> <item>;
        BF.RESERVE bf:<sketch> 0.1 1 EXPANSION 1; BF.MADD bf:<sketch> <item> <number>;
        CF.RESERVE cf:<sketch> 4 BUCKETSIZE 1 EXPANSION <index>; CF.DEL cf:<sketch> <item>;
        CF.INSERT cf:<sketch> NOCREATE ITEMS <item> <item>; CMS.INITBYDIM cms:<sketch> 3 2;
        CMS.INCRBY cms:<sketch> <item> <time> <item> <index>;
        CMS.MERGE cms:<sketch> 2 cms:<sketch> cms:<sketch> WEIGHTS <index> <index>;
        TOPK.RESERVE top:<sketch> 2 2 2 <number>; TOPK.INCRBY top:<sketch> <item> <small> a <index>;
        TDIGEST.CREATE td:<sketch> COMPRESSION 1; TDIGEST.ADD td:<sketch> <number> <time> <index>;
        TDIGEST.MERGE td:<sketch> 2 td:<sketch> td:<sketch>; TDIGEST.CDF td:<sketch> <number>""",
    "others": """ARSET ar:<sketch> <position> <item> <number>; ARDEL ar:<sketch> <position>;
        ARRING ar:<sketch> <small> <item> <item>; ARINSERT ar:<sketch> <number>;
        ARSEEK ar:<sketch> <position>; ARDELRANGE ar:<sketch> <position> <position>;
        VADD v:<sketch> VALUES 2 <number> <index> <item>; VREM v:<sketch> <item>;
        VADD v:<sketch> REDUCE 2 VALUES 3 <number> <index> 1 <item> NOQUANT SETATTR <value>;
        VSETATTR v:<sketch> <item> <value>; VSIM v:<sketch> ELE <item> WITHSCORES FILTER .a""",
    "keys": """DEL <key>; RENAME <key> <key>; COPY <key> <key> REPLACE; PEXPIRE <key> <small>;
        MOVE <key> 1; SWAPDB 0 1; HSET <key> f v""",
}
WEIGHTS: Final = (6, 6, 4, 3, 1)


def random_request(rng: Random) -> list[str]:
    [group] = rng.choices(list(TEMPLATES.values()), WEIGHTS)
    template = rng.choice(group.split(";"))
    return re.sub(r"<(\w+)>", lambda name: rng.choice(POOLS[name[1]].split()), template).split()


def digest(client: redis.Redis) -> Any:
    return client.execute_command("DEBUG", "DIGEST")


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_all_copies_of_the_data_are_equal(seed: int) -> None:
    rng = Random(seed)
    settings = {
        "appendonly": "yes",
        "aof_use_rdb_preamble": "yes" if seed % 2 else "no",
        "enable_debug_command": "yes",
        "maxmemory": "1gb",
    }
    with (
        time_machine.travel(1_700_000_000, tick=False),
        SentinelGroup(replicas=1, sentinels=1, config=settings) as group,
    ):
        primary, replica = group.primary.client(), group.replicas[0].client()
        primary.response_callbacks.clear()
        for turn in range(24):
            requests = [random_request(rng) for _ in range(40)]
            pipeline = primary.pipeline(transaction=turn % 4 == 0)
            for request in requests:
                pipeline.execute_command(*request)
            for _ in range(2):  # a reload drops expired keys, so delete those of both databases
                pipeline.exists(*POOLS["key"].split()).swapdb(0, 1)
            pipeline.execute(raise_on_error=False)
            expected = digest(primary)
            assert digest(replica) == expected, requests
            if turn % 3 == 2:
                primary.execute_command("DEBUG", "LOADAOF" if turn % 2 else "RELOAD")
                assert digest(primary) == expected, requests
            if turn % 8 == 3:
                primary.bgrewriteaof()
            group.time.advance(milliseconds=2)
        for node in group.primary, group.replicas[0]:
            stats = node.client().info("stats")
            assert stats["unexpected_error_replies"] == 0

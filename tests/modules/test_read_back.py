"""The values of every family are read back, also if their names and contents are keywords."""

import re
from importlib import import_module
from typing import Any

import pytest

from pyredis.protocol.specs.families import FAMILIES, SEARCH, Family
from pyredis.protocol.specs.registry import catalog_of
from tests.modules.copies import copies

SCRIPTS = {
    "array": "ARSET # 0 # #; ARMSET # 7 #; ARINSERT # # #; ARRING #2 2 # # #",
    "vectorset": """VADD # VALUES 2 1 2 # SETATTR {"#":"#"}; VADD # VALUES 2 2 1 other;
        VSETATTR # # {"#":1}; VADD #2 REDUCE 1 VALUES 2 1 2 # NOQUANT; VREM # other""",
    "json": """JSON.SET # $ {"#":["#"],"o":{"#":[]}}; JSON.ARRAPPEND # $..# "#";
        JSON.SET #2 $ {}; JSON.SET #2 # "#"; JSON.STRAPPEND #2 # "#"; JSON.MERGE # $.o {"#":1}""",
    "bloom": "BF.ADD # #; BF.MADD # # 1; BF.INSERT #2 CAPACITY 9 ITEMS # 5 #",
    "cuckoo": "CF.ADD # #; CF.INSERT #2 CAPACITY 9 ITEMS # 5 #; CF.DEL #2 #",
    "cms": "CMS.INITBYDIM # 4 2; CMS.INCRBY # # 3; CMS.INITBYDIM #2 4 2; CMS.MERGE #2 1 #",
    "topk": "TOPK.RESERVE # 3; TOPK.ADD # # 1; TOPK.INCRBY # # 4",
    "tdigest": "TDIGEST.CREATE #; TDIGEST.ADD # 1 2; TDIGEST.MERGE #2 1 #",
    "timeseries": """TS.CREATE # LABELS a b; TS.ALTER # LABELS # #; TS.CREATE #2 LABELS # 5 a #;
        TS.ADD #3 * 1 LABELS # 5; TS.ADD #4 * 1 LABELS a # 5 b; TS.INCRBY #5 1 LABELS # 5;
        TS.DECRBY #6 1 LABELS a #; TS.INCRBY #7 1 TIMESTAMP * LABELS # *; TS.INCRBY #8 1 LABELS # *;
        TS.CREATERULE #3 # AGGREGATION max 5; TS.MADD # * 1; TS.INCRBY # 1""",
}
"""Requests in which ``#`` stands for a keyword. A refused one must leave no trace in any copy."""


@pytest.mark.slow
@pytest.mark.parametrize(
    "family", [each for each in FAMILIES if each is not SEARCH], ids=lambda family: family.name
)
def test_values_are_the_same_in_every_copy(family: Family) -> None:
    usages = " ".join(spec.usage for spec in catalog_of(import_module(family.path)).specs())
    keywords = sorted(set(re.findall(r"\b[A-Z][A-Z_0-9]*\b", usages)))
    requests = [
        request.replace("#", keyword).split()
        for keyword in keywords
        for request in SCRIPTS[family.name].split(";")
    ]
    dumps: dict[str, dict[bytes, Any]] = {}
    for name, call in copies(requests):
        dumps[name] = {key: call("DUMP", key) for key in call("KEYS", "*")}
        assert len(dumps[name]) == len(dumps["original"]) >= len(keywords) > 0
        # The Raft group has its own times and random numbers, and compares its members itself.
        if name != "Raft snapshot":
            assert dumps[name] == dumps["original"], name

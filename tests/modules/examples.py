"""One example for each family. It is all that ``test_families.py`` needs to test a new family."""

from typing import NamedTuple


class Example(NamedTuple):
    """Requests are split at spaces. Keys start with ``{k}``, so that they share a slot."""

    type_name: bytes
    script: str
    """Requests separated by semicolons, none of which fails, with every command of the family.

    They leave a value at the key ``{k}``. ``CHUNK`` stands for the reply of the last request.
    """
    change: str
    """A request that changes that value."""
    read: str
    """A request whose reply shows the change."""

    def requests(self) -> list[list[str]]:
        """Return the requests of the script."""
        return [request.split() for request in self.script.split(";")]


def numbers(count: int) -> str:
    """Return different numbers, in no particular order."""
    return " ".join(str(number * 37 % 1009) for number in range(count))


EXAMPLES = {
    "array": Example(
        b"array",
        """ARRING {k} 3 a b c d; ARRING {k} 5 e; ARSET {k} 9 12 1.5 0.1 -7 a-longer-string;
        ARMSET {k} 5000 x 4000000000000 y; ARSEEK {k} 20; ARINSERT {k} p q; ARDEL {k} 1 2;
        ARDELRANGE {k} 12 12; ARGET {k} 9; ARMGET {k} 0 1; ARGETRANGE {k} 12 8; ARSCAN {k} 0 9999;
        ARGREP {k} - + GLOB 1* MATCH x; AROP {k} 0 99 SUM; ARLEN {k}; ARCOUNT {k}; ARNEXT {k};
        ARLASTITEMS {k} 3; ARINFO {k} FULL""",
        change="ARINSERT {k} new",
        read="ARLASTITEMS {k} 1",
    ),
    "vectorset": Example(
        b"vectorset",
        "".join(f"VADD {{k}} REDUCE 2 VALUES 3 {n} 1 -{n % 3} e{n} M 4;" for n in range(12))
        + """VADD {k}2 FP32 abcdefgh a BIN; VADD {k}3 VALUES 2 0 1 a NOQUANT SETATTR {};
        VSETATTR {k} e1 {"n":[1]}; VSIM {k} ELE e2 WITHSCORES FILTER .n; VEMB {k} e1;
        VSIM {k} VALUES 3 1 2 3; VGETATTR {k} e1; VISMEMBER {k} e1; VLINKS {k} e1 WITHSCORES;
        VRANDMEMBER {k} -2; VRANGE {k} - + 3; VCARD {k}; VDIM {k}; VINFO {k}; VREM {k} e3""",
        change="VADD {k} REDUCE 2 VALUES 3 -5 0 0 new M 4",
        read="VSIM {k} VALUES 3 -1 0 0 COUNT 1",
    ),
    "json": Example(
        b"ReJSON-RL",
        """JSON.SET {k} $ {"n":1,"s":"é","on":true,"a":[1,2.0,[3]],"o":{"n":2,"a":[]}};
        JSON.MSET {k} $.x null {k}2 $ [] {k} $..n 3; JSON.MERGE {k} $.o {"a":null,"b":{"a":[0]}};
        JSON.NUMINCRBY {k} $..n 2; JSON.NUMMULTBY {k} .n 1.5; JSON.NUMPOWBY {k} $.o.n 2;
        JSON.TOGGLE {k} $.*; JSON.STRAPPEND {k} $.s "x"; JSON.ARRAPPEND {k} $..* 4 {"z":[]};
        JSON.ARRINSERT {k} $..a -1 "i"; JSON.ARRPOP {k} $..* 0; JSON.ARRTRIM {k} $.a 1 -1;
        JSON.CLEAR {k} $.o.*; JSON.DEL {k} $.a[0,2]; JSON.FORGET {k}2; JSON.GET {k} $..n;
        JSON.MGET {k} {k}2 $.n; JSON.TYPE {k}; JSON.RESP {k}; JSON.DEBUG MEMORY {k};
        JSON.STRLEN {k} s; JSON.ARRLEN {k} a; JSON.ARRINDEX {k} a 4; JSON.OBJLEN {k};
        JSON.OBJKEYS {k}""",
        change="JSON.ARRAPPEND {k} $.a [true]",
        read="JSON.GET {k}",
    ),
    "bloom": Example(
        b"MBbloom--",
        f"""BF.RESERVE {{k}} 0.001 10; BF.MADD {{k}} {numbers(40)};"""
        """BF.ADD {k} a; BF.INSERT {k}2 CAPACITY 2 NONSCALING ITEMS a b c d; BF.EXISTS {k} a;
        BF.MEXISTS {k} a b; BF.CARD {k}; BF.INFO {k}; BF.DEBUG {k}; BF.SCANDUMP {k} 0;
        BF.LOADCHUNK {k}3 CHUNK; BF.SCANDUMP {k} 1; BF.LOADCHUNK {k}3 CHUNK""",
        change="BF.ADD {k} new",
        read="BF.EXISTS {k} new",
    ),
    "cuckoo": Example(
        b"MBbloomCF",
        f"""CF.RESERVE {{k}} 16 EXPANSION 2; CF.INSERT {{k}} ITEMS {numbers(40)};"""
        """CF.ADD {k} a; CF.ADDNX {k} b; CF.INSERTNX {k}2 CAPACITY 4 ITEMS a a; CF.DEL {k} a;
        CF.EXISTS {k} a; CF.MEXISTS {k} a b; CF.COUNT {k} b; CF.INFO {k}; CF.SCANDUMP {k} 0;
        CF.LOADCHUNK {k}3 CHUNK; CF.SCANDUMP {k} 1; CF.LOADCHUNK {k}3 CHUNK; CF.COMPACT {k};
        CF.DEBUG {k}""",
        change="CF.ADD {k} new",
        read="CF.COUNT {k} new",
    ),
    "cms": Example(
        b"CMSk-TYPE",
        """CMS.INITBYDIM {k} 4 2; CMS.INITBYPROB {k}2 0.5 0.25; CMS.INCRBY {k}2 a 3 b 4;
        CMS.MERGE {k} 2 {k} {k}2 WEIGHTS 1 3; CMS.QUERY {k} a b; CMS.INFO {k}""",
        change="CMS.INCRBY {k} new 1",
        read="CMS.QUERY {k} new",
    ),
    "topk": Example(
        b"TopK-TYPE",
        f"""TOPK.RESERVE {{k}} 3 4 2 1; TOPK.ADD {{k}} {numbers(40)};"""
        """TOPK.INCRBY {k} a 9 b 5; TOPK.QUERY {k} a; TOPK.COUNT {k} a; TOPK.LIST {k};
        TOPK._ADD_SEEDED {k} 7 c; TOPK._INCRBY_SEEDED {k} 8 d 2; TOPK.INFO {k}""",
        change="TOPK._INCRBY_SEEDED {k} 1 new 1000",
        read="TOPK.LIST {k} WITHCOUNT",
    ),
    "tdigest": Example(
        b"TDIS-TYPE",
        f"""TDIGEST.CREATE {{k}} COMPRESSION 3; TDIGEST.ADD {{k}} {numbers(40)};"""
        """TDIGEST.MERGE {k}2 1 {k}; TDIGEST.RESET {k}2; TDIGEST.MIN {k}; TDIGEST.MAX {k};
        TDIGEST.QUANTILE {k} 0.5; TDIGEST.CDF {k} 9; TDIGEST.RANK {k} 9; TDIGEST.REVRANK {k} 9;
        TDIGEST.BYRANK {k} 3; TDIGEST.BYREVRANK {k} 3; TDIGEST.TRIMMED_MEAN {k} 0.1 0.9;
        TDIGEST.INFO {k}""",
        change="TDIGEST.ADD {k} -5",
        read="TDIGEST.MIN {k}",
    ),
    "timeseries": Example(
        b"TSDB-TYPE",
        """TS.CREATE {k} CHUNK_SIZE 48 LABELS room a; TS.CREATE {k}2 LABELS room b;
        TS.ALTER {k} RETENTION 500 DUPLICATE_POLICY SUM; TS.ADD {k}3 7 1.5;
        TS.CREATERULE {k} {k}3 AGGREGATION max 5; TS.DELETERULE {k} {k}3;
        TS.CREATERULE {k} {k}2 AGGREGATION twa 10; TS.MADD {k} 1 1 {k} 5 nan {k} 12 3 {k} 25 4;
        TS.INCRBY {k} 2 TIMESTAMP 31; TS.DECRBY {k}3 1 TIMESTAMP 8; TS.ADD {k} 13 9;
        TS.DEL {k} 12 12; TS.GET {k};
        TS.GET {k}2 LATEST; TS.RANGE {k} - + AGGREGATION avg,last 4 EMPTY; TS.INFO {k} DEBUG;
        TS.REVRANGE {k} - + COUNT 2; TS.QUERYINDEX room=a; TS.MGET WITHLABELS FILTER room=(a,b);
        TS.MRANGE - + FILTER room=(a,b) GROUPBY room REDUCE max; TS.MREVRANGE 0 9 FILTER room=a;
        TS.NRANGE 2 {k} {k}2 - +; TS.NREVRANGE 2 {k} {k}2 - + AGGREGATION min max,sum 9;
        TS.READ {k} 5 MAX_COUNT 2; TS.QUERYLABELS VALUES room""",
        change="TS.ADD {k} 32 7",
        read="TS.GET {k}",
    ),
}

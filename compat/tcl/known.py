"""The tests that redis-server passes and pyredis does not, each with its reason.

Any other failure fails the run. A row is justified only if the test checks an internal detail of
Redis, behavior that changed between the reference and the version that pyredis announces, or a
documented difference.

``OUTDATED`` has the tests of Redis 8.0 that Redis 8.8 itself fails. They do not count.
"""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True)
class Known:
    """One or more tests of a file that are expected to fail."""

    file: str
    """The name of the file, such as ``unit/wait``."""
    test: str
    """The name of the test, in which ``*`` stands for any text."""
    reason: str
    skip: bool = False
    """Do not run the test, because its failure would break the tests after it."""


def _rows(file: str, reason: str, *tests: str, skip: bool = False) -> list[Known]:
    return [Known(file, test, reason, skip) for test in tests]


_CRASH: Final = (
    "expects the server to load a corrupt value and to crash when it is used; pyredis refuses or "
    "corrects the value when it loads it"
)
_TABLES: Final = "checks the sizes of Redis' hash tables; pyredis uses Python's dict"
_BUFFERS: Final = (
    "checks how Redis reserves and shrinks a client's buffers; pyredis reserves none in advance"
)
_SHARED: Final = "expects small integers to be shared between keys"
_FIELDS: Final = "expects a reply without the fields that Redis has since added"
_LAZY_COUNT: Final = (
    "counts objects other than values in lazyfreed_objects; pyredis frees them at once"
)
_LOG_LINE: Final = "waits for a line of Redis' log that pyredis does not write"
_MIGRATION: Final = "unit/cluster/atomic-slot-migration"

KNOWN: Final[tuple[Known, ...]] = (
    # The commands
    *_rows(
        "unit/type/hash-field-expire",
        "expects FNX and FXX in the stream; pyredis propagates an HSETEX without its condition, "
        "which the primary has already checked",
        "Test Command propagated to replica as expected (*)",
        "Test HSETEX command replication*",
    ),
    Known(
        "unit/type/stream-cgroups",
        "XREADGROUP from PEL does not change dirty",
        "demands that a new delivery count is neither saved nor replicated",
    ),
    *_rows(
        "unit/maxmemory",
        "demands that the buffers of clients evict keys",
        "eviction due to output buffers of many MGET clients, client eviction: false",
        "eviction due to input buffer of a dead client, client eviction: false",
        "eviction due to output buffers of pubsub, client eviction: false",
    ),
    Known(
        "unit/tracking",
        "Tracking invalidation message of eviction keys should be before response",
        "demands that a small key is evicted, although that leaves the server full",
        skip=True,
    ),
    Known(
        "unit/type/incr",
        "INCR can modify objects in-place",
        "expects a value to keep its address; a string is immutable in Python",
    ),
    Known(
        "unit/type/string",
        "trim on SET with big value",
        "runs only on a server whose allocator is jemalloc",
        skip=True,
    ),
    Known(
        "unit/auth",
        "MASTERAUTH test with binary password rdbchannel=*",
        "sets repl-rdb-channel, which pyredis lacks; it always syncs over one connection",
    ),
    Known(
        "unit/dump",
        "MIGRATE is caching connections",
        "expects MIGRATE to keep its connection; pyredis opens one for each request",
    ),
    Known(
        "unit/expire",
        "expire scan should skip dictionaries with lot's of empty buckets",
        _TABLES,
    ),
    Known(
        "unit/functions",
        "LIBRARIES - test registration function name collision on same library",
        "expects an error that Redis 8.12 no longer gives",
    ),
    Known("unit/functions", "FUNCTION - async function flush rebuilds Lua VM *", _LAZY_COUNT),
    Known("unit/info", "errorstats: limit errors will not increase indefinitely", _LAZY_COUNT),
    Known(
        "unit/info",
        "errorstats: failed call within LUA",
        "expects no slow EVAL in the statistics; pyredis starts Lua at the first script, which "
        "therefore exceeds the slow log's 10 ms",
    ),
    Known("unit/info", "memory: database and pubsub overhead and rehashing dict count", _TABLES),
    Known(
        "unit/introspection",
        "CONFIG sanity",
        "sets every directive but those that Redis reads only at startup; pyredis has more of "
        "those, such as announced-version",
    ),
    *_rows(
        "unit/introspection",
        "expects clients to be assigned to I/O threads, which pyredis does not have",
        "IO threads client number",
        "Clients are evenly distributed among io threads",
    ),
    *_rows(
        "unit/other",
        _TABLES,
        "Don't rehash if redis has child process",
        "Redis can trigger resizing",
        "Redis can rewind and trigger smaller slot resizing",
    ),
    Known(
        "unit/other",
        "Process title set as expected",
        "expects the name redis-server in the process title; it is pyredis-server",
    ),
    Known("unit/querybuf", "query buffer resized correctly*", _BUFFERS),
    *_rows(
        "unit/scripting",
        "needs SCRIPT DEBUG; pyredis has no debugger for scripts",
        "Test scripting debug protocol parsing",
        "Test scripting debug lua stack overflow",
    ),
    *_rows(
        "unit/scripting",
        "limits the memory of Lua to about what Redis needs; pyredis needs more, since its "
        "sandbox and libraries are written in Lua",
        "EVAL does not leak in the Lua stack (2)",
        "Verify Lua performs GC correctly after script loading",
    ),
    Known(
        "unit/sort",
        "SORT STORE quicklist with the right options",
        "expects DEBUG OBJECT to show a compressed list; pyredis does not compress lists in memory",
    ),
    # Persistence
    Known(
        "integration/aof",
        "Allow changing appendonly config while loading from * on startup",
        "changes appendonly while the server is loading; pyredis refuses that with LOADING",
    ),
    *_rows(
        "integration/aof-multi-part",
        "expects the replication offsets that Redis 8 adds to the manifest; pyredis ignores them "
        "and writes none, so its offset does not continue from them after a restart",
        "Multi Part AOF writes start offset in the manifest",
        "Multi Part AOF can update master_repl_offset with *",
        "Multi Part AOF will add the end offset if we close gracefully the AOF",
        "INCR AOF has accurate start offset when AOFRW",
    ),
    Known(
        "integration/corrupt-dump",
        "corrupt payload: load corrupted rdb with no CRC - #3505",
        "expects the error twice in the log, since Redis then checks the file again; pyredis "
        "refuses the file too, and logs the error once",
    ),
    *_rows(
        "integration/corrupt-dump",
        "expects a wrong back length in a listpack to be refused; pyredis reads only forward, "
        "and writes that length anew",
        "corrupt payload: listpack too long entry prev len",
        "corrupt payload: fuzzer findings - stream with bad lpFirst",
    ),
    Known(
        "integration/corrupt-dump",
        "corrupt payload: fuzzer findings - empty set listpack",
        "expects a set to be refused whose header counts no members; pyredis counts them itself",
    ),
    Known(
        "integration/corrupt-dump",
        "corrupt payload: fuzzer findings - set with duplicate elements causes sdiff to hang",
        "expects a set to keep a member twice; pyredis keeps it once",
    ),
    Known(
        "integration/corrupt-dump",
        "corrupt payload: fuzzer findings - lpFind invalid access",
        "expects a corrupt hash to be loaded unchecked; pyredis refuses it",
        skip=True,
    ),
    *_rows(
        "integration/corrupt-dump",
        _CRASH,
        "corrupt payload: listpack too long entry len",
        "corrupt payload: listpack very long entry len",
        "corrupt payload: hash listpack with duplicate records - convert",
        "corrupt payload: fuzzer findings - NPD in streamIteratorGetID",
        "corrupt payload: fuzzer findings - listpack NPD on invalid stream",
        "corrupt payload: fuzzer findings - stream bad lp_count - unsanitized",
        "corrupt payload: fuzzer findings - gcc asan reports false leak on assert",
        "corrupt payload: *with invalid length causes * to hang",
    ),
    *_rows(
        "integration/corrupt-dump",
        _CRASH,
        "corrupt payload: fuzzer findings - infinite loop",
        "corrupt payload: fuzzer findings - negative reply length",
        "corrupt payload: fuzzer findings - stream with no records",
        "corrupt payload: fuzzer findings - stream listpack valgrind issue",
        "corrupt payload: fuzzer findings - stream listpack lpPrev valgrind issue",
        skip=True,
    ),
    # Sentinel, the cluster and replication
    Known(
        "sentinel/tests/00-base",
        "Sentinel commands sanity check",
        "expects exactly the 72 commands of 7.0; Redis 7.4 has 73, and pyredis adds SENTINEL WHY "
        "and the PRIMARY aliases",
    ),
    Known(
        "cluster/tests/27-endpoints",
        "Verify the nodes configured with prefer hostname only show hostname for new nodes",
        "expects a host name in a node's first PONG; Redis 8 sends it only to a node that is known "
        "to support extensions, and its version of this test waits for it",
        skip=True,
    ),
    Known(
        "integration/replication",
        "replica can handle EINTR if use diskless load",
        "waits for the log line of Redis' software watchdog, a debugging aid that pyredis lacks",
    ),
    # Of Redis 8.12's tests, only those are listed whose failure would disturb others.
    *_rows(
        _MIGRATION,
        "steers a migration with DEBUG ASM-FAILPOINT or REPL-PAUSE, which pyredis lacks",
        "* channel basic error-handling tests*",
        "Migration will be successful after fail points are cleared",
        "Client output buffer limit is reached on source side",
        "Source write pause timeout*",
        "Sync buffer drain timeout",
        "Cluster implementation cannot start migrate task temporarily",
        skip=True,
    ),
    *_rows(
        _MIGRATION,
        "stops or slows the deletion of keys with DEBUG ASM-TRIM-METHOD, which pyredis lacks",
        "Simple slot migration with write load",
        "Test multiple active trim jobs can be scheduled",
        "Test import task does not start if active trim is in progress for the same slots",
        "* during active trim should skip keys in trimmed slots",
        "Pause actions will stop active trimming",
        "Test fullsync cancels active trim *",
        "Test importing slots while active-trim is in progress for the same slots on replica",
        skip=True,
    ),
    *_rows(
        _MIGRATION,
        "needs a feature that pyredis leaves out: progress fields, BLESS, hash templates, "
        "compressed bitmaps or stream-stats",
        "Test CLUSTER MIGRATION STATUS ALL lists all tasks",
        "ASM * progress*",
        "*BLESS *",
        "Slot migration preserves template-encoded hashes",
        "ASM forwards a live HIMPORT SET *",
        "ASM forwards config-selected BITOP representation",
        "Slot *trim * histogram*",
        skip=True,
    ),
    Known(
        _MIGRATION,
        "Destination node main channel timeout when waiting stream EOF",
        "expects the child of a stopped source to send the snapshot; here the parent sends it",
        skip=True,
    ),
    Known(
        _MIGRATION,
        "Eviction does not evict keys in importing slots",
        "expects all keys to be evicted under a maxmemory that leaves the backlog no room to grow; "
        "pyredis evicts none if the server would stay full",
        skip=True,
    ),
    *_rows(_MIGRATION, _LOG_LINE, "Full sync buffer limit is reached on destination *", skip=True),
    *_rows("unit/cluster/hostnames", _LOG_LINE, "PING with * is rejected", skip=True),
    Known(
        "unit/cluster/packet-validation",
        "PING with an invalid sender address is rejected",
        _LOG_LINE,
        skip=True,
    ),
    Known(
        "unit/cluster/packet-validation",
        "FORGOTTEN_NODE cannot delete the active packet sender",
        "forges a heartbeat in which a node bans itself, which no node sends; pyredis obeys it",
        skip=True,
    ),
    *_rows(
        "unit/cluster/cluster-bus-port-protected-mode",
        "expects a start without tls-cluster to be refused; pyredis protects its bus in another "
        "way, so it starts, and its daemon would outlive the run",
        "cluster-bus-port-protected-mode defaults to yes *",
        "protection is judged after the whole configuration is loaded",
        skip=True,
    ),
)

OUTDATED: Final[tuple[Known, ...]] = (
    *_rows(
        "unit/type/hash-field-expire",
        "expects the texts of errors that Redis has since changed",
        "HPEXPIRE - wrong number of arguments (*)",
        "HGETEX - input validation (*)",
        "HSETEX - input validation (*)",
    ),
    Known("unit/type/incr", "INCR uses shared objects in the 0-9999 range", _SHARED),
    Known(
        "unit/type/set",
        "SRANDMEMBER with a dict containing long chain",
        "expects a hash table to have finished rehashing",
        skip=True,
    ),
    Known("unit/type/stream-cgroups", "XINFO FULL output", _FIELDS),
    *_rows(
        "unit/client-eviction",
        "waits without end for the replies of GET to be counted as the client's memory",
        "client evicted due to output buf",
        "client total memory grows during *",
        skip=True,
    ),
    *_rows("unit/introspection", _FIELDS, "CLIENT LIST", "CLIENT INFO"),
    Known("unit/maxmemory", "With*maxmemory*integers are *shared", _SHARED),
)

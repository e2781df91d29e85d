"""The cases: a script, and what it must observe on pyredis and on Redis.

The verbs are the public methods of ``Stage``. Keys come in batches: ``add a old 100`` writes the
batch ``old``, and an observation such as ``old=100 new=1`` counts the keys of each batch.
"""

from typing import NamedTuple

PAIR = ("pair",)
NO_CLUSTER = ("pair", "sentinel")  # A cluster node needs its nodes.conf, and room to rewrite it.
GROUPS = ("pair", "sentinel", "cluster")
SECURE = ("secure",)  # a pair with TLS and ACL users
MIXED = ("mixed",)  # a pair whose replica is Redis
UNPRIVILEGED = ("unprivileged",)  # a pair that does not run as root
ALONE = ("alone",)
REPLICATED = (*GROUPS, *SECURE, *MIXED)
EVERYDAY = (*ALONE, *GROUPS, *UNPRIVILEGED)
DEPLOYMENTS = (*ALONE, *REPLICATED, *UNPRIVILEGED)


class Case(NamedTuple):
    """A script. Observations are separated by commas; ``*`` is one that depends on chance."""

    name: str
    deployments: tuple[str, ...]
    script: str
    ours: str
    on_redis: str = ""  # if it differs
    disk: str = "64m"


_BOTH = "start a; start b; "
_AOFS = "start a aof; start b aof; "
_MISTAKE = f"{_BOTH}add a old 1000; on a SAVE; backup a; drop a old 990; "
_FLUSH = (
    "start a short-backlog {0}; start b {0}; add a old 1; stop b; on a FLUSHALL; sleep 4; stop a; "
    "start a {0}; add a new 1; start b {0}; look a"
)
_NEW_DUMP = "remove c *; alone c; add c big 200 10000; stop c; backup c; "
_RESTORE = "stop a; restore a dump.rdb; start a; "
_LOSS = "add a old 5000; kill a; remove a *; start a; look a"
_UNSAVED = f"{_BOTH}add a old 1; on a SAVE; add a new 1; kill a; "
_NO_JOURNAL = "start a no-journal; start b; "

CASES = (
    # A mistaken deletion, and the ways back to the snapshot
    Case("nosave", REPLICATED, f"{_MISTAKE}nosave a; start a; look a", "old=1000"),
    Case(
        "kill-undoes-nothing",
        DEPLOYMENTS,
        f"{_MISTAKE}kill a; start a; look a; stop a; files a",
        "old=10, old=10",
        "old=1000, old=1000",
    ),
    Case(
        "journal-deleted",
        REPLICATED,
        f"{_MISTAKE}kill a; remove a dump.rdb.journal*; start a; look a",
        "old=1000",
    ),
    Case(
        "snapshot-restored-after-nosave",
        GROUPS,
        f"{_MISTAKE}nosave a; restore a dump.rdb; start a; look a",
        "old=1000",
    ),
    Case("snapshot-restored", REPLICATED, f"{_MISTAKE}{_RESTORE}look a", "old=1000"),
    Case(
        "running-folder-restored",
        REPLICATED,
        f"{_BOTH}add a old 100; on a SAVE; backup a; add a new 100; stop a; restore a *; start a; "
        "look a",
        "old=100",
    ),
    Case(
        "restore-after-crash-with-aof",
        GROUPS,
        f"{_AOFS}add a old 100; on a SAVE; backup a; add a new 100; kill a; "
        "remove a appendonlydir; restore a dump.rdb; start a aof; look a; stop a; files a",
        "old=100, old=100",
        "empty, empty",
    ),
    Case(
        "restores-on-a-small-disk",
        PAIR,
        f"{_BOTH}{(_NEW_DUMP + _RESTORE) * 6}look a",
        "big=200",
        disk="10m",
    ),
    *(
        Case(
            f"restore-after-kill-by-{tool}",
            EVERYDAY,
            f"{_MISTAKE}kill a; restore a dump.rdb {tool}; start a; look a",
            "old=1000",
        )
        for tool in ("cp", "cp-a", "mv", "tar")
    ),
    *(
        Case(
            f"rollback-without-saves-by-{way}",
            EVERYDAY,
            "start a no-save; start b no-save; add a old 100; on a SAVE; backup a; on a FLUSHDB; "
            f"{steps}; start a no-save; look a",
            "old=100",
        )
        for way, steps in (
            ("nosave", "nosave a"),
            ("cp", "sleep 1; stop a; restore a dump.rdb cp"),
        )
    ),
    # Resets
    *(
        Case(
            f"young-reset-by-{way}",
            EVERYDAY,
            f"{_BOTH}add a old 100; kill a; remove a {pattern}; start a; look a",
            "empty",
        )
        for way, pattern in (("name", "dump.rdb"), ("pattern", "[!.]*.rdb"))
    ),
    Case(
        "flush-between-two-runs",
        ALONE,
        "start a; add a old 1; kill a; start a no-save; on a FLUSHALL; stop a; start a; look a",
        "empty",
    ),
    Case(
        "flush-leaves-nothing",
        (*GROUPS, *UNPRIVILEGED),
        f"{_BOTH}add a old 1; on a SAVE; backup a; add a new 1; kill a; restore a dump.rdb; "
        "start a; add a big 1; kill a; start a; on a FLUSHALL; look a; stop b; stop a; files a; "
        "files b",
        "empty, empty, empty",
    ),
    Case(
        "flush-after-a-crash",
        ALONE,
        f"{_UNSAVED}start a; on a FLUSHALL; stop a; files a",
        "empty",
    ),
    Case(
        "git-takes-nothing",
        (*ALONE, *NO_CLUSTER, *UNPRIVILEGED),
        f"{_BOTH}add a old 1; kill a; remove a dump.rdb; start a; add a new 1; unignored a",
        "nothing",
    ),
    Case(
        "files-deleted-while-running",
        EVERYDAY,
        f"{_BOTH}add a old 1; remove a dump.rdb*; sleep 2; info a journal_status; add a new 1; "
        "kill a; start a; look a",
        "journal_status=paused, empty",
        "journal_status=none, empty",
    ),
    Case(
        "folder-recreated",
        ALONE,
        "start a protected; add a old 1; recreate a; on a SAVE; add a new 1; kill a; start a; "
        "look a",
        "new=1 old=1",
        "old=1",
    ),
    # Folders and owners
    *(
        Case(
            f"folder-moved-by-{tool}",
            EVERYDAY,
            f"{_UNSAVED}move a {tool}; start a; look a",
            "new=1 old=1",
            "old=1",
        )
        for tool in ("cp-a", "mv", "tar")
    ),
    Case(
        "folder-copied",
        ALONE,
        f"{_UNSAVED}move a cp; start a; look a; files a",
        "old=1, new=1 old=1",
        "old=1, old=1",
    ),
    Case(
        "second-server",
        (*GROUPS, *UNPRIVILEGED),
        f"share b a; {_BOTH}add a old 100; look a; kill b; add a new 1; kill a; {_BOTH}look a",
        "old=100, new=1 old=100",
        "old=100, empty",
    ),
    Case(
        "unreadable-journal",
        ALONE,
        f"{_UNSAVED}chmod a 777; chown a dump.rdb; refuse a unprivileged; kill a; chown a; "
        "start a unprivileged; look a",
        "unchanged, new=1 old=1",
        "started, old=1",
    ),
    # Memory and space
    Case(
        "killed-replica-resumes",
        (*GROUPS, *UNPRIVILEGED),
        f"{_BOTH}add a old 100; kill b; add a new 100; start b; look a; info a sync_full",
        "new=100 old=100, sync_full=1",
    ),
    Case(
        "memory-of-a-start",
        ALONE,
        "start a; add a big 800 100000; on a SAVE; add a big 800 100000; add a big 100 100000; "
        "sleep 1; look a; weigh a; kill a; start a; weigh a; look a",
        "big=800, no more (*), big=800",
        disk="600m",
    ),
    Case(
        "replay-without-memory",
        ALONE,
        "start a; inflate a 10 30000000; add a new 1; kill a; refuse a little-memory; kill a; "
        "start a; look a",
        "unchanged, big=10 new=1",
        "started, empty",
    ),
    Case(
        "aof-without-memory",
        ALONE,
        "start a aof always; inflate a 10 30000000; kill a; refuse a aof little-memory; "
        "start a aof; look a",
        "unchanged, big=10",
    ),
    Case(
        "overwrites-on-a-small-disk",
        (*ALONE, *NO_CLUSTER),
        f"{_BOTH}overwrite a 20 1000000; sleep 3; space a; add a new 1; kill a; start a; look a",
        "space, big=1 new=1",
        "space, empty",
        disk="16m",
    ),
    # A primary that is rightly empty
    Case("flush", REPLICATED, _FLUSH.format(""), "new=1"),
    Case("flush-with-aof", GROUPS, _FLUSH.format("aof"), "new=1"),
    Case(
        "emptied-and-restarted-twice",
        GROUPS,
        f"{_AOFS}add a old 2; stop b; drop a old 2; {'stop a; start a aof; ' * 2}add a new 1; "
        "start b aof; look a",
        "new=1",
    ),
    Case(
        "reset",
        (*NO_CLUSTER, *SECURE, *MIXED),
        f"{_BOTH}add a old 100; stop a; remove a *; launch a; on a FLUSHALL; add a new 1; look a",
        "new=1",
    ),
    Case(
        "snapshot-deleted",
        REPLICATED,
        f"{_BOTH}add a old 100; stop a; remove a dump.rdb; start a; look a",
        "empty",
    ),
    # Which file a start loads
    Case(
        "aof-abandoned",
        PAIR,
        "start a aof no-save; add a old 1; stop a; start a no-save; look a; on a FLUSHALL; stop a; "
        "damage a old 0; start a no-save; look a",
        "empty, empty",
    ),
    Case(
        "aof-off-to-undo",
        GROUPS,
        f"{_AOFS}add a old 100; on a SAVE; drop a old 100; nosave a; start a; look a; stop a; "
        "remove a appendonlydir; files a",
        "old=100, old=100",
    ),
    Case(
        "aof-of-redis-restored",
        PAIR,
        "start a aof redis; add a old 100; backup a; add a new 100; stop a; "
        "remove a appendonlydir; restore a appendonlydir; start a aof; look a",
        "old=100",
    ),
    Case(
        "stale-aof-of-redis",
        PAIR,
        "start a aof redis; add a old 100; stop a; start a redis; add a new 100; stop a; "
        "touch a appendonlydir/*; start a; look a",
        "new=100 old=100",
    ),
    Case(
        "refused-start",
        PAIR,
        "alone c; add c old 100; stop c; backup c; start a aof; add a new 100; stop a; "
        "damage a new 10; restore a dump.rdb; refuse a aof; remove a appendonlydir; start a; "
        "look a",
        "unchanged, old=100",
    ),
    Case(
        "aof-repaired",
        GROUPS,
        f"{_AOFS}add a old 100; stop a; damage a old 10; repair a; start a aof; look a; stop a; "
        "stop b; files a; files b",
        "old=10, old=100, old=100",
        "old=10, old=10, old=10",
    ),
    Case(
        "aof-shortened",
        GROUPS,
        "start a aof always; start b; add a old 100; kill a; shorten a old 10 0; start a aof; "
        "look a; stop b; files b",
        "old=10, old=100",
        "old=10, old=10",
    ),
    Case(
        "aof-torn",
        GROUPS,
        "start a aof always; start b; add a old 100; kill a; shorten a old 10 7; start a aof; "
        "look a",
        "old=100",
        "old=10",
    ),
    # Crashes
    Case(
        "lone-crash", PAIR, "start a; add a old 1000; kill a; start a; look a", "old=1000", "empty"
    ),
    Case(
        "crash", REPLICATED, f"{_BOTH}add a old 5000; kill a; start a; look a", "old=5000", "empty"
    ),
    Case(
        "crash-without-journal",
        REPLICATED,
        f"{_NO_JOURNAL}add a old 5000; kill a; start a no-journal; look a",
        "old=5000",
        "empty",
    ),
    Case(
        "crash-without-masterauth",
        (*PAIR, *MIXED),
        "start a password; start b password masterauth; add a old 5000; kill a; start a password; "
        "look a",
        "old=5000",
        "empty",
    ),
    Case(
        "crash-then-full-disk",
        NO_CLUSTER,
        f"{_BOTH}on a SAVE; add a old 20000; fill a; kill a; start a; look a",
        "old=20000",
        "empty",
        disk="4m",
    ),
    Case(
        "full-disk-then-crash",
        NO_CLUSTER,
        f"{_BOTH}on a SAVE; fill a; add a old 5000; kill a; start a; look a",
        "old=5000",
        "empty",
        disk="4m",
    ),
    Case(
        "only-the-replica-has-an-aof",
        GROUPS,
        "start a no-journal; start b aof; add a old 10; on a SAVE; add a new 5000; kill a; kill b; "
        "start b aof; start a no-journal; look a",
        "new=5000 old=10",
        "old=10",
    ),
    Case(
        "late-replica",
        NO_CLUSTER,
        f"{_NO_JOURNAL}start c; add a old 10; stop b; add a new 5000; pause c; kill a; start b; "
        "start a no-journal; resume c; look a",
        "new=5000 old=10",
        "empty",
    ),
    # A primary without its folder is a new server
    Case(
        "lost-folder",
        (*NO_CLUSTER, *SECURE),
        f"{_BOTH}{_LOSS}; files b",
        "empty, old=5000",
        "empty, empty",
    ),
    Case(
        "lost-folder-large-value",
        (*PAIR, *SECURE),
        f"{_BOTH}add a old 5000; pause b; kill a; remove a *; start a; add_set a 20000; "
        "resume b; look a; files b",
        "big=1, big=1 old=5000",
        "big=1, big=1",
    ),
    Case(
        "import-before-the-replica",
        (*GROUPS, *UNPRIVILEGED),
        f"{_BOTH}add a old 100; stop b; stop a; remove a [!n]*; start a; add a new 5000; start b; "
        "look a; files b",
        "new=5000, new=5000 old=100",
        "new=5000, new=5000",
    ),
    # While a primary waits
    Case(
        "first-read",
        ("pair", *SECURE),
        f"{_NO_JOURNAL}add a old 1; on a SAVE; kill a; kill b; launch a no-journal; "
        "ask a GET old:00000",
        "v",
    ),
    Case(
        "first-function-call",
        PAIR,
        f"{_NO_JOURNAL}define a; add a old 1; pause b; kill a; launch a no-journal; resume b 1; "
        "ask a FCALL one 0",
        "1",
        "ERR",
    ),
    Case(
        "demoted-while-waiting",
        PAIR,
        f"{_NO_JOURNAL}add a old 1; on a SAVE; kill a; promote b; drop b old 1; pause b; "
        "launch a no-journal; follow a b; ask a GET old:00000",
        "v",  # Like any replica, it serves its old data until its first sync.
    ),
    # Failovers
    Case(
        "roles-of-the-command-line",
        NO_CLUSTER,
        f"{_AOFS}add a old 10; stop a; promote b; add b new 100; stop b; forget; {_AOFS}look a; "
        "stop b; files b",
        "old=10, new=100 old=10",
        "old=10, old=10",
    ),
    Case(
        "newest-after-a-full-stop",
        ("sentinel",),
        f"{_AOFS}start c aof; add a old 10; stop b; add a new 2000; kill a; kill c; forget; "
        "start b aof; start c aof; elect; look b",
        "new=2000 old=10",
        "*",
    ),
)

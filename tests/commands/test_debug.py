"""DEBUG, compared with redis-server where the replies should agree."""

import pytest

from pyredis.commands.server.debug import table_slots
from pyredis.engine.host import Host
from tests.support import DifferentialClient, EngineClient, NullArray, PyredisProcess, new_client
from tests.support.group import Group


class Recorder(Host):
    """A fake process that records the calls it receives."""

    def __init__(self) -> None:
        self.calls: list[object] = []

    def show(self, text: str) -> None:
        self.calls.append(text)

    def sleep(self, duration_s: float) -> None:
        self.calls.append(duration_s)

    def crash(self, how: str) -> None:
        self.calls.append(how)

    def restart(self, delay_ms: int, orderly: bool) -> None:
        self.calls.append((delay_ms, orderly))


@pytest.fixture
def client() -> EngineClient:
    client = new_client()
    client.engine.config.enable_debug_command = "yes"
    client.engine.host = Recorder()
    return client


@pytest.fixture
def both(both: DifferentialClient) -> DifferentialClient:
    both.ours.engine.config.enable_debug_command = "yes"
    return both


def test_debug_needs_enable_debug_command() -> None:
    client = new_client()
    refused = client("DEBUG", "DIGEST")
    assert refused.startswith(b"ERR DEBUG command not allowed. If the enable-debug-command option")
    client.engine.config.enable_debug_command = "local"
    assert client("DEBUG", "DIGEST") == b"0" * 40


def test_debug_errors_match_redis(both: DifferentialClient) -> None:
    for words in (
        "",
        "NOPE",
        "SLEEP",
        "DIGEST x",
        "POPULATE",
        "POPULATE x",
        "POPULATE -1",
        "POPULATE 1 p x",
        "POPULATE 1 p -3",
        "POPULATE 1 p 2 3",
        "OBJECT nokey",
        "LISTPACK nokey",
        "HTSTATS x",
        "HTSTATS 99",
        "HTSTATS 9 full",
        "SCRIPT list",
        "SCRIPT abc",
        "SCRIPT " + "0" * 40,
        "KEYSIZES-HIST-ASSERT 0",
        "HTSTATS-KEY nokey",
        "PROTOCOL nope",
        "REPLYBUFFER",
        "REPLYBUFFER X Y",
        "REPLYBUFFER PEAK-RESET-TIME x",
        "QUICKLIST-PACKED-THRESHOLD 5gb",
        "QUICKLIST-PACKED-THRESHOLD x",
        "RESTART x",
        "CRASH-AND-RECOVER x",
        "ERROR boo",
        "ERROR -boo",
        "JMAP",
    ):
        both("DEBUG", *words.split())


def test_the_matcher_survives_its_fuzzer() -> None:
    # Not sent to redis-server, whose own fuzzer blocks it for seconds.
    client = new_client()
    client.engine.config.enable_debug_command = "yes"
    assert client("DEBUG", "STRINGMATCH-TEST") == b"Apparently Redis did not crash: test passed"


def test_debug_subcommands_reply_ok_like_redis(both: DifferentialClient) -> None:
    for words in (
        "SET-ACTIVE-EXPIRE 1",
        "SET-ACTIVE-EXPIRE x",
        "SET-ACTIVE-EXPIRE 1",
        "PAUSE-CRON 1",
        "PAUSE-CRON 0",
        "SET-DISABLE-DENY-SCRIPTS 1",
        "SET-DISABLE-DENY-SCRIPTS 0",
        "LOG hi",
        "QUICKLIST-PACKED-THRESHOLD 100b",
        "QUICKLIST-PACKED-THRESHOLD 0",
        "CHANGE-REPL-ID",
        "REPLYBUFFER RESIZING 1",
        "REPLYBUFFER PEAK-RESET-TIME RESET",
    ):
        both("DEBUG", *words.split())


@pytest.mark.parametrize("version", [2, 3])
def test_debug_protocol_matches_redis(both: DifferentialClient, version: int) -> None:
    both.real("HELLO", version)
    both.ours.session.resp3 = version == 3
    kinds = "string integer double bignum null array set map verbatim true false"
    for kind in kinds.split():
        both("DEBUG", "PROTOCOL", kind)


def test_debug_protocol_sends_attributes_and_pushes(client: EngineClient) -> None:
    client.send("DEBUG", "PROTOCOL", "push")
    assert client.take() == b"-ERR RESP2 is not supported by this command\r\n"
    client.send("DEBUG", "PROTOCOL", "attrib")
    assert client.take() == b"$39\r\nSome real reply following the attribute\r\n"
    client.session.resp3 = True
    client.send("DEBUG", "PROTOCOL", "push")
    assert client.take() == (
        b">2\r\n$16\r\nserver-cpu-usage\r\n:42\r\n"
        b"$40\r\nSome real reply following the push reply\r\n"
    )
    client.send("DEBUG", "PROTOCOL", "attrib")
    assert client.take() == (
        b"|1\r\n$14\r\nkey-popularity\r\n*2\r\n$7\r\nkey:123\r\n:90\r\n"
        b"$39\r\nSome real reply following the attribute\r\n"
    )


def test_debug_populate_matches_redis(both: DifferentialClient) -> None:
    both("SET", "key:1", "mine")
    both("DEBUG", "POPULATE", 3)
    both("DEBUG", "POPULATE", 2, "cut", 3)
    both("DEBUG", "POPULATE", 2, "padded", 20)
    both("DEBUG", "POPULATE", 2, "plain", 0)
    both("DBSIZE")
    for name in ("key:0", "key:1", "cut:1", "padded:1", "plain:0"):
        both("GET", name)
    both("DEBUG", "DIGEST")


def test_populate_invalidates_watch(client: EngineClient) -> None:
    client("WATCH", "key:0")
    client.another()("DEBUG", "POPULATE", 1)
    client("MULTI")
    assert client("EXEC") == NullArray()


def test_digest_matches_redis(both: DifferentialClient) -> None:
    both("DEBUG", "DIGEST")
    both("SET", "s", "a value")
    both("SET", "n", 17)
    both("INCR", "n")
    both("APPEND", "s", "\x00 and more")
    both("RPUSH", "l", "a", "b", "3")
    both("SADD", "ints", 3, 1, 2)
    both("SADD", "words", "x", "y", "1")
    both("HSET", "h", "f", "v", "g", "w")
    both("ZADD", "z", "1.5", "a", "inf", "b", "-3", "c", "0.1", "d", "1e8", "e")
    keys = ["s", "n", "l", "ints", "words", "h", "z"]
    both("DEBUG", "DIGEST-VALUE", *keys, "missing")
    both("DEBUG", "DIGEST")
    both("PEXPIRE", "l", 1000000)
    both("SELECT", 3)
    both("SET", "elsewhere", "x")
    both("DEBUG", "DIGEST")
    both("SELECT", 0)
    both("DEBUG", "DIGEST-VALUE", "l")
    both("DEBUG", "DIGEST-VALUE")


def test_digest_of_large_values_matches_redis(both: DifferentialClient) -> None:
    for number in range(0, 600, 100):
        some = range(number, number + 100)
        both("RPUSH", "l", *some)
        both("SADD", "s", *(f"m{each}" for each in some))
        both("HSET", "h", *(part for each in some for part in (each, f"v{each}")))
        both("ZADD", "z", *(part for each in some for part in (each / 8, f"m{each}")))
    both("DEBUG", "DIGEST")


def test_debug_object_describes_a_key(client: EngineClient) -> None:
    client("SET", "k", "abc")
    client.clock.advance(5000)
    text = client("DEBUG", "OBJECT", "k").decode()
    assert text.startswith("Value at:0x")
    assert " refcount:1 encoding:embstr serializedlength:4 lru:" in text
    assert text.endswith(" lru_seconds_idle:5")
    client("RPUSH", "l", *(f"element {number}" * 10 for number in range(200)))
    assert " ql_nodes:4 ql_avg_node:50.00 ql_listpack_max:-2 " in (
        client("DEBUG", "OBJECT", "l").decode()
    )
    client("PEXPIRE", "k", 1)
    client.clock.advance(2)
    assert client("DEBUG", "OBJECT", "k").startswith(b"Value at:"), (
        "the expired key has not been deleted yet"
    )
    assert client("EXISTS", "k") == 0
    assert client("DEBUG", "OBJECT", "k") == b"ERR no such key"


def test_debug_listpack_prints_the_entries(both: DifferentialClient) -> None:
    both.ours.engine.host = Recorder()
    both("SET", "s", "x")
    both("DEBUG", "LISTPACK", "s")
    both("HSET", "h", "f", "v")
    both("DEBUG", "LISTPACK", "h")
    assert both.ours.engine.host.calls == ['{total entries 2}\n0: "f"\n1: "v"\n']


def test_htstats_describe_hash_tables(client: EngineClient) -> None:
    client("SET", "a", 1)
    text = client("DEBUG", "HTSTATS", 0).decode()
    assert text == (
        "[Dictionary HT]\nHash table 0 stats (main hash table):\n table size: 8\n"
        " number of elements: 1\n[Expires HT]\n"
    )
    client("SADD", "s", *(f"m{number}" for number in range(200)))
    assert b" number of elements: 200\n" in client("DEBUG", "HTSTATS-KEY", "s")
    client("HSET", "small", "f", "v")
    assert client("DEBUG", "HTSTATS-KEY", "small").endswith(b"not represented using an hash table")


@pytest.mark.parametrize(("count", "slots"), [(1, 8), (5, 8), (6, 16), (85, 128), (100, 256)])
def test_table_slots_returns_the_table_size(count: int, slots: int) -> None:
    table: dict[bytes, None] = {}
    for number in range(count):
        table[b"%d" % number] = None
    assert table_slots(table) == slots


def test_stringmatch_len_applies_a_pattern(client: EngineClient) -> None:
    assert client("DEBUG", "STRINGMATCH-LEN", "a*", "abc") == 1
    assert client("DEBUG", "STRINGMATCH-LEN", "b*", "abc") == 0


def test_active_expiry_and_cron_can_be_disabled(client: EngineClient) -> None:
    client("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    client("SET", "k", "v", "PX", 10)
    client.clock.advance(1000)
    client.engine.begin_batch()
    client.engine.cron()
    assert client("DBSIZE") == 1
    client("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    client("DEBUG", "PAUSE-CRON", 1)
    client.engine.cron()
    assert client("DBSIZE") == 1
    client("DEBUG", "PAUSE-CRON", 0)
    client.engine.cron()
    assert client("DBSIZE") == 0


def test_checksums_may_be_ignored(client: EngineClient) -> None:
    client("SET", "k", "v")
    payload = client("DUMP", "k")[:-1] + b"x"
    assert client("RESTORE", "l", 0, payload).startswith(b"ERR DUMP payload version or checksum")
    client("DEBUG", "SET-SKIP-CHECKSUM-VALIDATION", 1)
    assert client("RESTORE", "l", 0, payload) == b"OK"
    client("DEBUG", "SET-SKIP-CHECKSUM-VALIDATION", 0)
    assert client("RESTORE", "m", 0, payload).startswith(b"ERR DUMP payload version or checksum")


def test_process_subcommands_call_the_host(client: EngineClient) -> None:
    host = client.engine.host
    assert isinstance(host, Recorder)
    assert client("DEBUG", "SLEEP", "0.5") == b"OK"
    assert client("DEBUG", "SLEEP", "x") == b"OK"
    for how in ("SEGFAULT", "PANIC", "ASSERT", "OOM"):
        client.send("DEBUG", how)
    client.send("DEBUG", "CRASH-AND-RECOVER", 7)
    assert client.engine.exit_status is None
    client.send("DEBUG", "RESTART", -1)
    assert host.calls == [0.5, 0.0, "segfault", "panic", "assert", "oom", (7, False), (0, True)]
    assert client.engine.exit_status == 0
    assert client.replies() == []


@pytest.mark.parametrize(
    ("text", "duration_s"),
    [("1_0", 1), ("0_1", 0), (" 0.5s", 0.5), ("0x.8", 0.5), ("nan", 0), ("inf", 0), ("1e30", 0)],
)
def test_sleep_reads_the_leading_number(client: EngineClient, text: str, duration_s: float) -> None:
    host = client.engine.host
    assert isinstance(host, Recorder)
    assert client("DEBUG", "SLEEP", text) == b"OK"
    assert host.calls == [duration_s]


def test_process_subcommands_fail_without_a_process(client: EngineClient) -> None:
    client.engine.host = Host()
    assert client("DEBUG", "SLEEP", 1) == b"ERR this server does not run in its own process"


def test_restart_fails_if_the_config_cannot_be_rewritten(client: EngineClient) -> None:
    def fail() -> None:
        raise OSError(13, "Permission denied")

    client.engine.config_path = "/some.conf"
    client.engine.rewrite_config = fail
    assert client("DEBUG", "RESTART") == (b"ERR failed to restart the server. Check server logs.")
    assert client.engine.exit_status is None


def test_change_repl_id_creates_a_new_id(client: EngineClient) -> None:
    before = client.node.replication.history.replid
    client("DEBUG", "CHANGE-REPL-ID")
    assert client.node.replication.history.replid != before
    assert len(client.node.replication.history.replid) == 40


def test_debug_replicate_propagates_without_executing() -> None:
    primary, replica = Group().pair()
    primary.engine.config.enable_debug_command = "yes"
    assert primary("DEBUG", "REPLICATE", "SET", "a", "1") == b"OK"
    primary("WAIT", 1, 0)
    assert (primary("GET", "a"), replica("GET", "a")) == (None, b"1")


@pytest.mark.parametrize("name", ["ALLOCSIZE-SLOTS-ASSERT", "STREAM-STATS-ASSERT"])
def test_the_switches_that_redis_tests_begin_with_are_accepted(
    client: EngineClient, name: str
) -> None:
    assert client("DEBUG", name, 1) == b"OK"


def test_debug_help_lists_the_subcommands(client: EngineClient) -> None:
    lines = client("DEBUG", "HELP")
    assert lines[0].startswith(b"DEBUG <subcommand>")
    assert b"POPULATE <count> [<prefix>] [<size>]" in lines
    assert lines[-2] == b"HELP"


@pytest.mark.slow
def test_real_process_restarts_and_crashes_on_request() -> None:
    node = PyredisProcess()
    try:
        for words in ("RESTART", "CRASH-AND-RECOVER"):
            node.log = ""
            client = node.client()
            client("SET", words, "v")
            with pytest.raises(ConnectionError):
                client("DEBUG", words)
            node.wait_for("Ready to accept connections")
            assert node.client()("GET", words) == b"v"
            # A restart saves, and a crash leaves the journal.
            assert ("from the journal" in node.log) == (words == "CRASH-AND-RECOVER")
        client = node.client()
        with pytest.raises(ConnectionError):
            client("DEBUG", "SEGFAULT")
        assert node.finish() == -11
        assert "crashed by signal: 11" in node.log
        assert "Segmentation fault" in node.log
    finally:
        node.close()

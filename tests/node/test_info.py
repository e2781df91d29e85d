"""INFO: the fields of Redis, in the same order, with correct values."""

import itertools
import os

import pytest

from pyredis.base.version import REDIS_VERSION
from pyredis.node.info import human_bytes, percentile_us
from pyredis.node.rates import Rate
from pyredis.protocol.resp import encode_command
from tests.support import DifferentialClient, EngineClient, PyredisProcess, new_client


def fields(text: bytes) -> dict[str, str]:
    """Return the fields of an INFO reply, with section titles as fields of their own."""
    lines = text.decode().split("\r\n")
    return dict(line.split(":", 1) if ":" in line else (line, "") for line in lines if line)


@pytest.mark.parametrize(
    "sections",
    ["", "server foo", "foo", "keyspace SERVER", "all", "everything", "commandstats default",
     "modules", "module_list", "default", "latencystats cpu"],
)  # fmt: skip
def test_section_selection_matches_redis(both: DifferentialClient, sections: str) -> None:
    titles = [
        [name for name in fields(each("INFO", *sections.split())) if name.startswith("#")]
        for each in (both.real, both.ours)
    ]
    assert [title for title in titles[0] if title != "# Keysizes"] == titles[1]


def test_debug_is_shown_only_when_asked_for(client: EngineClient) -> None:
    assert "eventloop_duration_max" not in fields(client("INFO", "everything"))
    assert "eventloop_duration_max" in fields(client("INFO", "debug"))


def test_info_is_a_verbatim_string_in_resp3(client: EngineClient) -> None:
    client.session.resp3 = True
    assert client("INFO", "cluster") == ("verbatim", b"txt:# Cluster\r\ncluster_enabled:0\r\n")


def test_expiry_on_access_is_not_counted_as_active(client: EngineClient) -> None:
    client.engine.config.enable_debug_command = "yes"
    for key in "ab":
        client("SET", key, 1, "PX", 5)
        client("HSETEX", key * 2, "PX", 5, "FIELDS", 2, "f", 1, "g", 1)
    client("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    client.clock.advance(10)
    client("DEBUG", "SET-ALLOW-ACCESS-EXPIRED", 1)
    assert (client("GET", "a"), client("HGET", "aa", "f")) == (b"1", b"1")
    assert (len(client("KEYS", "*")), len(client("HGETALL", "aa"))) == (4, 4)
    client("DEBUG", "SET-ALLOW-ACCESS-EXPIRED", 0)
    assert (client("GET", "a"), client("HGET", "aa", "f")) == (None, None)
    client("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    client.engine.cron()
    found = fields(client("INFO", "stats"))
    names = "expired_keys expired_keys_active expired_subkeys expired_subkeys_active".split()
    assert [found[name] for name in names] == ["2", "1", "4", "3"]


def test_clients_are_active_for_half_a_second(client: EngineClient) -> None:
    client.another()("PING")
    client.another()
    for passed_ms, active in ((511, "2"), (1, "1")):
        client.clock.advance(passed_ms)
        assert fields(client("INFO", "clients"))["active_clients"] == active


def test_the_slow_log_times_each_command_of_a_pipeline(client: EngineClient) -> None:
    client("CONFIG", "SET", "slowlog-log-slower-than", 1100)
    readings = itertools.count(client.engine.clock_ns(), 5000)
    client.engine.clock_ns = lambda: next(readings)  # the whole pipeline takes 3 ms
    client.raw(b"".join(encode_command([b"ZADD", b"z", b"1", b"%d" % n]) for n in range(600)))
    assert client("SLOWLOG", "LEN") == 0
    client("CONFIG", "RESETSTAT")
    client("CONFIG", "SET", "slowlog-log-slower-than", 0)
    client.raw(encode_command([b"ZCARD", b"z"]) * 4)
    found = fields(client("INFO", "all"))
    assert found["cmdstat_zcard"].endswith(
        "slowlog_count=4,slowlog_time_ms_sum=0.02,slowlog_time_ms_max=0.01"
    )
    assert found["slowlog_commands_count"] == "5"


def test_fields_report_the_actual_values(client: EngineClient) -> None:
    client.another().send("BLPOP", "x", "y", 10)
    client("SET", "a", "1", "PX", 5000)
    client("SET", "b", "1")
    client("GET", "a")
    client("GET", "nothing")
    client("NOPE")
    client("LPUSH", "a", "x")
    client("SUBSCRIBE", "news")
    other = client.another()
    client.clock.advance(86_400_000 * 2 + 5000)
    found = fields(other("INFO", "all"))
    assert found["redis_version"] == REDIS_VERSION
    assert found["uptime_in_seconds"] == str(2 * 86400 + 5)
    assert found["uptime_in_days"] == "2"
    assert found["connected_clients"] == "3"
    assert found["total_connections_received"] == "3"
    assert found["blocked_clients"] == found["clients_in_timeout_table"] == "1"
    assert found["total_blocking_keys"] == "2"
    assert found["keyspace_hits"] == found["keyspace_misses"] == "1"
    assert found["pubsub_channels"] == "1"
    assert found["rdb_changes_since_last_save"] == "2"
    assert found["total_error_replies"] == "2"
    assert found["errorstat_ERR"] == found["errorstat_WRONGTYPE"] == "count=1"
    assert found["db0"] == "keys=2,expires=1,avg_ttl=0,subexpiry=0"
    assert found["cmdstat_set"].startswith("calls=2,usec=0,")
    assert found["cmdstat_lpush"].endswith("rejected_calls=0,failed_calls=1")
    assert found["total_commands_processed"] == "6"


def test_commandstats_count_subcommands_and_rejections(client: EngineClient) -> None:
    client("CONFIG", "GET", "port")
    client("GET")
    found = fields(client("INFO", "commandstats"))
    assert "cmdstat_config|get" in found
    assert found["cmdstat_get"] == (
        "calls=0,usec=0,usec_per_call=0.00,rejected_calls=1,failed_calls=0"
    )


def test_latency_percentiles_come_from_the_histogram(client: EngineClient) -> None:
    entry = client.engine.table.entries["GET"]
    entry.latency[11] = 50  # 1024 .. 2047 ns
    entry.latency[21] = 50  # about 1 to 2 ms
    assert percentile_us(entry, 0.0) == pytest.approx(1.024)
    assert percentile_us(entry, 25.0) == pytest.approx(1.024 * 2**0.5)
    assert percentile_us(entry, 50.0) == pytest.approx(2.048)
    assert percentile_us(entry, 100.0) == pytest.approx(2097.152)
    client("CONFIG", "SET", "latency-tracking-info-percentiles", "50 99.9")
    assert fields(client("INFO", "latencystats"))["latency_percentiles_usec_get"] == (
        "p50=2.048,p99.9=2094.247"
    )
    client("CONFIG", "SET", "latency-tracking", "no")
    assert client("INFO", "latencystats") == b"# Latencystats\r\n"


def test_instantaneous_rates_are_computed_from_samples(client: EngineClient) -> None:
    for _ in range(20):
        for _ in range(5):
            client("SET", "a", "1")
        client.engine.stats.input_bytes += 1024
        client.clock.advance(100)
        client.engine.cron()
    found = fields(client("INFO", "stats"))
    assert found["instantaneous_ops_per_sec"] == "50"
    assert found["instantaneous_input_kbps"] == "10.00"


def test_the_busiest_cycle_is_rounded_up_and_survives_a_reset(client: EngineClient) -> None:
    def per_cycle(commands: int, cycles: int) -> str:
        for _ in range(commands):
            client("PING")
        client.engine.stats.cycles += cycles
        client.clock.advance(100)
        client.engine.cron()
        return fields(client("INFO", "debug"))["eventloop_cmd_per_cycle_max"]

    assert per_cycle(0, 3) == "0"
    assert per_cycle(50, 1) == "51", "one more for the INFO command itself"
    client("CONFIG", "RESETSTAT")
    assert per_cycle(1, 3) == "1"


def test_a_rate_survives_a_reset() -> None:
    rate = Rate()
    rate.sample(1000, 100)
    rate.sample(10, 100)
    assert rate.per_second == (10_000 + 100) / 2


@pytest.mark.parametrize(
    ("size", "text"),
    [(0, "0B"), (1023, "1023B"), (1024, "1.00K"), (1536, "1.50K"), (5 << 30, "5.00G")],
)
def test_sizes_are_formatted_for_humans(size: int, text: str) -> None:
    assert human_bytes(size) == text


def test_listeners_are_reported() -> None:
    client = new_client(bind="127.0.0.1 -::1", port=7000)
    assert fields(client("INFO", "server"))["listener0"] == (
        "name=tcp,bind=127.0.0.1,bind=-::1,port=7000"
    )


def test_real_process_reports_its_pid_and_memory() -> None:
    node = PyredisProcess()
    try:
        client = node.client()
        found = fields(client("INFO"))
        assert found["process_id"] == str(node.process.pid)
        assert found["tcp_port"] == str(node.port)
        startup = int(found["used_memory_startup"])
        assert 100_000 < startup < int(found["used_memory"]) < 1 << 20, (
            "the interpreter's own memory is excluded"
        )
        assert int(found["used_memory_rss"]) > 10 << 20
        assert int(found["used_memory_peak"]) >= int(found["used_memory"])
        assert int(found["total_system_memory"]) > 1 << 20
        assert float(found["used_cpu_user"]) > 0
        assert os.path.isabs(found["executable"])
        grown = int(found["used_memory"]) + (20 << 20)
        client("SETRANGE", "big", 30 << 20, "x")
        after = fields(client("INFO", "memory", "stats"))
        assert int(after["used_memory"]) > grown
        assert int(after["used_memory_dataset"]) > 20 << 20
        assert int(after["eventloop_cycles"]) >= 2
    finally:
        node.close()


def test_number_of_error_types_is_bounded(client: EngineClient) -> None:
    lines: list[str] = []
    client.engine.log = lambda level, text: lines.append(f"{level} {text}")
    for number in range(128):
        client("EVAL", "return redis.error_reply(ARGV[1])", 0, f"E{number:03} of a script")
    assert not lines
    assert fields(client("INFO", "errorstats"))["errorstat_E127"] == "count=1"
    client("NONE")
    client("EVAL", "return redis.error_reply(ARGV[1])", 0, "E001 of a script")
    client("NONE")
    assert lines[0].startswith("warning Errorstats stopped adding new errors: there are too many")
    assert lines[1].startswith("warning Current errors code list: E000, E001, E002,")
    assert len(lines) == 2
    found = fields(client("INFO", "errorstats", "stats"))
    assert {name for name in found if name.startswith("errorstat_")} == {
        "errorstat_ERRORSTATS_DISABLED"
    }
    assert found["errorstat_ERRORSTATS_DISABLED"] == "count=1"
    assert found["total_error_replies"] == "131"
    client("CONFIG", "RESETSTAT")
    client("NONE")
    assert client("INFO", "errorstats") == b"# Errorstats\r\nerrorstat_ERR:count=1\r\n"


def test_the_percentile_of_one_call_is_its_duration(client: EngineClient) -> None:
    entry = client.engine.table.find([b"GET"])
    assert entry is not None
    entry.latency[26] += 1
    entry.duration_ns += 50_000_000
    assert percentile_us(entry, 50.0) == percentile_us(entry, 99.9) == 50_000


def test_keysizes_has_histograms_with_powers_of_two() -> None:
    client = new_client()
    for request in ("SET a 1", "SETBIT b 100000 1", "RPUSH l 1 2 3", "HSET h a b", "XADD s * a b"):
        client(*request.split())
    client("SET", "empty", "")
    client("SELECT", 2)
    client("SADD", "s", *range(1024))
    assert client("INFO", "keysizes").split()[2:] == [
        b"db0_distrib_strings_sizes:0=1,1=1,8K=1",
        b"db0_distrib_lists_items:2=1",
        b"db0_distrib_hashes_items:1=1",
        b"db2_distrib_sets_items:1K=1",
    ]
    assert b"Keysizes" not in client("INFO", "everything"), "it takes O(keys)"
    client("CONFIG", "SET", "key-memory-histograms", "yes")
    kilobytes = 1 << client("MEMORY", "USAGE", "s").bit_length() - 11
    assert b"db2_distrib_sets_sizes:%dK=1" % kilobytes in client("INFO", "keysizes")


def test_the_availability_zone_is_shown_once_it_is_set() -> None:
    client = new_client()
    assert b"availability_zone" not in client("INFO", "server")
    client("CONFIG", "SET", "availability-zone", "east-1")
    assert b"\r\navailability_zone:east-1\r\n" in client("INFO", "server")
    assert client("HELLO", 2)[-2:] == [b"availability_zone", b"east-1"]


@pytest.mark.parametrize("code", ["äX".encode(), b"\xff\xfeBAD"])
def test_errorstats_keep_the_bytes_of_a_code(client: EngineClient, code: bytes) -> None:
    client("EVAL", "return redis.error_reply(ARGV[1])", 0, code + b" text")
    assert b"errorstat_" + code + b":count=1" in client("INFO", "errorstats")

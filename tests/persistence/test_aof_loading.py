"""Loading the AOF: failing commands, truncation and fatal damage."""

from typing import Any

import pytest

from pyredis.persistence.loading import LoadError
from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk, SimInput
from tests.support.clocks import TickingClock
from tests.support.disks import safe_bytes
from tests.support.lines import encode
from tests.support.simlog import FOLDER, SET_A, again, info, put, rewrite
from tests.support.simserver import SimServer
from tests.support.steps import at_most_lines, lines_of


def test_failing_commands_are_logged() -> None:
    disk = SimDisk()
    bad = encode_command((b"LPUSH", b"a", b"1"))
    put(disk, FOLDER + "i", SET_A + bad + encode_command((b"SET", b"b", b"1")))
    put(disk, FOLDER + "appendonly.aof.manifest", b"file i seq 1 type i\n")
    server = SimServer(disk)
    assert server("MGET", "a", "b") == [b"1", b"1"]
    assert server.log[0].startswith("== CRITICAL == This server is sending an error")
    assert "WRONGTYPE" in server.log[0]
    assert "'lpush'" in server.log[0]
    assert server("INFO", "errorstats") == b"# Errorstats\r\n"


# Damage


def load_parts(*parts: bytes, **settings: Any) -> SimServer:
    disk = SimDisk()
    for number, data in enumerate(parts, 1):
        put(disk, f"{FOLDER}i{number}", data)
    lines = [f"file i{number} seq {number} type i\n" for number in range(1, len(parts) + 1)]
    put(disk, FOLDER + "appendonly.aof.manifest", "".join(lines).encode())
    return SimServer(disk, **settings)


MULTI = encode_command((b"MULTI",)) + encode_command((b"SET", b"b", b"1"))


@pytest.mark.parametrize("tail", [b"*3\r\n$3\r\nSE", MULTI, MULTI + b"*3\r", b"#TS:1"])
def test_incomplete_last_file_is_truncated(tail: bytes) -> None:
    server = load_parts(SET_A, SET_A + tail)
    assert server("KEYS", "*") == [b"a"]
    assert f"!!! Truncating the AOF i2 at offset {len(SET_A)} !!!" in server.log
    assert server.disk.files()[FOLDER + "i2"] == SET_A
    assert again(server)("KEYS", "*") == [b"a"]


@pytest.mark.parametrize("commands", [["INCR n"], ["MULTI", "INCR n", "EXEC"]], ids=" ".join)
@pytest.mark.parametrize("complete_units", [0, 8])
def test_writes_after_a_tear_at_any_byte_survive_the_next_restart(
    commands: list[str], complete_units: int
) -> None:
    """The loader runs commands that it has seen before on another path than new ones."""
    unit = encode(*commands)
    for length in range(1, len(unit) + 1):
        kept_units = complete_units + (length == len(unit))
        server = load_parts(unit * complete_units + unit[:length])
        assert server.disk.files()[FOLDER + "i1"] == unit * kept_units, length
        assert server("INCR", "n") == kept_units + 1, length
        assert again(server)("INCR", "n") == kept_units + 2, length


@pytest.mark.parametrize("multi", ["MULTI", "multi"])
@pytest.mark.parametrize("damage", [b"", b"garbage\r\n"])
@pytest.mark.parametrize("complete_units", [0, 1, 2, 8])
def test_an_unfinished_transaction_is_cut_off_with_its_multi(
    multi: str, damage: bytes, complete_units: int
) -> None:
    unfinished = encode(multi, "INCR n")
    complete = (SET_A + unfinished + encode("EXEC")) * complete_units + SET_A
    server = load_parts(complete + unfinished + damage, aof_load_corrupt_tail_max_size=1000)
    assert server.disk.files()[FOLDER + "i1"] == complete


def test_a_preamble_of_valkey_is_loaded() -> None:
    assert load_parts(b"VALKEY080\0\1a\1b\xff" + bytes(8))("GET", "a") == b"b"


def test_truncated_file_may_be_followed_by_empty_files() -> None:
    server = load_parts(SET_A, SET_A + MULTI, b"")
    assert server.disk.files()[FOLDER + "i2"] == SET_A
    assert server("SET", "b", 2) == b"OK"
    assert again(server)("KEYS", "*") == [b"a", b"b"]


def test_loader_does_not_read_past_the_end_of_the_file(monkeypatch: pytest.MonkeyPatch) -> None:
    sizes: list[int] = []
    read = SimInput.read
    monkeypatch.setattr(SimInput, "read", lambda file, size: sizes.append(size) or read(file, size))
    server = load_parts(SET_A + b"*2\r\n$3\r\nGET\r\n$9999999999\r\n")
    assert server("KEYS", "*") == [b"a"]
    assert max(sizes) < 1 << 20


def test_truncation_can_be_disabled() -> None:
    with pytest.raises(LoadError, match="Unexpected end of file reading the append only file i1"):
        load_parts(SET_A[:-1], aof_load_truncated="no")


def test_earlier_file_is_never_truncated() -> None:
    with pytest.raises(LoadError, match="the truncated file is not the last file"):
        load_parts(SET_A + b"*3", SET_A)


@pytest.mark.parametrize("tail", [b"hello\r\n", bytes(30), SET_A[:-10] + bytes(10)])
def test_malformed_bytes_are_fatal_unless_allowed(tail: bytes) -> None:
    with pytest.raises(
        LoadError, match="Bad file format reading the append only file i1"
    ) as caught:
        load_parts(SET_A + tail)
    assert "the file is valid up to offset" in str(caught.value)
    with pytest.raises(LoadError):
        load_parts(SET_A + tail, aof_load_corrupt_tail_max_size=3)
    server = load_parts(SET_A + tail, aof_load_corrupt_tail_max_size=1000)
    assert server("KEYS", "*") == [b"a"]
    with pytest.raises(LoadError):
        load_parts(SET_A + tail, SET_A, aof_load_corrupt_tail_max_size=1000)


def test_unknown_commands_and_missing_arguments_are_fatal() -> None:
    with pytest.raises(LoadError, match="Unknown command 'NOSUCH' reading the append only file i1"):
        load_parts(SET_A + encode_command((b"NOSUCH",)))
    with pytest.raises(LoadError, match="a set command with the wrong number of arguments"):
        load_parts(SET_A + encode_command((b"SET", b"a")))


def test_missing_file_is_fatal() -> None:
    disk = SimDisk()
    put(disk, FOLDER + "appendonly.aof.manifest", b"file i1 seq 1 type i\n")
    with pytest.raises(LoadError, match="Unable to obtain the AOF file i1 length"):
        SimServer(disk)


def test_a_damaged_base_is_fatal() -> None:
    server = SimServer(SimDisk())
    server("SET", "key", "value")
    server("BGREWRITEAOF")
    server.children.finish()
    server.tick()
    name = FOLDER + "appendonly.aof.2.base.rdb"
    data = server.disk.files()[name].replace(b"value", b"wrong")
    put(server.disk, name, data)
    with pytest.raises(
        LoadError, match=r"Error reading the RDB base file appendonly\.aof\.2\.base\.rdb"
    ):
        again(server)


def test_bad_manifest_is_fatal_even_with_the_aof_disabled() -> None:
    disk = SimDisk()
    put(disk, FOLDER + "appendonly.aof.manifest", b"nonsense\n")
    with pytest.raises(LoadError, match="FATAL AOF MANIFEST FILE ERROR"):
        SimServer(disk, appendonly="no")


def test_replayed_commands_are_not_counted_in_the_statistics() -> None:
    server = SimServer(SimDisk())
    server("RPUSH", "list", "value")
    server.tick()
    restarted = again(server)
    assert restarted("LLEN", "list") == 1
    assert restarted.engine.table.entries["RPUSH"].calls == 0


def test_a_corrupt_tail_of_exactly_the_allowed_size_is_cut_off_durably() -> None:
    server = load_parts(SET_A + b"xyz", b"", aof_load_corrupt_tail_max_size=3)
    assert safe_bytes(server.disk, FOLDER + "i1") == SET_A


@pytest.mark.parametrize("delay_us", [0, 1])
def test_a_file_without_a_complete_command_is_emptied(delay_us: int) -> None:
    assert load_parts(b"*3", key_load_delay=delay_us).disk.files()[FOLDER + "i1"] == b""


def test_an_unknown_subcommand_is_fatal() -> None:
    with pytest.raises(LoadError):
        load_parts(encode_command((b"XGROUP", b"NOSUCH")))


# Replay

INCR = encode_command((b"INCR", b"a"))
on_both_paths = pytest.mark.parametrize("delay_us", [0, 1], ids=["hot path", "one by one"])


@on_both_paths
def test_each_error_is_logged_once_or_is_fatal(delay_us: int) -> None:
    data = encode_command((b"SET", b"b", b"x")) + INCR * 200 + encode_command((b"INCR", b"b"))
    data += INCR * 10
    server = load_parts(data, key_load_delay=delay_us)
    (line,) = (line for line in server.log if "CRITICAL" in line)
    assert line.endswith("or out of range' after processing the command 'incr'")
    with pytest.raises(LoadError, match="panicked"):
        load_parts(data, key_load_delay=delay_us, propagation_error_behavior="panic")


@on_both_paths
def test_a_replayed_command_never_blocks(delay_us: int) -> None:
    pop = encode_command((b"BLPOP", b"list", b"0"))
    push = encode_command((b"RPUSH", b"list", b"x"))
    assert load_parts((pop + push) * 3, key_load_delay=delay_us)("LLEN", "list") == 1


def test_commands_may_span_several_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.persistence.aof.loading._CHUNK_BYTES", 16)
    assert load_parts(INCR * 5)("GET", "a") == b"5"


def about_to_load(data: bytes, clock: TickingClock | None = None, **settings: Any) -> SimServer:
    """Return a server that has opened an AOF, but has not run the first time slice."""
    server = SimServer(SimDisk(), clock, appendonly="no", **settings)
    put(server.disk, "appendonly.aof", data)
    server.engine.config.appendonly = True
    assert server.node.loader.begin_loading()
    return server


@pytest.mark.parametrize(
    ("delay_us", "pauses_s"), [(0, []), (5000, [0.01, 0.01]), (20_000, [0.02] * 4)]
)
def test_key_load_delay_is_gathered_into_pauses(delay_us: int, pauses_s: list[float]) -> None:
    server = about_to_load(INCR * 4, key_load_delay=delay_us)
    assert list(iter(server.node.loader.load_slice, None)) == pauses_s
    assert server("GET", "a") == b"4"


def test_a_slice_ends_when_its_time_is_over() -> None:
    server = about_to_load(SET_A, TickingClock(step_us=10_000), key_load_delay=1)
    assert server.node.loader.load_slice() is not None
    assert not server.engine.ks.dbs[0].data


def test_a_base_is_loaded_in_slices(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.persistence.aof.loading._CHUNK_BYTES", 16)
    base = SimServer(SimDisk()).disk.files()[FOLDER + "appendonly.aof.1.base.rdb"]
    assert about_to_load(base).node.loader.load_slice() is None
    server = about_to_load(base, TickingClock(step_us=10_000))
    assert server.node.loader.load_slice() == 0
    assert info(server, "loading_loaded_bytes") == "32"


def test_info_reports_the_progress_of_a_replay(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pyredis.persistence.aof.loading._CHUNK_BYTES", len(INCR))
    server = about_to_load(INCR * 4, key_load_delay=10_000)
    server.clock.advance(5000)
    server.node.loader.load_slice()
    assert server.log[-1] == "Loading DB: 25.0%, 1 keys, 0.0 MB/s"
    expected = {
        "loading_start_time": "1700000000",
        "loading_loaded_perc": "25.00",
        "loading_eta_seconds": "14",
        "loading_rdb_used_mem": "0",
        "rdb_last_load_keys_loaded": "0",
        "rdb_last_load_keys_expired": "0",
    }
    assert {name: info(server, name) for name in expected} == expected


def test_a_scheduled_rewrite_waits_for_the_end_of_loading() -> None:
    server = about_to_load(INCR)
    server.node.aof.rewriter.scheduled = True
    server.tick()
    assert server.children.jobs == []


def test_the_log_names_what_was_loaded() -> None:
    log = again(SimServer(SimDisk())).log
    assert "Done loading RDB, keys loaded: 0, keys expired: 0." in log
    assert [line for line in log if line.startswith("DB loaded")] == [
        "DB loaded from base file appendonly.aof.1.base.rdb: 0.000 seconds",
        "DB loaded from append only file: 0.000 seconds",
    ]


def test_an_expired_key_of_the_base_is_kept_for_the_commands_after_it() -> None:
    server = SimServer(SimDisk())
    server("SET", "a", 1, "PX", 1000)
    rewrite(server)
    server("PERSIST", "a")
    server.clock.advance(2000)
    assert again(server)("GET", "a") == b"1"


# Cost


@pytest.mark.parametrize(
    "unit",
    [
        encode("MULTI", "INCR n", "SET a 1", "EXEC"),
        encode("XGROUP CREATE s g $ MKSTREAM", "XGROUP DESTROY s g"),
        SET_A + b"#TS:1\r\n",
        SET_A + encode_command((b"SET", b"b", b"two\r\nlines")),
    ],
    ids=["transactions", "subcommands", "annotations", "line breaks"],
)
def test_a_replay_costs_about_the_same_for_each_byte(unit: bytes) -> None:
    size = 40_000
    start = lines_of(lambda: load_parts(SET_A))
    plain = lines_of(lambda: load_parts(SET_A * (size // len(SET_A)))) - start
    with at_most_lines(start + 5 * plain):
        load_parts(unit * (size // len(unit)))


@pytest.mark.parametrize("refused", ["MULTI", "WATCH a"])
def test_a_torn_transaction_is_cut_off_with_the_commands_that_it_refused(refused: str) -> None:
    complete = encode("WATCH a", "MULTI", "INCR n", "EXEC") * 20
    server = load_parts(complete + encode("MULTI", "INCR n", refused, "INCR n"))
    assert server.disk.files()[FOLDER + "i1"] == complete
    assert server("GET", "n") == b"20"

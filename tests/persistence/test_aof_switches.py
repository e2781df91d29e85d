"""What crosses a switch of the AOF file or a restart: the selected database, and transactions."""

import errno

import pytest

from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk
from tests.support.simlog import (
    SET_A,
    Switch,
    again,
    info,
    last_file,
    names,
    off_and_on,
    put,
    rewrite,
)
from tests.support.simserver import SimServer


def unfinished_rewrite(server: SimServer) -> None:
    server("BGREWRITEAOF")


def failed_rewrite(server: SimServer) -> None:
    server("BGREWRITEAOF")
    server.children.finish(signal=9)
    server.tick()


@pytest.mark.parametrize("switch", [rewrite, unfinished_rewrite, failed_rewrite, off_and_on])
@pytest.mark.parametrize("in_transaction", [False, True])
def test_writes_stay_in_their_database(switch: Switch, in_transaction: bool) -> None:
    server = SimServer(SimDisk())
    server.feed(("SELECT", 3), ("SET", "a", 1))
    switch(server)
    writes = [("SET", "b", 2), ("SET", "c", 3)]
    server.feed(*([("MULTI",), *writes, ("EXEC",)] if in_transaction else writes))
    restarted = again(server)
    assert restarted("DBSIZE") == 0
    assert restarted.feed(("SELECT", 3), ("MGET", "a", "b", "c"))[1] == [b"1", b"2", b"3"]


def test_a_restarted_server_selects_before_it_appends() -> None:
    server = SimServer(SimDisk())
    server.feed(("SELECT", 3), ("SET", "a", 1))
    server = again(server)
    server("SET", "b", 2)
    assert again(server)("KEYS", "*") == [b"b"]


def test_a_transaction_that_asks_for_a_rewrite_is_not_split_by_it() -> None:
    server = SimServer(SimDisk())
    server.feed(("MULTI",), ("INCR", "n"), ("BGREWRITEAOF",), ("INCR", "n"), ("EXEC",))
    server.tick()
    server.children.finish()
    server.tick()
    assert last_file(server).endswith(".2.incr.aof")
    assert again(server)("GET", "n") == b"2"


def test_a_transaction_that_a_crash_has_cut_does_not_take_in_later_writes() -> None:
    server = SimServer(SimDisk())
    server.feed(("SELECT", 3), ("MULTI",), ("SET", "a", 1), ("SET", "b", 2), ("EXEC",))
    name = last_file(server)
    put(server.disk, name, server.disk.files()[name].partition(encode_command([b"EXEC"]))[0])
    server = again(server)
    server("SET", "c", 3)
    restarted = again(server)
    assert restarted("KEYS", "*") == [b"c"]
    assert restarted.feed(("SELECT", 3), ("DBSIZE",))[1] == 0


def test_writes_return_to_the_first_database() -> None:
    server = SimServer(SimDisk())
    for index in (3, 0, 3, 0, 0):
        server.feed(("SELECT", index), ("INCR", "n"))
    restarted = again(server)
    assert restarted.feed(("GET", "n"), ("SELECT", 3), ("GET", "n")) == [b"3", b"OK", b"2"]


@pytest.mark.parametrize("switch", [rewrite, failed_rewrite, off_and_on])
@pytest.mark.parametrize("restarts", [False, True])
def test_a_short_write_is_cut_off_at_the_right_place_in_a_later_file(
    switch: Switch, restarts: bool
) -> None:
    server = SimServer(SimDisk())
    server("INCR", "n")
    switch(server)
    server("INCR", "n")
    if restarts:
        server = again(server)
    server("INCR", "n")
    complete = server.disk.files()[last_file(server)]
    server.disk.free_bytes = 5
    server("INCR", "n")
    assert server.disk.files()[last_file(server)] == complete


def test_an_aof_that_a_transaction_turns_on_holds_its_writes_once() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    turn_on = ("CONFIG", "SET", "appendonly", "yes")
    server.feed(("MULTI",), ("INCR", "n"), turn_on, ("INCR", "n"), ("EXEC",))
    server.tick()
    server.children.finish()
    server.tick()
    assert again(server)("GET", "n") == b"2"


@pytest.mark.parametrize("has_exited", [False, True])
def test_a_base_from_before_the_aof_was_off_is_not_used(has_exited: bool) -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("CONFIG", "SET", "appendonly", "yes")
    if has_exited:
        server.children.finish()
    server("CONFIG", "SET", "appendonly", "no")
    server("INCR", "n")
    server("CONFIG", "SET", "appendonly", "yes")
    server.tick()
    assert info(server, "aof_last_bgrewrite_status") == "ok"
    server.children.finish()
    server.tick()
    assert again(server)("GET", "n") == b"1"


def test_turning_the_aof_off_cancels_its_scheduled_rewrite() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server("BGSAVE")
    server("CONFIG", "SET", "appendonly", "yes")
    server("CONFIG", "SET", "appendonly", "no")
    server.children.finish()
    server.tick()
    assert info(server, "aof_rewrites") == "0"


def test_an_aof_that_could_not_be_turned_on_stays_off() -> None:
    server = SimServer(SimDisk(), appendonly="no")
    server.children.fork_error = errno.EAGAIN
    assert server("CONFIG", "SET", "appendonly", "yes").startswith(b"ERR")
    server("SET", "a", 1)
    assert info(server, "aof_enabled") == "0"
    assert names(server.disk) == []


@pytest.mark.parametrize("tail", [b"*2\r\n$4\r\nIN", encode_command([b"MULTI"])])
@pytest.mark.parametrize("start", ["preamble", "long values"])
def test_a_cut_file_is_truncated_exactly_after_its_last_command(start: str, tail: bytes) -> None:
    server = SimServer(SimDisk())
    if start == "preamble":
        server("SAVE")
        complete = server.disk.files()["dump.rdb"] + SET_A
    else:  # They take several reads.
        complete = encode_command([b"SET", b"long", bytes(200_000)]) * 3 + SET_A * 5
    put(server.disk, last_file(server), complete + tail)
    restarted = again(server)
    assert restarted.disk.size(last_file(restarted)) == len(complete)

"""What crosses a switch of the AOF file or a restart: the selected database, and transactions."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pyredis.protocol.resp import encode_command
from pyredis.server.inmemory.disk import SimDisk
from tests.support.simlog import FOLDER, again, names, put, rewrite
from tests.support.simserver import SimServer


def unfinished_rewrite(server: SimServer) -> None:
    server("BGREWRITEAOF")


def failed_rewrite(server: SimServer) -> None:
    server("BGREWRITEAOF")
    server.children.finish(signal=9)
    server.tick()


def off_and_on(server: SimServer) -> None:
    server("CONFIG", "SET", "appendonly", "no")
    server("CONFIG", "SET", "appendonly", "yes")
    server.children.finish()
    server.tick()


def last_file(server: SimServer) -> str:
    return FOLDER + max(name for name in names(server.disk) if name.endswith("incr.aof"))


@pytest.mark.parametrize("switch", [rewrite, unfinished_rewrite, failed_rewrite, off_and_on])
@pytest.mark.parametrize("in_transaction", [False, True])
def test_writes_stay_in_their_database(
    switch: Callable[[SimServer], None], in_transaction: bool
) -> None:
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
    put(server.disk, name, server.disk.files()[name].removesuffix(encode_command([b"EXEC"])))
    server = again(server)
    server("SET", "c", 3)
    restarted = again(server)
    assert restarted("KEYS", "*") == [b"c"]
    assert restarted.feed(("SELECT", 3), ("DBSIZE",))[1] == 0

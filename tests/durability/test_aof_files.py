"""The AOF's files and their manifest: no power cut at any call loses a key that was safe."""

from contextlib import ExitStack

import pytest

from pyredis.protocol.resp import encode_command
from tests.durability.helpers import (
    ALWAYS,
    EVERYSEC,
    FORKS,
    INCREMENT,
    NO_SYNC,
    aof_outcomes,
    end_of_child,
)
from tests.support.recorded import RecordedServer

pytestmark = FORKS

MANIFEST = "appendonlydir/appendonly.aof.manifest"
SECOND_BASE = "appendonlydir/appendonly.aof.2.base.rdb"
SECOND_INCREMENT = "appendonlydir/appendonly.aof.2.incr.aof"
SYNC_OF_BASE = "sync *temp-rewriteaof-bg-*"
LISTED_INCREMENT = b"file appendonly.aof.1.incr.aof seq 1 type i\n"
SET_A = encode_command((b"SET", b"a", b"1"))

# Starting


def test_a_power_cut_during_the_first_start_allows_another(server: RecordedServer) -> None:
    assert aof_outcomes(*server.start(*EVERYSEC).moments) == {""}


def test_a_start_syncs_what_a_killed_server_has_only_written(server: RecordedServer) -> None:
    server.start(*NO_SYNC)
    server("SET", "a", 1)
    server.kill()
    assert aof_outcomes(server.now()) == {"", "a"}
    assert aof_outcomes(server.start(*ALWAYS).ask("GET", "a")) == {"a"}


@pytest.mark.parametrize("kind", ["i", "b"], ids=["increment", "base"])
def test_a_torn_command_is_durably_cut_off(server: RecordedServer, kind: str) -> None:
    manifest = f"file torn.aof seq 1 type {kind}\n".encode()
    server.install({MANIFEST: manifest, "appendonlydir/torn.aof": SET_A + SET_A[:-3]})
    server.start(*ALWAYS)
    assert aof_outcomes(*server.moments) == {"a"}
    assert aof_outcomes(server.ask("SET", "b", 1)) == {"a b"}


def test_a_single_file_aof_is_durably_moved_into_the_folder(server: RecordedServer) -> None:
    server.install({"appendonly.aof": SET_A})
    server.start(*ALWAYS)
    old_name_gone = server.first("sync .")
    assert old_name_gone.versions("appendonly.aof") == {None}
    assert aof_outcomes(old_name_gone) == {"a"}


# Rewriting


def test_no_power_cut_during_a_rewrite_loses_a_write(server: RecordedServer) -> None:
    server.start(*ALWAYS)
    server("SET", "a", 1)
    server.forget()
    with server.holding(SYNC_OF_BASE):
        server("BGREWRITEAOF")
        assert aof_outcomes(*server.moments) == {"a"}
        assert aof_outcomes(server.ask("SET", "b", 1)) == {"a b"}
        server.forget()
    assert INCREMENT not in end_of_child(server).written
    assert aof_outcomes(*server.moments) == {"a b"}


def test_old_files_are_deleted_after_the_new_manifest_is_durable(server: RecordedServer) -> None:
    server.start(*EVERYSEC)
    server("BGREWRITEAOF")
    assert set(end_of_child(server).written) == {MANIFEST, SECOND_BASE, SECOND_INCREMENT}
    deletion = server.first("unlink *.aof.1.*")
    assert deletion.durable(MANIFEST).startswith(b"file appendonly.aof.2.base.rdb seq 2 type b")


def test_a_rewrite_syncs_the_increment_that_it_leaves(server: RecordedServer) -> None:
    server.start(*NO_SYNC).forget()
    server.client.socket.sendall(b"SET a 1\r\nBGREWRITEAOF\r\n")
    assert aof_outcomes(server.first("send")) == {"a"}


def test_a_leftover_file_is_durably_emptied_before_it_is_listed(server: RecordedServer) -> None:
    server.install({MANIFEST: LISTED_INCREMENT, INCREMENT: b"", SECOND_INCREMENT: SET_A})
    assert aof_outcomes(server.start(*EVERYSEC).ask("BGREWRITEAOF")) == {""}


@pytest.mark.parametrize("call", [SYNC_OF_BASE, "sync *.manifest", "sync appendonlydir"])
def test_a_rewrite_whose_sync_fails_keeps_the_old_files(shared: RecordedServer, call: str) -> None:
    shared.reuse(*ALWAYS)
    shared("SET", "a", 1)
    shared.forget()
    with ExitStack() as until_the_end:
        with shared.holding(SYNC_OF_BASE):
            shared("BGREWRITEAOF")
            until_the_end.enter_context(shared.failing(call))
        assert INCREMENT in end_of_child(shared).written
    assert shared.info("persistence")["aof_last_bgrewrite_status"] == "err"
    assert aof_outcomes(*shared.moments) == {"a"}


# Switching the AOF on


def test_an_aof_that_is_switched_on_appears_whole_or_not_at_all(server: RecordedServer) -> None:
    server.start("--journal", "no")  # Until there is an AOF, a start would load the journal.
    server("SET", "a", 1)
    with server.holding(SYNC_OF_BASE):
        server("CONFIG", "SET", "appendonly", "yes")
        server("SET", "b", 1)
    assert aof_outcomes(end_of_child(server)) == {"a b"}
    assert aof_outcomes(*server.moments) == {"", "a b"}


def test_waitaof_waits_for_the_base_of_an_aof_that_is_on_again(server: RecordedServer) -> None:
    # A journal would begin once the AOF is off, and add an outcome that holds only "b".
    server.start(*ALWAYS, "--journal", "no")
    server("SET", "a", 1)
    server("CONFIG", "SET", "appendonly", "no")
    server("RENAME", "a", "b")
    server.forget()
    with server.holding(SYNC_OF_BASE):
        server("CONFIG", "SET", "appendonly", "yes")
        server.client.socket.sendall(b"SET c 1\r\nWAITAOF 1 0 0\r\n")
        assert server.client.read() == b"OK"
    assert server.client.read() == [1, 0]
    assert aof_outcomes(server.last_send_to(server.client)) == {"b c"}
    assert aof_outcomes(*server.moments) == {"a", "b c"}

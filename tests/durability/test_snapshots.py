"""The RDB file is replaced in one step, and is durable before the server says that it has saved."""

import pytest

from tests.durability.helpers import (
    FORKS,
    SECOND_MS,
    end_of_child,
    rdb_outcomes,
)
from tests.support import ReplyError
from tests.support.recorded import RecordedServer

pytestmark = FORKS

FIRST_SAVE_POINT_MS = 3600 * SECOND_MS


@pytest.fixture
def changed(shared: RecordedServer) -> RecordedServer:
    """A server that has the key "old" in its file, and "new" in its memory."""
    shared.reuse()
    shared("SET", "old", 1)
    shared("SAVE")
    shared("RENAME", "old", "new")
    shared.forget()
    return shared


def test_save_replies_when_the_file_is_durable(changed: RecordedServer) -> None:
    assert rdb_outcomes(changed.ask("SAVE")) == {"new"}
    assert rdb_outcomes(*changed.moments) == {"old", "new"}


def test_bgsave_ends_when_the_data_of_its_start_is_durable(changed: RecordedServer) -> None:
    with changed.holding("sync temp-*"):
        changed("BGSAVE")
        changed("SET", "later", 1)
    assert rdb_outcomes(end_of_child(changed)) == {"new"}
    assert rdb_outcomes(*changed.moments) == {"old", "new"}


def test_lastsave_shows_a_save_point_when_the_file_is_durable(changed: RecordedServer) -> None:
    before = changed("LASTSAVE")
    changed.advance(FIRST_SAVE_POINT_MS + SECOND_MS)
    changed.until(lambda: changed("LASTSAVE") > before)
    assert rdb_outcomes(changed.last_send_to(changed.client)) == {"new"}


def test_flushall_replies_when_the_empty_file_is_durable(changed: RecordedServer) -> None:
    assert rdb_outcomes(changed.ask("FLUSHALL")) == {""}


def test_a_shutdown_ends_when_the_file_is_durable(server: RecordedServer) -> None:
    server.start()
    server("SET", "new", 1)
    server.client.send("SHUTDOWN")
    assert rdb_outcomes(server.first("exit")) == {"new"}


def test_a_save_in_another_dir_syncs_that_folder(server: RecordedServer) -> None:
    server.install({"other/dump.rdb": b""})
    server.start("--enable-protected-configs", "yes")
    server.ask("CONFIG", "SET", "dir", "other")
    assert server.ask("SAVE").durable("other/dump.rdb").startswith(b"REDIS")


@pytest.mark.parametrize("call", ["sync temp-*", "sync ."])
def test_no_kind_of_save_succeeds_if_a_sync_fails(changed: RecordedServer, call: str) -> None:
    with changed.failing(call):
        assert isinstance(changed("SAVE"), ReplyError)
        assert isinstance(changed("SHUTDOWN"), ReplyError)
        changed("BGSAVE")
        assert not [name for name in end_of_child(changed).written if "temp" in name]
    assert changed.info("persistence")["rdb_last_bgsave_status"] == "err"
    assert rdb_outcomes(*changed.moments) <= {"old", "new"}
    assert rdb_outcomes(changed.ask("SAVE")) == {"new"}

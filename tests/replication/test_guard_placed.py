"""A primary that takes its data back keeps a snapshot that somebody has put in its folder."""

import pytest

from tests.replication.guarded import crash, discarded, fill, group_of, recover

UNUSED = "dump.rdb.unused"


@pytest.mark.parametrize("save", ["60 1", ""])
@pytest.mark.parametrize("then", ["nothing", "crash", "shutdown"])
def test_a_backup_that_is_put_in_place_after_a_crash_is_kept(save: str, then: str) -> None:
    group, primary, _ = group_of(1)
    primary.settings["save"] = save
    primary.client.pipeline("SET k backup", "SAVE")
    backup, backup_digest = primary.disk.files()["dump.rdb"], primary.digest()
    digest = fill(primary, "old snapshot")
    primary.kill()
    primary.disk.overwrite("dump.rdb", backup)
    primary.boot()
    if then == "shutdown":
        primary.batch(primary.node.persist_before_exit)
    if then != "nothing":
        crash(primary)
    recover(group, digest)
    if save and then != "shutdown":
        assert primary.disk.files()[UNUSED] == backup
    elif save:  # The shutdown has saved the backup's data again.
        assert b"backup" in primary.disk.files()[UNUSED]
    else:
        assert discarded(primary) == backup_digest
    assert primary.logged(f"is kept as {UNUSED if save else 'discarded-6379.rdb'}. To restore it")


@pytest.mark.parametrize("save", ["60 1", ""])
def test_an_ordinary_crash_leaves_no_further_file(save: str) -> None:
    group, primary, _ = group_of(1)
    primary.settings["save"] = save
    digest = fill(primary, "old snapshot")
    for _ in range(2):
        crash(primary)
        recover(group, digest)
        primary("SET", "k", primary.position[1])
        digest = primary.digest()
    assert sorted(primary.disk.names()) == ["dump.rdb", "replication-6379.json"]

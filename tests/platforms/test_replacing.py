"""Replacing a file: a failure leaves the old one, and the new one has the same access."""

import errno
import os

import pytest

from pyredis.base.system import files
from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.persistence.store import store
from pyredis.server.process.disk import Directory

WRITERS = {
    "tools": lambda path, chunks: replace_file(path, chunks, mode=PRIVATE),
    "server": lambda path, chunks: store(Directory(str(path.parent)), path.name, "temp", chunks),
}


@pytest.fixture(params=WRITERS)
def write(request):
    return WRITERS[request.param]


def test_a_failure_in_the_middle_leaves_only_the_old_file(tmp_path, write):
    def chunks():
        yield b"new"
        raise EOFError

    (tmp_path / "a").write_bytes(b"old")
    with pytest.raises(EOFError):
        write(tmp_path / "a", chunks())
    assert [path.read_bytes() for path in tmp_path.iterdir()] == [b"old"]


@pytest.mark.unix("file modes")
def test_a_new_file_is_private_and_a_replaced_one_keeps_its_mode(tmp_path, write):
    path = tmp_path / ("a" * 255)
    write(path, [b"1"])
    assert path.stat().st_mode & 0o777 == 0o600
    path.chmod(0o664)
    write(path, [b"2"])
    assert (path.read_bytes(), path.stat().st_mode & 0o777) == (b"2", 0o664)


@pytest.mark.root("gives a file to another user")
def test_a_replaced_file_keeps_its_owner(tmp_path, write):
    path = tmp_path / "a"
    path.touch(0o440)
    os.chown(path, 1234, 5678)
    write(path, [b"new"])
    status = path.stat()
    assert (status.st_uid, status.st_gid, status.st_mode & 0o777) == (1234, 5678, 0o440)


@pytest.mark.unix("file modes")
def test_another_group_does_not_inherit_the_rights_of_the_old_one(tmp_path, monkeypatch):
    def refuse(*arguments):
        raise PermissionError

    (tmp_path / "a").touch()
    (tmp_path / "a").chmod(0o664)
    monkeypatch.setattr(os, "fchown", refuse)
    replace_file(tmp_path / "a", [b"new"])
    assert (tmp_path / "a").stat().st_mode & 0o777 == 0o644


@pytest.mark.unix("named pipes")
def test_a_pipe_is_written_and_not_replaced(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    with open(os.open(tmp_path / "pipe", os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        replace_file(tmp_path / "pipe", [b"a", b"b"])
        assert reader.read() == b"ab"


@pytest.mark.unix("opens a directory")
@pytest.mark.parametrize("code", [errno.EINVAL, errno.EBADF])
def test_a_directory_that_cannot_be_synced_is_no_failure(tmp_path, monkeypatch, code):
    def sync(fd):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(files, "sync", sync)
    files.sync_directory(str(tmp_path))
    code = errno.EIO
    with pytest.raises(OSError, match="Input/output"):
        files.sync_directory(str(tmp_path))

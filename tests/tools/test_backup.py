"""Creating, verifying, rotating and restoring backups of running nodes."""

from __future__ import annotations

import errno
import hashlib
import itertools
import json
import os
import shutil
import socket
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import trustme

from pyredis.persistence.aof.manifest import Manifest, decode
from pyredis.protocol.client.blocking import Client, Target
from pyredis.tools.backup.backups import LISTING, _open_as_owner, backups, node_name, restore
from pyredis.tools.backup.folder_users import find_folder_user
from pyredis.tools.cli import main
from pyredis.tools.console import ToolError
from pyredis.tools.files.check_aof import AOF_FOLDER
from tests.support import Node, RealRedis, WireClient, free_port
from tests.support.processes import info, until


@pytest.fixture
def real(redis_server: str) -> Iterator[RealRedis]:
    node = RealRedis(
        "--appendonly", "yes", "--dbfilename", "data.rdb", "--appendfilename", "my.aof"
    )
    yield node
    node.close()


@pytest.fixture
def store(tmp_path: Path) -> Path:
    return tmp_path / "backups"


def run(*arguments: object) -> int:
    return main(["backup", *map(str, arguments)])


def fill(client: WireClient) -> bytes:
    """Write some data and return their digest."""
    for number in range(100):
        client("SET", f"key:{number}", "value" * number)
    client("RPUSH", "list", *range(50))
    client("HSET", "hash", "f", "v")
    client("EXPIRE", "hash", 1000)
    digest: bytes = client("DEBUG", "DIGEST")
    return digest


def only(store: Path) -> str:
    found = backups(str(store))
    assert len(found) == 1
    return found[0].path


def test_backup_of_redis_with_an_aof_round_trips(
    real: RealRedis, store: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    client = real.client()
    digest = fill(client)
    assert run("create", store, "--port", real.port) == 0
    path = only(store)
    assert sorted(os.listdir(path)) == [AOF_FOLDER, LISTING, "dump.rdb"]
    assert run("verify", path) == 0
    assert "dump.rdb: 102 keys" in capsys.readouterr().out
    assert run("list", store) == 0
    assert "RDB and AOF" in capsys.readouterr().out

    folder = tmp_path / "new"
    assert run("restore", path, "--to", real.folder, "--force") == 1, "the node is still running"
    assert f"uses {real.folder}. Stop it first" in capsys.readouterr().err
    real.process.kill()
    real.process.wait()
    assert run("restore", path, "--to", folder) == 0
    assert sorted(os.listdir(folder)) == [AOF_FOLDER, "data.rdb"]
    assert "my.aof.manifest" in os.listdir(folder / AOF_FOLDER)
    for options in (("--appendonly", "yes"), ("--appendonly", "no")):
        again = started(folder, *options, "--dbfilename", "data.rdb", "--appendfilename", "my.aof")
        try:
            assert again.client()("DEBUG", "DIGEST") == digest
        finally:
            again.process.kill()
            again.process.wait()


def started(folder: Path, *options: str) -> RealRedis:
    """Start redis-server on a data directory, and wait until it has loaded the data."""
    node = RealRedis(*options, "--dir", str(folder))
    while b"loading:1" in node.client()("INFO", "persistence"):
        pass
    return node


@pytest.mark.needs("redis-server")
def test_backup_of_pyredis_round_trips(node: Node, store: Path, tmp_path: Path) -> None:
    client = node.client()
    digest = fill(client)
    assert run("create", store, "--port", node.port) == 0
    folder = tmp_path / "new"
    assert run("restore", only(store), "--to", folder, "--port", free_port()) == 0
    again = started(folder)
    try:
        assert again.client()("DEBUG", "DIGEST") == digest
    finally:
        again.close()


def test_backup_over_the_network_round_trips(real: RealRedis, store: Path, tmp_path: Path) -> None:
    digest = fill(real.client())
    for diskless in (b"yes", b"no"):
        real.client()("CONFIG", "SET", "repl-diskless-sync", diskless)
        real.client()("CONFIG", "SET", "repl-diskless-sync-delay", "0")
        shutil.rmtree(store, ignore_errors=True)
        assert run("create", store, "--port", real.port, "--over-wire") == 0
        assert sorted(os.listdir(only(store))) == [LISTING, "dump.rdb"]
    folder = tmp_path / "new"
    port = free_port()
    assert run("restore", only(store), "--to", folder, "--make-aof", "--port", port) == 0
    again = started(folder, "--appendonly", "yes")
    try:
        assert again.client()("DEBUG", "DIGEST") == digest
    finally:
        again.close()


@pytest.mark.slow
def test_rotation_keeps_the_newest_backups(
    node: Node, store: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (store / "something-else").mkdir(parents=True)
    for _ in range(3):
        assert run("create", store, "--port", node.port, "--keep", 2) == 0
    names = [backup.name for backup in backups(str(store))]
    assert len(names) == 2
    assert capsys.readouterr().out.count("Removed ") == 1
    assert {"something-else", *names} == set(os.listdir(store)), "other files are not touched"


@pytest.mark.slow
def test_each_node_keeps_its_own_backups(store: Path) -> None:
    nodes = [Node("--save", "") for _ in range(2)]
    try:
        for node in (*nodes, *nodes):
            assert run("create", store, "--port", node.port, "--keep", 1) == 0
    finally:
        for node in nodes:
            node.close()
    kept = [backup.listing["node"]["port"] for backup in backups(str(store))]
    assert kept == [node.port for node in nodes]


@pytest.mark.unix("symbolic links")
def test_error_message_names_the_real_cause(
    node: Node, store: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "dump.rdb").symlink_to("dump.rdb")  # a symlink loop is unreadable even for root
    assert run("create", store, "--port", node.port, "--data-dir", tmp_path) == 1
    assert f"{tmp_path}/dump.rdb: Too many levels of symbolic links" in capsys.readouterr().err
    (store / "loop").mkdir(parents=True)
    (store / "loop" / LISTING).symlink_to(LISTING)
    assert run("list", store) == 1
    assert f"{store}/loop/{LISTING}: Too many levels" in capsys.readouterr().err


def test_backup_does_not_change_the_node(real: RealRedis, store: Path) -> None:
    """A backup changes nothing on the node, so a killed backup leaves nothing to clean up."""
    client = real.client()
    assert run("create", store, "--port", real.port) == 0
    assert b"cmdstat_config|set" not in client("INFO", "commandstats")


def test_backup_survives_a_concurrent_aof_rewrite(
    node: Node, store: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A backup succeeds even if an AOF rewrite deletes files after the manifest was read."""
    client = node.client()
    client("CONFIG", "SET", "appendonly", "yes")
    until(lambda: info(client, "aof_rewrite_in_progress") == "0")
    read: list[Manifest] = []

    def slow(text: bytes) -> Manifest:
        if not read:
            client("BGREWRITEAOF")
            until(lambda: info(client, "aof_rewrite_in_progress") == "0")
        read.append(decode(text))
        return read[-1]

    monkeypatch.setattr("pyredis.tools.backup.backups.decode", slow)
    assert run("create", store, "--port", node.port) == 0
    assert len(read) == 2
    assert read[0].parts != read[1].parts
    assert run("verify", only(store)) == 0


@pytest.mark.slow
def test_backup_includes_configuration_and_users(
    store: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    configuration = tmp_path / "my.conf"
    configuration.write_text("aclfile my.acl\nmasterauth secret\n")
    data = tmp_path / "data"
    data.mkdir()
    (data / "my.acl").write_text("user joe on >pw ~* +@all\n")
    node = Node(str(configuration), "--dir", str(data))
    try:
        assert run("create", store, "--port", node.port) == 0
        path = Path(only(store))
        assert (path / "redis.conf").read_bytes() == configuration.read_bytes()
        assert (path / "users.acl").read_bytes() == (data / "my.acl").read_bytes()
        assert (path / "redis.conf").stat().st_mode & 0o077 == 0, "the file contains passwords"
        assert path.stat().st_mode & 0o077 == 0, "other users could read the data"
        assert run("restore", path, "--to", tmp_path / "new") == 0
        assert sorted(os.listdir(tmp_path / "new")) == ["dump.rdb", "my.acl", "my.conf"]
        assert (tmp_path / "new" / "my.conf").stat().st_mode & 0o077 == 0
        (tmp_path / "new" / "my.conf").write_text("hz 20")
        assert run("restore", path, "--to", tmp_path / "new", "--force") == 0
        assert (tmp_path / "new" / "my.conf").read_text() == "hz 20"
        assert "my.conf exists and was kept" in capsys.readouterr().out
        configuration.unlink()
        assert run("create", store, "--port", node.port) == 0
        missing = f"The backup omits {configuration}: No such file or directory"
        assert missing in capsys.readouterr().out
    finally:
        node.close()


def test_node_names_are_stable_and_distinct() -> None:
    """A node has the same name however it is reached, and nodes on other machines have
    other names.
    """
    here = {node_name(Target(host, 7000)) for host in ("localhost", "127.0.0.1", "::1")}
    assert len(here) == 1
    others = [Target("10.0.0.1", 7000), Target(port=7001), Target(unix_path="/run/r.sock")]
    others += [Target("127.0.0.2", 7000), Target("127.0.0.3", 7000)]  # as in ``pyredis up``
    assert len(here | set(map(node_name, others))) == 6


@pytest.mark.linux("finds the process that uses a directory")
def test_node_in_another_directory_does_not_block_a_restore(
    node: Node, store: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """Only a node that uses the target directory blocks a restore, whatever its port."""
    other = Node("--save", "", "--requirepass", "secret")
    try:
        assert run("create", store, "--port", node.port) == 0
        (tmp_path / "there").mkdir()
        for port in (node.port, other.port, free_port()):
            to = ("--port", port, "--force", "--to")
            assert run("restore", only(store), *to, tmp_path / f"new-{port}") == 0
            if port != other.port:  # this node does not reveal its directory without authentication
                assert run("restore", only(store), *to, tmp_path / "there") == 0
            capsys.readouterr()
            assert run("restore", only(store), *to, other.folder) == 1
            assert f"PID {other.process.pid} uses {other.folder}" in capsys.readouterr().err
    finally:
        other.close()


def test_node_that_cannot_be_inspected_blocks_a_restore(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A node whose directory is unknown blocks a restore into any non-empty directory.

    The node may be in a container, so any such directory could be its own.
    """
    target = Target(port=7000)
    monkeypatch.setattr("pyredis.tools.backup.folder_users.is_listening", lambda target: True)
    for there, has_files, expected in (
        (str(tmp_path), False, "The node at 127.0.0.1:7000"),
        ("/", False, ""),
        ("/not/here", False, ""),
        (
            "",
            True,
            "Perhaps the node at 127.0.0.1:7000 (set REDISCLI_AUTH to let this tool ask it)",
        ),
    ):
        monkeypatch.setattr(
            "pyredis.tools.backup.folder_users._folder_of", lambda target, is_=there: is_
        )
        if has_files:
            (tmp_path / "dump.rdb").touch()
        assert find_folder_user(str(tmp_path), target) == expected


def test_verification_detects_damage(
    node: Node, store: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    fill(node.client())
    assert run("create", store, "--port", node.port) == 0
    path = Path(only(store))
    data = (path / "dump.rdb").read_bytes()
    (path / "dump.rdb").write_bytes(data[:50] + b"x" + data[51:])
    assert run("verify", path) == 1
    assert "does not match the backup" in capsys.readouterr().err
    assert run("restore", path, "--to", store / "new", "--port", free_port()) == 1
    assert not (store / "new").exists()
    (path / "dump.rdb").unlink()
    assert run("verify", path) == 1
    (path / LISTING).write_text("{")
    assert run("verify", path) == 1
    assert "backup.json is damaged" in capsys.readouterr().err


ELSEWHERE = ["../evil", "/tmp/evil", "a/b", "..", ".", "", "a\0b"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", ELSEWHERE)
def test_file_names_cannot_escape_the_backup(
    node: Node, store: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], name: str
) -> None:
    """A crafted ``backup.json`` cannot make a restore read or write outside its two directories."""
    client = node.client()
    client("CONFIG", "SET", "appendonly", "yes")
    assert run("create", store, "--port", node.port) == 0
    path = only(store)
    listing = Path(path) / LISTING
    good = json.loads(listing.read_text())
    before = sorted(tmp_path.rglob("*"))
    folders = [file["name"].partition("/")[0] for file in good["files"]]
    doctored = [{**good, "names": {**good["names"], key: name}} for key in good["names"]]
    shard = {**good["files"][0], "name": "shard-1.rdb"}
    doctored.append({**good, "files": [shard], "names": {**good["names"], "shard-1.rdb": name}})
    for file in range(len(good["files"])):
        for prefix in ("", folders[file] + "/"):
            other = json.loads(json.dumps(good))
            other["files"][file]["name"] = prefix + name
            doctored.append(other)
    for content in doctored:
        listing.write_text(json.dumps(content))
        assert run("restore", path, "--to", tmp_path / "new", "--port", free_port()) == 1
        assert "has an invalid file name" in capsys.readouterr().err, content
        assert sorted(tmp_path.rglob("*")) == before


@pytest.mark.skipif(os.name == "nt", reason="needs links and named pipes")
@pytest.mark.parametrize("trick", ["hidden file", "invalid file name", "link", "regular file"])
def test_a_crafted_backup_touches_no_other_file(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], trick: str
) -> None:
    path, home = tmp_path / "backup", tmp_path / "home"
    path.mkdir()
    home.mkdir()
    data = b"REDIS0009\xff" + bytes(8)
    (home / "nodes.conf").write_text("mine")
    (tmp_path / "secret").write_bytes(data)
    name = "shard-1.rdb" if trick == "invalid file name" else "redis.conf"
    names = {each: each for each in ("dump.rdb", AOF_FOLDER, "appendonly.aof")}
    names[name] = {"hidden file": ".profile", "invalid file name": "nodes.conf"}.get(trick, name)
    if trick == "link":
        (path / name).symlink_to(tmp_path / "secret")
    elif trick == "regular file":
        os.mkfifo(path / name)
    else:
        (path / name).write_bytes(data)
    file = {"name": name, "size": len(data), "sha256": hashlib.sha256(data).hexdigest()}
    node = {"name": "a", "address": "a", "port": 0}
    listing = {"format": 1, "created_s": 0, "node": node, "names": names, "files": [file]}
    (path / LISTING).write_text(json.dumps(listing))
    assert run("restore", path, "--to", home) == 1
    assert trick in capsys.readouterr().err
    assert [each.read_bytes() for each in home.iterdir()] == [b"mine"]


@pytest.mark.skipif(os.name == "nt", reason="files have no user IDs")
def test_a_node_cannot_name_a_file_that_its_user_cannot_read(tmp_path: Path) -> None:
    stranger = os.stat_result((0, 0, 0, 0, 54321, 54321, 0, 0, 0, 0))
    secret = tmp_path / "secret"
    secret.touch(0o644)
    tmp_path.chmod(0o700)
    for snapshot, path in (stranger, secret), (secret.stat(), Path(os.devnull)):
        with pytest.raises(OSError, match="the node's user"):
            _open_as_owner(snapshot, path)
    _open_as_owner(secret.stat(), secret).close()
    _open_as_owner(stranger, Path("/etc/passwd")).close()


def test_a_node_does_not_choose_what_is_copied(
    node: Node,
    store: Path,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    secret, config = tmp_path / "secret", Client.config
    secret.write_text("# port 1\nTOKEN=1\n")
    lies = {"aclfile": str(secret)}
    monkeypatch.setattr(Client, "config", lambda self, name: lies.get(name) or config(self, name))
    assert run("create", store, "--port", node.port) == 0
    assert "users.acl" not in os.listdir(only(store))
    assert "secret: neither a configuration nor an ACL file" in capsys.readouterr().out

    lies["dbfilename"] = "./dump.rdb"
    assert run("create", tmp_path / "path", "--port", node.port) == 1
    assert "invalid file name" in capsys.readouterr().err
    assert os.listdir(tmp_path / "path") == []

    lies.clear()
    monkeypatch.setattr(socket.socket, "getpeername", lambda self: ("192.0.2.1", 6379))
    assert run("create", tmp_path / "remote", "--port", node.port) == 1
    assert "is not here: give its path with --data-dir" in capsys.readouterr().err


def test_a_listing_of_another_shape_is_damaged(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = {"name": "dump.rdb", "size": 1, "sha256": ""}
    good = {
        "format": 1,
        "created_s": 0,
        "node": {"name": "", "address": "", "port": 1},
        "names": {name: name for name in ("dump.rdb", "appendonlydir", "appendonly.aof")},
        "files": [file],
    }
    changes = [{"node": 1}, {"node": {}}, {"created_s": 10**30}, {"shards": 5}, {"shards": [1]}]
    changes += [{"files": [{**file, "size": ""}]}, {"shards": ["0-1", "2"]}, {"shards": ["x"]}]
    (tmp_path / "b").mkdir()
    for text in ["[" * 100_000, *(json.dumps({**good, **each}) for each in changes)]:
        (tmp_path / "b" / LISTING).write_text(text)
        assert run("list", tmp_path) == 1
        assert "is damaged" in capsys.readouterr().err
    (tmp_path / "b" / LISTING).write_text(json.dumps(good))
    assert run("list", tmp_path) == 0


def test_restore_does_not_overwrite(
    node: Node, store: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run("create", store, "--port", node.port) == 0
    folder = tmp_path / "data"
    folder.mkdir()
    (folder / "dump.rdb").write_bytes(b"precious")
    to = ("restore", only(store), "--to", folder, "--port", free_port())
    assert run(*to) == 1
    assert "already contains data (dump.rdb)" in capsys.readouterr().err
    assert (folder / "dump.rdb").read_bytes() == b"precious"
    assert run(*to, "--force") == 0
    aside = next(folder.glob("before-restore-*"))
    assert (aside / "dump.rdb").read_bytes() == b"precious"
    assert (folder / "dump.rdb").read_bytes()[:5] == b"REDIS"


OLD_FILES = {"dump.rdb": b"snapshot", f"{AOF_FOLDER}/appendonly.aof.manifest": b"manifest"}


def contents(folder: Path) -> dict[str, bytes]:
    files = (each for each in folder.rglob("*") if each.is_file())
    return {each.relative_to(folder).as_posix(): each.read_bytes() for each in files}


def test_a_restore_that_fails_at_any_move_keeps_the_old_data(
    node: Node, store: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert run("create", store, "--port", node.port) == 0
    folder = tmp_path / "data"
    (folder / AOF_FOLDER).mkdir(parents=True)
    for name, data in OLD_FILES.items():
        (folder / name).write_bytes(data)

    def restore_with(failing: range, error: BaseException) -> None:
        numbers = itertools.count()

        def rename(old: str, new: str) -> None:
            fails = next(numbers) in failing
            if not fails or isinstance(error, KeyboardInterrupt):
                os.rename(old, new)
            if fails:
                raise error

        monkeypatch.setattr("pyredis.tools.backup.backups.rename", rename)
        restore(backups(str(store))[0], str(folder), force=True, from_rdb=True, emit=print)

    busy = OSError(errno.EBUSY, "busy")
    for move, error in itertools.product(range(4), (busy, KeyboardInterrupt())):
        with pytest.raises((ToolError, KeyboardInterrupt)):
            restore_with(range(move, move + 1), error)
        assert contents(folder) == OLD_FILES
        assert sorted(os.listdir(folder)) == [AOF_FOLDER, "dump.rdb"]

    with pytest.raises(ToolError, match="could not be undone") as failure:
        restore_with(range(3, 99), busy)
    (aside,) = folder.glob("before-restore-*")
    assert str(aside) in str(failure.value)
    assert contents(aside) == OLD_FILES


def test_a_failure_leaves_nothing_behind(
    real: RealRedis, store: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    real.client()("PING")  # its files exist once it answers
    manifest = Path(real.folder) / AOF_FOLDER / "my.aof.manifest"
    manifest.write_text("nonsense\n")
    assert run("create", store, "--port", real.port) == 1
    assert os.listdir(store) == []
    assert run("create", store, "--port", real.port, "--data-dir", store) == 1
    assert "give it with --data-dir" in capsys.readouterr().err
    assert run("create", store, "--port", free_port()) == 1
    assert "Could not connect to Redis at" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ([], "the following arguments are required: command"),
        (["create", "x", "--port", "99999"], "expected a port from 1 to 65535"),
        (["create", "x", "--port", "-1"], "expected a port from 1 to 65535"),
        (["create", "x", "--keep", "0"], "expected a positive integer"),
        (["create", "x", "--timeout", "nan"], "expected a positive integer"),
        (["restore", "x"], "the following arguments are required: --to"),
    ],
)
def test_invalid_arguments_are_rejected(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as caught:
        main(["backup", *arguments])
    assert caught.value.code == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize("reply", [b"HTTP/1.1 400 Bad Request\r\n", b":x\r\n", b"*\r\n"])
def test_non_redis_server_is_reported(reply: bytes, capsys: pytest.CaptureFixture[str]) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]

        def answer() -> None:
            with listener.accept()[0] as link:
                link.recv(1000)
                link.sendall(reply)

        thread = threading.Thread(target=answer)
        thread.start()
        assert main(["backup", "create", "x", "--port", str(port)]) == 1
        thread.join()
    assert capsys.readouterr().err == (
        f"127.0.0.1:{port} is not a Redis server: not a reply: {reply!r}\n"
    )


@pytest.mark.needs("redis-server")
def test_backup_authenticates_with_a_password(store: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    node = RealRedis("--requirepass", "secret")
    try:
        assert run("create", store, "--port", node.port) == 1
        assert run("create", store, "--port", node.port, "--pass", "secret") == 0
        monkeypatch.setenv("REDISCLI_AUTH", "secret")
        assert run("create", store, "--port", node.port, "--user", "default") == 0
    finally:
        node.close()


def test_last_aof_file_is_copied_up_to_its_last_valid_command(real: RealRedis, store: Path) -> None:
    client = real.client()
    fill(client)
    part = Path(real.folder) / AOF_FOLDER / "my.aof.1.incr.aof"
    size = part.stat().st_size
    with part.open("ab") as file:
        file.write(b"*3\r\n$3\r\nSET\r\n$1\r\nx")
    assert run("create", store, "--port", real.port) == 0
    copied = Path(only(store)) / AOF_FOLDER / "my.aof.1.incr.aof"
    assert copied.stat().st_size == size
    done = subprocess.run(
        ["redis-check-aof", copied.parent / "appendonly.aof.manifest"],
        capture_output=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0


@pytest.mark.slow
def test_backup_works_over_tls(
    store: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    authority, port = trustme.CA(), free_port()
    issued = authority.issue_cert("localhost", "127.0.0.1")
    issued.private_key_and_cert_chain_pem.write_to_path(tmp_path / "both.pem")
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    node = Node(
        "--tls-port", str(port), "--tls-cert-file", str(tmp_path / "both.pem"), "--tls-key-file",
        str(tmp_path / "both.pem"), "--tls-ca-cert-file", str(tmp_path / "ca.pem"),
    )  # fmt: skip
    names = {"--cert": "both.pem", "--key": "both.pem", "--cacert": "ca.pem"}
    files = [word for name, file in names.items() for word in (name, tmp_path / file)]
    try:
        assert run("create", store, "--port", port, "--tls") == 1
        assert "certificate verify failed" in capsys.readouterr().err
        assert run("create", store, "--port", port, "--tls", *files) == 0
        assert run("create", store, "--port", port, "--tls", "--insecure", *files[:4]) == 0
    finally:
        node.close()

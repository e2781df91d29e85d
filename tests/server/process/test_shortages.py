"""Real processes that lack memory, descriptors or disk space lose nothing, and say so."""

import contextlib
import socket
import subprocess
import sys

import pytest

from pyredis import local
from pyredis.protocol.resp import encode_command
from tests.support import ROOT, ReplyError
from tests.support.processes import running, until

resource = pytest.importorskip("resource")
pytestmark = [pytest.mark.slow, pytest.mark.linux("limits other processes")]

POLICIES = ["always", "everysec", "no"]
PYREDIS = [sys.executable, "-m", "pyredis.tools.cli"]


@pytest.fixture
def small_disk(tmp_path):
    folder = tmp_path / "small"
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256k", "tmpfs", folder], check=True)
    yield folder
    subprocess.run(["umount", "--lazy", folder], check=True)


def write_until_refused(client, values):
    """Return the keys whose SET was acknowledged before the first error or disconnection."""
    keys = []
    with contextlib.suppress(OSError, EOFError):
        for number, value in enumerate(values):
            client.socket.sendall(encode_command((b"SET", b"%d" % number, value)))
            if client.socket.recv(1000) != b"+OK\r\n":
                break
            keys.append(b"%d" % number)
    return keys


def assert_all_survive(folder, keys):
    with running(folder, "--appendonly", "yes") as server:
        assert set(keys) <= set(server.client()("KEYS", "*"))


@pytest.mark.plants_defect
@pytest.mark.parametrize("policy", POLICIES)
@pytest.mark.parametrize("room_mb", [55, 110])
def test_acknowledged_writes_survive_a_lack_of_memory(tmp_path, policy, room_mb):
    with running(tmp_path, "--appendonly", "yes", "--appendfsync", policy) as server:
        with open(f"/proc/{server.process.pid}/statm") as sizes:
            limit = int(sizes.read().split()[0]) * resource.getpagesize() + (room_mb << 20)
        resource.prlimit(server.process.pid, resource.RLIMIT_AS, (limit, limit))
        keys = write_until_refused(server.client(), [b"x" * (20 << 20)])  # It may be refused.
        client = server.client()
        keys += [key for key in (b"a", b"b") if client("SET", key, 1) == b"OK"]
        server.process.kill()
    assert keys[-2:] == [b"a", b"b"]
    assert_all_survive(tmp_path, keys)


@pytest.mark.root("mounts a tmpfs")
@pytest.mark.parametrize("policy", POLICIES)
def test_acknowledged_writes_survive_a_full_disk(small_disk, policy):
    with running(small_disk, "--appendonly", "yes", "--appendfsync", policy) as server:
        keys = write_until_refused(server.client(), [b"x" * 10_000] * 40)
        server.process.kill()
    assert 10 < len(keys) < 40
    assert_all_survive(small_disk, keys)


@pytest.mark.root("mounts a tmpfs")
def test_a_snapshot_that_does_not_fit_leaves_the_older_one(tmp_path, small_disk):
    with running(tmp_path, "--rdbcompression", "no", "--repl-diskless-sync-delay", "0") as server:
        fetch = [*PYREDIS, "cli", "-p", str(server.port), "--rdb", small_disk / "b.rdb"]
        subprocess.run(fetch, check=True, cwd=ROOT)
        older = (small_disk / "b.rdb").read_bytes()
        server.client()("SET", "a", "x" * 300_000)
        done = subprocess.run(fetch, capture_output=True, text=True, cwd=ROOT)
    assert done.stderr == f"{small_disk}/b.rdb: No space left on device\n"
    assert {path.read_bytes() for path in small_disk.iterdir()} == {older}


@pytest.mark.parametrize(
    "words",
    [
        ["--help"],
        ["rdb", "tests/stored/snapshot/dump.rdb"],
        ["check-aof", "tests/stored/aof/appendonlydir/appendonly.aof.manifest"],
        ["lab", "run", "lesson/4/always"],
    ],
    ids=lambda words: words[0],
)
def test_output_to_a_full_disk_gets_one_line(words):
    with open("/dev/full", "w") as full:
        done = subprocess.run(
            [*PYREDIS, *words], stdout=full, stderr=subprocess.PIPE, text=True, cwd=ROOT
        )
    assert done.returncode == 2
    assert done.stderr.endswith(": No space left on device\n")
    assert done.stderr.count("\n") == 1


@pytest.mark.parametrize(
    "words", ["rdb --json {file}", "cli -p {port} --scan", "cli -p {port} --rdb -"]
)
def test_unbuffered_output_is_not_cut_silently(words, tmp_path):
    """The last write is taken only in part, which is no error of the system."""
    options = "--repl-diskless-sync-delay", "0"
    with running(tmp_path, *options) as server, open(tmp_path / "out", "w") as out:
        server.client()("MSET", "a" * 200, 1, "b" * 200, 2)
        server.client()("SAVE")
        words = words.format(file=tmp_path / "dump.rdb", port=server.port).split()
        command = [sys.executable, "-u", "-B", *PYREDIS[1:], *words]
        size = len(subprocess.run(command, capture_output=True, check=True, cwd=ROOT).stdout)
        limit = ["prlimit", f"--fsize={size - 3}"]
        done = subprocess.run([*limit, *command], stdout=out, stderr=subprocess.PIPE, cwd=ROOT)
    assert done.returncode == 2
    assert done.stderr.endswith(b": File too large\n")


def test_a_tool_that_cannot_start_a_thread_gets_one_line():
    """No thread fits, because its stack would be larger than the address space."""
    limits = ["prlimit", f"--stack={1 << 34}", f"--as={1 << 33}"]
    words = "lab compare lesson/4/always --vary appendfsync=no,always --jobs 2 --seeds 1..2"
    done = subprocess.run(
        [*limits, *PYREDIS, *words.split()], capture_output=True, text=True, cwd=ROOT, timeout=60
    )
    assert (done.returncode, done.stderr.count("\n")) == (2, 1)
    assert "cannot start a thread" in done.stderr


def test_clients_leave_a_cluster_node_the_descriptors_for_its_files(tmp_path):
    with contextlib.ExitStack() as stack:
        options = "--cluster-enabled", "yes", "--cluster-port"
        ports = [local.ports.free_cluster_port() for _ in range(10)]
        nodes = []
        for port in ports:
            (tmp_path / str(port)).mkdir()
            within = () if nodes else ("prlimit", "--nofile=80")
            node = running(tmp_path / str(port), *options, str(port), within=within)
            nodes.append(stack.enter_context(node))
        client = nodes[0].client()
        for node, port in zip(nodes[1:], ports[1:], strict=True):
            client("CLUSTER", "MEET", "127.0.0.1", node.port, port)
        until(lambda: len(client("CLUSTER", "LINKS")) == 18, 30)
        for _ in range(70):
            last = stack.enter_context(socket.create_connection(("127.0.0.1", nodes[0].port), 10))
        assert b"max number of clients" in last.recv(100)
        assert client("CLUSTER", "SAVECONFIG") == b"OK"
        assert not isinstance(client("BGSAVE"), ReplyError)


def test_the_requests_of_a_closed_client_run(tmp_path):
    with running(tmp_path) as server:
        client = server.client()
        client("ZADD", "z", *(each for number in range(5000) for each in (number, number)))
        with socket.create_connection(("127.0.0.1", server.port)) as leaving:
            leaving.sendall(b"".join(b"ZUNIONSTORE u%d 2 z z\r\n" % each for each in range(40)))
        until(lambda: client("DBSIZE") == 41, 10)

"""The files in this folder were written by release 1.0.0, and must open whole. Never renew them.

Each data folder is the result of ``writes.txt``. Logs and empty lock files are left out, and the
paths in the configuration files were shortened to ``/data``.
"""

from __future__ import annotations

import shlex
import shutil
from random import Random

import pytest

from pyredis.base.interfaces.system import ManualClock
from pyredis.cluster.server.kind import ClusterKind
from pyredis.config.config import Config
from pyredis.server.assembly import Ports, build_node
from pyredis.server.inmemory.disk import SimDisk
from pyredis.server.inmemory.files import MemoryFiles
from pyredis.tools.up import kept, options
from tests.cluster.scripted import NodesConf
from tests.sentinel.solo import Solo
from tests.stored.folders import STORED, assert_whole, copied, expected, read_all
from tests.support import EngineClient
from tests.support.disks import ManualChildren
from tests.support.processes import running, until


@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_snapshot(tmp_path, appendonly):
    assert_whole(copied("snapshot", tmp_path), appendonly=appendonly)


def test_aof(tmp_path):
    assert_whole(copied("aof", tmp_path))


def test_aof_with_the_snapshot_of_its_shutdown(tmp_path):
    folder = copied("aof", tmp_path)
    shutil.copy(STORED / "snapshot/dump.rdb", folder)
    assert_whole(folder)
    assert_whole(folder)


def test_raft_folder(tmp_path):
    member = "--raft-nodes", "127.0.0.1:7041", "--replica-announce-port", "7041"
    with running(copied("raft", tmp_path), *member) as server:
        client = server.client()
        until(lambda: client("GET", "string") == b"hello world")
        assert read_all(client) == expected()


@pytest.mark.parametrize(
    ("name", "kind", "words", "nodes"),
    [
        ("up", "", [], ["."]),
        ("up-group", "sentinel", ["--port=17810", "--replicas=1"], ["node-1", "node-2"]),
    ],
)
def test_folder_of_up(tmp_path, name, kind, words, nodes):
    folder = copied(name, tmp_path)
    group, _ = options.parse("up", kind, [*words, f"--keep={folder}"], "")
    with kept.reserved(folder, group):
        layout = kept.resume(folder, group, group.layout())
    for node in nodes:
        assert_whole(folder / node)
    for node in layout.nodes:
        if node.is_sentinel:
            old = (STORED / name / node.name / "sentinel.conf").read_text().splitlines()
            known = [shlex.split(line) for line in old if "known-" in line]
            assert [shlex.split(line) for line in node.directives if "known-" in line] == known


def test_configuration_of_a_sentinel():
    sentinel = Solo()
    sentinel.shell.saved = (STORED / "up-group/sentinel-1/sentinel.conf").read_text().splitlines()
    sentinel.restart()
    assert sentinel.client("SENTINEL", "MYID") == b"6617a4d316e23d330045f5454594ea8dc7d624cd"
    address = sentinel.client("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "mymaster")
    assert address == [b"127.0.0.1", b"17810"]
    assert len(sentinel.client("SENTINEL", "REPLICAS", "mymaster")) == 1
    assert len(sentinel.client("SENTINEL", "SENTINELS", "mymaster")) == 2


def test_configuration_of_a_cluster_node():
    text = (STORED / "cluster/nodes.conf").read_text()
    config, clock = Config(), ManualClock()
    config.cluster_enabled = True
    ports = Ports(clock, Random(1), SimDisk(), ManualChildren(), MemoryFiles())
    client = EngineClient(build_node(ClusterKind(NodesConf(text)), config, ports), clock)

    def ids_roles_epochs_and_slots(lines):
        return sorted((words[0], words[2], words[6], words[8]) for words in map(str.split, lines))

    shown = client("CLUSTER", "NODES").decode().splitlines()
    assert ids_roles_epochs_and_slots(shown) == ids_roles_epochs_and_slots(text.splitlines()[:2])
    assert b"cluster_current_epoch:5\r\n" in client("CLUSTER", "INFO")

"""A primary that restarts among real processes, with the default settings."""

import random
import shutil
from pathlib import Path

import pytest
import trustme

from pyredis import local
from pyredis.local import HOST, PYREDIS, PYREDIS_SENTINEL, NodeSpec, free_port, wait_until
from pyredis.tools.cli import main
from tests.cluster.groups import LINES
from tests.replication.restarts import KEYS, KINDS, LOSSES, fill, measure, new_group, restart

pytestmark = pytest.mark.slow


def keys_on(group: local.LocalGroup) -> list[int]:
    """Wait until the group is in sync, and return how many of the keys each server has."""
    group.wait_until_stable()
    return [each.call("EXISTS", *KEYS) for each in group.servers]


@pytest.mark.parametrize("loss", LOSSES)
@pytest.mark.parametrize("kind", KINDS)
def test_a_restarted_primary_erases_nothing_unless_it_has_lost_its_folder(
    kind: str, loss: str
) -> None:
    with new_group(kind, PYREDIS, PYREDIS, PYREDIS_SENTINEL) as group:
        damage = measure(group, loss)
    if loss != "folder":
        assert (damage.keys_lost, damage.stale_reads) == (0, 0)
    else:  # As in Redis, except that a cluster takes the empty node for a stranger.
        assert damage.keys_lost == (0 if kind == "cluster" else len(KEYS))


@pytest.mark.parametrize(
    ("kind", "loss"),
    [("pair", "empty"), ("pair", "old snapshot"), ("cluster", "empty"), ("sentinel", "empty")],
)
def test_a_replica_that_runs_redis_keeps_the_data(kind: str, loss: str, redis_server: str) -> None:
    with new_group(kind, PYREDIS, (redis_server,), PYREDIS_SENTINEL) as group:
        assert measure(group, loss).keys_lost == 0


def test_redis_joins_a_new_cluster_without_a_wait(redis_server: str, tmp_path: Path) -> None:
    programs = [PYREDIS, (redis_server,)]
    layout = [NodeSpec(each, local.free_cluster_port(), HOST, LINES) for each in programs]
    with local.LocalGroup(layout, tmp_path) as group:
        primary, replica = group.servers
        primary.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        primary.call("CLUSTER", "MEET", HOST, replica.port)
        primary_id = primary.call("CLUSTER", "MYID")
        wait_until(lambda: primary_id in replica.call("CLUSTER", "NODES"))
        replica.call("CLUSTER", "REPLICATE", primary_id)
        wait_until(lambda: replica.info()["master_link_status"] == "up", 20)
        assert "startup-guard" not in replica.read_log()


def test_a_cache_survives_the_restart_of_its_primary_and_of_both() -> None:
    with local.LocalReplicationGroup() as group:
        primary, replica = group.servers
        fill(primary, "empty")
        primary.stop()
        primary.start()
        assert keys_on(group) == [100, 100]
        for step in (replica.stop, primary.stop, primary.start, replica.start):
            step()
        assert keys_on(group) == [0, 0]
        fill(primary, "empty")


def test_flushall_is_not_undone_by_a_crash() -> None:
    with local.LocalReplicationGroup() as group:
        primary, _ = group.servers
        fill(primary, "old snapshot")
        primary.call("FLUSHALL")
        assert keys_on(group) == [0, 0]
        restart(primary, "old snapshot")
        assert keys_on(group) == [0, 0]


@pytest.mark.parametrize("save", ["", "3600 1"])
def test_a_backup_that_is_restored_on_the_primary_reaches_the_replica(
    save: str, tmp_path: Path
) -> None:
    with local.LocalReplicationGroup(directives=[f'save "{save}"']) as group:
        primary, _ = group.servers
        fill(primary, "old snapshot")
        shutil.copy(primary.folder / "dump.rdb", tmp_path)
        primary.stop()
        shutil.copy(tmp_path / "dump.rdb", primary.folder)
        primary.start()
        assert keys_on(group) == [10, 10]


def test_the_data_comes_back_over_tls_from_a_replica_with_the_least_rights(tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    certificate = authority.issue_cert(HOST)
    certificate.private_key_and_cert_chain_pem.write_to_path(tmp_path / "cert.pem")
    tls = [f"tls-{name}-file {tmp_path}/cert.pem" for name in ("cert", "key")]
    tls.append(f"tls-ca-cert-file {tmp_path}/ca.pem")
    port = free_port()
    first = (f"tls-port {port}", "user copy on >secret +psync +replconf +ping")
    login = ("masteruser copy", "masterauth secret", "tls-replication yes")
    second = (f"tls-port {free_port()}", f"replicaof {HOST} {port}", *login)
    common = (*tls, "repl-diskless-sync-delay 0")
    servers = [NodeSpec(PYREDIS, free_port(), HOST, common + each) for each in (first, second)]
    with local.LocalGroup(servers) as group:
        primary, _ = group.servers
        primary.call("SET", "large", random.Random(1).randbytes(3_000_000))
        fill(primary, "empty")
        restart(primary, "empty")
        wait_until(lambda: primary.info()["connected_slaves"] == "1", 20)
        assert keys_on(group) == [100, 100]
        assert primary.call("STRLEN", "large") == 3_000_000


def test_why_and_doctor_name_the_wait(capsys: pytest.CaptureFixture[str]) -> None:
    with local.LocalReplicationGroup() as group:
        primary, replica = group.servers
        replica.kill()
        for tool in ("why", "doctor"):
            record = primary.folder / f"replication-{primary.port}.json.rdb"
            record.write_text('{"replicas": "r:1"}')
            restart(primary, "empty")
            main([tool, f"{HOST}:{primary.port}"])
            assert "startup-guard waits up to 4 s" in " ".join("".join(capsys.readouterr()).split())
        wait_until(lambda: "startup_guard" not in primary.info())
        assert primary.call("SET", "k", 1) == "OK"

"""Raft groups of real processes, with real clients, passwords and TLS."""

import socket
import subprocess
import sys
from pathlib import Path

import pytest
import redis
import trustme

from pyredis import local
from pyredis.config.config import Config
from pyredis.persistence.rdb.dataset import load
from pyredis.protocol.client.blocking import ResponseError, Target, TransportError

TIMEOUT_MS = 500


@pytest.mark.slow
@pytest.mark.ci
def test_redis_py_follows_the_leader_and_loses_nothing() -> None:
    directives = ["raft-log-max-size 10kb", "enable-debug-command yes"]
    with local.LocalRaftGroup(election_timeout_ms=TIMEOUT_MS, directives=directives) as group:
        sentinels = redis.Sentinel([each.address for each in group.servers])
        # A retry of redis-py can stay with the dead address, so the test repeats the call itself.
        client, old = sentinels.master_for("mymaster", retry=None), group.primary()

        def is_written() -> bool:
            try:
                return client.set("after", 1)
            except redis.ConnectionError, redis.ReadOnlyError:
                return False

        for number in range(100):
            client.set(number, "x" * 200)
        old.kill()
        local.wait_until(is_written, 60, "a new leader serves the client")
        assert client.dbsize() == 101
        old.start()
        group.wait_until_stable()
        assert len({each.call("DEBUG", "DIGEST") for each in group.servers}) == 1

        # A client that closes its side at once, as netcat does, still gets the held reply.
        with socket.create_connection(group.primary().address) as sock:
            sock.sendall(b"INCR after\r\n")
            sock.shutdown(socket.SHUT_WR)
            assert sock.makefile("rb").read() == b":2\r\n"
        with group.primary().connect() as backup:
            assert load(backup.dump(), Config(), 16).dbs[0].data[b"after"] == 2


@pytest.mark.slow
def test_an_endless_script_is_undone_and_costs_the_group_no_member() -> None:
    endless = "while true do pcall(redis.call, ARGV[1], 'count') end"
    directives = ["busy-reply-threshold 10"]
    with local.LocalRaftGroup(election_timeout_ms=TIMEOUT_MS, directives=directives) as group:
        first = group.primary()
        first.call("SET", "count", 7)
        with first.connect() as client:
            client.call("READONLY")
            script, read = client.pipeline([["EVAL", endless, 0, "INCR"], ["GET", "count"]])
        assert "without any effect" in script
        assert read.startswith("LOADING")
        with group.primary().connect() as client, pytest.raises(TransportError):
            client.pipeline([["MULTI"], ["EVAL", endless, 0, "GET"], ["INCR", "count"], ["EXEC"]])
        group.wait_until_stable()
        for member in group.servers:
            member.call("READONLY")
            assert member.call("GET", "count") == b"7"
        follower = next(each for each in group.servers if each is not group.primary())
        with pytest.raises(ResponseError, match="aborted"):
            follower.call("EVAL_RO", endless, 0, "GET")


@pytest.mark.slow
def test_members_log_in_with_tls_and_a_user_of_their_own(tmp_path: Path) -> None:
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca")
    authority.issue_cert("localhost").private_key_and_cert_chain_pem.write_to_path(tmp_path / "own")
    ports = [local.free_port() for _ in range(3)]
    directives = [
        "raft-nodes " + " ".join(f"localhost:{port}" for port in ports),
        f"tls-cert-file {tmp_path}/own",
        f"tls-key-file {tmp_path}/own",
        f"tls-ca-cert-file {tmp_path}/ca",
        "tls-replication yes",
        "requirepass secret",
        "user peer on >other +raft",
        "masteruser peer",
        "masterauth other",
    ]
    login = Target(password="secret")
    nodes = [
        local.NodeSpec(
            local.PYREDIS, local.free_port(), directives=(f"tls-port {port}",), login=login
        )
        for port in ports
    ]
    with local.LocalRaftGroup(
        nodes, election_timeout_ms=TIMEOUT_MS, directives=directives
    ) as group:
        leader = group.primary()
        assert leader.call("SET", "a", 1) == "OK"
        follower = next(each for each in group.servers if each is not leader)

        # While a script runs, the leader's threads log in too, and give signs of life.
        follower.call("CONFIG", "RESETSTAT")

        def is_heard_during_a_script() -> bool:
            leader.call("EVAL", "for i = 1, 1e8 do end", 0)
            return "cmdstat_raft|alive" in follower.info("commandstats")

        local.wait_until(is_heard_during_a_script)

        follower.call("ACL", "SETUSER", "peer", "off")
        follower.call("CLIENT", "KILL", "TYPE", "normal")
        local.wait_until(lambda: "WRONGPASS" in str(leader.call("RAFT", "WHY")))


@pytest.mark.slow
def test_a_folder_serves_one_member_and_no_other_kind_of_server(tmp_path: Path) -> None:
    def refusal(*options: str) -> str:
        with pytest.raises(local.StartError) as error:
            local.LocalServer(*options, folder=tmp_path).__enter__()
        return str(error.value)

    first = local.LocalServer(folder=tmp_path)
    port = local.free_port()
    members = "--raft-nodes", f"127.0.0.1:{first.port}", f"127.0.0.1:{port}", "127.0.0.1:1"
    first.command += members
    with first:
        local.wait_until((tmp_path / "raft/log").exists)
        command = [*local.PYREDIS, "--port", str(port), "--save", "", *members]
        second = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
        assert f"it belongs to the member 127.0.0.1:{first.port}" in second.stdout
        (tmp_path / "raft/log").rename(tmp_path / "away")  # as if both had started at once
        second = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
        assert "another member uses it" in second.stdout
        (tmp_path / "away").rename(tmp_path / "raft/log")
    assert "belongs to a member of a Raft group" in refusal()


@pytest.mark.linux("other systems have only one loopback address")
@pytest.mark.slow
def test_an_ambiguous_member_says_what_to_set(tmp_path: Path) -> None:
    port = local.free_port(["127.0.0.1", "127.0.0.2", "127.0.0.3"])
    members = [f"127.0.0.{number}:{port}" for number in (1, 2, 3)]
    command = [*local.PYREDIS, "--port", str(port), "--raft-nodes", *members]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert "Cannot tell which of the raft-nodes is this server" in ended.stdout
    assert "Set bind" in ended.stdout
    assert not list(tmp_path.iterdir())


def test_a_server_without_raft_nodes_imports_none_of_raft(tmp_path: Path) -> None:
    program = sys.executable, "-X", "importtime", "-m", "pyredis"
    with local.LocalServer(program=program) as server:
        server.call("SET", "a", 1)
        assert "pyredis.engine.engine" in server.read_log()
        assert "pyredis.raft" not in server.read_log()
        assert "held_output" not in server.read_log()

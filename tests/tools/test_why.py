"""``pyredis why`` asks all members of a running group, of either kind."""

import threading
from contextlib import closing
from pathlib import Path

import pytest

from pyredis.local import HOST, PYREDIS, LocalSentinelGroup, free_port
from pyredis.protocol.client.blocking import Client, Target
from pyredis.tools import why
from pyredis.tools.cli import main
from tests.cluster.groups import knows, my_id, nodes, place
from tests.sentinel.groups import OURS, SENTINELS, new_process, until


@pytest.mark.slow
def test_why_queries_all_cluster_nodes(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with nodes(tmp_path, [OURS, OURS]) as (one, other):
        one("CLUSTER", "MEET", HOST, other.port)
        until(lambda: knows(one, [my_id(other)]), 30)
        assert main(["why", place(one)], "pyredis") == 0
        assert "state\n  all:\n    fail: " in capsys.readouterr().out
        other.kill()
        assert main(["why", place(one)], "pyredis") == 0
        output = capsys.readouterr().out
        assert f"{place(other)} did not answer" in output
        assert f"state\n  {place(one)}:\n" in output


def test_why_queries_all_sentinels(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    gone = free_port()
    lines = [
        f"sentinel monitor shop {HOST} {free_port()} 2",
        f"sentinel known-sentinel shop {HOST} {gone} {'a' * 40}",
    ]
    with closing(new_process(SENTINELS[OURS], tmp_path / "one", HOST, free_port(), lines)) as one:
        one.start()
        assert main(["why", place(one)], "pyredis") == 0
        output = capsys.readouterr().out
        verdict, silent, *_ = output.splitlines()
        assert verdict.startswith("Group shop: ")
        assert silent.startswith(f"  {HOST}:{gone} did not answer")
        assert f"failover\n  {place(one)}:\n" in output
        one("SENTINEL", "REMOVE", "shop")
        assert main(["why", place(one)], "pyredis") == 1
        assert "nor in a group with Sentinels" in capsys.readouterr().err


@pytest.mark.slow
def test_why_finds_the_sentinels_of_a_server_and_asks_them_at_once(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    with LocalSentinelGroup([PYREDIS], down_after_ms=60_000) as group:
        (question,) = why.questions(group.servers[0].target)
        assert {each.port for each in question.targets} == {each.port for each in group.sentinels}
        all_connected = threading.Barrier(len(group.sentinels), timeout=20)

        def connect(target: Target, timeout_s: float) -> Client:
            all_connected.wait()
            return Client(target)

        monkeypatch.setattr(why, "Client", connect)
        assert why.show(question, is_complete=True)
        assert "failover\n  all:\n" in capsys.readouterr().out

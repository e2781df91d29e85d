"""Copies of a server's state, made in each of the ways in which it is saved or sent."""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from compat.differential.sequences import Step
from tests.raft.effects.members import FOLLOWER_CLIENT, RELOAD, Pair
from tests.support import EngineClient, to_argv
from tests.support.group import Group, Member

Call = Callable[..., Any]


def copies(requests: Sequence[Sequence[Any]]) -> Iterator[tuple[str, Call]]:
    """Run requests. Yield a name and a client for that server, and then for each of its copies."""
    group = Group()
    primary, replica = group.pair(appendonly="yes", aof_use_rdb_preamble="no")
    for request in requests:
        primary(*request)
    yield "original", primary
    assert primary.info("stats")["sync_full"] == "1"
    yield "replication stream", replica
    replica.kill()
    primary.restart()
    yield "AOF", primary
    _rewrite_aof(primary)
    primary.restart()
    yield "rewritten AOF", primary
    primary.restart(appendonly="no")
    yield "RDB", primary
    late = group.add("late")
    late.follow(primary)
    group.wait_for_links()
    yield "full sync", late

    raft = Pair(clock_offset_ms=0)
    raft.run(Step(0, [to_argv(request) for request in requests]))
    raft.run(Step(FOLLOWER_CLIENT, [RELOAD]))
    follower = EngineClient(raft.follower.node, raft.follower.clock)
    follower("READONLY")
    yield "Raft snapshot", follower


def _rewrite_aof(server: Member) -> None:
    assert b"started" in server("BGREWRITEAOF")
    server.group.wait_until(lambda: server.info("persistence")["aof_rewrite_in_progress"] == "0")
    assert server.info("persistence")["aof_last_bgrewrite_status"] == "ok"

"""A replicated group with the checkers of its invariants. See ``stubs.py``."""

from pyredis.lab.checks.checkers import Checkers
from pyredis.lab.world.network import Endpoint
from pyredis.replication.attached_replica import Phase
from pyredis.replication.backlog import Backlog
from tests.lab.checks.stubs import NOW, ScriptedModel, Stub, StubDataNode, StubRun

REPLID_A = "a" * 40
REPLID_B = "b" * 40


def checked_run() -> StubRun:
    """Return a run with checkers, in which the primary a and its replicas b and c have started."""
    run = StubRun()
    run.checkers = Checkers(ScriptedModel(run), lambda found: run.fail(found.kind, found.text))
    run.a.primary.backlog = Backlog(100, 0)
    run.b.follow(run.a)
    run.c.follow(run.a)
    run.world.now_us = 0
    for node in run.nodes.values():
        node.on_ready(node)
    run.world.now_us = NOW
    return run


def attach(
    run: StubRun,
    primary: StubDataNode,
    name: str,
    *,
    is_open: bool = True,
    phase: Phase | None = None,
) -> Stub:
    """Give a primary a connection from the replica ``name``, and return its session."""
    endpoint = Endpoint.__new__(Endpoint)
    endpoint.peer = Stub(open=is_open, host=run.network.host(name))
    session = Stub(id=len(primary.primary.replicas), connection=endpoint)
    primary.primary.replicas[session] = Stub(phase=phase)
    return session

"""A group skips time only when the test says so, and stalls do not affect its nodes."""

import asyncio
import contextlib
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any

import freezegun
import pytest
import redis
import time_machine

from pyredis.testing import Cluster, RaftGroup, SentinelGroup, UsageError, clock


@contextlib.contextmanager
def worker(step: Callable[[], object]) -> Iterator[list[Any]]:
    """Repeat a step in a thread during a block. Yield the list of its results and errors."""
    results = [step()]
    over = threading.Event()

    def work() -> None:
        while not over.wait(0.05):
            try:
                results.append(step())
            except redis.RedisError as error:
                results.append(error)

    thread = threading.Thread(target=work)
    thread.start()
    try:
        yield results
    finally:
        over.set()
        thread.join()


def primary_of(group: Any) -> Any:
    return group.primary_of("key") if isinstance(group, Cluster) else group.primary


def change_the_primary_in_every_way(group: Any) -> Iterator[object]:
    """Yield after each of the calls that wait for a group."""

    def arguments() -> list[Any]:
        return [primary_of(group)] if isinstance(group, Cluster) else []

    yield group.switch_primary(*arguments())
    old = primary_of(group)
    yield group.failover(*arguments())
    old.restart()
    yield group.settle()
    yield asyncio.run(group.async_failover(*arguments()))


def assert_clock_is_that_of_a_new_process() -> None:
    before_s = time.time()
    output = subprocess.check_output([sys.executable, "-Sc", "import time; print(time.time())"])
    assert before_s <= float(output) <= time.time()


def test_by_default_a_thread_meets_the_outage() -> None:
    group = SentinelGroup(replicas=1, sentinels=1, down_after_milliseconds=500)
    with group, worker(group.client().ping) as seen:
        group.failover()
        assert_clock_is_that_of_a_new_process()
    assert any(isinstance(each, redis.ConnectionError) for each in seen)


@pytest.mark.slow
def test_by_default_no_call_moves_the_clock() -> None:
    with RaftGroup(raft_election_timeout=300) as group:
        for _ in change_the_primary_in_every_way(group):
            assert_clock_is_that_of_a_new_process()


@pytest.mark.slow
@pytest.mark.parametrize("make", [SentinelGroup, RaftGroup, Cluster])
def test_every_call_returns_beside_a_steady_writer(
    make: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    with make(speed=100) as group:
        step = group._runtime.step_at_speed

        def step_and_write() -> float:
            wait_s = step()
            with contextlib.suppress(UsageError):  # There is no primary at the moment.
                primary_of(group)._call("INCR", "key")
            return wait_s

        monkeypatch.setattr(group._runtime, "step_at_speed", step_and_write)
        list(change_the_primary_in_every_way(group))
        assert group.client().exists("key")


@pytest.mark.slow
@pytest.mark.parametrize("speed", [1, 100])
@pytest.mark.parametrize(
    "freeze",
    [freezegun.freeze_time, partial(time_machine.travel, tick=False)],
    ids=["freezegun", "time-machine"],
)
def test_every_call_returns_under_a_frozen_clock(freeze: Any, speed: int) -> None:
    with freeze("2030-01-01"), RaftGroup(speed=speed, raft_election_timeout=300) as group:
        start_s = time.time()
        list(change_the_primary_in_every_way(group))
        assert (time.time() == start_s) == (speed == 1)


@pytest.mark.usefixtures("stopped_clocks")
def test_speed_is_the_ratio_of_the_clock_to_real_time(monkeypatch: pytest.MonkeyPatch) -> None:
    with RaftGroup(speed=5) as group:
        sleeps_s: list[float] = []
        monkeypatch.setattr(group._runtime, "sleep", sleeps_s.append)
        start_s = time.time()
        group.failover()
        skipped_s = time.time() - start_s
        assert (skipped_s + sum(sleeps_s)) / sum(sleeps_s) == pytest.approx(5)


@pytest.mark.usefixtures("stopped_clocks")
def test_advance_includes_the_time_of_its_computation(monkeypatch: pytest.MonkeyPatch) -> None:
    with SentinelGroup(replicas=0, sentinels=1) as group:
        simulate = group._runtime.simulate
        monkeypatch.setattr(group._runtime, "simulate", lambda step_ms: simulate(step_ms + 25))
        client = group.client()
        client.set("key", 1, ex=6)
        group.time.advance(seconds=5)
        assert client.pttl("key") == 1000


@pytest.mark.slow
def test_a_client_of_another_shard_meets_the_cluster_down() -> None:
    with Cluster(cluster_node_timeout=500) as cluster:
        client = cluster.primary_of("a").client()
        with worker(lambda: client.get("a")) as seen:
            cluster.failover(cluster.primary_of("b"))
        assert_clock_is_that_of_a_new_process()
    assert redis.exceptions.ClusterDownError in map(type, seen)


@pytest.mark.slow
@pytest.mark.parametrize("coordinated", [False, True])
def test_a_switch_loses_writes_unless_it_is_coordinated(coordinated: bool) -> None:
    with SentinelGroup(speed=10) as group:
        client = group.client()
        with worker(lambda: client.incr("n")) as seen:
            new = group.switch_primary(coordinated=True) if coordinated else group.switch_primary()
        acknowledged = sum(isinstance(each, int) for each in seen)
        assert (int(new.client().get("n")) >= acknowledged) == coordinated


def test_stalls_delay_no_timer_and_split_no_vote(monkeypatch: pytest.MonkeyPatch) -> None:
    real_ns = clock.real_ns
    stalls = []
    with SentinelGroup(speed=100, down_after_milliseconds=3000) as group:
        first = group.sentinels[0]._node
        batches_ms: list[int] = []

        def stall_now_and_then() -> None:
            batches_ms.append(first.engine.monotonic_ms)
            if batches_ms[-1] - batches_ms[0] > 500 * len(stalls):
                stalls.append(400_000_000)

        monkeypatch.setattr(clock, "real_ns", lambda: real_ns() + sum(stalls))
        with group._runtime.lock:
            group.primary.kill()
            group._runtime.poll()
            first.after_batch.append(lambda: group._runtime._movers and stall_now_and_then())
            group.settle()
        assert len(stalls) > 5
        assert max(map(int.__sub__, batches_ms[1:], batches_ms)) <= 101
        assert sum("+try-failover" in line for each in group.sentinels for line in each.log) == 1


@pytest.mark.slow
def test_a_frozen_clock_advances_exactly_although_clients_are_served() -> None:
    with (
        time_machine.travel(2e9, tick=False),
        SentinelGroup(down_after_milliseconds=1000) as group,
        worker(group.replicas[0].client().time) as seen,
    ):
        group.primary.kill()
        group.time.advance(seconds=4)
        assert time.time() == pytest.approx(2e9 + 4, abs=0.0001, rel=0)
    times = [each for each in seen if isinstance(each, tuple)]
    assert times == sorted(times)


@pytest.mark.parametrize("make", [SentinelGroup, RaftGroup, Cluster])
def test_a_change_of_the_primary_refuses_to_block_other_tasks(make: Any) -> None:
    async def main(group: Any) -> None:
        other = asyncio.create_task(asyncio.sleep(0))
        for call in group.failover, group.switch_primary:
            with pytest.raises(UsageError, match="would block the other tasks"):
                call("node-1") if make is Cluster else call()
        with pytest.raises(UsageError, match="await async_settle"):
            group.settle()
        await other

    with make() as group:
        asyncio.run(main(group))
        assert all(node.is_running for node in group.nodes)


@pytest.mark.slow
def test_the_runner_of_anyio_is_no_other_task(tmp_path: Path) -> None:
    pytest.importorskip("anyio")
    (tmp_path / "test_it.py").write_text(
        "import pytest\n"
        "@pytest.mark.anyio\n"
        "@pytest.mark.pyredis(speed=100)\n"
        "@pytest.mark.parametrize('anyio_backend', ['asyncio'])\n"
        "async def test_it(pyredis_raft, anyio_backend):\n"
        "    pyredis_raft.failover()\n"
    )
    subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, check=True)


def test_async_settle_lets_the_loop_see_closed_connections(monkeypatch) -> None:
    def submit_too_fast(_executor, function, *args):
        done = Future()
        done.set_result(function(*args))
        return done

    async def main(group: RaftGroup) -> None:
        client = group.async_client()
        await client.set("key", "value")
        group.primary.restart()
        with monkeypatch.context() as patches:  # as on a busy machine
            patches.setattr(ThreadPoolExecutor, "submit", submit_too_fast)
            await group.async_settle()
        assert await client.get("key") == b"value"

    with RaftGroup(members=1) as group:
        asyncio.run(main(group))


def test_a_cancelled_failover_lets_the_clock_run_again() -> None:
    async def main(group: SentinelGroup) -> None:
        failover = asyncio.create_task(group.async_failover())
        await asyncio.sleep(0)
        assert group._runtime.clock.limit_ms is not None
        failover.cancel()
        await asyncio.wait([failover])
        assert group._runtime.clock.limit_ms is None

    with SentinelGroup() as group:
        asyncio.run(main(group))

"""`python -m bench.raft_slow`: Raft with slow links, slow disks and long commands.

Each case runs three real processes with the default election timeout of one second, and compares
what it measures with a limit. The exit status is 1 if any limit is exceeded.
"""

import argparse
import contextlib
import math
import random
import shutil
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from bench import slow_disk
from pyredis import local
from pyredis.protocol.client.blocking import ClientError, ResponseError, TransportError

MB = 1_000_000
PATIENCE_S = 35
REPLY_S = 120  # On a busy host, three members need a minute to store a huge value.
LINK_BYTES_PER_S = 125_000  # 1 Mbit/s
PACKET_BYTES = 1500
BUSY_SCRIPT = """
local function now() local time = redis.call('TIME') return time[1] + time[2] / 1e6 end
local start = now()
while now() < start + tonumber(ARGV[1]) do end
"""


class Figure(NamedTuple):
    """A measured value, and the largest that is acceptable."""

    what: str
    value: float
    limit: float


def seconds_until(condition: Callable[[], object]) -> float:
    """Return how long it takes until a condition holds; infinity after ``PATIENCE_S``."""
    start_s = time.perf_counter()
    try:
        local.wait_until(condition, PATIENCE_S, poll_s=0.02)
    except local.WaitTimeoutError:
        return math.inf
    return time.perf_counter() - start_s


def is_acknowledged(member: local.Member, *command: object) -> bool:
    """Return whether a member replies to a command without an error."""
    try:
        with member.connect(REPLY_S) as client:
            client.call(*command)
    except ClientError:
        return False
    return True


def outage_s(members: Sequence[local.Member]) -> float:
    """Return the time until one of these members acknowledges a write."""
    return seconds_until(lambda: any(is_acknowledged(each, "SET", "key", 1) for each in members))


def number(member: local.Member, field: str) -> int:
    """Return a field of INFO raft, by its name without the prefix."""
    return int(member.info("raft")[f"raft_{field}"])


def by_role(group: local.LocalRaftGroup) -> list[local.Member]:
    """Return the leader, and then the followers."""
    leader = group.primary()
    return [leader, *(each for each in group.servers if each is not leader)]


def take_snapshot(member: local.Member) -> None:
    """Have a member of an idle group take a snapshot, and wait for it."""
    member.call("BGREWRITEAOF")
    local.wait_until(lambda: number(member, "snapshot_index") == number(member, "last_index"), 60)


class SlowProxy:
    """Passes connections on to a port. Each may be limited to a rate in that direction."""

    def __init__(self, target_port: int) -> None:
        self._target = "127.0.0.1", target_port
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self.bytes_per_s = math.inf
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        """Stop listening. The connections end with their servers."""
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError), client, socket.create_connection(self._target) as server:
            threading.Thread(target=_copy, args=(server, client, math.inf), daemon=True).start()
            _copy(client, server, self.bytes_per_s)


def _copy(source: socket.socket, target: socket.socket, bytes_per_s: float) -> None:
    with contextlib.suppress(OSError):
        while packet := source.recv(PACKET_BYTES):
            time.sleep(len(packet) / bytes_per_s)
            target.sendall(packet)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


# The cases


def slow_link() -> Iterator[Figure]:
    """A follower returns, 100 writes of 10 kB behind, through 1 Mbit/s."""
    ports = [local.free_port() for _ in range(3)]
    with contextlib.ExitStack() as stack:
        proxies = {port: stack.enter_context(contextlib.closing(SlowProxy(port))) for port in ports}
        nodes = [
            local.NodeSpec(local.PYREDIS, port, directives=(f"replica-announce-port {proxy.port}",))
            for port, proxy in proxies.items()
        ]
        members = " ".join(f"127.0.0.1:{proxy.port}" for proxy in proxies.values())
        group = local.LocalRaftGroup(nodes, directives=[f"raft-nodes {members}"])
        leader, follower, _ = by_role(stack.enter_context(group))
        follower.kill()
        for key in range(100):
            leader.call("SET", key, random.randbytes(10_000))
        proxies[follower.port].bytes_per_s = LINK_BYTES_PER_S
        follower.start()
        last_index = number(leader, "last_index")
        taken_s = seconds_until(lambda: number(follower, "applied_index") >= last_index)
        yield Figure("seconds to catch up", taken_s, limit=2 * MB / LINK_BYTES_PER_S)


def slow_syncs() -> Iterator[Figure]:
    """Each sync takes 500 ms, and the leader is killed."""
    with local.LocalRaftGroup([slow_disk.PROGRAM] * 3) as group:
        leader, *followers = by_role(group)
        for member in group.servers:
            slow_disk.set_delay(member.folder, 0.5)
        leader.kill()
        yield Figure("seconds without service", outage_s(followers), limit=10)


def hanging_disk() -> Iterator[Figure]:
    """A sync of the leader never ends."""
    with local.LocalRaftGroup([slow_disk.PROGRAM] * 3) as group, ThreadPoolExecutor() as pool:
        leader, *followers = by_role(group)
        slow_disk.set_delay(leader.folder, 3600)
        pool.submit(is_acknowledged, leader, "SET", "key", 1)
        yield Figure("seconds without service", outage_s(followers), limit=10)
        leader.kill()


def endless_script() -> Iterator[Figure]:
    """A script on the leader never ends."""
    with local.LocalRaftGroup() as group, ThreadPoolExecutor() as pool:
        leader, *followers = by_role(group)
        pool.submit(is_acknowledged, leader, "EVAL", "while true do end", 0)
        yield Figure("seconds without service", outage_s(followers), limit=10)
        leader.kill()


def _long_commands(*commands: Sequence[object]) -> Iterator[Figure]:
    with local.LocalRaftGroup() as group:
        leader = group.primary()
        term = number(leader, "term")
        missing = sum(not is_acknowledged(leader, *command) for command in commands)
        yield Figure("missing replies", missing, limit=0)
        group.wait_until_stable()
        yield Figure("elections", number(leader, "term") - term, limit=0)


def long_script() -> Iterator[Figure]:
    """A script polls TIME until that has advanced by 2.5 s."""
    return _long_commands(["EVAL", BUSY_SCRIPT, 0, 2.5])


def large_value() -> Iterator[Figure]:
    """A client writes a value of 100 MB."""
    return _long_commands(["SET", "key", bytes(100 * MB)])


def huge_value() -> Iterator[Figure]:
    """A client writes a value of 300 MB, changes and reads it, and pads another to 500 MB."""
    return _long_commands(
        ["SET", "key", bytes(300 * MB)],
        ["APPEND", "key", "more"],
        ["GET", "key"],
        ["SETRANGE", "other", 500 * MB, "end"],
    )


def _erased_under_load(
    data_bytes: int, bytes_per_s: int, log_size: str, sync_s: float
) -> Iterator[Figure]:
    value = random.randbytes(100_000)  # It cannot be compressed.
    keys = range(data_bytes // len(value))
    is_over = threading.Event()

    def write(leader: local.Member) -> None:
        """Overwrite keys at the given rate, ten times a second."""
        with leader.connect(PATIENCE_S) as client:
            due_s = time.perf_counter()
            while not is_over.wait(due_s - time.perf_counter()):
                chosen = random.sample(keys, bytes_per_s // 10 // len(value))
                client.pipeline(("SET", key, value) for key in chosen)
                due_s += 0.1

    directives = [f"raft-log-max-size {log_size}"]
    group = local.LocalRaftGroup([slow_disk.PROGRAM] * 3, directives=directives)
    with group, ThreadPoolExecutor() as pool:
        leader, erased, _ = by_role(group)
        erased.kill()
        shutil.rmtree(erased.folder / "raft")
        with leader.connect(PATIENCE_S) as client:
            for key in keys:
                client.call("SET", key, value)
        take_snapshot(leader)
        for member in group.servers:
            slow_disk.set_delay(member.folder, sync_s)
        writer = pool.submit(write, leader)
        try:
            erased.start()
            leader.call("BGREWRITEAOF")  # The worst case: a new snapshot during the transfer.
            taken_s = seconds_until(
                lambda: number(leader, "commit_index") <= number(erased, "applied_index")
            )
        finally:
            is_over.set()
        writer.result()
        yield Figure("seconds to catch up", taken_s, limit=PATIENCE_S)
        yield Figure("snapshots", erased.read_log().count("installs the leader's"), limit=1)


def large_data() -> Iterator[Figure]:
    """A member is erased, with 200 MB of data and writes of 9 MB/s."""
    return _erased_under_load(200 * MB, 9 * MB, log_size="32mb", sync_s=0)


def small_log() -> Iterator[Figure]:
    """A member is erased, with 20 MB of data, a log of 1 MB, 1 MB/s, and syncs of 30 ms."""
    return _erased_under_load(20 * MB, MB, log_size="1mb", sync_s=0.03)


def handover() -> Iterator[Figure]:
    """Ten clients loop on INCR during each of ten FAILOVERs."""
    counts: list[int] = []

    def increment(leader: local.Member) -> ClientError:
        with leader.connect() as client:
            try:
                while True:
                    counts.append(client.call("INCR", "count"))
            except (ResponseError, TransportError) as error:
                return error

    errors = []
    with ThreadPoolExecutor(10) as pool, local.LocalRaftGroup() as group:
        for _ in range(10):
            leader = group.primary()
            clients = pool.map(increment, [leader] * 10, timeout=PATIENCE_S)
            time.sleep(0.2)
            leader.call("FAILOVER")
            errors += clients
            group.wait_until_stable()
        unacknowledged = int(group.primary().call("GET", "count")) - len(counts)
    yield Figure("unknown outcomes", sum("READONLY" not in str(each) for each in errors), limit=0)
    yield Figure("error of the count", abs(unacknowledged), limit=0)


def loading_successor() -> Iterator[Figure]:
    """The leader gets SIGTERM while a follower needs 4 s to load its snapshot."""
    directives = ["key-load-delay 2000", "loading-process-events-interval-bytes 1024"]
    with local.LocalRaftGroup(directives=directives) as group:
        leader, loading, other = by_role(group)
        with leader.connect() as client:
            client.pipeline(("SET", key, random.randbytes(200)) for key in range(2000))
        group.wait_until_stable()
        take_snapshot(loading)
        loading.kill()
        loading.launch()
        local.wait_until(lambda: is_acknowledged(loading, "INFO"))
        local.wait_until(lambda: loading.info("raft")["raft_leader"])
        leader.terminate()
        yield Figure("seconds without service", outage_s([other, loading]), limit=1)


CASES = {
    case.__name__.replace("_", "-"): case
    for case in (
        slow_link,
        slow_syncs,
        hanging_disk,
        long_script,
        endless_script,
        large_value,
        huge_value,
        large_data,
        small_log,
        handover,
        loading_successor,
    )
}


def main() -> int:
    """Run the cases, and return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", nargs="+", choices=CASES, default=CASES, help="default: all")
    exceeded = 0
    for name in parser.parse_args().only:
        print(f"{name}: {CASES[name].__doc__}")
        for what, value, limit in CASES[name]():
            verdict = "ok" if value <= limit else "EXCEEDED"
            exceeded += value > limit
            print(f"    {what}: {value:.3g} (at most {limit:g}) {verdict}", flush=True)
    return 1 if exceeded else 0


if __name__ == "__main__":
    sys.exit(main())

"""``python -m bench.paths``: time real traffic on every path that a write can take, beside Redis.

    python -m bench.paths                          all traffic, in about five minutes
    python -m bench.paths transactions rq          only this traffic
    python -m bench.paths --checkout ../other      the pyredis of another checkout

| path | what is timed |
|---|---|
| served | a server with its defaults, which for pyredis include the journal, gets the requests |
| replayed | it is killed, and loads its journal; Redis loads an AOF of the same traffic |
| applied | a replica gets the stream of those writes, as fast as it can take it |
| moved | an atomic migration moves the resulting keys; both nodes and the child process count |

Each figure is CPU time. That of an idle server, and of a start without data, is subtracted. The
traffic has two sizes, of which the larger has ten times as many copies of a program. *Growth* is
pyredis' time for the larger size divided by that for the smaller: about 10 if the cost is linear.
A smaller growth shows a fixed cost, such as the import of Lua.

It needs Redis 8.4 or newer on the PATH. The programs are recorded as for ``bench.cpu --programs``.
"""

import argparse
import math
import os
import signal
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path
from statistics import geometric_mean
from typing import Final, NamedTuple

from bench.cpu.load import Clients
from bench.cpu.recording import PREFIX, PROGRAMS, Program, Write, recording
from bench.cpu.replay import renamed
from bench.report import Line, Table, number
from bench.servers import REDIS, Server, Target, cores, pinned
from pyredis import local
from pyredis.cluster.model.slots import tag_of
from pyredis.local.cluster import is_converged
from pyredis.protocol.client.blocking import to_argv
from pyredis.tools.cluster.tasks import query_tasks

PATHS: Final = ("served", "replayed", "applied", "moved")
REDIS_DEFAULTS: Final = Target.parse("redis", "redis-server --port {port}")
_COPIES: Final = (2, 20)
_TIMEOUT_S: Final = 300
_SUBSCRIBERS: Final = 25  # for each copy
_SLOT: Final = 1  # the one that is moved
_SCRIPT: Final = """
local number = redis.call('INCR', KEYS[1])
redis.call('HSET', KEYS[2], number, ARGV[1])
redis.call('ZADD', KEYS[3], number, number)
return redis.call('PEXPIRE', KEYS[1], 3600000)
"""

Costs = dict[str, float]
"""The CPU seconds on each path that the traffic takes."""


# The traffic


class Traffic(NamedTuple):
    """The writes of one copy of a program, and the subscribers that listen to each copy."""

    program: Program
    writes: list[Write]
    subscribers: int = 0


def _write(*lines: str) -> Write:
    requests = [line.replace("#", PREFIX.decode()).split() for line in lines]
    return Write(0, [to_argv(request) for request in requests])


def _transactions() -> Iterator[Write]:
    """Yield small transactions, ten in a write, like redis-py's default pipelines."""
    for first in range(0, 1000, 10):
        bodies = (
            ("MULTI", f"HSET #user:{user} seen 1", "INCR #visits", "EXEC")
            for user in range(first, first + 10)
        )
        yield _write(*(line for body in bodies for line in body))


def _consumer_groups() -> Iterator[Write]:
    yield _write("XGROUP CREATE #events workers 0 MKSTREAM")
    for first in range(1, 1001, 10):
        ids = [f"{entry}-0" for entry in range(first, first + 10)]
        yield _write(*(f"XADD #events {entry_id} kind login user 17" for entry_id in ids))
        yield _write("XREADGROUP GROUP workers worker COUNT 10 STREAMS #events >")
        yield _write(f"XACK #events workers {' '.join(ids[1:])}")


def _scripts() -> Iterator[Write]:
    keys = [PREFIX + name for name in (b"count", b"jobs", b"queue")]
    for _ in range(100):
        yield Write(0, [to_argv(["EVAL", _SCRIPT, len(keys), *keys, "job"])] * 5)


def _messages() -> Iterator[Write]:
    for _ in range(10):
        yield _write(*["PUBLISH #news a-short-message"] * 20)


def _recorded(program: Program) -> Traffic:
    return Traffic(program, recording(program, REDIS))


def _generated(title: str, writes: Callable[[], Iterator[Write]], subscribers: int = 0) -> Traffic:
    return Traffic(Program(title, job=""), list(writes()), subscribers)


TRAFFIC: Final[dict[str, Callable[[], Traffic]]] = {
    **{name: partial(_recorded, program) for name, program in PROGRAMS.items()},
    "transactions": partial(_generated, "pipelined transactions", _transactions),
    "groups": partial(_generated, "consumer groups", _consumer_groups),
    "scripts": partial(_generated, "scripts with four writes", _scripts),
    "pubsub": partial(_generated, "pub/sub to many subscribers", _messages, _SUBSCRIBERS),
}


def _serve(server: Server, traffic: Traffic, copies: int) -> float:
    """Send copies of the traffic in step, and return the server's CPU seconds."""
    steps = [
        (write.connection, [renamed(write, traffic.program, copy) for copy in range(copies)])
        for write in traffic.writes
    ]
    with ExitStack() as stack:
        connections = {
            connection: stack.enter_context(Clients(server.target, copies))
            for connection in sorted({connection for connection, _ in steps})
        }
        if traffic.subscribers:
            subscribers = stack.enter_context(Clients(server.target, copies * traffic.subscribers))
            subscribe = _write("SUBSCRIBE #news")
            requests = [renamed(subscribe, traffic.program, copy) for copy in range(copies)]
            subscribers.run(requests * traffic.subscribers)
        server.call("PING")  # the server has accepted the connections
        with _cpu_time(server) as spent:
            for connection, work in steps:
                connections[connection].run(work)
        return spent[0]


# The paths


@contextmanager
def _cpu_time(*servers: Server) -> Iterator[list[float]]:
    """Yield a list that gets the CPU seconds of servers during the block, with their children."""

    def total_s() -> float:
        fields = [server.info("cpu") for server in servers]
        names = ("used_cpu_sys_children", "used_cpu_user_children")
        children_s = sum(float(found[name]) for found in fields for name in names)
        return children_s + sum(server.cpu_s() for server in servers)

    spent: list[float] = []
    before_s = total_s()
    yield spent
    spent.append(total_s() - before_s)


def _started(stack: ExitStack, target: Target, *options: str) -> Server:
    server = Server(Target(target.name, (*target.command, *options)), cores()[0])
    stack.enter_context(server)
    os.sched_setscheduler(server.pid, os.SCHED_BATCH, os.sched_param(0))
    return server


def _restart_s(server: Server) -> float:
    """Kill a server, and return the CPU seconds of its next start.

    Redis' starts are so short that the least of several counts.
    """
    spent = []
    for _ in range(5 if server.name == "redis" else 1):
        server.kill()
        server.launch()
        # Each look at a loading server costs it some time, so the looks are rare.
        server.wait_until_ready(_TIMEOUT_S, poll_s=0.1)
        spent.append(server.cpu_s())
    return min(spent)


def _applied_s(primary: Server, replica: Server, send: Callable[[], object]) -> float:
    """Suspend a replica while its primary gets writes, and return its time for catching up."""
    primary.call("CONFIG", "SET", "repl-diskless-sync-delay", 0, "repl-timeout", _TIMEOUT_S)
    replica.call("CONFIG", "SET", "repl-timeout", _TIMEOUT_S)
    replica.call("REPLICAOF", local.HOST, primary.port)
    primary.call("SET", "marker", 1)
    local.wait_until(lambda: _has_caught_up(primary, replica), _TIMEOUT_S, poll_s=0.05)
    with _cpu_time(replica) as spent:
        with replica.paused():
            send()
        local.wait_until(lambda: _has_caught_up(primary, replica), _TIMEOUT_S, poll_s=0.05)
    return spent[0]


def _has_caught_up(primary: Server, replica: Server) -> bool:
    offset = int(primary.info("replication")["master_repl_offset"])
    fields = replica.info("replication")
    return fields["master_link_status"] == "up" and int(fields["slave_repl_offset"]) >= offset


def _moved_s(target: Target, payloads: Sequence[tuple[bytes, bytes]]) -> float:
    """Return the CPU seconds for moving a slot with these keys to another node."""
    tag = b"{%b}" % tag_of(_SLOT)
    with ExitStack() as stack:
        source, receiver = (
            _started(stack, target, "--cluster-enabled", "yes", "--cluster-port", str(port))
            for port in (local.free_port(), local.free_port())
        )
        source.call("CLUSTER", "ADDSLOTSRANGE", 1, 16383)
        receiver.call("CLUSTER", "ADDSLOTS", 0)
        bus_port = receiver.call("CONFIG", "GET", "cluster-port")[1]
        source.call("CLUSTER", "MEET", local.HOST, receiver.port, bus_port)
        local.wait_until(lambda: is_converged([source, receiver]), _TIMEOUT_S)
        with source.connect() as client:
            client.pipeline(("RESTORE", tag + key, 0, payload) for key, payload in payloads)
        with _cpu_time(source, receiver) as spent, receiver.connect() as client:
            task_id = client.call("CLUSTER", "MIGRATION", "IMPORT", _SLOT, _SLOT).decode()
            local.wait_until(
                lambda: query_tasks(client, task_id)[0].state == "completed",
                _TIMEOUT_S,
                poll_s=0.1,
            )
        if receiver.call("CLUSTER", "COUNTKEYSINSLOT", _SLOT) != len(payloads):
            raise RuntimeError(f"{target.name} has not moved all keys")
    return spent[0]


def _payloads(server: Server) -> list[tuple[bytes, bytes]]:
    with server.connect() as client:
        keys = client.call("KEYS", "*")
        payloads = client.pipeline(("DUMP", key) for key in keys)
    return [(key, payload) for key, payload in zip(keys, payloads, strict=True) if payload]


def costs(target: Target, traffic: Traffic, copies: int) -> Costs:
    """Measure one server on every path. Messages are neither replayed nor moved."""
    found: Costs = {}
    with ExitStack() as stack:
        server = _started(stack, target)
        empty_start_s = _restart_s(server)
        found["served"] = _serve(server, traffic, copies)
        payloads = _payloads(server)
        # Redis keeps no log by default, so its second run, for the replica, writes an AOF.
        logs = ("--appendonly", "yes", "--appendfsync", "no") if target.name == "redis" else ()
        primary, replica = _started(stack, target, *logs), _started(stack, target)
        found["applied"] = _applied_s(primary, replica, lambda: _serve(primary, traffic, copies))
        if payloads:
            found["replayed"] = _restart_s(primary if logs else server) - empty_start_s
    if payloads:
        found["moved"] = _moved_s(target, payloads)
    return found


# The table


def _rows(traffic: Traffic, ours: Target) -> Iterator[Line]:
    (redis_small, small), (redis_large, large) = (
        (costs(REDIS_DEFAULTS, traffic, copies), costs(ours, traffic, copies)) for copies in _COPIES
    )
    for path in PATHS:
        if path in large and path in small:
            figures = {
                "redis ms": 1000 * redis_large[path],
                "ours ms": 1000 * large[path],
                "ratio": _ratio(large[path], redis_large[path]),
                "ratio, a tenth": _ratio(small[path], redis_small[path]),
                "growth": _ratio(large[path], small[path]),
            }
            yield Line(f"{traffic.program.title}, {path}", figures)


def _ratio(seconds: float, other_seconds: float) -> float:
    """Divide two times. Noise can make the time of a very short replay negative."""
    return seconds / other_seconds if min(seconds, other_seconds) > 0 else math.nan


def main() -> int:
    """Print each row when it is measured, and then the table."""
    parser = argparse.ArgumentParser("python -m bench.paths", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("traffic", nargs="*", choices=TRAFFIC, help="all by default")
    parser.add_argument("--checkout", type=Path, default=Path(__file__).parents[1])
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that servers are stopped
    python = "env", f"PYTHONPATH={options.checkout.resolve()}", sys.executable
    ours = Target("ours", (*python, "-m", "pyredis", "--port", "{port}"))
    lines: list[Line] = []
    with pinned(cores()[0]):
        for name in options.traffic or TRAFFIC:
            for line in _rows(TRAFFIC[name](), ours):
                print(f"{line.name}: {number(line.figures['ratio'])}", file=sys.stderr)
                lines.append(line)
    ratios = [line.figures["ratio"] for line in lines if not math.isnan(line.figures["ratio"])]
    note = f"The geometric mean of the ratios is {geometric_mean(ratios):.2f}."
    print(Table("Real traffic on every path", lines, note).render())
    return 0


if __name__ == "__main__":
    sys.exit(main())

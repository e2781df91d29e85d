"""`python -m bench.raft`: the cost of a Raft group, compared with replication and WAIT.

That is a primary with two replicas and ``appendfsync always``, whose clients send WAIT 1 after each
write, in the same packet. Its writes are on two disks too, but a failover can still lose them.

The rates are measured in alternating rounds, with all processes on this machine and their files on
one disk. The second table kills or freezes the leader, and the third writes a million times to
1,000 keys while one member is down. ``raft_slow.py`` has slow links, disks and commands.
"""

import argparse
import contextlib
import selectors
import socket
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import median

from bench.failover import is_written
from bench.report import Line, Table
from bench.servers import cpu_time_s, parse_status
from pyredis import local
from pyredis.protocol.resp import encode_command

ROUNDS = 5
ROUND_S = 1.0
TIMEOUT_MS = 1000
_DURABLE = ("appendonly yes", "appendfsync always")
_SET = encode_command([b"SET", b"key", b"x" * 100])
_WAIT = encode_command([b"WAIT", b"1", b"0"])


def rate(address: tuple[str, int], clients: int, request: bytes, reply_lines: int) -> float:
    """Return the requests a second of clients that each wait for the reply to the last one."""
    with contextlib.ExitStack() as stack:
        selector = stack.enter_context(selectors.DefaultSelector())
        for _ in range(clients):
            sock = stack.enter_context(socket.create_connection(address))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            selector.register(sock, selectors.EVENT_READ, [0])
            sock.sendall(request)
        done, start_s = 0, time.perf_counter()
        while time.perf_counter() < start_s + ROUND_S:
            for key, _ in selector.select(ROUND_S):
                data = key.fileobj.recv(4096)
                if not data or data.startswith(b"-"):
                    raise ConnectionError(f"the server at {address} replies {data!r}")
                key.data[0] += data.count(b"\n")
                if key.data[0] == reply_lines:
                    key.data[0], done = 0, done + 1
                    key.fileobj.sendall(request)
        return done / (time.perf_counter() - start_s)


def throughput() -> Table:
    """Measure writes and reads a second, and the CPU time of all three processes for each."""
    groups = {
        "Raft": local.LocalRaftGroup(),
        "WAIT": local.LocalReplicationGroup([local.PYREDIS] * 3, _DURABLE),
        "Redis WAIT": local.LocalReplicationGroup([local.REDIS] * 3, _DURABLE),
    }
    get = encode_command([b"STRLEN", b"key"])
    lines = []
    with contextlib.ExitStack() as stack:
        for group in groups.values():
            stack.enter_context(group)
        for kind, clients in [("writes", 1), ("writes", 50), ("reads", 1), ("reads", 50)]:
            rates: dict[str, list[float]] = {name: [] for name in groups}
            costs_us: dict[str, list[float]] = {name: [] for name in groups}
            for _ in range(ROUNDS):
                for name, group in groups.items():
                    primary = group.primary() if name == "Raft" else group.servers[0]
                    write = (_SET, 1) if name == "Raft" else (_SET + _WAIT, 2)
                    before_s = sum(map(cpu_time_s, group.servers))
                    found = rate(
                        primary.address, clients, *(write if kind == "writes" else (get, 1))
                    )
                    spent_s = sum(map(cpu_time_s, group.servers)) - before_s
                    rates[name].append(found)
                    costs_us[name].append(1e6 * spent_s / (found * ROUND_S))
            figures = {f"{name} /s": median(each) for name, each in rates.items()}
            figures |= {f"÷ {n}": figures["Raft /s"] / figures[f"{n} /s"] for n in list(groups)[1:]}
            figures |= {f"{name} CPU µs": median(each) for name, each in costs_us.items()}
            lines.append(Line(f"{kind}, {clients} at a time", figures))
    return Table(
        "Raft compared with a primary with two replicas, `appendfsync always` and WAIT 1", lines
    )


def outages_ms(trials: int, fault: Callable[[local.Member], None]) -> Iterator[float]:
    """Yield the time from each fault of the leader to the next acknowledged write."""
    with local.LocalRaftGroup(election_timeout_ms=TIMEOUT_MS) as group:
        for _ in range(trials):
            old = group.primary()
            old.call("SET", "key", "value")
            others = [each for each in group.servers if each is not old]
            start_s = time.perf_counter()
            fault(old)
            local.wait_until(lambda: any(is_written(e.address) for e in others), poll_s=0.005)  # noqa: B023
            yield (time.perf_counter() - start_s) * 1000
            old.kill()
            old.start()
            group.wait_until_stable()


def failover(trials: int) -> Table:
    """Measure how long writes stop after the leader is killed or frozen."""
    lines = []
    for name, fault in {"SIGKILL": local.Member.kill, "SIGSTOP": local.Member.pause}.items():
        times_ms = sorted(outages_ms(trials, fault))
        figures = {"trials": trials, "median ms": median(times_ms), "longest ms": times_ms[-1]}
        figures["within two timeouts"] = sum(each <= 2 * TIMEOUT_MS for each in times_ms)
        lines.append(Line(name, figures))
    return Table(f"Raft: a failure of the leader, with a timeout of {TIMEOUT_MS} ms", lines)


def growth(writes: int) -> Table:
    """Measure the largest memory and folder of any member, during each quarter of the writes."""
    batch = [("SET", f"key:{number}", "x" * 100) for number in range(1000)]
    lines = []
    with local.LocalRaftGroup() as group, group.primary().connect() as client:
        down = next(each for each in group.servers if each is not group.primary())
        down.kill()
        running = [each for each in group.servers if each is not down]
        for quarter in range(1, 5):
            memory_kb = disk_bytes = 0
            for _ in range(writes // 4 // len(batch)):
                client.pipeline(batch)
                for member in running:
                    status = Path(f"/proc/{member.popen.pid}/status").read_text()
                    memory_kb = max(memory_kb, parse_status(status, "VmRSS"))
                    with contextlib.suppress(FileNotFoundError):
                        files = (member.folder / "raft").iterdir()
                        disk_bytes = max(disk_bytes, sum(each.stat().st_size for each in files))
            figures = {"memory MB": memory_kb / 1024, "disk MB": disk_bytes / 2**20}
            lines.append(Line(f"up to write {quarter * writes // 4:,}", figures))
    return Table("Raft: the largest member while one is down, with the default settings", lines)


def main() -> None:
    """Print the tables."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=["throughput", "failover", "growth"])
    parser.add_argument(
        "--trials", type=int, default=20, help="how often to kill the leader (default: 20)"
    )
    options = parser.parse_args()
    tables = {
        "throughput": throughput,
        "failover": lambda: failover(options.trials),
        "growth": lambda: growth(1_000_000),
    }
    for name, measure in tables.items():
        if options.only in (None, name):
            print(measure().render(), flush=True)


if __name__ == "__main__":
    main()

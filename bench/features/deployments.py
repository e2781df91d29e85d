"""TLS, MONITOR, groups of servers, and the lab."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from typing import Any, Final

from bench.cpu.load import Clients, Pipeline, pipelines
from bench.cpu.settings import SETTINGS, deployed
from bench.features.frame import PYREDIS, Cost, Run, Sender, cpu_s, row
from bench.features.inputs import names
from bench.servers import OURS, REDIS, Target, cores, cpu_time_s
from pyredis.local import LocalRaftGroup, Process, free_port, wait_until
from pyredis.protocol.client.blocking import Target as Address
from pyredis.protocol.client.blocking import to_argv

_DURABLE: Final = "--appendonly yes --appendfsync always --repl-diskless-sync-delay 0".split()
_FAILOVER: Final = """\
nodes n1 n2 n3
config {{n2,n3}}: replicaof {{n1}}
config *: repl-diskless-sync-delay 0
sentinels s1 s2 s3
monitor m n1 quorum 2 down-after 500ms
load w to m rate {rate} until 5s
at 3s kill n1
end 6s
"""


def _servers_s(servers: Sequence[Process], work: Callable[[], object]) -> float:
    """Return the CPU seconds that the servers use during some work."""
    started_s = sum(map(cpu_time_s, servers))
    work()
    return sum(map(cpu_time_s, servers)) - started_s


def _writes(run: Run, count: int) -> list[list[Any]]:
    return [["SET", name, name] for name in names(run.rng, count)]


@row("TLS, {} connections with a PING", 20)
def tls_handshakes(run: Run, size: int) -> Cost:
    def connect(address: Address) -> None:
        with Clients(address, size, [["PING"]]):
            pass

    with ExitStack() as stack:
        both = [
            stack.enter_context(deployed(each, SETTINGS["tls"], cores()[0]))
            for each in (OURS, REDIS)
        ]
        return run.best(*(partial(_servers_s, [one], partial(connect, at)) for one, at in both))


@row("TLS, GET of {} bytes", 100, 1_000_000)
def tls_reply(run: Run, size: int) -> Cost:
    def sender(target: Target) -> Sender:
        server, address = stack.enter_context(deployed(target, SETTINGS["tls"], cores()[0]))
        server.call("SET", "a", value)
        return Sender(server, stack.enter_context(Clients(address, 1)), [["GET", "a"]])

    value = run.rng.randbytes(size)
    with ExitStack() as stack:
        return run.best(sender(OURS), sender(REDIS))


@row("MONITOR, {} SETs", 100, 10_000)
def monitor(run: Run, size: int) -> Cost:
    def watched(server: Process) -> float:
        def work() -> None:
            for pipeline in requests:
                writer.run([pipeline])
                watcher.run([Pipeline(b"", pipeline.replies)])

        with (
            Clients(server.target, 1) as writer,
            Clients(server.target, 1, [["MONITOR"]]) as watcher,
        ):
            return _servers_s([server], work)

    requests = pipelines(list(map(to_argv, _writes(run, size))), 100)
    with run.servers() as (ours, peer):
        return run.best(partial(watched, ours), partial(watched, peer))


@row("cluster create, {} nodes", 3, peer="redis-cli --cluster")
def cluster_create(run: Run, size: int) -> Cost:
    def create(*command: str, confirmation: str) -> float:
        with ExitStack() as stack:
            options = ("--cluster-enabled", "yes", "--cluster-port")
            nodes = [
                stack.enter_context(run.server(REDIS, (), *options, str(free_port())))
                for _ in range(max(size, 3))
            ]
            addresses = [node.target.name for node in nodes]
            return cpu_s(lambda: run.execute([*command, *addresses, confirmation]))

    return replace(run, rounds=1).best(  # The nodes take seconds to meet.
        partial(create, *PYREDIS, "cluster", "create", confirmation="--yes"),
        partial(create, "redis-cli", "--cluster", "create", confirmation="--cluster-yes"),
    )


def _up(kind: str, run: Run, size: int) -> Cost:
    command = [*PYREDIS, "up", kind]
    return run.programs(
        [*command, "--", "true"], [*command, "--server", "redis-server", "--", "true"]
    )


for _kind in ("sentinel", "cluster"):
    row(f"up {_kind}", peer="the same with redis-server")(partial(_up, _kind))


@row("Raft, 3 members, 200 SETs in pipelines of {}", 1, 100, peer="Redis with fsync and WAIT")
def raft_writes(run: Run, size: int) -> Cost:
    """WAITAOF would promise what Raft does, but each call of it can take a second."""

    def sender(servers: Sequence[Process], address: Address, *wait: Any) -> Callable[[], float]:
        batches = [writes[at : at + size] + list(wait) for at in range(0, len(writes), size)]
        work = [pipelines(list(map(to_argv, batch)), len(batch))[0] for batch in batches]
        clients = stack.enter_context(Clients(address, 1))
        return partial(_servers_s, servers, partial(clients.run, work))

    writes = _writes(run, 200)
    with LocalRaftGroup() as group, ExitStack() as stack:
        primary, *replicas = (
            stack.enter_context(run.server(REDIS, (), *_DURABLE)) for _ in range(3)
        )
        for replica in replicas:
            replica.call("REPLICAOF", *primary.address)
        wait_until(lambda: primary.call("INFO", "replication").count(b"state=online") == 2)
        return run.best(
            sender(group.servers, group.primary().target),
            sender([primary, *replicas], primary.target, ["WAIT", 1, 0]),
        )


@row("lab run, a failover with {} writes a second", 10, 500, peer="--real with Redis")
def lab_run(run: Run, size: int) -> Cost:
    (run.folder / "failover.txt").write_text(_FAILOVER.format(rate=size))
    command = [*PYREDIS, "lab", "run", "failover.txt", "--seed", run.rng.randrange(1000)]
    real = ["--real", "--server", "redis-server", "--server", "sentinels=redis-sentinel"]
    return replace(run, rounds=1).programs(command, [*command, *real])  # The peer takes real time.

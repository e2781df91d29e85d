"""Replays the recorded traffic of real programs on pyredis and on redis-server.

Twenty copies of a program run in step, each with its own key prefix and its own connections. The
requests are grouped into writes as the program grouped them; most writes hold one request.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack

from bench.cpu.load import Clients, Pipeline
from bench.cpu.measure import CLIENTS, Cost, Plan, Side, servers
from bench.cpu.recording import PREFIX, PROGRAMS, Program, Write, recording
from bench.cpu.settings import SETTINGS, Setting
from bench.cpu.workloads import PREFIXES, Request
from bench.report import Line, Table
from pyredis.protocol.resp import encode_command

Step = tuple[int, list[Pipeline]]
"""The number of a connection, and what each copy of the program sends on it."""


def renamed(write: Write, program: Program, copy: int) -> Pipeline:
    """Return a write with the key prefix of one copy of the program.

    The prefix is replaced in all arguments, since scripts build keys from them. Its length stays
    the same, so that arguments in MessagePack remain valid.
    """
    old, new = program.fixed_prefix or PREFIX, PREFIXES[copy] + b":" + program.fixed_prefix
    requests = [
        argv if argv[0].upper() == b"SCRIPT" else [word.replace(old, new) for word in argv]
        for argv in write.requests
    ]
    return Pipeline(b"".join(map(encode_command, requests)), sum(map(_replies, requests)))


def _replies(argv: Request) -> int:
    return max(1, len(argv) - 1) if argv[0].upper().endswith(b"SUBSCRIBE") else 1


def _cpu_us(side: Side, setting: Setting, steps: Sequence[Step]) -> float:
    side.server.call("FLUSHALL")
    with ExitStack() as stack:
        connections = {
            number: stack.enter_context(Clients(side.address, CLIENTS, setting.handshake))
            for number in sorted({number for number, _ in steps})
        }
        side.server.call("PING")  # the server has accepted the connections
        before_s = side.server.cpu_s()
        for number, work in steps:
            connections[number].run(work)
        return (side.server.cpu_s() - before_s) * 1e6


def costs(plan: Plan, setting: str = "plain", only: Sequence[str] = ()) -> dict[str, Cost]:
    """Return the cost per request of all programs, or of those in ``only``, by title."""
    chosen = SETTINGS[setting]
    if chosen.multi:
        return {}  # programs have their own transactions
    programs = [PROGRAMS[name] for name in only or PROGRAMS]
    recordings = [recording(program, plan.targets[0]) for program in programs]
    found = {}
    with servers(plan, chosen) as (redis, ours):
        for program, writes in zip(programs, recordings, strict=True):
            count = CLIENTS * sum(len(write.requests) for write in writes)
            steps = [
                (write.connection, [renamed(write, program, copy) for copy in range(CLIENTS)])
                for write in writes
            ]
            _, *rounds = [  # the first round warms up
                (_cpu_us(redis, chosen, steps) / count, _cpu_us(ours, chosen, steps) / count)
                for _ in range(plan.rounds + 1)
            ]
            found[program.title] = Cost(rounds)
    return found


def tables(found: Mapping[str, Cost]) -> Iterator[Table]:
    """Yield the table of the programs without settings."""
    lines = [Line(title, cost.figures()) for title, cost in found.items()]
    yield Table("CPU time per request of real programs", lines)

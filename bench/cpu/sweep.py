"""Measures every case of ``commands.py`` on pyredis and Redis, and sorts the cases by ratio."""

import itertools
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from statistics import geometric_mean
from typing import Final

from bench.cpu.commands import CASES, CLUSTER_CASES, CONSTANTS, SETUP, SLOW
from bench.cpu.load import Clients, ErrorReply, Pipeline, pipelines
from bench.cpu.measure import CLIENTS, Cost, Plan, Side, cpu_us, servers
from bench.cpu.settings import SETTINGS, Setting
from bench.cpu.workloads import PREFIXES, Request
from bench.report import Line, Table
from pyredis.commands.table import command_table
from pyredis.protocol.quoting import split_args

_ROUND_US: Final = 12_000  # of our CPU time, at a scale of 1
_TURNS_MAX: Final = 8
_FILL_DEPTH: Final = 100
_CLIFF: Final = 10.0
_RESET_CONNECTION: Final = frozenset(("AUTH", "RESET", "CLIENT TRACKING"))
_TABLE: Final = command_table()


@cache
def _words(command: str) -> list[bytes]:
    words = split_args(command.encode())
    return [CONSTANTS.get(word.decode("latin-1"), "").encode() or word for word in words]


def expand(commands: Sequence[str], keys: Iterable[bytes], number: int = 0) -> list[Request]:
    """Return the commands for each key in turn, with the placeholders replaced."""
    templates = [[word.replace(b"$n", b"%d" % number) for word in _words(c)] for c in commands]
    return [[word.replace(b"$k", key) for word in argv] for key in keys for argv in templates]


@dataclass(frozen=True)
class Case:
    """One line of ``commands.py``: the commands that create the data, prepare, and are timed."""

    fill: Sequence[str]
    before: Sequence[str]
    timed: Sequence[str]
    note: str

    @property
    def commands(self) -> list[str]:
        """The names of the timed commands, such as "GET" and "CLIENT ID"."""
        entries = [_TABLE.find(_words(command)) for command in self.timed]
        return list(dict.fromkeys(entry.spec.name for entry in entries if entry is not None))

    @property
    def title(self) -> str:
        """The name of the case in tables."""
        return " + ".join(self.commands) + (f" ({self.note})" if self.note else "")


def _parse(fill: str, lines: str) -> Iterator[Case]:
    for line in lines.strip().splitlines():
        commands, _, note = line.strip().partition(" # ")
        *before, timed = commands.split("; ")
        yield Case(fill.split("; ") if fill else (), before, timed.split(" & "), note)


STANDALONE: Final = [case for fill, lines in CASES.items() for case in _parse(fill, lines)]
CLUSTER: Final = list(_parse("", CLUSTER_CASES))
REASONS: Final = {title: why for why, titles in SLOW.items() for title in titles.split(", ")}


def measure(plan: Plan, setting: Setting, cases: Iterable[Case]) -> dict[str, Cost]:
    """Return the cost of each case by title.

    A case is left out if redis-server refuses it under the setting, like SELECT in cluster mode.
    Any other error reply raises ErrorReply.
    """
    found = {}
    with servers(plan, setting) as sides:
        for side in sides:
            side.administer(pipelines(expand(SETUP, [b""]), 1))
        for case in cases:
            try:
                if setting.name == "plain" or _is_accepted(sides[0], setting, case):
                    found[case.title] = _measure_case(plan, setting, sides, case)
            except ErrorReply as error:
                error.add_note(f"in {case.title}, with the setting {setting.name}")
                raise
    return found


def _is_accepted(side: Side, setting: Setting, case: Case) -> bool:
    if setting.multi and (len(case.timed) > 1 or case.commands == ["RESET"]):
        return False  # these have, or end, a mode of their own
    keys = PREFIXES[:1]
    try:
        side.server.call("FLUSHALL")
        with Clients(side.server.target, 1) as admin:  # an error leaves replies unread
            admin.run(pipelines(expand([*case.fill, *case.before], keys), _FILL_DEPTH))
        with Clients(side.address, 1, setting.handshake) as client:
            client.run(pipelines(expand(case.timed, keys), _FILL_DEPTH, setting.multi))
    except ErrorReply:
        return False
    return True


def _measure_case(plan: Plan, setting: Setting, sides: Sequence[Side], case: Case) -> Cost:
    """Measure in *turns*: one pipeline from each client, in which no key is used twice."""
    groups = max(1, plan.depth // len(case.timed))  # in a pipeline
    keys = PREFIXES[: CLIENTS * groups]
    count = len(keys) * len(case.timed)
    filling = pipelines(expand(case.fill, keys), _FILL_DEPTH)
    numbers = itertools.count(1)

    def new_turn() -> tuple[list[Pipeline], list[Pipeline]]:
        number = next(numbers)
        return (
            pipelines(expand(case.before, keys, number), _FILL_DEPTH * len(case.before) or 1),
            pipelines(expand(case.timed, keys, number), count // CLIENTS, setting.multi),
        )

    def run_round(turns: int) -> tuple[float, float]:
        work = [new_turn() for _ in range(turns)]
        spent = [0.0, 0.0]
        for at, side in enumerate(sides):
            for before, timed in work:
                side.administer(before)
                spent[at] += cpu_us(side.server, side.clients, timed) / (count * turns)
        return spent[0], spent[1]

    for side in sides:
        side.server.call("FLUSHALL")
        side.administer(filling)
    run_round(1)  # warms up
    turn_us = run_round(1)[1] * count
    turns = max(1, round(min(_TURNS_MAX, _ROUND_US / turn_us) * plan.scale))
    cost = Cost([run_round(turns) for _ in range(plan.rounds)])
    if _RESET_CONNECTION.intersection(case.commands):
        for side in sides:
            side.clients.greet(setting.handshake)
    return cost


def costs(plan: Plan, setting: str = "plain", only: Sequence[str] = ()) -> dict[str, Cost]:
    """Return the cost of all cases under a setting, or of those that time a command in ``only``."""
    standalone, cluster = (
        [case for case in cases if not only or set(only).intersection(case.commands)]
        for cases in (STANDALONE, CLUSTER)
    )
    if setting == "cluster":
        return measure(plan, SETTINGS[setting], standalone + cluster)
    found = measure(plan, SETTINGS[setting], standalone)
    if setting == "plain" and cluster:
        found |= measure(plan, SETTINGS["cluster"], cluster)
    return found


def summary_table(costs: Mapping[str, Cost]) -> Table:
    """Return the summary of a sweep without settings."""
    ratios = {title: cost.ratio for title, cost in costs.items()}
    titles = sorted(ratios, key=ratios.__getitem__, reverse=True)
    cliffs = [title for title in titles if ratios[title] > _CLIFF]
    within = 100 * sum(ratio <= 5 for ratio in ratios.values()) / len(ratios)
    figures = {
        "geometric mean of the ratios": geometric_mean(ratios.values()),
        "% of the commands within 5 times": within,
        "commands over 10 times": len(cliffs),
    }
    return Table(
        f"CPU time of {len(costs)} commands: summary",
        [Line(name, {"value": value}) for name, value in figures.items()],
        "\n".join(
            f"- {title}, {ratios[title]:.0f} times: {REASONS.get(title, 'no known reason')}."
            for title in cliffs
        ),
    )


def tables(costs: Mapping[str, Cost]) -> Iterator[Table]:
    """Yield the summary of a sweep without settings, and all its cases, the highest ratio first."""
    yield summary_table(costs)
    titles = sorted(costs, key=lambda title: costs[title].ratio, reverse=True)
    yield Table("CPU time of each command", [Line(t, costs[t].figures()) for t in titles])


def penalty_table(plain: Mapping[str, Cost], setting: str, costs: Mapping[str, Cost]) -> Table:
    """Return the costs under a setting, the highest penalty first."""
    lines = [
        Line(
            title,
            cost.figures() | {"penalty": cost.ratio / plain[title].ratio},
        )
        for title, cost in costs.items()
    ]
    lines.sort(key=lambda line: line.figures["penalty"], reverse=True)
    refused = [title for title in plain if title not in costs]
    note = f"Not possible with this setting: {', '.join(refused)}." if refused else ""
    return Table(f"CPU time with {SETTINGS[setting].title}", lines, note)

"""The cases of the recording: a fixed set, and further cases that are chosen for coverage.

The fixed set has the corpus, the spec of every command, and the default and range of every
directive. ``reach.py`` chooses the further cases, some of which are the requests of tests that need
Redis. If pyredis compares an argument with a limit, variants try the limit and its two neighbors.
"""

from collections.abc import Hashable, Iterator
from random import Random
from typing import Final

from compat.differential.generate import Generator
from compat.differential.sequences import CORPUS, Argv, Step, corpus, text
from compat.differential.tester import DifferentialTester
from compat.omissions import NOT_IN_REDIS
from compat.recording.reach import PROBE, choose
from compat.recording.tape import Case
from compat.servers import OPTIONS
from compat.specs import in_reference
from pyredis.commands.table import command_table
from pyredis.config.kinds import Integer
from pyredis.config.table import TABLE

BUDGET: Final = 60_000
"""The cost of all chosen cases, in requests. It determines how long a replay takes."""
_CASE_COST: Final = 12  # of a new engine and of comparing its state
_BYTES_PER_REQUEST: Final = 100
_OTHER_ERRORS: Final = ("maxmemory-clients", "array-sparse-kmin")  # Redis checks in another order
_OTHER_VALUES: Final = ("port", "bind", "dir", "save", "repl-rdb-channel")  # than in the reference
_LENGTH_MAX: Final = 5000  # of an argument that is made as long as a limit


def fixed() -> Iterator[Case]:
    """Yield the corpus, and requests for all specs and for the default and range of directives."""
    for _source, steps in corpus(CORPUS):
        yield from (Case(steps, small) for small in (False, True))
    specs: dict[str, list[str]] = {}
    for entry in command_table().all(with_families=True):
        spec = entry.spec
        if spec.name in in_reference() and "module" not in spec.flags:
            lines = specs.setdefault(spec.group, ["HELLO 3"])
            lines += [f"COMMAND {word} {entry.name}" for word in ("INFO", "DOCS")]
    yield from map(_case, specs.values())
    yield _case(list(_directives()))


def _directives() -> Iterator[str]:
    own = " ".join(NOT_IN_REDIS.values()).split()
    for row in TABLE:
        if row.name in own or row.name in (*_OTHER_VALUES, *OPTIONS):
            continue
        yield f"CONFIG GET {row.name}"
        if isinstance(row.kind, Integer) and row.name not in _OTHER_ERRORS:
            for value in (row.kind.low - 1, row.kind.low, row.kind.high, row.kind.high + 1):
                # Nothing changes: the error is about the first of the two values that is invalid.
                yield f"CONFIG SET {row.name} {value} appendfsync never"


def _case(lines: list[str]) -> Case:
    return Case([Step(0, [line.encode().split()]) for line in lines])


def explore(known: list[Case], count: int, seed: int) -> list[Case]:
    """Return the best of the known cases, of ``count`` random ones, and of their variants."""
    generator = Generator(command_table().all(with_families=True))
    cases = known + [
        Case(generator.sequence(Random(f"{seed}.{number}")), number % 3 > 0, number % 5 > 0)
        for number in range(count)
    ]
    reached: list[set[Hashable]] = []
    variants: list[Case] = []
    varied: set[Hashable] = set()
    for case in cases:
        reached.append(_reach(case))
        variants += _at_limits(case, varied)
    cases += variants
    reached += map(_reach, variants)
    chosen = choose(reached, [_cost(case) for case in cases], BUDGET)
    found, kept = set().union(*reached), set().union(*(reached[index] for index in chosen))
    print(f"{len(chosen)} of {len(cases)} cases reach {len(kept)} of {len(found)} features")
    return [cases[index] for index in chosen]


def _cost(case: Case) -> int:
    return _CASE_COST + len(case.steps) + len(text(case.steps)) // _BYTES_PER_REQUEST


def _reach(case: Case) -> set[Hashable]:
    tester = DifferentialTester(1, [])
    PROBE.features, PROBE.distant = set(), {}
    PROBE.request = lambda: tester.leader.request
    tester.run(*case)
    return PROBE.features


def _at_limits(case: Case, varied: set[Hashable]) -> Iterator[Case]:
    """Yield variants of the case that has just run, with an argument at or next to a limit.

    A limit is a number with which the product compared the value or the length of the argument.
    ``varied`` has the pairs of a comparison and a command that already got their variant.
    """
    places = {id(step.commands[0]): at for at, step in enumerate(case.steps)}
    for key, (argv, one, other) in PROBE.distant.items():
        is_endless = b"RAND" in argv[0].upper()  # with the lowest count that it accepts
        if key in varied or id(argv) not in places or is_endless:
            continue
        if requests := _replaced(argv, one, other) or _replaced(argv, other, one):
            varied.add(key)
            at = places[id(argv)]
            client, (_, *rest) = case.steps[at]
            steps = [step for step in case.steps[:at] if argv[1] in step.commands[0]]  # its key
            steps += [Step(client, [request, *rest]) for request in requests]
            yield case._replace(steps=steps)


def _replaced(argv: Argv, number: int, limit: int) -> list[Argv]:
    near = (limit + 1, limit, limit - 1)
    if abs(limit) < 10 or abs(number) < 2:  # random requests reach these, or match by chance
        return []
    if max(number.bit_length(), limit.bit_length()) > 65:  # a bitmap, or the digits of a float
        return []
    for at, word in enumerate(argv[1:], 1):
        if word == b"%d" % number:
            return [[*argv[:at], b"%d" % each, *argv[at + 1 :]] for each in near]
        if at > 1 and len(word) == number and 0 < limit < _LENGTH_MAX:
            return [[*argv[:at], (word * each)[:each], *argv[at + 1 :]] for each in near]
    return []

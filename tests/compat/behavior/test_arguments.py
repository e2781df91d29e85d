"""Misplaced options and extreme numbers in data commands, compared with Redis."""

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from itertools import product
from random import Random

import pytest

from compat.differential.generate import Generator, Template, is_newer
from compat.differential.sequences import Argv, Step
from compat.differential.tester import Difference, DifferentialTester
from compat.differential.values import ALL_KEYS
from compat.omissions import own_tokens
from compat.servers import Follower
from pyredis.commands.table import command_table
from pyredis.protocol.specs.synopsis import arguments

pytestmark = pytest.mark.needs("micromamba")

SETUP_BY_GROUP = {
    "string": ["SET k 10"],
    "bitmap": ["SET k 10"],
    "list": ["RPUSH k a b c"],
    "set": ["SADD k a b c"],
    "hash": ["HSET k a 1 b 2"],
    "sorted-set": ["ZADD k 1 a 2 b"],
    "geo": ["GEOADD k 1 1 a 2 2 b"],
    "stream": [
        "XADD k 1 a 1",
        "XADD k 2 b 2",
        "XGROUP CREATE k g 0",
        "XREADGROUP GROUP g c STREAMS k >",
    ],
    "array": ["ARSET k 0 a b c"],
    "generic": ["RPUSH k 3 1 2"],
}
"""The requests that create the key ``k``, for each group of commands."""
LIMITS = [
    b"%d" % (sign * 2**bits + off) for bits in (31, 63) for sign in (1, -1) for off in (-1, 0)
]


def with_options(template: Template, rng: Random) -> Iterator[Argv]:
    """Yield requests with each of the command's options, or an unknown word, at each position."""
    entry = command_table().find(template.words)
    assert entry is not None
    known = [each for each in arguments(entry.spec) if not is_newer(each)]
    tokens = sorted(set(own_tokens(known)) - {"", "BYPOLYGON"})
    for word in [*tokens, "UNKNOWN"] if tokens else []:
        if (template.name, word) not in (("HSETEX", "NX"), ("HSETEX", "XX")):  # Valkey's
            argv = template.draw(rng)
            for at in range(len(template.words), len(argv) + 1):
                yield [*argv[:at], word.encode(), *argv[at:]]


def with_foreign_options(template: Template, rng: Random) -> Iterator[Argv]:
    """Yield requests with each option of a related command, alone and with a number."""
    scans = template.name.endswith("SCAN")
    tokens: set[str] = set()
    for entry in command_table().all(with_families=True):
        if entry.spec.group == template.group or (scans and entry.spec.name.endswith("SCAN")):
            tokens.update(own_tokens(arguments(entry.spec)))
    argv = min((template.draw(rng) for _ in range(3)), key=len)
    own = command_table().find(template.words)
    assert own is not None
    if own.spec.arity < 0 and not template.has_random_writes:
        places = {len(template.words), len(argv)}
        for word in sorted(tokens - {"", "*", *own_tokens(arguments(own.spec))}):
            for at, values in product(sorted(places), ([], [b"1"])):
                yield [*argv[:at], word.encode(), *values, *argv[at:]]


def with_limits(template: Template, rng: Random) -> Iterator[Argv]:
    """Yield requests in which an integer is at a limit of 32 or 64 bits."""
    if re.search("RAND|SETBIT|BITFIELD", template.name):  # the result would be huge
        return
    for argv in (template.draw(rng) for _ in range(3)):
        for at, word in enumerate(argv):
            if word.lstrip(b"-").isdigit():
                yield from ([*argv[:at], limit, *argv[at + 1 :]] for limit in LIMITS)


@pytest.mark.parametrize("vary", [with_options, with_foreign_options, with_limits])
def test_misplaced_options_and_extreme_numbers(
    stack: ExitStack, vary: Callable[[Template, Random], Iterator[Argv]]
) -> None:
    """An option must become data only where it does in Redis. Replies and data are compared."""
    generator = Generator(command_table().all(with_families=True))
    generator.near[:] = ALL_KEYS
    listed = [each for group in generator.templates.values() for _, each in group]
    tester = DifferentialTester(1, [stack.enter_context(closing(Follower.reference()))])
    differences, compared = [], 0
    for template in [*listed, *generator.blocking]:
        if not isinstance(template, Template) or template.group not in SETUP_BY_GROUP:
            continue
        steps = [Step(0, [each.encode().split()]) for each in SETUP_BY_GROUP[template.group]]
        for drawn in vary(template, Random(template.name)):
            argv = [b"k" if word in ALL_KEYS else word for word in drawn]
            steps.append(Step(0, [[b"MULTI"], argv, [b"EXEC"]] if template.blocks else [argv]))
            compared += 1
        try:
            tester.run(steps, small=False)
        except Difference as difference:
            differences.append(str(difference))
            tester.reconnect()
    assert not differences, "\n".join(differences)
    assert compared > 1500

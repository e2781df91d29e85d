"""The comparison of a student's function with its specification, on all small arguments.

For each function there is a list of arguments: all possible ones up to a small size, the smallest
first, and then a fixed sample of large ones. It has no arguments that a server cannot pass, since
correct functions may differ on those.

The specification of a plain exercise is the server's own function. That of a variant is a table of
results, recorded from a solution, so that the solution itself need not be installed. Such a table
is valid only for the very same arguments, so a change to a generator here invalidates it.

The generators yield the values of a function's *inputs*, which ``rules.py`` lists.
"""

import hashlib
import json
from collections.abc import Callable, Iterator, Sequence
from enum import Enum
from functools import cache
from itertools import combinations_with_replacement, groupby, pairwise, product
from pathlib import Path
from random import Random
from typing import Any, Final

from pyredis.base.system.text import read_text
from pyredis.course.exercises.model import ExerciseError, Write
from pyredis.course.exercises.rules import RULES, Replacement, Rule, comparable, show_call
from pyredis.course.exercises.submission import Module

Arguments = tuple[Any, ...]

_BOOLEANS: Final = False, True
_SAMPLE: Final = 1000  # large arguments for each function
_NEVER_PROMOTED: Final = -1  # as a second offset


def _large(rng: Random) -> int:
    """Return a positive number of up to 62 bits. All lengths are equally likely."""
    return 1 + rng.getrandbits(rng.randint(1, 62))


def _psync_requests(rng: Random) -> Iterator[Arguments]:
    new = "a" * 40
    old = "b" * 40
    none = "0" * 40
    asked = new, old, "c" * 40, "?"

    def request(replid: str, offset: int, second: int, first: int, last: int) -> Arguments:
        replid2 = none if second == _NEVER_PROMOTED else old
        return replid, offset, new, replid2, second, first, last + 1

    for replid in asked:  # A server has no backlog before its first replica connects.
        yield replid, 1, new, none, _NEVER_PROMOTED, None, None
    for last in range(6):
        offsets = range(1, last + 2)
        for first, second in product(offsets, (_NEVER_PROMOTED, *offsets)):
            for replid, offset in product(asked, range(-1, last + 4)):
                yield request(replid, offset, second, first, last)
    near_misses = new[1:] + "c", old[1:] + "c", "c" + new[1:]
    for _ in range(_SAMPLE):
        first = _large(rng)
        last = first + _large(rng) - 2
        second = rng.choice([_NEVER_PROMOTED, first, last + 1, rng.randint(1, last + 1)])
        offset = rng.choice([first, second, last + 1, rng.randint(first, last + 1)])
        replid = rng.choice([new, new, old, old, *near_misses])
        yield request(replid, offset + rng.randint(-1, 1), second, first, last)


def _elections(rng: Random) -> Iterator[Arguments]:
    for sentinels in range(1, 17):
        yield from product([sentinels], range(1, sentinels + 3))
    for _ in range(_SAMPLE):
        sentinels = rng.randint(17, rng.choice([40, 900]))
        yield sentinels, rng.randint(1, sentinels + 2)


def _vote_requests(rng: Random) -> Iterator[Arguments]:
    for known in range(13):
        yield from product(range(known + 1), [known], range(known + 1))
    for _ in range(_SAMPLE):
        known = _large(rng)
        near = known, known - 1, rng.randint(0, known)
        yield rng.choice([*near, 0]), known, rng.choice(near)


def _replicas(rng: Random) -> Iterator[Arguments]:
    # These values expose numbers that are compared as text, or are rounded to floats.
    hosts = "east1", "west1", "east17", "central1", "northeast1"
    priorities = 1, 2, 3, 9, 10, 99, 100, 101, 1000, 2**31 - 1
    offsets = 0, 1, 2, 9, 10, 999, 1000, 2**32, 2**62, 2**62 + 1
    run_ids = "0" + "f" * 39, "9" * 40, "a" * 40, "a" * 39 + "b", "f" + "0" * 39
    yield from product(hosts, priorities, offsets, run_ids)
    for _ in range(_SAMPLE):
        host = rng.choice(hosts) + str(rng.randrange(10))
        offset = rng.choice([1, 1000, _large(rng)])
        yield host, rng.randint(1, 120), offset, rng.randbytes(20).hex()


def _keys(rng: Random) -> Iterator[Arguments]:
    """Yield all short keys of special bytes, each byte in each position, and longer keys."""
    for length in range(6):
        yield from ((bytes(key),) for key in product(b"a{}:\n", repeat=length))
    for byte, form in product(range(256), (b"%c", b"{%c}", b"%c{a}", b"a%cb:c:d")):
        yield (form % byte,)
    for _ in range(_SAMPLE):
        yield (bytes(rng.choices(b"{{}}:::abA1 \n\0\xff", k=rng.randint(6, 14))),)
    for length, form in product((40, 300, 1100), (b"%b1", b"{%b1}", b"%b{a}", b"a:%b1:b")):
        yield (form % (b"k" * length),)


def _commands(rng: Random) -> Iterator[Arguments]:
    key_counts = *range(1, 13), 100
    for keys, is_owner, is_moving, is_asking in product(
        key_counts, (True, False), _BOOLEANS, _BOOLEANS
    ):
        # Only an owner migrates a slot, and only another node imports it.
        is_migrating = is_moving and is_owner
        is_importing = is_moving and not is_owner
        for missing in range(keys + 1) if is_moving else [0]:
            yield is_owner, is_migrating, is_importing, is_asking, keys, missing


def _failure_reports(rng: Random) -> Iterator[Arguments]:
    for voters, is_pfail, is_primary, timeout in product(
        range(1, 7), _BOOLEANS, _BOOLEANS, (1000, 15000)
    ):
        ages = 0, timeout + 1, 2 * timeout, 2 * timeout + 1  # A report is valid for two timeouts.
        other_voters = voters - 1 if is_primary else voters
        for count in range(other_voters + 1):
            for reports in combinations_with_replacement(ages, count):
                yield is_pfail, is_primary, reports, voters, timeout
    for _ in range(_SAMPLE):
        voters = rng.randint(7, 40)
        limit = 2 * rng.randint(1, 10 ** rng.randint(1, 6))
        valid = [rng.randint(0, limit) for _ in range(voters // 2 + rng.randint(-1, 1))]
        expired = [limit + rng.randint(1, 9 * limit) for _ in range(rng.randint(0, 2))]
        is_pfail = rng.random() < 0.8
        is_primary = rng.random() < 0.5
        yield is_pfail, is_primary, tuple(expired + valid), voters, limit // 2


def _claims(rng: Random) -> Iterator[Arguments]:
    yield from product(range(13), (None, *range(13)), _BOOLEANS)
    for _ in range(_SAMPLE):
        claim = _large(rng)
        owner = rng.choice([None, claim - 1, claim, claim + 1, _large(rng)])
        yield claim, owner, rng.random() < 0.3


_GENERATORS: Final[dict[str, Callable[[Random], Iterator[Arguments]]]] = {
    "why_no_partial_resync": _psync_requests,
    "votes_needed": _elections,
    "why_refused": _vote_requests,
    "sort_key": _replicas,
    "slot_of": _keys,
    "route": _commands,
    "has_failed": _failure_reports,
    "judge": _claims,
}


@cache
def arguments_of(function: str) -> list[Arguments]:
    """Return the arguments on which a function is compared."""
    return list(_GENERATORS[function](Random(0)))


def _built_in_result(rule: Rule, inputs: Arguments) -> Any:
    """Return the result of the server's function, in the form in which a student's comes back."""
    result = rule.function(*rule.arguments(inputs))
    return result.name if isinstance(result, Enum) else result


def difference(exercise: Write, own: Replacement) -> str:
    """Return a sentence about the first arguments for which a function is wrong, or "".

    Raises SubmissionError if the function fails, and ExerciseError.
    """
    name = exercise.function
    arguments = arguments_of(exercise.function)
    if exercise.results:
        expected = _read_table(Path(exercise.results), name)
    else:
        expected = [_built_in_result(RULES[name], each) for each in arguments]
    found = own.call_each(name, arguments)

    def shown(index: int) -> str:
        return show_call(name, arguments[index], found[index])

    if name == "sort_key":
        if pair := _misordered_pair(found, expected):
            better, worse = map(shown, pair)
            return f"{better} and {worse}, but the first key must be the smaller one."
        return ""
    for index, value in enumerate(found):
        if value != expected[index]:
            return f"{shown(index)} instead of {expected[index]!r}."
    return ""


def _misordered_pair(found: Sequence[object], expected: Sequence[Any]) -> tuple[int, int] | None:
    """Return the indexes of two sort keys of which the first should be the smaller, but is not.

    Only the order of the keys matters. Replicas whose expected keys are equal may have any order.
    """
    keys = [comparable(key) for key in found]
    ranking = sorted(range(len(keys)), key=lambda index: expected[index])
    ties = [list(tie) for _, tie in groupby(ranking, key=lambda index: expected[index])]
    for better, worse in pairwise(ties):
        last_better = max(better, key=lambda index: keys[index])
        first_worse = min(worse, key=lambda index: keys[index])
        if keys[last_better] >= keys[first_worse]:
            return last_better, first_worse
    return None


def table_of(function: str, solution: Module) -> str:
    """Return the results of a solution as the text of a table. Raises SubmissionError."""
    results = Replacement(solution, ()).call_each(function, arguments_of(function))
    if function == "sort_key":  # the keys would show the solution
        ranks = {key: rank for rank, key in enumerate(sorted(set(map(comparable, results))))}
        results = [ranks[comparable(key)] for key in results]
    table = {"arguments": _digest(function), "results": results}
    return json.dumps(table, separators=(",", ":")) + "\n"


def _read_table(path: Path, function: str) -> list[Any]:
    try:
        table = json.loads(read_text(path))
        if table["arguments"] == _digest(function):
            return list(table["results"])
        problem = "it was recorded for other arguments"
    except OSError as error:
        problem = str(error.strerror)
    except ValueError, LookupError, TypeError:
        problem = "it is no table of results"
    raise ExerciseError(f"cannot use {path}: {problem} ('pyredis lab grade --specify' writes it)")


@cache
def _digest(function: str) -> str:
    return hashlib.sha256(ascii(arguments_of(function)).encode()).hexdigest()[:16]

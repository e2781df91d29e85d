"""``python -m compat.bugs.verdicts``: are the verdicts of the fault search true on Redis?

    python -m compat.bugs.verdicts                            300 generated programs
    python -m compat.bugs.verdicts --first 17 --programs 1    only the program of seed 17
    python -m compat.bugs.verdicts -- -o pyredis_env=URL      on the session's server
    python -m compat.bugs.verdicts --on sentinel              with a failover after each write

"Passed" is right only if no fault breaks or interrupts the program on Redis, and "bug" only if a
fault breaks it. Of the programs with retries that no fault breaks, at least 90 % must pass.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from compat.bugs.reference import RedisServer
from compat.bugs.verdicts.programs import Deployment, Program
from compat.bugs.verdicts.searched import Verdict, verdicts_of
from compat.bugs.verdicts.truth import Truth, truth_of

_PASSING_SHARE_MIN: Final = 0.9
_EXPECTED: Final = {
    Truth.UNHARMED: Verdict.PASSED,
    Truth.INTERRUPTED: Verdict.INCONCLUSIVE,
    Truth.BROKEN: Verdict.BUG,
}


@dataclass(frozen=True)
class Result:
    """What Redis and the fault search say about a program."""

    program: Program
    truth: Truth
    verdict: Verdict

    @property
    def is_wrong(self) -> bool:
        """Whether the verdict claims something that Redis contradicts."""
        return self.verdict not in (_EXPECTED[self.truth], Verdict.INCONCLUSIVE)


def judge(results: Sequence[Result]) -> bool:
    """Print the differences and a table. Return whether the verdicts are true and useful."""
    for each in results:
        if each.verdict is not _EXPECTED[each.truth]:
            print(f"{each.verdict.name}, but {each.truth.name} on Redis: {each.program}")
    counts = Counter((each.truth, each.verdict) for each in results)
    print(f"{'on Redis':12}", *(f"{verdict.name.lower():>13}" for verdict in Verdict))
    for truth in Truth:
        print(f"{truth.name.lower():12}", *(f"{counts[truth, verdict]:13}" for verdict in Verdict))
    wrong = sum(each.is_wrong for each in results)
    correct = [each for each in results if each.program.has_retries and each.truth < Truth.BROKEN]
    passed = sum(each.verdict is Verdict.PASSED for each in correct)
    print(f"{wrong} wrong verdicts; {passed} of {len(correct)} correct programs with retries pass")
    return not wrong and passed >= _PASSING_SHARE_MIN * len(correct)


def main() -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--programs", type=int, default=300, help="how many programs to generate")
    parser.add_argument("--first", type=int, default=1, help="the seed of the first program")
    parser.add_argument("--on", type=Deployment, choices=Deployment, default=Deployment.SERVER)
    parser.add_argument("pytest_options", nargs="*")
    options = parser.parse_args()
    programs = [Program.draw(options.first + index) for index in range(options.programs)]
    verdicts = verdicts_of(programs, options.on, options.pytest_options)
    with contextlib.ExitStack() as cleanup:
        site = RedisServer(cleanup)
        results = [
            Result(each, truth_of(each, options.on, site), verdicts[each.seed]) for each in programs
        ]
    return int(not judge(results))


if __name__ == "__main__":
    sys.exit(main())

"""``python -m compat.bugs.verdicts``: are the verdicts of the fault search true on Redis?

    python -m compat.bugs.verdicts                            300 generated programs
    python -m compat.bugs.verdicts --first 17 --programs 1    only the program of seed 17
    python -m compat.bugs.verdicts -- -o pyredis_env=URL      on the session's server
    python -m compat.bugs.verdicts --faults lost-write        other faults; this one on Sentinel

The worst result of a program's cases must be the same as on Redis. Its test must fail if and only
if a case breaks it, and with ``strict`` pass if and only if no fault harms it on Redis.

The default faults are a lost reply, a dropped connection and a restart at each command, and SCRIPT
FLUSH before EVALSHA. With ``--faults outage``, the two orders of a program's operations are judged
as two separate programs.

A result is: unharmed, a connection error, or another failure. No generated program uses a cluster.
The fault lost-write is a Sentinel failover only in pyredis; on Redis, a single server restarts
without the write. This needs pytest 9.
"""

import argparse
import contextlib
import sys
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from compat.bugs.reference import RedisServer
from compat.bugs.verdicts.programs import Program
from compat.bugs.verdicts.searched import SearchVerdict, verdicts_of
from compat.bugs.verdicts.truth import Truth, truth_of

_USUAL_FAULTS: Final = ("lost-reply", "dropped-connection", "restart", "script-flush")


@dataclass(frozen=True)
class Result:
    """What Redis and the fault search say about a program."""

    program: Program
    truth: Truth
    verdict: SearchVerdict
    strict_verdict: SearchVerdict

    @property
    def is_wrong(self) -> bool:
        """Whether a verdict differs from what Redis has shown."""
        if {self.verdict.claim, self.strict_verdict.claim} != {self.truth}:
            return True
        outcome = "failed" if self.truth is Truth.BROKEN else "passed"
        strict_outcome = "passed" if self.truth is Truth.UNHARMED else "failed"
        return self.verdict.outcome != outcome or self.strict_verdict.outcome != strict_outcome


def judge(results: Sequence[Result]) -> bool:
    """Print the differences and a table. Return whether all verdicts are true."""
    wrong = [each for each in results if each.is_wrong]
    for each in wrong:
        print(f"{each.program}\n  {each.truth.name} on Redis, but {each.verdict}")
        print(f"  and with strict {each.strict_verdict}")
    counts = Counter((each.truth, each.verdict.claim) for each in results)
    print(f"{'on Redis':12}", *(f"{claim.name.lower():>13}" for claim in Truth))
    for truth in Truth:
        print(f"{truth.name.lower():12}", *(f"{counts[truth, claim]:13}" for claim in Truth))
    print(f"{len(wrong)} of {len(results)} programs have a wrong verdict")
    return not wrong


def main() -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--programs", type=int, default=300, help="how many programs to generate")
    parser.add_argument("--first", type=int, default=1, help="the seed of the first program")
    parser.add_argument("--faults", nargs="+", default=_USUAL_FAULTS, help="the faults to try")
    parser.add_argument("pytest_options", nargs="*")
    options = parser.parse_args()
    programs = [Program.draw(options.first + index) for index in range(options.programs)]
    if "outage" in options.faults:
        # An outage also hits the steps that follow, so its result depends on their order. The
        # search tries a case in only one order.
        programs = [fixed for each in programs for fixed in each.in_fixed_orders()]
    verdicts = verdicts_of(programs, options.faults, options.pytest_options, strict=False)
    if_strict = verdicts_of(programs, options.faults, options.pytest_options, strict=True)
    with contextlib.ExitStack() as cleanup:
        site = RedisServer(cleanup)
        results = [
            Result(each, truth_of(each, options.faults, site), verdicts[each], if_strict[each])
            for each in programs
        ]
    return int(not judge(results))


if __name__ == "__main__":
    sys.exit(main())

"""Try the grader of own-raft on right solutions, and on mutants of them.

python -m tests.soak algorithms solutions   each must get full marks under 10 secrets
python -m tests.soak algorithms variants    so must the model with other designs that are allowed
python -m tests.soak algorithms mutants     none that is shown to be wrong may get full marks

A mutant with full marks goes to judges that know nothing of the grader's rules: the exhaustive
search with its random walks, and the server's campaign.
"""

from __future__ import annotations

import argparse
import re
import time
from collections.abc import Mapping, Sequence
from typing import Any
from unittest.mock import patch

from pyredis.course.exercises.grading import grade
from pyredis.course.exercises.submission import SubmissionError
from pyredis.lab.raft.process import SimRaftNode
from pyredis.raft.adapter import adapted
from pyredis.raft.rules import Role
from tests.course.exercises.algorithms.raft.grading import EXERCISE, first_failure
from tests.course.exercises.algorithms.raft.solutions import SOLUTIONS, VARIANTS
from tests.course.exercises.mutation import runner
from tests.course.exercises.mutation.operators import Mutant, draw_mutants
from tests.raft import exhaustive
from tests.raft.simulation.runs import simulate

_DECISION = re.compile(r"(if .*:\s+(?=.*SteppedDown))?self\.actions\.append\((?!Save|Send).*")
"""The model's reports for the server's log. They are no part of the task, and are left out."""

_WALK_SEEDS = range(3000, 3200)  # One of them leads to Figure 8, which few walks do.
_CAMPAIGN_SEEDS = (1, 2, 5)


def grade_mutant(mutant: Mutant) -> str:
    """Return the grader's first complaint, or ""."""
    try:
        return str(first_failure(mutant.source) or "")
    except SubmissionError as error:
        return str(error)


def judge_mutant(mutant: Mutant) -> str:
    """Return what the independent judges find, or ""."""
    names: dict[str, Any] = {"__name__": "mutant"}
    exec(mutant.source, names)
    names["Role"] = Role  # The model defines its own, which the search would not recognize.

    def started(*arguments: object) -> object:
        raft = names["Raft"](*arguments)
        raft.reset_election_timer()  # Every driver begins with this call.
        return raft

    with patch.object(exhaustive, "Raft", started):
        try:
            found = (
                exhaustive.Search(last_term=2, commands=0).run()
                or exhaustive.Search(last_term=1, commands=1).run()
                or next(filter(None, map(exhaustive.walk, _WALK_SEEDS)), [])
            )
        except Exception as error:
            found = [repr(error)]
    if found:
        return f"the search: {found[0]}"
    with patch.object(SimRaftNode, "rules", adapted(names["Raft"])):
        for seed in _CAMPAIGN_SEEDS:
            if problems := simulate(seed).problems:
                return f"the campaign, seed {seed}: {problems[0]}"
    return ""


def grade_solutions(solutions: Mapping[str, str], secrets: int) -> int:
    """Print the mark of each solution under each secret. Return 1 if any is not the full one."""
    status = 0
    for number in range(secrets):
        for name, source in solutions.items():
            started_s = time.process_time()
            result = grade(EXERCISE, source, secret=f"{name} {number}", explain=False)
            cpu_s = time.process_time() - started_s
            print(f"{name}, secret {number}, {cpu_s:.1f} s: {result['message']}", flush=True)
            if not result["passed"]:
                print(*result["last_calls"], sep="\n")
                status = 1
    return status


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit status."""
    parser = argparse.ArgumentParser("python -m tests.soak algorithms", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    commands = parser.add_subparsers(dest="what", required=True)
    commands.add_parser("solutions").add_argument("--secrets", type=int, default=10)
    commands.add_parser("variants").add_argument("--secrets", type=int, default=1)
    runner.add_options(commands.add_parser("mutants"), count=300)
    options = parser.parse_args(arguments)
    if options.what == "mutants":
        solutions = {name: _DECISION.sub("", source) for name, source in SOLUTIONS.items()}
        mutants = draw_mutants(solutions, options.seed)
        return runner.run_mutants(mutants, grade_mutant, judge_mutant, options)
    return grade_solutions(SOLUTIONS if options.what == "solutions" else VARIANTS, options.secrets)


if __name__ == "__main__":
    raise SystemExit(main())

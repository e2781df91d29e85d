"""Check the rule on which the logging of effects rests, with random requests.

    python -m tests.raft.effects --commands 500000

The rule: replaying what a request has logged, which may be nothing, causes no error and gives the
leader's data. It must also hold if the follower has another clock, serves reads, or has restarted
from a snapshot. A sequence that breaks it is shrunk and printed; its client @4 is the follower's.
"""

import argparse
import sys
from dataclasses import dataclass, field
from random import Random
from typing import Final

from compat.differential.sequences import Step, text
from compat.differential.shrink import shrink
from tests.raft.effects.members import FOLLOWER_CLIENT, SLEEP, Pair, Violation, shared_table
from tests.raft.effects.requests import LEFT_OUT, Requests

CLOCK_OFFSETS_MS: Final = (1500, -60_000, 10**10)


@dataclass
class Failure:
    """A sequence that breaks the rule."""

    reason: str
    clock_offset_ms: int
    steps: list[Step]

    def recurs_with(self, steps: list[Step]) -> bool:
        """Return whether other steps break the rule too."""
        pair = Pair(self.clock_offset_ms)
        try:
            for step in steps:
                pair.run(step)
        except Violation:
            return True
        return False


@dataclass
class Fuzzer:
    """Runs sequences, and records what they have covered."""

    requests: Requests = field(default_factory=Requests)
    count: int = 0  # of the requests that the leader has got
    sent: set[str] = field(default_factory=set)  # the names of their commands
    logged: set[str] = field(default_factory=set)  # the names of those that have made an entry

    def run(self, seed: int) -> Failure | None:
        """Run the sequence of a seed, up to its first failure."""
        rng = Random(seed)
        clock_offset_ms = rng.choice(CLOCK_OFFSETS_MS)
        pair = Pair(clock_offset_ms)
        steps = []
        for step in self.requests.sequence(rng, pair.leader):
            steps.append(step)
            try:
                has_logged = pair.run(step)
            except Violation as violation:
                return Failure(str(violation), clock_offset_ms, steps)
            first = step.commands[0]
            if step.client == FOLLOWER_CLIENT or first[:-1] == SLEEP:
                continue
            self.count += len(step.commands)
            if entry := shared_table().find(first):
                self.sent.add(entry.spec.name)
                if has_logged:
                    self.logged.add(entry.spec.name)
        return None

    def print_coverage(self) -> None:
        """Print which commands the run says nothing about."""
        names = {entry.spec.name for entry in self.requests.entries}
        writes = {entry.spec.name for entry in self.requests.entries if entry.write}
        print(f"Of {len(names)} commands, never sent: {sorted(names - self.sent)}")
        print(f"Of {len(writes)} writes, never logged: {sorted(writes - self.logged)}")
        for name, reason in LEFT_OUT.items():
            print(f"Left out: {name}, which {reason}.")


def main() -> int:
    """Run the fuzzer. Return 1 at the first failure."""
    parser = argparse.ArgumentParser("python -m tests.raft.effects", description=__doc__)
    parser.add_argument("--commands", type=int, default=50_000)
    parser.add_argument("--seed", type=int, default=1, help="of the first sequence")
    options = parser.parse_args()
    fuzzer = Fuzzer()
    seed = options.seed
    while fuzzer.count < options.commands:
        if failure := fuzzer.run(seed):
            print(f"Seed {seed}, after {fuzzer.count} requests: {failure.reason}", flush=True)
            print(text(shrink(failure.steps, failure.recurs_with)))
            return 1
        seed += 1
    print(f"No failure in {fuzzer.count} requests, with the seeds {options.seed} to {seed - 1}.")
    fuzzer.print_coverage()
    return 0


if __name__ == "__main__":
    sys.exit(main())

"""``python -m compat``: compare pyredis with Redis 8.8. The exit status is 1 on a bug.

python -m compat --seconds 60 --seed 7     the corpus, then generated sequences for a minute
python -m compat --commands 2000000        until that many commands have been compared
python -m compat --wire                    also run every sequence on a pyredis process
python -m compat --only ZADD --only ZRANGE generate only these commands
python -m compat --raft                    run every sequence on a Raft group too, with failovers

Both servers get the sequences in ``corpus/``, and then random ones, in RESP2 and RESP3. pyredis
runs inside this program, but every fourth random sequence also goes to a process.

Replies must be identical, except for what Redis leaves undefined (``differential/undefined.py``)
and the deliberate differences (``differential/differences.py``). Values that depend on the clock
may differ by 2.5 seconds. In the summary, commands with a deliberate difference, and those that are
not sent, count as not having Redis' reply. A difference that disappears on repetition is attributed
to timing; a run may have two of those, plus one for every 2,000 sequences. In a report, "small
limits" means that settings such as hash-max-listpack-entries were lowered.

These are not compared:

- Commands that stop the server, take over the connection or describe the machine.
  ``differential/generate.py`` lists them, and they have separate tests.
- The replies to CLIENT LIST and OBJECT FREQ, except for their type.
- Commands and arguments that Redis 8.8 lacks, such as Valkey's.
- Requests that ``sent()`` and ``is_defined()`` filter out, such as those that overflow in Redis.
- Stream entries whose IDs come from the clock, including those of idempotent producers.
  ``tests/compat/test_newer_servers.py`` checks that they replicate to and from Redis 8.8.
"""

import argparse
import re
import sys
import time
from random import Random

from compat.differential.generate import Generator
from compat.differential.sequences import CORPUS, Step, corpus, text
from compat.differential.shrink import shrink
from compat.differential.tester import Difference, DifferentialTester
from compat.servers import Follower, NoReplyError, RaftLeader
from pyredis.commands.table import command_table
from pyredis.tools.console import exit_on_signals

_WIRE_EVERY = 4
"""Every nth sequence also runs on a pyredis process."""
_NO_FEED_EVERY = 5
"""Every nth sequence runs without replicas, like most servers."""
_FAILOVER_EVERY = 100
"""After every nth sequence, the leader of a Raft group is killed."""
_DIFFERS_IN_RAFT = re.compile(
    r"CONFIG SET .*hll-sparse-max-bytes|(ZADD|ZINCRBY) .* -0 |STORE .* WEIGHTS (.* )?[-0]", re.I
)
"""A Raft group refuses this setting. The others may give the score -0, which it stores as 0."""
_TRANSIENT_SHARE = 0.0005
"""The tolerated fraction of sequences with a non-reproducible (timing) difference."""


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface and return the exit status."""
    as_written = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser("python -m compat", None, __doc__, formatter_class=as_written)
    parser.add_argument("--seconds", type=float, default=None, help="duration (default: 60)")
    parser.add_argument("--commands", type=int, default=None, help="how many commands to compare")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument(
        "--wire", action="store_true", help="compare a pyredis process in every sequence"
    )
    parser.add_argument("--no-wire", action="store_true", help="use only the in-process engine")
    parser.add_argument("--raft", action="store_true", help="as --wire, with a Raft group's leader")
    parser.add_argument(
        "--only", action="append", default=[], help="generate only this command; may be repeated"
    )
    parser.add_argument(
        "--skip", action="append", default=[], help="leave out this group of commands"
    )
    parser.add_argument(
        "--failures", type=int, default=5, help="stop after this many bugs (default: 5)"
    )
    parser.add_argument("--no-corpus", action="store_true")
    options = parser.parse_args(arguments)
    run = Run(options)
    try:
        return run.all()
    finally:
        run.close()


class Run:
    """One run of the harness: its servers, statistics and failures."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options = options
        self.node: Follower | None = None
        self.reference = Follower.reference()
        try:
            if not options.no_wire:
                self.node = RaftLeader() if options.raft else Follower.node()
            self.tester = DifferentialTester(options.seed, [self.reference])
        except BaseException:
            self.close()
            raise
        self.failures: dict[str, int] = {}
        self.transient: list[str] = []  # differences that could not be reproduced
        self.started = time.monotonic()
        self.sequences = 0
        self.streams = True

    def close(self) -> None:
        """Stop the server processes."""
        self.reference.close()
        if self.node is not None:
            self.node.close()

    def all(self) -> int:
        """Run the corpus, then generated sequences. Print a report and return the exit status."""
        options = self.options
        if not options.no_corpus:
            for source, steps in corpus(CORPUS):
                for small in (False, True):
                    self.one(steps, small, f"corpus/{source}", wire=not options.no_wire)
            print(f"corpus: {self.sequences} runs, {self.tester.commands} commands")
            # Each of these sequences has run twice, so the totals are those of the random ones.
            self.tester.commands = self.tester.replaced = self.tester.unequal = 0
        entries = command_table().all(with_families=True)
        generator = Generator(entries, options.only, options.skip)
        number = 0
        while not self.done():
            number += 1
            seed = f"{options.seed}.{number}"
            rng = Random(seed)
            small = rng.random() < 0.7
            wire = options.wire or options.raft or number % _WIRE_EVERY == 0
            self.streams = bool(number % _NO_FEED_EVERY)
            self.one(generator.sequence(rng), small, f"seed {seed}", wire)
            if isinstance(self.node, RaftLeader):
                self.compare_members(self.node, number, f"seed {seed}")
        self.report()
        too_many_transient = len(self.transient) > 2 + self.sequences * _TRANSIENT_SHARE
        return 1 if self.failures or too_many_transient else 0

    def compare_members(self, group: RaftLeader, number: int, origin: str) -> None:
        """Check that a Raft group's members have the same data; now and then, across a failover."""
        fails_over = number % _FAILOVER_EVERY == 0
        if not (group.fail_over() if fails_over else group.have_same_data()):
            print(f"\n# {origin}: the members of the Raft group have different data", flush=True)
            self.failures["the members' data"] = self.failures.get("the members' data", 0) + 1
        if fails_over:
            self.tester.reconnect()

    def done(self) -> bool:
        """Return whether the limit on time, commands or failures has been reached."""
        options = self.options
        if len(self.failures) >= options.failures:
            return True
        if options.commands is not None:
            return bool(self.tester.commands >= options.commands)
        return time.monotonic() - self.started >= (options.seconds or 60)

    def one(self, steps: list[Step], small: bool, origin: str, wire: bool) -> None:
        """Run one command sequence; if it shows a difference, minimize and print it."""
        self.tester.followers = [self.reference]
        if self.options.raft:
            steps = [step for step in steps if not _DIFFERS_IN_RAFT.search(text([step]))]
        if self.options.raft and "set_repl" in text(steps):
            wire = False  # A Raft group refuses that.
        if wire and self.node is not None:
            self.tester.followers.append(self.node)
        self.sequences += 1
        difference = self.attempt(steps, small)
        if difference is None:
            return
        again = self.attempt(steps, small)
        if again is None:
            self.transient.append(f"{origin}: {difference.signature}")
            return
        signature = again.signature
        seen = self.failures.get(signature, 0)
        self.failures[signature] = seen + 1
        if seen:
            return

        def fails(candidate: list[Step]) -> bool:
            found = self.attempt(candidate, small)
            return found is not None and found.signature == signature

        shortest = shrink(steps, fails)
        final = self.attempt(shortest, small) or difference
        print(f"\n# {origin}, {'small' if small else 'usual'} limits: {final}")
        print(text(shortest), flush=True)

    def attempt(self, steps: list[Step], small: bool) -> Difference | None:
        """Run a sequence and return the first difference, or None."""
        try:
            self.tester.run(steps, small, self.streams)
        except Difference as difference:
            self.tester.reconnect()
            return difference
        except NoReplyError as silence:
            self.tester.reconnect()
            return Difference("a follower", 0, [b"?"], f"no {silence}", "", "silence")
        return None

    def report(self) -> None:
        """Print the totals, and the counts of explained and unexplained differences."""
        tester = self.tester
        spent_s = time.monotonic() - self.started
        equal = tester.commands - tester.replaced - tester.unequal
        print(
            f"\n{equal:,} of {tester.commands:,} random commands have the reply of Redis; "
            f"{tester.replaced:,} were not sent, since their effect is undefined or known to differ"
        )
        print(
            f"{self.sequences:,} sequences, and {tester.checks:,} state comparisons; "
            f"{spent_s:.0f} s, seed {self.options.seed}"
        )
        print("explained differences:")
        for title, count in tester.explained.most_common():
            print(f"  {count:>8,}  {title}")
        if self.transient:
            print(f"differences that could not be reproduced: {len(self.transient)}")
            for origin in self.transient:
                print(f"  {origin}")
        print("unexplained differences:" if self.failures else "no unexplained differences")
        for signature, count in sorted(self.failures.items()):
            print(f"  {count:>8,}  {signature}")


if __name__ == "__main__":
    exit_on_signals()
    sys.exit(main())

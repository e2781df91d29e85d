"""Cut the power of a simulated server at random times, and check its data.

    python -m tests.soak powerloss --seeds 5000

For each seed a server on a simulated disk gets random commands. Time passes, it rewrites its
append-only file, the file is switched off and on, and children are killed. At a random moment the
power fails, or the process is killed. Then a new server starts with the files that are left, and so
on, three times.

After each start:

1. It starts. (aof-load-truncated yes, aof-load-corrupt-tail-max-size large.)
2. Its data are those after the first n commands, for some n. No command is missing before that,
   none was executed twice, and each transaction is complete.
3. n is at least what the policy promises: with ``always`` all commands that got a reply, with
   ``everysec`` those with a reply two seconds before the power cut, with ``no`` those before the
   last start or the last ``appendonly no``. A killed process loses no command that got a reply.
"""

import argparse
import random
import sys
import time
from typing import Any

from pyredis.base.interfaces.system import ManualClock
from pyredis.commands.table import command_table
from pyredis.data.keyspace.digest import data_digest
from pyredis.protocol.specs.registry import Table
from pyredis.server.inmemory.disk import PowerCut, SimDisk
from tests.support import EngineClient, new_client
from tests.support.simserver import SimServer

Command = tuple[Any, ...]
Unit = list[Command]

LIVES = 3
STEPS_MAX = 40
LOST_MAX_MS = 2000
SYNC_MAX_MS = 900


def digest_of(client: EngineClient | SimServer) -> bytes:
    """Return a digest of all data."""
    return data_digest(client.engine.ks.dbs)


class Run:
    """One server's sequence of random commands, crashes and restarts, determined by a seed."""

    def __init__(self, seed: int, table: Table, model: EngineClient) -> None:
        """Prepare a run. ``model`` is a client of a diskless server that holds the
        expected data.
        """
        self.rng = random.Random(seed)
        self.table = table
        self.model = model
        self.policy = self.rng.choice(("always", "everysec", "everysec", "no"))
        self.settings: dict[str, Any] = {
            "appendfsync": self.policy,
            "aof_use_rdb_preamble": self.rng.choice(("yes", "yes", "no")),
            "aof_timestamp_enabled": self.rng.choice(("yes", "no")),
            "aof_load_corrupt_tail_max_size": 1 << 30,
            "auto_aof_rewrite_min_size": self.rng.choice((200, "64mb")),
            "no_appendfsync_on_rewrite": "no",
            "hz": 10,
        }
        self.clock = ManualClock()
        self.disk = SimDisk()
        self.units: list[Unit] = []
        self.answered: list[int] = []  # the times of their replies in ms
        self.digests: list[bytes] = []  # the digest before the first unit and after each unit
        self.safe = 0  # units that are durable under any policy
        self.off_since: int | None = None  # the number of units when the AOF was disabled
        self.sync_end_ms = 0
        self.starts = 0
        self.lost = 0  # units with a reply that are lost
        self._replay(0)
        self.digests.append(digest_of(model))

    # The model

    def _replay(self, count: int) -> None:
        """Reset the expected data to the state after the first ``count`` commands or
        transactions.
        """
        self.model("FLUSHALL")
        for unit in self.units[:count]:
            for command in unit:
                self.model.send(*command)
            self.model.replies()
        del self.digests[count + 1 :]

    def _unit(self) -> Unit:
        rng = self.rng
        count = rng.choice((1, 1, 1, 3))
        commands = [self._command() for _ in range(count)]
        if count == 1:
            return commands
        if rng.random() < 0.5:
            commands.insert(rng.randint(0, count), ("SELECT", 1))
            commands.append(("SELECT", 0))
        return [("MULTI",), *commands, ("EXEC",)]

    def _command(self) -> Command:
        rng = self.rng
        number = rng.randint(0, 999)
        key = f"k{number % 4}"
        return rng.choice(
            (
                ("INCR", "n"),
                ("SET", f"s{key}", "x" * rng.randint(0, 300)),
                ("APPEND", f"a{key}", number),
                ("RPUSH", f"l{key}", *range(rng.randint(1, 4))),
                ("LPOP", f"l{key}"),
                ("SADD", f"u{key}", number),
                ("SREM", f"u{key}", rng.randint(0, 999)),
                ("HSET", f"h{key}", number % 7, number),
                ("ZINCRBY", f"z{key}", 1.5, number % 5),
                ("XADD", f"x{key}", f"{len(self.units) + 1}-{number}", "f", number),
                ("PEXPIREAT", f"s{key}", 4_000_000_000_000 + number),
                ("DEL", f"l{key}"),
                ("COPY", f"h{key}", f"h{number % 3}", "REPLACE"),
            )
        )

    # The run

    def run(self) -> None:
        """Run the commands, crashes and restarts. Raises AssertionError if a restart has wrong
        data.
        """
        for _ in range(LIVES):
            try:
                self._live()
            except PowerCut:
                pass

    def _live(self) -> None:
        rng, disk = self.rng, self.disk
        server = SimServer(disk, self.clock, self.table, **self.settings)
        self.starts += 1
        self._compare(server)
        cut = rng.random() < 0.75
        within = cut and rng.random() < 0.7
        if within:
            disk.cut_in = rng.randint(0, 60)
        killed = False
        try:
            for _ in range(rng.randint(1, STEPS_MAX)):
                self._step(server)
            killed = not cut
        finally:
            self._end_life(server, killed)

    def _end_life(self, server: SimServer, killed: bool) -> None:
        """Before a crash, compute how many commands or transactions must survive it."""
        disk, now_ms = self.disk, self.clock.time_ms
        if self.off_since is not None:
            pass  # nothing has been guaranteed since
        elif self.policy == "always" or killed:
            self.safe = max(self.safe, len(self.answered))
        elif self.policy == "everysec":
            old = sum(at_ms <= now_ms - LOST_MAX_MS for at_ms in self.answered)
            self.safe = max(self.safe, old)
        if killed:
            disk.kill()
        else:
            disk.power_cut(self.rng)
        self.clock.advance(10)

    def _step(self, server: SimServer) -> None:
        rng = self.rng
        self._pass_time(server, rng.choice((0, 1, 100, 100, 300)))
        chance = rng.random()
        aof = server.node.aof
        if chance < 0.70:
            units = [self._unit() for _ in range(rng.randint(1, 4))]
            self.units += units  # from now on they may be found on the disk
            for unit in units:
                for command in unit:
                    self.model.send(*command)
                self.model.replies()
                self.digests.append(digest_of(self.model))
            server.feed(*(command for unit in units for command in unit))
            self.answered += [self.clock.time_ms] * len(units)
        elif chance < 0.80:
            server("BGREWRITEAOF")
        elif chance < 0.90:
            server.children.finish(9 if rng.random() < 0.2 else 0)
            self._pass_time(server, 100)
        elif chance < 0.95 and self.off_since is None:
            server("CONFIG", "SET", "appendonly", "no")
            self.safe = max(self.safe, len(self.answered))
            self.off_since = len(self.answered)
        elif self.off_since is not None:
            server("CONFIG", "SET", "appendonly", "yes")
        if self.off_since is not None and aof.state == "on":
            self.off_since = None
            self.safe = max(self.safe, aof_base_count(self))

    def _pass_time(self, server: SimServer, duration_ms: int) -> None:
        """Advance the clock, running the cron and completing syncs."""
        end_ms = self.clock.time_ms + duration_ms
        while True:
            if self.disk.pending and not self.sync_end_ms:
                self.sync_end_ms = self.clock.time_ms + self.rng.randint(0, SYNC_MAX_MS)
            if self.disk.pending and self.clock.time_ms >= self.sync_end_ms:
                self.disk.finish_syncs()
                self.sync_end_ms = 0
            if not self.disk.pending:
                self.sync_end_ms = 0
            left_ms = end_ms - self.clock.time_ms
            if left_ms <= 0:
                return
            server.tick(min(100, left_ms))

    def _compare(self, server: SimServer) -> None:
        """After a restart, find how many commands or transactions survived, and continue from
        there.
        """
        digest = digest_of(server)
        found = [at for at, each in enumerate(self.digests) if each == digest]
        assert found, f"the data are those of no moment: {server('KEYS', '*')} {server.log}"
        # Units that change nothing make several counts match; the last one is correct.
        count = max(found)
        assert count >= self.safe, f"only {count} units are left of {self.safe} safe ones"
        self.lost += max(0, len(self.answered) - count)
        del self.units[count:], self.answered[count:]
        self.answered += [self.clock.time_ms] * (count - len(self.answered))
        self.safe = count  # the server syncs the loaded files at startup
        self.off_since = None
        self.sync_end_ms = 0
        self._replay(count)


def aof_base_count(run: Run) -> int:
    """Return how many commands or transactions the new AOF base file contains at least."""
    return run.off_since or 0


def run(seeds: range) -> tuple[int, int]:
    """Run all seeds; return the numbers of starts and of lost commands or transactions."""
    starts = lost = 0
    table, model = command_table(), new_client()
    for seed in seeds:
        one = Run(seed, table, model)
        try:
            one.run()
        except BaseException as error:
            error.add_note(f"seed {seed}, {one.policy}")
            raise
        starts += one.starts
        lost += one.lost
    return starts, lost


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.soak powerloss", description=__doc__)
    parser.add_argument("--seeds", type=int, default=5000, help="how many seeds (5000)")
    parser.add_argument("--first", type=int, default=0, help="the seed to begin with (0)")
    options = parser.parse_args()
    begin = time.monotonic()
    starts, lost = run(range(options.first, options.first + options.seeds))
    print(
        f"{options.seeds} seeds, {starts} starts, every one with a prefix of its writes that "
        f"holds what was promised; {lost} answered units lost within the promises; "
        f"{time.monotonic() - begin:.0f} s"
    )
    return 0


if __name__ == "__main__":
    sys.exit(main())

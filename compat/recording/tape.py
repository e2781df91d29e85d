"""What Redis answered to a sequence, and a follower that replays those answers.

The tester cannot tell a ``Playback`` from a process, so a replay checks as much as a live run.
"""

import json
import lzma
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple

from compat.differential.propagation import Propagated
from compat.differential.sequences import Argv, Step, read, text
from compat.differential.tester import Difference, DifferentialTester
from compat.environments import compared_with, reference_release
from compat.recording.prose import without_prose
from compat.servers import CLOSED, Follower, NoReplyError, Wire, real_time_ms
from pyredis.protocol.specs.releases import RELEASES

FILE: Final = Path(__file__).with_name("redis.json.xz")
_SEED: Final = 1
_ATTEMPTS: Final = 2  # on a busy machine, a key may expire too early


class Case(NamedTuple):
    """A sequence, with the other arguments of ``DifferentialTester.run``."""

    steps: list[Step]
    small: bool = False
    streams: bool = True


class Tape(NamedTuple):
    """A case and Redis' side of it, in the types of JSON. Bytes are decoded as Latin-1."""

    sequence: str
    small: bool
    streams: bool
    time_ms: int
    received: list[str]  # on each connection
    statistics: list[int]
    propagated: list[tuple[int, list[str]]]
    release: str = "8.8"

    @property
    def case(self) -> Case:
        """The case that was recorded."""
        return Case(read(self.sequence)[0], self.small, self.streams)


def record(cases: Iterable[Case]) -> Iterator[Tape]:
    """Run each case on Redis and on a new engine. Yield its tape, or print the difference."""
    redis = Follower.reference()
    try:
        for case in cases:
            for attempt in range(1, _ATTEMPTS + 1):
                try:
                    tape = _record(case, redis)
                    replay(tape)
                except (Difference, NoReplyError) as difference:
                    if attempt == _ATTEMPTS:
                        print(f"\n# {difference}\n{text(case.steps)}", flush=True)
                    tape = None
                if tape is None or _reconfigures(case):
                    redis.close()
                    redis = Follower.reference()
                if tape is not None:
                    yield tape
                    break
    finally:
        redis.close()


def _reconfigures(case: Case) -> bool:
    """Return whether a case may change what ``Follower.begin`` does not restore."""
    return (
        re.search(r"(?i)CONFIG SET|SETUSER default|DEBUG (?!SLEEP)", text(case.steps)) is not None
    )


def _record(case: Case, redis: Follower) -> Tape:
    redis.connect()
    wires, time_ms = redis.wires, real_time_ms()
    DifferentialTester(_SEED, [redis]).run(*case)
    received = [without_prose(bytes(wire.received)).decode("latin-1") for wire in wires]
    stream = [(db, [word.decode("latin-1") for word in argv]) for db, argv in redis.propagated]
    observed = time_ms, received, redis.counts, stream, reference_release().name
    return Tape(text(case.steps), case.small, case.streams, *observed)


def replay(tape: Tape) -> None:
    """Run a recorded case on a new engine, at the recorded time. Raises as a live run does."""
    with compared_with(RELEASES[tape.release]):
        DifferentialTester(_SEED, [Playback(tape)], lambda: tape.time_ms).run(*tape.case)


def save(parts: dict[str, list[Tape]]) -> None:
    """Replace the recording."""
    FILE.write_bytes(lzma.compress(json.dumps(parts, indent=0).encode()))


def load() -> dict[str, list[Tape]]:
    """Return the two parts of the recording: "fixed" and "chosen" (see ``cases.py``)."""
    parts = json.loads(lzma.decompress(FILE.read_bytes()))
    return {name: [Tape(*fields) for fields in part] for name, part in parts.items()}


class _PlayedWire(Wire):
    """A connection without a socket, on which all bytes have already arrived."""

    def __init__(self, received: str) -> None:
        self.buffer = received.encode("latin-1")
        self.id = 0

    def send_bytes(self, data: bytes) -> None:
        pass

    def fill(self) -> None:
        raise NoReplyError("reply")

    def is_closed(self) -> bool:
        return self.buffer.endswith(CLOSED)


class Playback(Follower):
    """A follower that gives the answers on a tape. It has no process to prepare or to wait for."""

    def __init__(self, tape: Tape) -> None:
        self.name, self.ours = "Redis", False
        self.control, self.listener, *self.clients = map(_PlayedWire, tape.received)
        self.counts = tape.statistics
        self.propagated = [
            Propagated(db, [word.encode("latin-1") for word in argv])
            for db, argv in tape.propagated
        ]

    def connect(self) -> None:
        pass

    def begin(self, settings: dict[str, str], is_dirty_after: bool) -> None:
        pass

    def barrier(self, wire: Wire) -> None:
        pass

    def await_blocked(self, wire: Wire) -> bool:
        return True  # if Redis replied instead, the tester meets that reply next

    def read_counts(self) -> None:
        pass

    def read_propagated(self, mark: Argv) -> None:
        pass

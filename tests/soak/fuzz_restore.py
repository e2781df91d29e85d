"""Mutate small RESTORE payloads, searching for ones that expand enormously.

    python -m tests.soak fuzz-restore 20000 --seed 7      # the long run; prints the costliest

The cost of decoding is measured in executed lines of Python per byte of payload, so it is the same
on any machine. The long run also measures time and memory.
"""

import argparse
import random
import time
import tracemalloc
from typing import Any, Final

from pyredis.config.config import Config
from pyredis.data.codec import listpack
from pyredis.persistence.rdb.format import RdbError
from pyredis.persistence.rdb.payload import restore
from tests.persistence.golden import GOLDEN
from tests.support.payloads import (
    expanding,
    expanding_listpack,
    expanding_ziplist,
    raw_id,
    seal,
    string,
)
from tests.support.steps import lines_of

LINES_PER_BYTE: Final = 64
LINES_FREE: Final = 30_000
BYTES_PER_BYTE: Final = 1500
BYTES_FREE: Final = 300_000

_LIMITS: Final = Config()
_COUNTS: Final = (1, 2, 50, 400, 5000, 60_000)
_UNITS: Final[list[list[listpack.Entry]]] = [
    [1], [b""], [b"a"], [b"ab"], [300], [70000], [1, 2], [b"a", 2], [b"ab", b"x"], [1, 2, 0],
    [b"abc", 1.5.hex().encode()], [b"x" * 70], [*range(100)], [2, 0, 0, 7, 4],
]  # fmt: skip
_BLOCKS: Final = {16: b"", 17: b"", 18: b"\1\2", 20: b"", 23: b"", 25: bytes(8)}


def body(rng: random.Random) -> bytes:
    """Generate the RDB type number and encoded value of a payload, valid or not."""
    form = rng.random()
    count = rng.choice(_COUNTS)
    if form < 0.3:
        _, _, kind, text, _ = rng.choice(GOLDEN)
        return bytes((kind,)) + bytes.fromhex(text)
    unit = b"".join(listpack.encode_entries(rng.choice(_UNITS)))
    if form < 0.7:
        kind = rng.choice([*_BLOCKS])
        return bytes((kind,)) + _BLOCKS[kind] + expanding_listpack(b"", unit, count)
    if form < 0.8:
        kind = rng.choice((10, 12, 13))
        return bytes((kind,)) + expanding_ziplist(count + 1)
    if form < 0.9:
        head = b"".join(listpack.encode_entries([count, 0, rng.choice((1, 2, count)), b"f", 0]))
        node = string(raw_id(1)) + expanding_listpack(head, unit, count)
        return b"\x0f\1" + node + b"\1\x09\0\0"
    head = (rng.choice((2, 4, 8))).to_bytes(4, "little") + count.to_bytes(4, "little")
    return rng.choice((b"\x0b", b"\x09", b"\0", b"\1\1", b"\2\1")) + expanding(head, b"ab", count)


def mutant(rng: random.Random) -> bytes:
    """Generate one randomly mutated RESTORE payload."""
    content = bytearray(body(rng))
    for _ in range(rng.choice((0, 0, 1, 1, 2, 4))):
        at = rng.randrange(min(len(content), 60) if rng.random() < 0.5 else len(content))
        change = rng.random()
        if change < 0.7:
            content[at] = rng.choice((0, 1, 2, 127, 128, 129, 255, rng.randrange(256)))
        elif change < 0.85:
            del content[at]
        else:
            content.insert(at, rng.randrange(256))
        if not content:
            return seal(b"\0")
    return seal(bytes(content), rng.choice((9, 12, 15, 80)))


def read(payload: bytes) -> Any:
    """Return the value that RESTORE decodes, or None if it rejects the payload."""
    try:
        return restore(payload, _LIMITS, strict=len(payload) % 2 == 0)
    except RdbError:
        return None


def costs_too_much(payload: bytes) -> str:
    """Return a description of the problem if decoding a payload is too expensive."""
    lines = lines_of(lambda: read(payload))
    if lines > LINES_FREE + LINES_PER_BYTE * len(payload):
        return f"{lines} lines for {len(payload)} bytes"
    return ""


def needs_too_much_memory(payload: bytes) -> str:
    """Return a description of the problem if decoding a payload allocates too much."""
    tracemalloc.start()
    read(payload)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    if peak > BYTES_FREE + BYTES_PER_BYTE * len(payload):
        return f"{peak} bytes of memory for {len(payload)}"
    return ""


def main() -> int:
    """Run the search. Return 1 if a payload costs too much."""
    parser = argparse.ArgumentParser(
        "python -m tests.soak fuzz-restore", description=__doc__.splitlines()[0] if __doc__ else ""
    )
    parser.add_argument("count", type=int)
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    rng = random.Random(options.seed)
    worst: list[tuple[float, str, str]] = []
    status = 0
    for _ in range(options.count):
        payload = mutant(rng)
        start = time.process_time()
        read(payload)
        took_ms = (time.process_time() - start) * 1000
        if told := costs_too_much(payload) or needs_too_much_memory(payload):
            print(told, payload.hex()[:400])
            status = 1
        worst = sorted([*worst, (took_ms, f"{len(payload)} bytes", payload.hex()[:80])])[-5:]
    for took_ms, size, shown in reversed(worst):
        print(f"{took_ms:8.1f} ms  {size:>12}  {shown}")
    return status


if __name__ == "__main__":
    raise SystemExit(main())

"""Measures how long a server needs to load an append-only file.

An incremental AOF file with a million SETs of small strings is generated, and the time is read from
each server's log.
"""

import re
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from bench.report import Line, Table
from bench.servers import Server, Target
from pyredis.protocol.resp import encode_command

_LOADED = re.compile(r"DB loaded from append only file: ([0-9.]+) seconds")


@contextmanager
def log_of(keys: int) -> Iterator[Path]:
    """Yield a temporary folder that contains an AOF with `keys` string keys."""
    with tempfile.TemporaryDirectory(prefix="bench-aof-") as name:
        folder = Path(name)
        parts = folder / "appendonlydir"
        parts.mkdir()
        with (parts / "appendonly.aof.1.incr.aof").open("wb") as file:
            file.write(encode_command((b"SELECT", b"0")))
            for number in range(keys):
                key, value = b"key:%012d" % number, b"value:%d" % number
                file.write(encode_command((b"SET", key, value)))
        line = "file appendonly.aof.1.incr.aof seq 1 type i\n"
        (parts / "appendonly.aof.manifest").write_text(line)
        yield folder


def parse_log(text: str) -> float:
    """Return the AOF loading time in seconds from a server log. Raises ValueError if absent."""
    found = _LOADED.search(text)
    if found is None:
        raise ValueError(f"no append-only file was loaded: {text[-1000:]}")
    return float(found[1])


def loading_s(target: Target, folder: Path, core: int) -> float:
    """Start a server on the AOF in `folder` and return the loading time it logs, in seconds."""
    log = folder / f"{target.name}.log"
    log.unlink(missing_ok=True)
    options = ("--appendonly", "yes", "--dir", str(folder), "--logfile", str(log))
    with Server(Target(target.name, target.command + options), core):
        return parse_log(log.read_text())


def table(targets: tuple[Target, Target], rounds: int, keys: int, core: int) -> Table:
    """Return a table of the median AOF loading times of both servers, started alternately."""
    with log_of(keys) as folder:
        rows = [[loading_s(target, folder, core) for target in targets] for _ in range(rounds)]
    redis, ours = zip(*rows, strict=True)
    ratios = [ours_s / redis_s for redis_s, ours_s in rows]
    figures = {
        "redis s": median(redis),
        "ours s": median(ours),
        "ratio": median(ratios),
        "min": min(ratios),
        "max": max(ratios),
    }
    return Table("Loading an append-only file", [Line(f"{keys:,} strings", figures)])

"""Parsing the arguments of the TS.* commands.

As in Redis, options may come in any order, the first occurrence of one counts, and unknown words
are skipped. After LABELS, a word is the name of a label unless it is that of an option.
"""

from collections.abc import Callable, Container, Mapping, Sequence
from math import isinf, nan
from types import MappingProxyType
from typing import Final

from pyredis.commands.args import double, integer_in
from pyredis.modules.timeseries.aggregation import AGGREGATORS
from pyredis.modules.timeseries.samples import TIME_MAX
from pyredis.modules.timeseries.series import (
    CHUNK_SIZES,
    POLICIES,
    Series,
    is_label,
    tsdb_error,
)

Options = dict[bytes, Sequence[bytes]]
"""The arguments of each option that was given, by its name in upper case."""

Grammar = Mapping[bytes, int | Callable[[int, bytes], bool]]
"""For each option, its number of arguments, or a test whether the n-th word after it is one."""

WRITE_OPTIONS: Final[Grammar] = {
    **dict.fromkeys(b"RETENTION ENCODING CHUNK_SIZE DUPLICATE_POLICY ON_DUPLICATE".split(), 1),
    b"UNCOMPRESSED": 0,
    b"IGNORE": 2,
    b"LABELS": 0,
}
INCREMENT_OPTIONS: Final[Grammar] = {**WRITE_OPTIONS, b"TIMESTAMP": 1}


def split_options(words: Sequence[bytes], grammar: Grammar) -> Options:
    """Group words into options. Raises Error if an option lacks arguments."""
    options: Options = {}
    labels: list[bytes] = []
    at = 0
    while at < len(words):
        name = words[at].upper()
        at += 1
        begin = at
        if b"LABELS" in options and (name not in grammar or name == b"LABELS"):
            labels += words[at - 1 : at + 1]
            at += 1
            continue
        if name not in grammar:
            continue
        takes = grammar[name]
        if isinstance(takes, int):
            at += takes
            if at > len(words):
                raise tsdb_error(f"Couldn't parse {name.decode()}")
        else:
            while at < len(words) and takes(at - begin, words[at]):
                at += 1
        options.setdefault(name, labels if name == b"LABELS" else words[begin:at])
    return options


def natural(word: bytes, error: str, low: int = 0) -> int:
    """Parse a timestamp, duration or count."""
    return integer_in(word, low, TIME_MAX, f"ERR TSDB: {error}")


def one_of(word: bytes, names: Container[bytes], error: str) -> bytes:
    """Return a word in lower case, if it is one of ``names``. Raises Error otherwise."""
    if word.lower() not in names:
        raise tsdb_error(error)
    return word.lower()


def sample_time(word: bytes, now_ms: int) -> int:
    """Parse the timestamp of a new sample."""
    return now_ms if word == b"*" else natural(word, "invalid timestamp")


def sample_value(word: bytes) -> float:
    """Parse the value of a new sample: a finite number, or NaN."""
    if word.lower() in (b"nan", b"-nan", b"+nan"):
        return nan
    return finite(word, "invalid value")


def finite(word: bytes, error: str) -> float:
    """Parse a finite number. Raises Error for anything else."""
    number = double(word, f"ERR TSDB: {error}")
    if isinf(number):
        raise tsdb_error(error)
    return number


def time_range(low: bytes, high: bytes) -> tuple[int, int]:
    """Parse the inclusive bounds of a range."""
    return (
        0 if low == b"-" else natural(low, "wrong fromTimestamp"),
        TIME_MAX if high == b"+" else natural(high, "wrong toTimestamp"),
    )


def aggregator(word: bytes) -> bytes:
    """Parse the name of an aggregator."""
    return one_of(word, AGGREGATORS, "Unknown aggregation type")


def bucket_duration(word: bytes) -> int:
    """Parse the duration of a bucket."""
    return natural(word, "bucketDuration must be greater than zero", low=1)


def policy(word: bytes) -> bytes:
    """Parse the name of a duplicate policy."""
    return one_of(word, POLICIES, "Unknown DUPLICATE_POLICY")


def _labels(words: Sequence[bytes]) -> dict[bytes, bytes]:
    if len(words) % 2 or not all(map(is_label, words[::2], words[1::2])):
        raise tsdb_error("Couldn't parse LABELS")
    return dict(zip(words[::2], words[1::2], strict=True))


def new_series(options: Options) -> Series:
    """Return an empty series with the settings in ``options``. Raises Error."""
    series = Series()
    for name, words in options.items():
        if name == b"RETENTION":
            series.retention_ms = natural(words[0], "Couldn't parse RETENTION")
        elif name == b"UNCOMPRESSED":
            series.samples.is_compressed = False
        elif name == b"ENCODING":
            word = one_of(words[0], (b"compressed", b"uncompressed"), "unknown ENCODING parameter")
            series.samples.is_compressed = word == b"compressed"
        elif name == b"CHUNK_SIZE":
            series.samples.chunk_size = natural(words[0], "Couldn't parse CHUNK_SIZE")
            if series.samples.chunk_size not in CHUNK_SIZES:
                sizes = f"[{CHUNK_SIZES[0]} .. {CHUNK_SIZES[-1]}]"
                raise tsdb_error(f"CHUNK_SIZE value must be a multiple of 8 in the range {sizes}")
        elif name == b"DUPLICATE_POLICY":
            series.policy = policy(words[0])
        elif name == b"IGNORE":
            series.ignore_ms = natural(words[0], "Couldn't parse IGNORE")
            series.ignore_value = finite(words[1], "Couldn't parse IGNORE")
            if series.ignore_value < 0:
                raise tsdb_error("IGNORE arguments cannot be negative")
        elif name == b"LABELS":
            series.labels = MappingProxyType(_labels(words))
    return series


def alter(series: Series, options: Options) -> None:
    """Change the settings that ``options`` names. Raises Error, and changes nothing."""
    new = new_series(options)
    if b"ENCODING" in options and new.samples.is_compressed != series.samples.is_compressed:
        raise tsdb_error("the encoding of a series cannot be changed")
    if b"RETENTION" in options:
        series.set_retention(new.retention_ms)
    if b"CHUNK_SIZE" in options:
        series.samples.chunk_size = new.samples.chunk_size
    if b"DUPLICATE_POLICY" in options:
        series.policy = new.policy
    if b"IGNORE" in options:
        series.ignore_ms = new.ignore_ms
        series.ignore_value = new.ignore_value
    if b"LABELS" in options:
        series.labels = new.labels

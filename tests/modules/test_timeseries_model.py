"""Time series agree with a naive model: a dict of all samples, from which everything is derived."""

import math
import statistics
from random import Random
from typing import Any

import pytest

from pyredis.modules.timeseries.aggregation import AGGREGATORS
from tests.support import EngineClient, ReplyError, new_client

NAMES = sorted(name.decode() for name in AGGREGATORS)
POLICIES = {"FIRST": lambda a, b: a, "LAST": lambda a, b: b, "MAX": max, "SUM": float.__add__}
END = 10_000
Data = dict[int, float]


def weighted_average(data: Data, inside: list[int], start: int, stop: int, high: int) -> float:
    """Integrate the line through the samples, one millisecond at a time."""
    earlier = sorted(t for t in data if t < start)[-1:]
    later = sorted(t for t in data if t >= stop or t > high)[:1]
    knots = [t for t in earlier + inside + later if not math.isnan(data[t])]
    if not set(knots) & set(inside) and len(knots) < 2:
        return math.nan

    def height(x: float) -> float:
        a, b = max(t for t in knots if t <= x), min(t for t in knots if t >= x)
        return data[a] if a == b else data[a] + (data[b] - data[a]) * (x - a) / (b - a)

    left, right = max(start, knots[0]), min(stop, high, knots[-1])
    return statistics.fmean([height(x + 0.5) for x in range(left, right)] or [height(left)])


def aggregate(data: Data, name: str, start: int, stop: int, high: int) -> float:
    inside = sorted(t for t in data if start <= t < stop and t <= high)
    numbers = [data[t] for t in inside if not math.isnan(data[t])]
    counts = {"count": len(numbers), "countall": len(inside), "sum": sum(numbers)}
    counts["countnan"] = len(inside) - len(numbers)
    if name == "twa":
        return weighted_average(data, inside, start, stop, high)
    if name in counts:
        return counts[name]
    if not numbers:
        earlier = [t for t in data if t < start]
        return data[max(earlier)] if name == "last" and earlier else math.nan
    if name[:3] in ("var", "std"):
        is_sample = name[-1] == "s" and len(numbers) > 1
        variance = statistics.variance(numbers) if is_sample else statistics.pvariance(numbers)
        return variance if name[:3] == "var" else math.sqrt(variance)
    low, top = min(numbers), max(numbers)
    simple = {"min": low, "max": top, "range": top - low, "first": numbers[0], "last": numbers[-1]}
    return simple.get(name, statistics.fmean(numbers))


def buckets(
    data: Data, name: str, size: int, align: int, low: int = 0, high: int = END, empty: bool = False
) -> list[tuple[int, float]]:
    counts_nan = name == "countnan"
    times = [
        t for t, value in data.items() if name == "countall" or math.isnan(value) == counts_nan
    ]
    ends = [t for t, value in data.items() if low <= t <= high or not math.isnan(value)]
    if empty and ends:
        times = list(range(min(ends), max(ends) + 1))
    starts = sorted({(t - align) // size * size + align for t in times if low <= t <= high})
    if name == "last":  # It ignores the part of the first bucket that precedes the range.
        data = {t: value for t, value in data.items() if not low - (low - align) % size <= t < low}
    if name == "last" or (name == "twa" and high != END):  # The twa of a rule stops at a NaN.
        data = {t: value for t, value in data.items() if not math.isnan(value)}
    return [(at, aggregate(data, name, max(at, low), at + size, high)) for at in starts]


def assert_equal(reply: Any, expected: list[tuple[int, float]]) -> None:
    assert [row[0] for row in reply] == [max(0, at) for at, _ in expected]
    values = [value for _, value in expected]
    assert [float(row[1]) for row in reply] == pytest.approx(values, nan_ok=True, abs=1e-9)


def check_a_query(client: EngineClient, rng: Random, data: Data) -> None:
    low, high = sorted(rng.randrange(max(data, default=0) + 20) for _ in range(2))
    words: list[Any] = []
    if rng.random() < 0.2:
        words += "FILTER_BY_VALUE", 2, 7
        data = {t: value for t, value in data.items() if 2 <= value <= 7}
    if rng.random() < 0.1:
        words += "FILTER_BY_TS", *range(0, 300, 2)
        data = {t: value for t, value in data.items() if t in range(0, 300, 2)}
    expected = sorted((t, value) for t, value in data.items() if low <= t <= high)
    if rng.random() < 0.7:
        name, size, align = rng.choice(NAMES), rng.randint(1, 25), rng.randrange(30)
        empty, halves = rng.random() < 0.5, rng.randrange(3)
        words += "ALIGN", align, "AGGREGATION", name, size, "BUCKETTIMESTAMP", "-~+"[halves]
        words += ["EMPTY"] * empty
        found = buckets(data, name, size, align, low, high, empty)
        expected = [(max(0, at) + size * halves // 2, value) for at, value in found]
    command, count = rng.choice(("TS.RANGE", "TS.REVRANGE")), rng.choice((1, 4, 7, END))
    expected = expected[:: 1 if command == "TS.RANGE" else -1][:count]
    assert_equal(client(command, "s", low, high, *words, "COUNT", count), expected)


@pytest.mark.sample(4)
@pytest.mark.parametrize("seed", range(4 * len(NAMES)))
def test_random_commands(seed: int) -> None:
    rng, client = Random(seed), new_client()
    retention, policy = rng.choice((0, 7, 40)), rng.choice(list(POLICIES))
    settings = "RETENTION", retention, "DUPLICATE_POLICY", policy
    encoding = rng.choice(("COMPRESSED", "UNCOMPRESSED"))
    client("TS.CREATE", "s", "CHUNK_SIZE", rng.choice((48, 80)), "ENCODING", encoding, *settings)
    rules = {
        key: (name, rng.choice((rng.randint(2, 20), 150)), rng.randrange(5))
        for key, name in (("d", NAMES[seed % len(NAMES)]), ("e", "twa"))
    }
    for key, rule in rules.items():
        client("TS.CREATE", key, "CHUNK_SIZE", 48)
        assert client("TS.CREATERULE", "s", key, "AGGREGATION", *rule) == b"OK"
    data: Data = {}  # also the samples that have expired

    def floor() -> int:
        return max(0, max(data, default=0) - retention) if retention else 0

    def add() -> tuple[list[Any], int | None]:
        at = max(0, max(data, default=0) + rng.choice((1, 2, 3, 5, 30, 0, -1, -4, -9, -35)))
        value = float(rng.randrange(10))
        if at not in data and rng.random() < 0.1:
            value = math.nan
        is_refused = math.isnan(data.get(at, 0)) and policy in ("MAX", "SUM")
        if at < floor() or is_refused:
            return ["s", at, str(value)], None
        data[at] = POLICIES[policy](data[at], value) if at in data else value
        return ["s", at, str(value)], at

    for _ in range(60):
        choice = rng.random()
        if choice < 0.8:
            added = [add() for _ in range(rng.choice((1, 1, 4)))]
            words = [word for triple, _ in added for word in triple]
            replies = client("TS.MADD", *words) if added[1:] else [client("TS.ADD", *words)]
            got = [None if isinstance(reply, ReplyError) else reply for reply in replies]
            assert got == [at for _, at in added]
        elif choice < 0.9 and data:
            low = rng.randint(floor(), max(data))
            high = low + rng.choice((0, 5, 50))
            high = min(high, max(data) - 1) if retention else high  # keeps the floor in place
            doomed = [t for t in data if low <= t <= high]
            starts = [max(0, low - (low - align) % size) for _, size, align in rules.values()]
            if min(starts) < floor():
                assert "older than retention" in str(client("TS.DEL", "s", low, high))
                continue
            assert high < 0 or client("TS.DEL", "s", low, high) == len(doomed)
            for at in doomed:
                del data[at]
        else:
            key = rng.choice("sde")
            assert client("RESTORE", key, 0, client("DUMP", key), "REPLACE") == b"OK"
        visible = {t: value for t, value in data.items() if t >= floor()}
        assert_equal(client("TS.RANGE", "s", "-", "+"), sorted(visible.items()))
        assert client("TS.INFO", "s")[1] == len(visible)
        check_a_query(client, rng, visible)
        key = rng.choice("de")
        name, size, _ = rules[key]
        # A bucket that has expired in the source is no longer interpolated again.
        since = floor() if name == "twa" else 0
        expected = [row for row in buckets(data, *rules[key]) if max(0, row[0]) >= since]
        assert_equal(client("TS.RANGE", key, since, "+", "LATEST"), expected)
        closed = [row for row in expected if row[0] + size <= max(data)]
        assert_equal(client("TS.RANGE", key, since, "+"), closed)


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", range(len(NAMES)))
def test_a_reloaded_series_changes_like_the_original(seed: int) -> None:
    """A replica after a full synchronization has only what the format can express."""
    rng, original, reloaded = Random(seed), new_client(), new_client()

    def both(*request: Any) -> None:
        assert str(original(*request)) == str(reloaded(*request)), request

    both("TS.CREATE", "s", "CHUNK_SIZE", 48, "DUPLICATE_POLICY", "LAST")
    both("TS.CREATE", "d")
    both("TS.ADD", "s", 0, 1)
    rule = NAMES[seed % len(NAMES)], rng.choice((4, 25)), rng.randrange(3)
    both("TS.CREATERULE", "s", "d", "AGGREGATION", *rule)
    away = None
    for _ in range(80):
        at = max(0, (original("TS.GET", "s") or [0])[0] + rng.choice((1, 1, 2, 9, 0, -3, -12)))
        choice = rng.random()
        if choice < 0.75:
            both("TS.ADD", "s", at, rng.choice(("nan", rng.random(), rng.random())))
        elif choice < 0.85:
            both("TS.DEL", "s", rng.choice((0, at, at)), rng.choice((at + 3, "+")))
        elif choice < 0.9:
            both("TS.ALTER", "s", "RETENTION", rng.choice((0, 10, 30)))
        elif away is None:
            away = original("DUMP", "d")
            both("DEL", "d")
        else:
            both("RESTORE", "d", 0, away)
            away = None
        assert reloaded("RESTORE", "s", 0, reloaded("DUMP", "s"), "REPLACE") == b"OK"
        both("TS.RANGE", "d", "-", "+", "LATEST")
        assert original("DUMP", "s") == reloaded("DUMP", "s")

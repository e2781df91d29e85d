"""Measure the errors of the filters and sketches, and compare them with their stated bounds.

A measured rate may exceed its bound by three standard deviations of the sample.
"""

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from random import Random
from typing import Any, NamedTuple

from tests.support import EngineClient


class Result(NamedTuple):
    """A measured error and its bound. ``trials`` is the sample size if the error is a rate."""

    what: str
    measured: float
    bound: float
    trials: int = 0

    @property
    def holds(self) -> bool:
        """Whether the bound is kept."""
        noise = 3 * math.sqrt(self.bound / self.trials) if self.trials else 0
        return self.measured <= self.bound + noise


def _each(client: EngineClient, head: str, items: Sequence[Any]) -> list[Any]:
    """Send the items in batches, and return the concatenated replies."""
    batches = (items[at : at + 2000] for at in range(0, len(items), 2000))
    return [result for batch in batches for result in client(*head.split(), *batch)]


def _zipf(rng: Random, count: int) -> list[int]:
    return rng.choices(range(count), [1 / rank for rank in range(1, count + 1)], k=count)


def bloom(client: EngineClient, rng: Random, count: int) -> Iterator[Result]:
    for what, error, options in (
        ("full", 0.01, f"{count} NONSCALING"),
        ("full", 0.001, f"{count} NONSCALING"),
        ("grown 100-fold", 0.01, f"{count // 100}"),
    ):
        client("DEL", "f")
        client("BF.RESERVE", "f", error, *options.split())
        _each(client, "BF.MADD f", range(count))
        assert all(_each(client, "BF.MEXISTS f", range(count))), "a false negative"
        rate = sum(_each(client, "BF.MEXISTS f", range(count, 2 * count))) / count
        yield Result(f"Bloom, {what}: false positives", rate, error, count)


def cuckoo(client: EngineClient, rng: Random, count: int) -> Iterator[Result]:
    client("CF.RESERVE", "f", count // 2, "EXPANSION", 2)
    assert set(_each(client, "CF.INSERT f ITEMS", range(count))) == {1}
    rate = sum(_each(client, "CF.MEXISTS f", range(count, 2 * count))) / count
    deleted = set(rng.sample(range(count), count // 10))
    assert all(client("CF.DEL", "f", item) for item in sorted(deleted))
    kept = [item for item in range(count) if item not in deleted]
    assert all(_each(client, "CF.MEXISTS f", kept)), "a false negative"
    tables = client("CF.INFO", "f")[5]
    yield Result(f"Cuckoo, {tables} tables: false positives", rate, tables * 4 / 255, count)


def cms(client: EngineClient, rng: Random, count: int) -> Iterator[Result]:
    truth = Counter(_zipf(rng, count))
    client("CMS.INITBYPROB", "f", 0.001, 0.01)
    _each(client, "CMS.INCRBY f", [word for pair in truth.items() for word in pair])
    estimates = _each(client, "CMS.QUERY f", list(truth))
    errors = [estimate - true for estimate, true in zip(estimates, truth.values(), strict=True)]
    assert min(errors) >= 0, "an estimate is too low"
    rate = sum(error > 0.001 * count for error in errors) / len(errors)
    yield Result("Count-min: estimates off by over 0.1 % of the total", rate, 0.01, len(errors))


def topk(client: EngineClient, rng: Random, count: int) -> Iterator[Result]:
    stream = _zipf(rng, count)
    truth = Counter(b"%d" % item for item in stream)
    client("TOPK.RESERVE", "f", 20, 200, 5, 0.9)
    _each(client, "TOPK.ADD f", stream)
    flat = client("TOPK.LIST", "f", "WITHCOUNT")
    top = dict(zip(flat[::2], flat[1::2], strict=True))
    assert all(estimate <= truth[item] for item, estimate in top.items()), "an estimate is too high"
    missed = sum(item not in top for item, _ in truth.most_common(20)) / 20
    yield Result("Top-K: share of the top 20 that is missed", missed, 0.1)


def tdigest(client: EngineClient, rng: Random, count: int) -> Iterator[Result]:
    values = [rng.lognormvariate(0, 2) for _ in range(count)]
    ordered = sorted(values)
    for key, stream in ("random", values), ("sorted", ordered):
        client("TDIGEST.CREATE", key)
        _each(client, f"TDIGEST.ADD {key}", stream)
        for share in 0.5, 0.99, 0.999:
            [estimate] = client("TDIGEST.QUANTILE", key, share)
            error = abs(bisect_left(ordered, float(estimate)) / count - share)
            bound = math.pi * math.sqrt(share * (1 - share)) / 100
            yield Result(f"t-digest, {key} order: rank error at {share}", error, bound)


MEASUREMENTS: list[Callable[[EngineClient, Random, int], Iterator[Result]]] = [
    bloom, cuckoo, cms, topk, tdigest,
]  # fmt: skip

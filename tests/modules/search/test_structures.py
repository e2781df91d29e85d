"""The algorithms of search against their definitions, on random input."""

import math
from itertools import pairwise, product
from random import Random

import pytest

from pyredis.modules.search.analysis import words_of
from pyredis.modules.search.indexes.vectors import VectorIndex
from pyredis.modules.search.query.proximity import Proximity, least_distance
from pyredis.modules.search.schema import Algorithm, ComponentType, Metric, VectorField
from tests.modules.search.library import UNLIMITED

DIMENSIONS = 3


def test_a_text_is_split_at_unescaped_punctuation() -> None:
    assert list(filter(None, words_of("Ä_b,c\td e\\-f g\nh \n"))) == ["ä_b", "c", "d", "e-f", "gh"]


def test_proximity_agrees_with_trying_all_positions() -> None:
    rng = Random(1)
    for _ in range(500):
        words = [sorted(rng.sample(range(12), rng.randint(1, 3))) for _ in range(rng.randint(2, 4))]
        slop = rng.randrange(4)
        close = [each for each in product(*words) if max(each) - min(each) < len(words) + slop]
        ordered = [each for each in close if all(a < b for a, b in pairwise(each))]
        assert Proximity(slop).holds(words, UNLIMITED) == bool(close), words
        assert Proximity(slop, is_in_order=True).holds(words, UNLIMITED) == bool(ordered), words
        least = min(abs(a - b) for a, b in product(words[0], words[1]))
        assert least_distance(words[0], words[1], UNLIMITED) == least, words


def new_vectors(metric: Metric, component_type: ComponentType) -> VectorIndex:
    field = VectorField(
        path=b"v",
        name=b"v",
        algorithm=Algorithm.FLAT,
        component_type=component_type,
        dimensions=DIMENSIONS,
        metric=metric,
    )
    return VectorIndex(field)


def distance(metric: Metric, first: list[int], second: list[int]) -> float:
    if metric is Metric.L2:
        return math.dist(first, second) ** 2
    inner = sum(a * b for a, b in zip(first, second, strict=True))
    if metric is Metric.IP:
        return 1 - inner
    return 1 - inner / (math.hypot(*first) * math.hypot(*second))


@pytest.mark.parametrize("metric", Metric)
@pytest.mark.parametrize("component_type", ComponentType)
def test_the_nearest_vectors_are_exact(metric: Metric, component_type: ComponentType) -> None:
    rng = Random(2)
    index = new_vectors(metric, component_type)
    stored: dict[int, list[list[int]]] = {}
    for _ in range(40):
        query, *vectors = (rng.sample(range(100), DIMENSIONS) for _ in range(rng.choice((2, 2, 3))))
        document = rng.randrange(15)
        index.discard(document)
        for vector in vectors:
            index.add(document, index.convert(vector))
        stored[document] = vectors
        expected = {
            each: min(distance(metric, query, vector) for vector in stored[each]) for each in stored
        }
        nearest = sorted(sorted(expected), key=expected.__getitem__)[:3]
        actual = index.nearest(index.convert(query), 3, None, UNLIMITED)
        assert actual == pytest.approx({each: expected[each] for each in nearest}, abs=1e-6)


def test_close_vectors_far_from_the_origin_are_told_apart() -> None:
    index = new_vectors(Metric.L2, ComponentType.FLOAT32)
    for document in range(200):
        index.add(document, index.convert([1e6 + document, 1e6, 1e6]))
    query = index.convert([1e6 + 70, 1e6, 1e6])
    assert index.nearest(query, 3, None, UNLIMITED) == {70: 0, 69: 1, 71: 1}
    assert index.within(query, 1, [5, 69, 70], UNLIMITED) == {70: 0, 69: 1}


def test_a_vector_without_a_direction_is_the_farthest() -> None:
    index = new_vectors(Metric.COSINE, ComponentType.FLOAT32)
    for document, x in enumerate((0, -1, 1)):
        index.add(document, index.convert([x, 0, 0]))
    assert list(index.nearest(index.convert([1, 0, 0]), 3, None, UNLIMITED)) == [2, 1, 0]

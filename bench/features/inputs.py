"""Seeded inputs that several rows use."""

import random
import string
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import Any


def names(rng: random.Random, count: int) -> list[str]:
    """Return different short names."""
    return [f"m{number:08x}" for number in rng.sample(range(1 << 32), count)]


def filled(command: str, words: Sequence[Any], group: int = 1) -> list[list[Any]]:
    """Return the commands that add ``words``, of which ``group`` belong together."""
    step = 1000 * group
    return [[*command.split(), *words[at : at + step]] for at in range(0, len(words), step)]


def mixed_keys(rng: random.Random, count: int) -> Iterator[list[Any]]:
    """Yield a command for each key: six in ten are strings, the others small collections."""
    for number, key in enumerate(names(rng, count)):
        members = names(rng, 4)
        match number % 10:
            case 0:
                yield ["HSET", key, "name", members[0], "age", number % 90, "city", members[1]]
            case 1:
                yield ["RPUSH", key, *members]
            case 2:
                yield ["SADD", key, *members]
            case 3:
                yield ["ZADD", key, number, members[0], rng.random(), members[1]]
            case _:
                yield ["SET", key, "".join(members)]


def texts(rng: random.Random, count: int, length: int) -> tuple[list[str], list[str]]:
    """Return a vocabulary, most frequent first, and texts whose words follow Zipf's law."""
    endings = ["", "", "", "s", "ed", "ing", "ation", "ly"]
    words = [
        "".join(rng.choices(string.ascii_lowercase, k=rng.randint(3, 8))) + rng.choice(endings)
        for _ in range(25_000)
    ]
    weights = list(accumulate(1 / rank for rank in range(1, len(words) + 1)))
    return words, [
        " ".join(rng.choices(words, cum_weights=weights, k=length)) for _ in range(count)
    ]

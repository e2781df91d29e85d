"""Random definitions, writes and queries, over so few keys and words that they often meet."""

import json
import struct
from random import Random
from typing import Any, Final

from tests.soak.search import reference

Request = list[Any]

PREFIXES: Final = ("a:", "b:", "c:")
KEYS: Final = [f"{prefix}{number}" for prefix in PREFIXES for number in range(6)]
_WORDS: Final = list(reference.STEMS)
_TAGS: Final = ("red", "Red", "green", "sky-blue")
_FIELDS: Final = (*reference.TEXT_FIELDS, "tags", "price", "place", "vector")
_BAD_VALUE_CHANCE: Final = 0.05


def packed(vector: list[int]) -> bytes:
    """Return a vector as FLOAT32."""
    return struct.pack(f"<{len(vector)}f", *vector)


def attribute(index: reference.Index, name: str) -> str:
    """Return how the schema of an index names a field."""
    return name if index.source == "HASH" else f"$.{name} AS {name}"


class Generator:
    """The source of all random requests of a run."""

    def __init__(self, rng: Random) -> None:
        self._rng = rng

    def index(self, name: str) -> reference.Index:
        rng = self._rng
        prefixes = rng.sample(PREFIXES, rng.randint(1, 3))
        return reference.Index(
            name, rng.choice(("HASH", "JSON")), prefixes, rng.choice((None, None, 2))
        )

    def creation(self, index: reference.Index) -> Request:
        """Return an FT.CREATE, with random options that must not change any result."""
        choice = self._rng.choice
        kinds = {
            "title": f"TEXT {choice(('', 'WITHSUFFIXTRIE', 'WEIGHT 2 SORTABLE'))}",
            "tags": "TAG",
            "price": f"NUMERIC INDEXMISSING {choice(('', 'SORTABLE'))}",
            "place": "GEO",
            "vector": f"VECTOR {choice(('FLAT', 'HNSW'))} 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2",
        }
        request: Request = ["FT.CREATE", index.name, "ON", index.source]
        request += ["PREFIX", len(index.prefixes), *index.prefixes]
        if index.price_min is not None:
            request += ["FILTER", f"@price >= {index.price_min}"]
        schema = " ".join(f"{attribute(index, name)} {kind}" for name, kind in kinds.items())
        return [*request, "SCHEMA", *schema.split()]

    def point(self) -> list[int]:
        return [self._rng.randint(-5, 5), self._rng.randint(-5, 5)]

    def _value(self, name: str) -> Any:
        rng = self._rng
        is_bad = rng.random() < _BAD_VALUE_CHANCE
        match name:
            case "tags":
                return rng.sample(_TAGS, rng.randint(1, 2))
            case "price":
                return "unknown" if is_bad else rng.randrange(12) / 2
            case "place":
                return f"{rng.randrange(5)},0"
            case "vector":
                return [1] if is_bad else self.point()
        words = rng.choices([*_WORDS, *reference.STOP_WORDS], k=rng.randint(1, 5))
        return rng.choice((" ", ", ")).join(words).capitalize()

    def _hash_value(self, name: str) -> Any:
        value = self._value(name)
        if name == "tags":
            return ", ".join(value)
        return packed(value) if name == "vector" else value

    def write(self) -> Request:
        """Return a command that may change or remove a document, or fail for its type."""
        kinds = (self._hash_write, self._json_write, self._key_write)
        return self._rng.choice(kinds)(self._rng.choice(KEYS))

    def _hash_write(self, key: str) -> Request:
        rng = self._rng
        if rng.random() < 0.5:
            request = ["HSET", key]
            for name in rng.sample(_FIELDS, rng.randint(1, len(_FIELDS))):
                request += [name, self._hash_value(name)]
            return request
        name = rng.choice(_FIELDS)
        value = self._hash_value(name)
        requests: list[Request] = [
            ["HSETNX", key, name, value],
            ["HINCRBYFLOAT", key, "price", 0.5],
            ["HDEL", key, name],
            ["HGETDEL", key, "FIELDS", 1, name],
            ["HSETEX", key, "PX", self.duration_ms(), "FIELDS", 1, name, value],
            ["HGETEX", key, "PX", self.duration_ms(), "FIELDS", 1, name],
            ["HPEXPIRE", key, self.duration_ms(), "FIELDS", 3, *rng.sample(_FIELDS, 3)],
            ["HPERSIST", key, "FIELDS", 1, name],
        ]
        return rng.choice(requests)

    def _json_write(self, key: str) -> Request:
        rng = self._rng
        names = rng.sample(_FIELDS, rng.randint(1, len(_FIELDS)))
        document = json.dumps({name: self._value(name) for name in names})
        if rng.random() < 0.4:
            return ["JSON.SET", key, "$", document]
        requests: list[Request] = [
            ["JSON.SET", key, f"$.{names[0]}", json.dumps(self._value(names[0]))],
            ["JSON.MSET", key, "$", document, rng.choice(KEYS), "$", document],
            ["JSON.MERGE", key, "$", document],
            ["JSON.DEL", key, rng.choice(("$", f"$.{names[0]}"))],
            ["JSON.CLEAR", key, "$.price"],
            ["JSON.NUMINCRBY", key, "$.price", 1],
            ["JSON.STRAPPEND", key, "$.title", '" dog"'],
            ["JSON.ARRAPPEND", key, "$.tags", '"green"'],
            ["JSON.ARRPOP", key, "$.tags"],
        ]
        return rng.choice(requests)

    def _key_write(self, key: str) -> Request:
        other = self._rng.choice(KEYS)
        requests: list[Request] = [
            ["DEL", key],
            ["UNLINK", key],
            ["SET", key, "text", "PX", self.duration_ms()],
            ["SUNIONSTORE", key, "missing"],
            ["RENAME", key, other],
            ["RENAMENX", key, other],
            ["COPY", key, other, "REPLACE"],
            ["COPY", key, other, "DB", self._rng.randrange(2), "REPLACE"],
            ["MOVE", key, self._rng.randrange(2)],
            ["PEXPIRE", key, self.duration_ms()],
            ["PEXPIRE", key, self.duration_ms(), "LT"],
            ["PERSIST", key],
        ]
        return self._rng.choice(requests)

    def duration_ms(self) -> int:
        return self._rng.choice((1, 10, 11, 50, 300))

    def query(self, index: reference.Index) -> reference.Query:
        if self._rng.random() < 0.2:
            return reference.Everything()
        return self._tree(index, depth=self._rng.randrange(3))

    def _tree(self, index: reference.Index, depth: int) -> reference.Query:
        rng = self._rng
        queries: list[reference.Query]
        if depth:
            left, right = self._tree(index, depth - 1), self._tree(index, depth - 1)
            queries = [
                reference.Not(left),
                reference.Both(left, right),
                reference.Either(left, right),
            ]
        else:
            queries = [
                reference.Word(rng.choice(_WORDS), rng.choice([None, *index.text_fields])),
                reference.Pattern(rng.choice(("ri*", "cat*", "runn*", "*ing", "*og", "*ive*"))),
                reference.Phrase(rng.choice(_WORDS), rng.choice(_WORDS)),
                reference.AnyTag(rng.sample(_TAGS, rng.randint(1, 2))),
                reference.PriceRange(rng.randrange(4), rng.randrange(3, 7)),
                reference.NoPrice(),
                reference.Near(rng.randrange(5), rng.choice((50, 150, 250))),
            ]
        return rng.choice(queries)

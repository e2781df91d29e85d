"""The attributes of a part of a query, as in ``(red fish)=>{$weight: 2; $slop: 1}``."""

import math
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from pyredis.commands.args import INT64_MAX, double, integer_in
from pyredis.modules.search.arguments import decode, left_out
from pyredis.modules.search.query.proximity import Proximity
from pyredis.modules.search.query.scope import Scope
from pyredis.modules.search.query.tree import Attribute
from pyredis.modules.search.schema import Algorithm
from pyredis.protocol.resp import Error

_BOOLEANS: Final = {b"true": True, b"1": True, b"false": False, b"0": False}

# Hints tune an approximate search. They are checked, but an exact search has no use for them.
_SVS_HINTS: Final = frozenset(
    ("search_window_size", "use_search_history", "search_buffer_capacity")
)
FILTER_HINTS: Final = frozenset(("hybrid_policy", "batch_size"))
NEAREST_HINTS: Final = {
    Algorithm.FLAT: FILTER_HINTS,
    Algorithm.HNSW: FILTER_HINTS | {"ef_runtime"},
    Algorithm.SVS_VAMANA: FILTER_HINTS | _SVS_HINTS,
}
RANGE_HINTS: Final = {
    Algorithm.FLAT: frozenset[str](),
    Algorithm.HNSW: frozenset(("epsilon",)),
    Algorithm.SVS_VAMANA: _SVS_HINTS | {"epsilon"},
}
_HINT_CHOICES: Final = {
    "hybrid_policy": (b"BATCHES", b"ADHOC_BF"),
    "use_search_history": (b"ON", b"OFF", b"AUTO"),
}
BAD_HINT: Final = "Error parsing vector similarity parameters"


@dataclass
class Attributes:
    """The attributes that any node may have, and the ``others`` by name."""

    closeness: Proximity
    weight: float = 1.0
    others: dict[str, bytes] = field(default_factory=dict)

    @classmethod
    def resolve(cls, scope: Scope, given: Iterable[Attribute] = ()) -> Attributes:
        """Apply attributes to the defaults of the request. Raises Error for an invalid value."""
        attributes = cls(Proximity(scope.options.slop, scope.options.is_in_order))
        for name, operand in given:
            attributes._set(name, scope.value(operand))
        return attributes

    def _set(self, name: str, value: bytes) -> None:
        error = f"Invalid value ({decode(value)}) for `{name}`"
        match name:
            case "weight":
                self.weight = double(value, error)
                if not 0 <= self.weight < math.inf:
                    raise Error(error)
            case "slop":
                slop = integer_in(value, -1, INT64_MAX, error)
                self.closeness = self.closeness._replace(slop=None if slop == -1 else slop)
            case "inorder":
                self.closeness = self.closeness._replace(is_in_order=_boolean(value, error))
            case "phonetic":
                if _boolean(value, error):
                    raise left_out("PHONETIC")
            case _:
                self.others[name] = value

    def consume_hints(self, allowed: frozenset[str]) -> None:
        """Remove the other attributes. Raises Error unless all are valid, allowed hints."""
        error = f"{BAD_HINT}: Invalid value was given"
        for name, value in self.others.items():
            if name not in allowed:
                raise Error(f"{BAD_HINT}: Invalid option")
            if name in _HINT_CHOICES:
                is_valid = value.upper() in _HINT_CHOICES[name]
            else:
                is_valid = double(value, error) > 0
            if not is_valid:
                raise Error(error)
        self.others.clear()


def _boolean(value: bytes, error: str) -> bool:
    if value.lower() not in _BOOLEANS:
        raise Error(error)
    return _BOOLEANS[value.lower()]

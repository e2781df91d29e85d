"""The planner: turns a syntax tree into the operators that answer it from one index.

A stop word vanishes from its query, and so does a node that has nothing else: "fish -the" means
"fish". The functions return None for such a node. A query that vanishes entirely matches nothing,
but KNN with such a filter considers all documents.
"""

import math
from typing import Final, NamedTuple

from pyredis.commands.args import INT64_MAX, integer_in
from pyredis.data.structures.geohash import UNITS_M, on_map
from pyredis.modules.search.indexes.ordered import Interval
from pyredis.modules.search.query import lookups, tree
from pyredis.modules.search.query.attributes import (
    BAD_HINT,
    FILTER_HINTS,
    NEAREST_HINTS,
    RANGE_HINTS,
    Attributes,
)
from pyredis.modules.search.query.operators import (
    Boost,
    Complement,
    Intersection,
    Operator,
    Union,
)
from pyredis.modules.search.query.proximity import Proximity
from pyredis.modules.search.query.scope import Scope
from pyredis.modules.search.query.terms import plan_tags, plan_text
from pyredis.modules.search.schema import (
    Field,
    GeoField,
    NumericField,
    TagField,
    TextField,
    VectorField,
)
from pyredis.protocol.resp import Error

DEPTH_MAX: Final = 128
_BAD_VECTOR: Final = "Error parsing vector similarity query"
_DISTANCE_NAME: Final = "yield_distance_as"


class _Nesting(NamedTuple):
    """What a node inherits: the text fields in which its words are searched, and its depth."""

    fields: tuple[TextField, ...]
    depth: int = 0


class Planner:
    """Plans one query. Afterwards, ``distances`` has the vector searches that name their result."""

    def __init__(self, scope: Scope) -> None:
        self._scope = scope
        self._limits = scope.limits
        self.distances: dict[bytes, lookups.VectorSearch] = {}

    def plan(self, query: tree.Query) -> Operator:
        """Return the root operator. Raises Error if the query does not fit the index."""
        if isinstance(query, tree.Nearest):
            return self._nearest(query)
        return self._filtered(self._root(query) or Union(self._limits, []))

    def _root(self, node: tree.Node) -> Operator | None:
        options = self._scope.options
        nesting = _Nesting(self._scope.index.definition.text_fields)
        if options.text_fields is not None:
            nesting = self._narrowed(nesting, set(options.text_fields))
        return self._node(node, nesting)

    def _filtered(self, root: Operator) -> Operator:
        """Add the conditions that the request has outside of its query."""
        filters = [
            _filter(self._scope, numeric_filter) for numeric_filter in self._scope.options.filters
        ]
        return Intersection(self._limits, [root, *filters], Proximity()) if filters else root

    def _node(self, node: tree.Node, nesting: _Nesting) -> Operator | None:
        if nesting.depth == DEPTH_MAX:
            raise Error(f"ERR a query can have {DEPTH_MAX} levels")
        self._limits.check_time()
        given: tuple[tree.Attribute, ...] = ()
        while isinstance(node, tree.Attributed | tree.InFields):
            if isinstance(node, tree.Attributed):
                given = node.attributes + given
            else:
                fields = [self._scope.optional_field(name, TextField) for name in node.fields]
                nesting = self._narrowed(nesting, {field.name for field in fields if field})
            node = node.child
        attributes = Attributes.resolve(self._scope, given)
        operator = self._operator(node, nesting._replace(depth=nesting.depth + 1), attributes)
        if attributes.others:
            raise Error(f"Invalid attribute {min(attributes.others)}")
        if operator is not None:
            operator.weight = attributes.weight
        return operator

    def _narrowed(self, nesting: _Nesting, names: set[bytes]) -> _Nesting:
        if self._scope.index.definition.omits_fields:
            return nesting
        return nesting._replace(
            fields=tuple(candidate for candidate in nesting.fields if candidate.name in names)
        )

    def _operator(
        self,
        node: tree.Text | tree.Filter | tree.VectorRange | tree.Combination,
        nesting: _Nesting,
        attributes: Attributes,
    ) -> Operator | None:
        limits = self._limits
        match node:
            case tree.And():
                children = self._children(node, nesting)
                return Intersection(limits, children, attributes.closeness) if children else None
            case tree.Or():
                children = self._children(node, nesting)
                return Union(limits, children) if children else None
            case tree.Not():
                child = self._node(node.child, nesting)
                return Complement(limits, child) if child else None
            case tree.Maybe():
                child = self._node(node.child, nesting)
                return Boost(limits, child) if child else None
            case tree.Word() | tree.Phrase() | tree.QuotedWords() | tree.Pattern() | tree.Fuzzy():
                return plan_text(self._scope, node, nesting.fields)
            case tree.VectorRange():
                return self._vector_range(node, attributes)
            case _:
                return _filter(self._scope, node)

    def _children(self, node: tree.And | tree.Or, nesting: _Nesting) -> list[Operator]:
        planned = [self._node(child, nesting) for child in node.children]
        return [child for child in planned if child is not None]

    def _nearest(self, node: tree.Nearest) -> Operator:
        field = self._scope.field(node.field, VectorField)
        error = f"{_BAD_VECTOR}: K must be a non-negative integer"
        count = integer_in(self._scope.value(node.count), 0, INT64_MAX, error)
        target = self._target(field, node.vector)
        child = self._filtered(self._root(node.child) or lookups.AllDocuments(self._limits))
        search = lookups.NearestNeighbors(self._limits, target, count, child)
        attributes = Attributes.resolve(self._scope, node.attributes)
        search.weight = attributes.weight
        name = attributes.others.pop(_DISTANCE_NAME, b"__%b_score" % field.name)
        self._name_distance(name, search)
        if isinstance(child, lookups.AllDocuments) and FILTER_HINTS & attributes.others.keys():
            raise Error(f"{BAD_HINT}: hybrid query attributes were sent for a non-hybrid query")
        attributes.consume_hints(NEAREST_HINTS[field.algorithm])
        return search

    def _vector_range(self, node: tree.VectorRange, attributes: Attributes) -> Operator:
        field = self._scope.field(node.field, VectorField)
        radius = self._scope.number(node.radius, node.field)
        if radius < 0:
            raise Error(f"{_BAD_VECTOR}: negative radius ({radius:g}) given in a range query")
        search = lookups.WithinDistance(self._limits, self._target(field, node.vector), radius)
        if _DISTANCE_NAME in attributes.others:
            self._name_distance(attributes.others.pop(_DISTANCE_NAME), search)
        attributes.consume_hints(RANGE_HINTS[field.algorithm])
        return search

    def _target(self, field: VectorField, vector: tree.Parameter) -> lookups.VectorTarget:
        vectors = self._scope.index.vectors[field.name]
        blob = self._scope.value(vector)
        if len(blob) != vectors.blob_bytes:
            raise Error(
                f"{_BAD_VECTOR}: query vector blob size ({len(blob)}) does not match "
                f"index's expected size ({vectors.blob_bytes})."
            )
        return lookups.VectorTarget(self._scope.index, field.name, vectors.convert(blob))

    def _name_distance(self, name: bytes, search: lookups.VectorSearch) -> None:
        if self._scope.index.definition.field(name) is not None:
            raise Error(b"Property `%b` already exists in schema" % name)
        if name in self.distances:
            raise Error(b"Property `%b` specified more than once" % name)
        self.distances[name] = search


def _filter(scope: Scope, node: tree.Filter) -> Operator:
    match node:
        case tree.Everything():
            return lookups.AllDocuments(scope.limits)
        case tree.Missing():
            return _missing(scope, scope.field(node.field, Field))
        case tree.Tags() if field := scope.optional_field(node.field, TagField):
            return plan_tags(scope, node, field)
        case tree.Range() if scope.optional_field(node.field, NumericField):
            return _range(scope, node)
        case tree.Circle() if scope.optional_field(node.field, GeoField):
            return _circle(scope, node)
    return Union(scope.limits, [])


def _missing(scope: Scope, field: Field) -> Operator:
    if not field.indexes_missing:
        message = b"'ismissing' requires field '%b' to be defined with 'INDEXMISSING'"
        raise Error(message % field.name)
    return lookups.Members(scope.limits, scope.index.missing[field.name])


def _range(scope: Scope, node: tree.Range) -> Operator:
    def inclusive(bound: tree.Bound, inwards: float) -> float:
        number = scope.number(bound.value, node.field)
        if bound.is_negated:
            number = -number
        return math.nextafter(number, inwards) if bound.is_exclusive else number

    interval = Interval(inclusive(node.low, math.inf), inclusive(node.high, -math.inf))
    return lookups.InInterval(scope.limits, scope.index.ordered[node.field.name], interval)


def _circle(scope: Scope, node: tree.Circle) -> Operator:
    center = scope.number(node.longitude, node.field), scope.number(node.latitude, node.field)
    radius = scope.number(node.radius, node.field)
    unit_m = UNITS_M.get(scope.value(node.unit).upper())
    if unit_m is None:
        raise Error("Invalid GeoFilter unit")
    if not on_map(*center):
        raise Error("Invalid GeoFilter lat/lon")
    if radius <= 0:
        raise Error("Invalid GeoFilter radius")
    places = scope.index.ordered[node.field.name]
    return lookups.InCircle(scope.limits, places, center, radius * unit_m)

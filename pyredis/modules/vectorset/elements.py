"""The vector set, and its ``DataType``. The saved fields are those of Redis:

    dimensions; number of elements; M << 8 | quantization; flags
    with a projection: its input dimensions, its matrix
    for each element: name; attributes, if any element has some; vector; number of integers
        ID; format << 24 | level
        for each layer: number of links, capacity, the IDs of the neighbors; in format 1, the
            position and distance of the farthest neighbor
        two 32-bit floats: peak << 32 | norm

This writes format 0, for which Redis finds the farthest neighbors itself.
"""

import math
import struct
from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

from sortedcontainers import SortedDict

from pyredis.data.codec.module_data import Field, FieldReader, require
from pyredis.data.datatypes.base import Text
from pyredis.data.datatypes.digest import Digest
from pyredis.data.datatypes.registry import register
from pyredis.data.structures.allocation import allocated_bytes, allocated_bytes_for
from pyredis.modules.family import OpaqueType
from pyredis.modules.vectorset.graph import LEVEL_MAX, SKETCH_DIMENSIONS, Graph, GraphNode
from pyredis.modules.vectorset.vectors import (
    BYTES,
    DIMENSIONS_MAX,
    QUANTIZATIONS,
    Projection,
    Vector,
)

M_MIN: Final = 4
M_DEFAULT: Final = 16
M_MAX: Final = 4096
UID_MAX: Final = (1 << 63) - 1

_HAS_PROJECTION: Final = 1
_HAS_ATTRIBUTES: Final = 2
_FACTORS: Final = struct.Struct("<ff")

_SET_BYTES: Final = 1800
_NODE_BYTES: Final = 860  # its objects and table entries, with the links of the default M


class VectorSet:
    """The nodes of a graph, by name. An empty ``GraphNode.attributes`` means that it has none."""

    __slots__ = ("graph", "payload", "projection", "uids", "with_attributes")

    def __init__(self, graph: Graph, projection: Projection | None) -> None:
        self.graph = graph
        self.projection = projection
        self.uids = SortedDict({node.name: uid for uid, node in graph.nodes.items()})
        self.payload = 0  # the memory of the names and the attributes
        self.with_attributes = 0  # the number of elements that have attributes
        for node in graph.nodes.values():
            self._add_to_totals(node)

    def find(self, name: bytes) -> GraphNode | None:
        """Return the element with this name, or None."""
        return self.graph.nodes.get(self.uids.get(name))

    def add(self, name: bytes, vector: Vector, attributes: bytes) -> None:
        """Add an element whose name is new."""
        uid = self.uids[name] = self.graph.insert(name, vector, attributes)
        self._add_to_totals(self.graph.nodes[uid])

    def remove(self, name: bytes) -> None:
        """Remove an element. Raises KeyError if there is none."""
        self._subtract_from_totals(self.graph.remove(self.uids[name]))
        del self.uids[name]

    def set_attributes(self, node: GraphNode, attributes: bytes) -> None:
        """Replace the attributes of an element."""
        self._subtract_from_totals(node)
        node.attributes = attributes
        self._add_to_totals(node)

    def _add_to_totals(self, node: GraphNode) -> None:
        self.payload += _strings_bytes(node)
        if node.attributes:
            self.with_attributes += 1

    def _subtract_from_totals(self, node: GraphNode) -> None:
        self.payload -= _strings_bytes(node)
        if node.attributes:
            self.with_attributes -= 1


def _strings_bytes(node: GraphNode) -> int:
    return allocated_bytes(node.name) + allocated_bytes(node.attributes)


def _integers(node: GraphNode, vector: Vector, m: int) -> list[int]:
    numbers = [node.uid, len(node.links) - 1]
    for layer, links in enumerate(node.links):
        numbers += (len(links), max(len(links), m if layer else 2 * m), *links)
    factors = _FACTORS.pack(vector.norm, vector.peak)
    return [*numbers, int.from_bytes(factors, "little")]


def _load_node(fields: FieldReader, graph: Graph, *, has_attributes: bool) -> tuple[int, GraphNode]:
    name = fields.string()
    attributes = fields.string() if has_attributes else b""
    data = fields.string()
    count = fields.unsigned()
    require(
        len(data) == graph.quantization.size_bytes(graph.dimensions) and count > 2,
        "size of a vector",
    )
    uid, header, *middle, factors = fields.unsigneds(count)
    level = header & 0xFF
    version = header >> 24
    require(0 < uid <= UID_MAX and level <= LEVEL_MAX and version <= 1, "node of a graph")
    ignored = 1 if version == 1 else 0  # the integer that describes the farthest neighbor
    numbers = iter(middle)
    layers = []
    for _ in range(level + 1):
        length = next(numbers, 0)
        capacity = next(numbers, -1)
        require(length <= capacity <= 4 * M_MAX, "number of links")
        layers.append(list(islice(numbers, length + ignored))[:length])
    used = sum(2 + len(links) + ignored for links in layers)
    require(used == len(middle), "number of links")
    norm, peak = _FACTORS.unpack(factors.to_bytes(8, "little"))
    vector = Vector(data, norm, peak if graph.quantization is BYTES else 0.0)  # else uninitialized
    graph.vectors.add(uid, vector)
    return uid, GraphNode(uid, name, attributes, layers)


def _check_links(nodes: dict[int, GraphNode]) -> None:
    """Require that every link is unique, leads to another node, and has a link back."""
    for layer in range(max(len(node.links) for node in nodes.values())):
        own = {uid: node.links[layer] for uid, node in nodes.items() if layer < len(node.links)}
        sources: dict[int, list[int]] = {uid: [] for uid in own}  # ascending, like ``nodes``
        for uid, links in own.items():
            targets = set(links) - {uid}
            require(len(targets) == len(links) and own.keys() >= targets, "links of a graph")
            for other in links:
                sources[other].append(uid)
        require(all(sorted(own[uid]) == sources[uid] for uid in own), "links of a graph")


class VectorSetType(OpaqueType[VectorSet]):
    name = b"vectorset"
    classes = (VectorSet,)
    may_be_empty = False

    def length(self, value: VectorSet) -> int:
        return len(value.uids)

    def copy(self, value: VectorSet) -> VectorSet:
        old = value.graph
        graph = Graph(old.dimensions, old.quantization, old.m)
        graph.entry = old.entry
        graph.last_uid = old.last_uid
        for uid, node in old.nodes.items():
            links = [neighbors[:] for neighbors in node.links]
            graph.nodes[uid] = GraphNode(uid, node.name, node.attributes, links)
            graph.vectors.add(uid, old.vectors[uid])
            graph.nodes[uid].sketch = node.sketch
        return VectorSet(graph, value.projection)

    def digest(self, value: VectorSet, digest: Digest) -> None:
        """Add the elements in any order, and not the graph, as Redis does."""
        nodes = value.graph.nodes.values()
        sequences = [[b"%d" % len(nodes), b"%d" % value.graph.dimensions]]
        for node in nodes:
            attributes = [node.attributes] if node.attributes else []
            sequences.append([value.graph.vectors[node.uid].data, node.name, *attributes])
        unordered = Digest()
        for sequence in sequences:
            ordered = Digest()
            for text in sequence:
                ordered.mix(text)
            unordered.xor(ordered.value)
        digest.xor(unordered.value)

    def undigested_state(self, value: VectorSet) -> tuple[object, ...]:
        vectors = map(value.graph.vectors.__getitem__, value.uids.values())
        factors = [_FACTORS.pack(vector.norm, vector.peak) for vector in vectors]
        return (value.graph.m, value.projection, *factors)

    def memory_bytes(self, value: VectorSet, samples: int = 0) -> int:
        graph = value.graph
        node_bytes = _NODE_BYTES + 4 * min(graph.dimensions, SKETCH_DIMENSIONS)
        node_bytes += allocated_bytes_for(graph.quantization.size_bytes(graph.dimensions))
        matrix_bytes = 0 if value.projection is None else len(value.projection.matrix)
        return _SET_BYTES + matrix_bytes + node_bytes * len(value.uids) + value.payload

    def free_effort(self, value: VectorSet) -> int:
        return len(value.uids)

    def save(self, value: VectorSet) -> Iterator[Field]:
        graph = value.graph
        projection = value.projection
        yield from (graph.dimensions, len(graph.nodes))
        yield graph.m << 8 | QUANTIZATIONS.index(graph.quantization)
        flags = 0 if projection is None else _HAS_PROJECTION
        if value.with_attributes:
            flags |= _HAS_ATTRIBUTES
        yield flags
        if projection is not None:
            yield projection.inputs
            yield projection.matrix
        for uid, node in graph.nodes.items():
            yield node.name
            if value.with_attributes:
                yield node.attributes
            vector = graph.vectors[uid]
            numbers = _integers(node, vector, graph.m)
            yield vector.data
            yield from (len(numbers), numbers)

    def load(self, fields: FieldReader, version: int) -> VectorSet:
        dimensions, count, settings, flags = (fields.unsigned() for _ in range(4))
        m = (settings >> 8) or M_DEFAULT  # The first versions stored no M.
        kind = settings & 0xFF
        require(0 < dimensions <= DIMENSIONS_MAX and count > 0, "size of a vector set")
        require(M_MIN <= m <= M_MAX and kind < len(QUANTIZATIONS), "settings of a vector set")
        projection = None
        if flags & _HAS_PROJECTION:
            projection = Projection(fields.unsigned(), fields.string())
            require(0 < 4 * projection.inputs * dimensions == len(projection.matrix), "projection")
        graph = Graph(dimensions, QUANTIZATIONS[kind], m)
        has_attributes = bool(flags & _HAS_ATTRIBUTES)
        nodes = dict(_load_node(fields, graph, has_attributes=has_attributes) for _ in range(count))
        graph.adopt({uid: nodes[uid] for uid in sorted(nodes)})
        _check_links(graph.nodes)
        value = VectorSet(graph, projection)
        require(len(value.uids) == count, "names or IDs of a vector set")
        return value

    def to_json(self, value: VectorSet, text: Text) -> Any:
        graph = value.graph
        content = {}
        for node in map(graph.nodes.__getitem__, value.uids.values()):
            values = graph.quantization.decode(graph.vectors[node.uid], graph.dimensions)
            content[text(node.name)] = {
                "vector": [
                    component if math.isfinite(component) else str(component)
                    for component in values
                ],
                "attributes": text(node.attributes) or None,
            }
        return content


register(VectorSetType())

"""The HNSW graph of a vector set.

Layer 0 has all nodes, and each layer above has a quarter of the one below, as in a skip list. In
each layer a node is linked to nodes near it. A search descends from the top, and in each layer
follows links as long as they lead closer to the query.

Redis accepts a graph only if every link has a link back, and finds only what is connected. So a
node that is full never just drops a link: the new node is inserted into one of its links instead.

Building the graph takes hundreds of distances for each node. They are therefore measured between
*sketches* of at most 64 dimensions, which preserve distances to about 10 %. Nodes refer to each
other by ID, because values must not contain reference cycles.
"""

from collections.abc import Callable
from functools import lru_cache
from hashlib import shake_128
from heapq import heappop, heappop_max, heappush, heappush_max
from math import inf
from typing import Final

from pyredis.modules.vectorset.vectors import Array, Quantization, Vector, Vectors, np

SKETCH_DIMENSIONS: Final = 64
LEVEL_MAX: Final = 16
_M_USED_MAX: Final = 24  # a larger M is stored, but more links would only cost time
_BEAM: Final = 32
_SMALL: Final = 1024  # a search reaches most of so few nodes, so they are measured at once
_GOLDEN: Final = 0x9E3779B97F4A7C15  # 2^64 divided by the golden ratio


class GraphNode:
    """An element of a vector set. ``links`` has the IDs of its neighbors for each of its layers."""

    __slots__ = ("attributes", "links", "name", "sketch", "uid")

    def __init__(self, uid: int, name: bytes, attributes: bytes, links: list[list[int]]) -> None:
        self.uid = uid
        self.name = name
        self.attributes = attributes
        self.links = links
        self.sketch = b""  # 32-bit floats, computed on first use


@lru_cache(maxsize=8)
def _places_and_signs(dimensions: int) -> tuple[Array, Array]:
    is_positive = np.frombuffer(shake_128().digest(dimensions), "u1") & 1
    return np.arange(dimensions) % SKETCH_DIMENSIONS, np.where(is_positive, 1.0, -1.0)


def _fold(values: Array) -> bytes:
    """Return a count sketch: each of its components is a sum of values with pseudorandom signs."""
    if len(values) > SKETCH_DIMENSIONS:
        places, signs = _places_and_signs(len(values))
        values = np.bincount(places, weights=values * signs)
    return bytes(np.where(np.abs(values) < 1e9, values, 0).astype("f4"))  # no NaN or infinity


class _Distances(dict[int, float]):
    """The squared distances of nodes from one point, by ID, as far as they have been measured."""

    def __init__(self, point: bytes, sketches: Callable[[list[int]], bytes]) -> None:
        self._point = np.frombuffer(point, "f4").astype("f8")
        self._sketches = sketches

    def measure(self, uids: list[int]) -> list[int]:
        """Add these nodes, and return them. Many at once cost little more than one."""
        if new := [uid for uid in uids if uid not in self]:
            rows = np.frombuffer(self._sketches(new), "f4").astype("f8").reshape(len(new), -1)
            rows -= self._point
            rows *= rows
            self.update(zip(new, np.add.reduce(rows, axis=1).tolist(), strict=True))
        return uids

    def nearest(self, uids: list[int]) -> int:
        """Return the nearest of these nodes."""
        return min(self.measure(uids), key=self.__getitem__)


class Graph:
    """Nodes by their ID. A node has up to ``m`` links in each layer, and twice that in layer 0."""

    __slots__ = ("dimensions", "entry", "last_uid", "m", "nodes", "quantization", "vectors")

    def __init__(self, dimensions: int, quantization: Quantization, m: int) -> None:
        self.dimensions = dimensions
        self.quantization = quantization
        self.m = m
        self.nodes: dict[int, GraphNode] = {}
        self.vectors = Vectors(quantization.size_bytes(dimensions))
        self.last_uid = 0
        self.entry = 0  # the ID of the oldest node in the top layer

    @property
    def top_level(self) -> int:
        """The number of the highest layer; -1 without nodes."""
        return len(self.nodes[self.entry].links) - 1 if self.nodes else -1

    def adopt(self, nodes: dict[int, GraphNode]) -> None:
        """Take nodes that are already linked and in ``vectors``, in the order of their IDs."""
        self.nodes = nodes
        self.last_uid = max(nodes)
        self._choose_entry()

    def insert(self, name: bytes, vector: Vector, attributes: bytes) -> int:
        """Add a node, link it to its neighbors, and return its ID."""
        self.last_uid += 1
        uid = self.last_uid
        # Two leading zero bits of a hash have the probability 1/4, and are equal on replicas.
        level = min((64 - (uid * _GOLDEN % (1 << 64)).bit_length()) // 2, LEVEL_MAX)
        top_level = self.top_level
        nearest = [self.entry]
        self.vectors.add(uid, vector)
        self.nodes[uid] = GraphNode(uid, name, attributes, [[] for _ in range(level + 1)])
        distances = self._distances_from(uid)
        if len(self.nodes) <= _SMALL:
            distances.measure(list(self.nodes))
        for layer in range(top_level, -1, -1):
            nearest = self._search(distances, nearest, layer, _BEAM if layer <= level else 2)
            if layer <= level:
                self._attach(uid, nearest, layer, distances)
        if level > top_level:
            self.entry = uid
        return uid

    def remove(self, uid: int) -> GraphNode:
        """Remove a node, link its neighbors to each other, and return it."""
        distances = self._distances_from(uid)
        node = self.nodes.pop(uid)
        self.vectors.remove(uid)
        for layer, neighbors in enumerate(node.links):
            for other in neighbors:
                self.nodes[other].links[layer].remove(uid)
            # The farthest go first: theirs may have been the only link between two clusters.
            self._reconnect(sorted(distances.measure(neighbors), key=distances.__getitem__), layer)
        if uid == self.entry and self.nodes:
            self._choose_entry()
        return node

    def _choose_entry(self) -> None:
        self.entry = max(self.nodes, key=lambda uid: len(self.nodes[uid].links))

    def _capacity(self, layer: int) -> int:
        return min(self.m, _M_USED_MAX) * (1 if layer else 2)

    def _sketch(self, node: GraphNode) -> bytes:
        with np.errstate(all="ignore"):
            node.sketch = _fold(
                self.quantization.direction(self.vectors[node.uid], self.dimensions)
            )
        return node.sketch

    def _sketches(self, uids: list[int]) -> bytes:
        nodes = self.nodes
        return b"".join([nodes[uid].sketch or self._sketch(nodes[uid]) for uid in uids])

    def _distances_from(self, uid: int) -> _Distances:
        return _Distances(self._sketches([uid]), self._sketches)

    def _search(self, distances: _Distances, starts: list[int], layer: int, beam: int) -> list[int]:
        """Return up to ``beam`` nodes of a layer, nearest first (algorithm 2 of the paper)."""
        reached = set(starts)
        frontier = sorted([(distances[uid], uid) for uid in distances.measure(starts)])[:beam]
        # A max-heap, with the farthest node at the root. Among equals, the oldest counts as that.
        best = sorted([(distance, -uid) for distance, uid in frontier], reverse=True)
        limit = best[0][0] if len(best) == beam else inf  # a node must be nearer to get in
        knows_all = len(distances) == len(self.nodes)
        for _ in range(4 * _BEAM):  # rarely reached, except in a graph from a hostile payload
            if not frontier or frontier[0][0] > limit:
                break
            links = self.nodes[heappop(frontier)[1]].links[layer]
            for uid in links if knows_all else distances.measure(links):
                if uid not in reached and (distance := distances[uid]) < limit:
                    reached.add(uid)
                    heappush(frontier, (distance, uid))
                    heappush_max(best, (distance, -uid))
                    if len(best) > beam:
                        heappop_max(best)
                    if len(best) == beam:
                        limit = best[0][0]
        return [-negated for _, negated in sorted(best)]

    def _attach(self, uid: int, nearest: list[int], layer: int, distances: _Distances) -> None:
        """Link a new node to the nearest ones, until half of its capacity is used."""
        own = self.nodes[uid].links[layer]
        capacity = self._capacity(layer)
        for other in nearest:
            if len(own) >= capacity // 2:
                break
            if other in own:
                continue
            theirs = self.nodes[other].links[layer]
            if len(theirs) >= capacity:
                if len(own) + 2 > capacity // 2:
                    continue  # To be inserted into a link, the new node needs room for two.
                displaced = distances.nearest(theirs)
                theirs.remove(displaced)
                self.nodes[displaced].links[layer].remove(other)
                if displaced not in own:
                    self._link(uid, displaced, layer)
            self._link(uid, other, layer)

    def _reconnect(self, uids: list[int], layer: int) -> None:
        """Link each node, from the last, to the nearest earlier one that has room."""
        capacity = self._capacity(layer)
        while uids:
            uid = uids.pop()
            own = self.nodes[uid].links[layer]
            if len(own) < capacity:
                free = [
                    other
                    for other in uids[:capacity]
                    if len(self.nodes[other].links[layer]) < capacity and other not in own
                ]
                if free:
                    self._link(uid, self._distances_from(uid).nearest(free), layer)

    def _link(self, one: int, other: int, layer: int) -> None:
        self.nodes[one].links[layer].append(other)
        self.nodes[other].links[layer].append(one)

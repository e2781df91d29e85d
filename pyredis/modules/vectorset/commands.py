"""The V* commands."""

from array import array
from collections.abc import Iterable, Sequence
from functools import partial
from itertools import islice
from typing import Final

from pyredis.commands.args import INT64_MAX, c_string, double, integer, integer_in
from pyredis.engine.context import Context
from pyredis.modules.family import FamilyCommands, arity_error, info_reply
from pyredis.modules.sketches import from_bytes
from pyredis.modules.vectorset.elements import M_DEFAULT, M_MAX, M_MIN, UID_MAX, VectorSet
from pyredis.modules.vectorset.filters import Filter
from pyredis.modules.vectorset.graph import Graph, GraphNode
from pyredis.modules.vectorset.vectors import (
    BITS,
    BYTES,
    DIMENSIONS_MAX,
    FLOATS,
    Array,
    Projection,
    Vector,
    np,
    single,
    singles,
)
from pyredis.protocol.doubles import parse_doubles
from pyredis.protocol.resp import NULL_ARRAY, Error, Reply, Simple
from pyredis.protocol.specs.registry import first

command = FamilyCommands("vectorset", since="8.0.0")

# Redis declares the key of every vector set command as written, so even a read needs both of the
# ACL's permissions for it.
_read = partial(command.read, keys=first("RW access update"))

_QUANTIZATIONS: Final = {b"NOQUANT": FLOATS, b"Q8": BYTES, b"BIN": BITS}
_INVALID_VECTOR: Final = "ERR invalid vector specification"
_EF_MAX: Final = 1_000_000
_REPEATS_MAX: Final = 100_000


def _vector(words: Sequence[bytes]) -> tuple[array[float], Sequence[bytes]]:
    """Parse ``FP32 blob`` or ``VALUES n value ...``; return the vector and the words after it."""
    form = words[0].upper() if len(words) > 1 else b""
    if form == b"FP32" and 0 < len(words[1]) <= 4 * DIMENSIONS_MAX and len(words[1]) % 4 == 0:
        return from_bytes("f", words[1]), words[2:]
    if form != b"VALUES":
        raise Error(_INVALID_VECTOR)
    end = 2 + integer_in(words[1], 1, min(len(words) - 2, DIMENSIONS_MAX), _INVALID_VECTOR)
    try:
        return singles(parse_doubles(words[2:end])), words[end:]
    except ValueError:
        raise Error(_INVALID_VECTOR) from None


def _mismatch(values: array[float], graph: Graph) -> Error:
    return Error(
        f"ERR Vector dimension mismatch - got {len(values)} but set has {graph.dimensions}"
    )


def _find(ctx: Context, key: bytes, name: bytes) -> tuple[Graph, GraphNode] | None:
    vectors = ctx.db.read_as(key, VectorSet)
    node = None if vectors is None else vectors.find(name)
    return None if vectors is None or node is None else (vectors.graph, node)


# Writing


class _Addition:
    """The arguments of VADD."""

    def __init__(self, words: Sequence[bytes]) -> None:
        self.reduce = 0
        if words[0].upper() == b"REDUCE":
            self.reduce = integer_in(words[1], 1, INT64_MAX, _INVALID_VECTOR)
            words = words[2:]
        self.values, words = _vector(words)
        if self.reduce > len(self.values):
            raise Error(_INVALID_VECTOR)
        if not words:
            raise arity_error("VADD")
        self.name = words[0]
        self.quantization = _QUANTIZATIONS[b"Q8"]
        self.m = M_DEFAULT
        self.attributes: bytes | None = None
        rest = iter(words[1:])
        for word in map(bytes.upper, rest):
            if word in _QUANTIZATIONS:
                self.quantization = _QUANTIZATIONS[word]
            elif word == b"CAS":  # lets Redis search in a thread; the result is the same
                pass
            elif word not in (b"EF", b"M", b"SETATTR") or (argument := next(rest, None)) is None:
                raise Error("ERR invalid option after element")
            elif word == b"EF":  # the effort for the graph is fixed, since VSIM does not use it
                integer_in(argument, 1, _EF_MAX, "ERR invalid EF")
            elif word == b"M":
                self.m = integer_in(argument, M_MIN, M_MAX, "ERR invalid M")
            else:
                self.attributes = argument

    def new_set(self) -> VectorSet:
        """Return an empty set with these settings."""
        projection = Projection.hadamard(len(self.values), self.reduce) if self.reduce else None
        graph = Graph(self.reduce or len(self.values), self.quantization, self.m)
        return VectorSet(graph, projection)

    def check(self, vectors: VectorSet) -> None:
        """Raise Error unless an existing set has these settings."""
        graph = vectors.graph
        if graph.quantization is not self.quantization:
            raise Error("ERR asked quantization mismatch with existing vector set")
        if graph.m != self.m:
            raise Error("ERR asked M value mismatch with existing vector set")
        if graph.dimensions != (self.reduce if vectors.projection else len(self.values)):
            raise _mismatch(self.values, graph)
        if self.reduce and not vectors.projection:
            raise Error("ERR cannot add projection to existing set without projection")
        if graph.last_uid >= UID_MAX:  # only in a forged set, which must still stay loadable
            raise Error("ERR the vector set has used up its node IDs")


@command.write(
    "VADD",
    -5,
    "key [REDUCE dim:integer] format=<FP32 | VALUES> vector element [CAS] "
    "quant-type=[NOQUANT | BIN | Q8] [EF build-exploration-factor:integer] "
    "[SETATTR attributes] [M numlinks:integer]",
    "O(D + log(N)) for N elements of D dimensions",
)
def vadd(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Adds an element to a vector set or replaces its vector, and returns whether it is new."""
    addition = _Addition(words)
    existing = ctx.db.write_as(key, VectorSet)
    if existing is not None:
        addition.check(existing)
    vectors = existing or addition.new_set()
    if existing is None:
        ctx.require_memory_for(key, vectors)  # The matrix of REDUCE is far larger than the vector.
    values = vectors.projection.apply(addition.values) if vectors.projection else addition.values
    vector = addition.quantization.encode(values)
    old = vectors.find(addition.name)
    attributes = addition.attributes
    if old is not None:
        attributes = old.attributes if attributes is None else attributes
        vectors.remove(addition.name)
    vectors.add(addition.name, vector, attributes or b"")
    if existing is None:
        ctx.db.put(key, vectors)
    ctx.db.changed(key, "vadd")
    return old is None


@command.write("VREM", 3, "key element", "O(log(N)) for N elements", flags="")
def vrem(ctx: Context, key: bytes, name: bytes) -> Reply:
    """Removes an element from a vector set, and the key with the last one."""
    vectors = ctx.db.write_as(key, VectorSet)
    if vectors is None or name not in vectors.uids:
        return False
    vectors.remove(name)
    if not vectors.uids:
        ctx.db.remove(key)
    ctx.db.changed(key, "vrem")
    return True


@command.write("VSETATTR", 4, "key element json", "O(1)", flags="denyoom fast")
def vsetattr(ctx: Context, key: bytes, name: bytes, attributes: bytes) -> Reply:
    """Sets the JSON attributes of an element of a vector set. An empty string removes them."""
    vectors = ctx.db.write_as(key, VectorSet)
    if vectors is None or (node := vectors.find(name)) is None:
        return False
    vectors.set_attributes(node, attributes)
    ctx.db.changed(key, "vsetattr")
    return True


# Searching


class _Search:
    """The options of VSIM. EF, which tunes the approximation of Redis, is only validated."""

    def __init__(self, words: Sequence[bytes]) -> None:
        self.count = 10
        self.epsilon = 1.0
        self.filter: Filter | None = None
        self.filter_effort: int | None = None  # how many elements the filter may examine
        self.flags: set[bytes] = set()
        rest = iter(words)
        for word in map(bytes.upper, rest):
            if word in (b"WITHSCORES", b"WITHATTRIBS", b"TRUTH", b"NOTHREAD"):
                self.flags.add(word)
                continue
            argument = next(rest, None)
            if argument is None or word not in (
                b"COUNT",
                b"EPSILON",
                b"EF",
                b"FILTER",
                b"FILTER-EF",
            ):
                raise Error("ERR syntax error in VSIM command")
            invalid = f"ERR invalid {word.decode()}"
            if word == b"COUNT":
                self.count = integer_in(argument, 1, INT64_MAX, invalid)
            elif word == b"EPSILON":
                self.epsilon = double(argument, invalid)
                if self.epsilon <= 0:
                    raise Error(invalid)
            elif word == b"FILTER":
                self.filter = Filter(c_string(argument))
            elif word == b"FILTER-EF":
                self.filter_effort = integer_in(argument, 1, INT64_MAX, invalid)
            else:
                integer_in(argument, 1, _EF_MAX, invalid)

    def run(self, graph: Graph, values: array[float]) -> list[tuple[GraphNode, float]]:
        """Return the nearest elements with their scores, from 1 (equal) to 0 (opposite)."""
        query = graph.quantization.encode(values)
        rows = np.arange(len(graph.nodes))
        if self.filter:
            nodes: Iterable[GraphNode] = graph.nodes.values()
            if self.filter_effort is not None and b"TRUTH" not in self.flags:
                # Redis walks outward from the query, and gives up after this many elements.
                nodes = [node for node, _ in _nearest(graph, query, rows, self.filter_effort)]
            rows = graph.vectors.rows_of(node.uid for node in self.filter.select(nodes))
        nearest = _nearest(graph, query, rows, self.count)
        farthest = 2 * single(self.epsilon)
        return [(node, 1 - distance / 2) for node, distance in nearest if distance <= farthest]


def _nearest(graph: Graph, query: Vector, rows: Array, count: int) -> list[tuple[GraphNode, float]]:
    """Return the ``count`` nodes of ``rows`` that are nearest to ``query``, with distances."""
    distances = graph.quantization.distances(query, graph.vectors, rows, graph.dimensions)
    # Sorting the bare numbers takes a fraction of the time of a stable sort of their positions.
    near = np.flatnonzero(distances <= np.sort(distances)[:count].max(initial=0))
    uids = np.frombuffer(graph.vectors.ids, "u8")[rows[near]]
    # Among equally distant elements, the oldest comes first.
    order = np.lexsort((uids, distances[near]))[:count]
    nodes = map(graph.nodes.__getitem__, uids[order].tolist())
    return list(zip(nodes, distances[near[order]].tolist(), strict=True))


def _query(vectors: VectorSet, words: Sequence[bytes]) -> tuple[array[float], Sequence[bytes]]:
    """Return the vector to search for, in the dimensions of the set, and the words after it."""
    graph = vectors.graph
    if words[0].upper() == b"ELE":
        node = vectors.find(words[1])
        if node is None:
            raise Error("ERR element not found in set")
        return graph.quantization.decode(graph.vectors[node.uid], graph.dimensions), words[2:]
    values, rest = _vector(words)
    if len(values) == graph.dimensions:
        return values, rest
    if vectors.projection is None:
        raise _mismatch(values, graph)
    return vectors.projection.apply(values), rest


@_read(
    "VSIM",
    -4,
    "key format=<ELE | FP32 | VALUES> vector-or-element [WITHSCORES] [WITHATTRIBS] [COUNT count] "
    "[EPSILON max-distance:double] [EF search-exploration-factor:integer] [FILTER expression] "
    "[FILTER-EF max-filtering-effort:integer] [TRUTH] [NOTHREAD]",
    "O(N * D) for N elements of D dimensions",
)
def vsim(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Returns the elements of a vector set that are most similar to a vector, by exact search."""
    vectors = ctx.db.read_as(key, VectorSet)
    if vectors is None:
        return []
    values, options = _query(vectors, words)
    search = _Search(options)
    rows: list[list[Reply]] = []
    for node, score in search.run(vectors.graph, values):
        rows.append([node.name])
        if b"WITHSCORES" in search.flags:
            rows[-1].append(score)
        if b"WITHATTRIBS" in search.flags:
            rows[-1].append(node.attributes or None)
    if ctx.resp3 and search.flags & {b"WITHSCORES", b"WITHATTRIBS"}:
        return {name: details if len(details) > 1 else details[0] for name, *details in rows}
    return [item for row in rows for item in row]


# Elements


@_read("VEMB", -3, "key element [RAW]", "O(D) for D dimensions", flags="fast")
def vemb(ctx: Context, key: bytes, name: bytes, *options: bytes) -> Reply:
    """Returns the vector of an element, as far as its quantization preserves it."""
    if any(word.upper() != b"RAW" for word in options):
        raise Error("ERR invalid option")
    found = _find(ctx, key, name)
    if found is None:
        return None
    graph, node = found
    vector = graph.vectors[node.uid]
    if not options:
        return graph.quantization.decode(vector, graph.dimensions).tolist()
    raw: list[Reply] = [Simple(graph.quantization.name), vector.data, vector.norm]
    if graph.quantization is BYTES:
        raw.append(vector.peak)
    return raw


@_read("VGETATTR", 3, "key element", "O(1)", flags="fast")
def vgetattr(ctx: Context, key: bytes, name: bytes) -> Reply:
    """Returns the JSON attributes of an element of a vector set."""
    found = _find(ctx, key, name)
    if found is None:
        return None
    _, node = found
    return node.attributes or None


@_read("VISMEMBER", 3, "key element", "O(1)", since="8.2.0")
def vismember(ctx: Context, key: bytes, name: bytes) -> Reply:
    """Returns whether a vector set has an element."""
    return _find(ctx, key, name) is not None


@_read("VLINKS", -3, "key element [WITHSCORES]", "O(M * D) for M links", flags="fast")
def vlinks(ctx: Context, key: bytes, name: bytes, *options: bytes) -> Reply:
    """Returns the neighbors of an element in each layer of the graph, from the top."""
    if options and [word.upper() for word in options] != [b"WITHSCORES"]:
        raise arity_error("VLINKS")
    found = _find(ctx, key, name)
    if found is None:
        return None
    graph, node = found
    layers: list[Reply] = []
    for links in reversed(node.links):
        names = [graph.nodes[uid].name for uid in links]
        if options:
            own, rows = graph.vectors[node.uid], graph.vectors.rows_of(links)
            distances = graph.quantization.distances(own, graph.vectors, rows, graph.dimensions)
            layers.append(dict(zip(names, (1 - distances / 2).tolist(), strict=True)))
        else:
            layers.append(names)
    return layers


@_read("VRANDMEMBER", -2, "key [count]", "O(N) lookups by rank to draw N elements")
def vrandmember(ctx: Context, key: bytes, *words: bytes) -> Reply:
    """Returns random elements of a vector set. With a negative count they may repeat."""
    if len(words) > 1:
        raise arity_error("VRANDMEMBER")
    count = integer(words[0], "ERR COUNT value is not an integer") if words else 1
    vectors = ctx.db.read_as(key, VectorSet) if count else None
    if vectors is None:
        return [] if words else None
    if count < -_REPEATS_MAX:
        raise Error(f"ERR a negative COUNT cannot be less than -{_REPEATS_MAX}")
    names = vectors.uids.keys()
    size = len(vectors.uids)
    if count < 0:
        return ctx.rng.choices(list(names) if -count > size // 16 else names, k=-count)
    chosen = [names[at] for at in ctx.rng.sample(range(size), min(count, size))]
    return chosen if words else chosen[0]


def _bound(word: bytes, side: str) -> bytes | None:
    """Return the name in a bound of VRANGE, or None if it is unbounded."""
    if word in (b"-", b"+"):
        return None
    if len(word) < 2 or word[0] not in b"[(":
        raise Error(f"ERR invalid {side} range format")
    return word[1:]


@_read(
    "VRANGE",
    -4,
    "key start:string end:string [count]",
    "O(log(N) + M) for N elements, of which M are returned",
    since="8.4.0",
)
def vrange(ctx: Context, key: bytes, start: bytes, end: bytes, *words: bytes) -> Reply:
    """Returns the elements of a vector set in a lexicographic range."""
    if len(words) > 1:
        raise arity_error("VRANGE")
    count = integer(words[0], "ERR invalid COUNT value") if words else -1
    low, high = _bound(start, "start"), _bound(end, "end")
    if start == b"+" or end == b"-":
        raise Error("ERR '-' can only be used as first argument, '+' only as second")
    vectors = ctx.db.read_as(key, VectorSet)
    if vectors is None:
        return []
    names = vectors.uids.irange(low, high, (start.startswith(b"["), end.startswith(b"[")))
    return list(islice(names, count if count >= 0 else None))


# The set


@_read("VCARD", 2, "key", "O(1)", flags="fast")
def vcard(ctx: Context, key: bytes) -> Reply:
    """Returns the number of elements of a vector set."""
    vectors = ctx.db.read_as(key, VectorSet)
    return 0 if vectors is None else len(vectors.uids)


@_read("VDIM", 2, "key", "O(1)", flags="fast")
def vdim(ctx: Context, key: bytes) -> Reply:
    """Returns the number of dimensions of the vectors in a vector set."""
    vectors = ctx.db.read_as(key, VectorSet)
    if vectors is None:
        raise Error("ERR key does not exist")
    return vectors.graph.dimensions


@_read("VINFO", 2, "key", "O(1)", flags="fast")
def vinfo(ctx: Context, key: bytes) -> Reply:
    """Returns the settings and the size of a vector set."""
    vectors = ctx.db.read_as(key, VectorSet)
    if vectors is None:
        return NULL_ARRAY
    graph = vectors.graph
    return info_reply(
        {
            b"quant-type": Simple(graph.quantization.name),
            b"hnsw-m": graph.m,
            b"vector-dim": graph.dimensions,
            b"projection-input-dim": vectors.projection.inputs if vectors.projection else 0,
            b"size": len(graph.nodes),
            b"max-level": graph.top_level,
            b"attributes-count": vectors.with_attributes,
            b"vset-uid": 0,  # Redis numbers its sets so that its threads can recognize them
            b"hnsw-max-node-uid": graph.last_uid,
        }
    )

"""Vector sets: the graph, filters, limits, and replies that were recorded from Redis 8.8."""

import json
import math
import struct
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from pyredis.data.codec import codes
from pyredis.data.codec.encoding import Encoder, encode_length
from pyredis.data.codec.module_data import Field, encode_fields, module_id_of
from pyredis.local import LocalServer
from pyredis.modules.vectorset.filters import Filter
from pyredis.modules.vectorset.graph import Graph, GraphNode
from pyredis.modules.vectorset.vectors import BYTES, FLOATS, Vector, Vectors, single, singles
from pyredis.protocol.resp import Error
from tests.support import ReplyError, new_client
from tests.support.payloads import seal

PAYLOAD_OF_REDIS = (
    b"\x07\x81\xbd\xe7-\xa2\xbb\x1e\xb4\x00\x02\x03\x02\x02\x02P\x01\x02\x02\x05\x01b\x05\x02{}\x05"
    b"\x03*\x00\x81\x02\x07\x02\x02\x02\x80\x01\x00\x00\x00\x02\x01\x02 \x02\x01\x02\x81?\xd6\xb6"
    b"\xa6\x00\x00\x00\x00\x02\x81?r\xdc\xe8@Jb\xc2\x05\x01a\x05\x00\x05\x03*U\x7f\x02\x07\x02\x01"
    b"\x02\x80\x01\x00\x00\x00\x02\x01\x02 \x02\x02\x02\x81?\xd6\xb6\xa6\x00\x00\x00\x00\x02\x81?MA"
    b"\xb2@owQ\x00\x0e\x00\xd3A\x83QC\x0c\xe5\x96"
)


def test_the_values_are_those_of_redis() -> None:
    client = new_client()
    client("RESTORE", "theirs", 0, PAYLOAD_OF_REDIS)
    client("VADD", "ours", "VALUES", 3, 1, 2, 3, "a")
    client("VADD", "ours", "VALUES", 3, 1, 0, -3, "b", "SETATTR", "{}")
    for key in ("theirs", "ours"):
        assert client("VEMB", key, "a") == [b"0.992125928401947", b"2.007874011993408", b"3"]
        found = client("VSIM", key, "ELE", "a", "WITHSCORES", "WITHATTRIBS")
        assert found == [b"a", b"1", None, b"b", b"0.1614673137664795", b"{}"]
        assert client("VLINKS", key, "b")[-1] == [b"a"]


@pytest.mark.parametrize("quantization", ["Q8", "NOQUANT", "BIN"])
def test_each_vector_is_found_in_a_set_of_several_blocks(quantization) -> None:
    rng, client = Random(1), new_client()
    for name in range(9):
        vector = singles([rng.randrange(-9, 9) for _ in range(64)]).tobytes() * 1024
        client("VADD", "v", "FP32", vector, name, quantization)
    for name in range(9):
        assert client("VSIM", "v", "ELE", name, "COUNT", 1) == [b"%d" % name]


@pytest.mark.parametrize("dimensions", [1024, 1025, 5001])
def test_the_products_of_bytes_are_summed_exactly(dimensions: int) -> None:
    rng = Random(1)
    for _ in range(50):
        vector = Vector(bytes(rng.choices([125, 127], k=dimensions)), 1, 127 / 2**14)
        vectors = Vectors(dimensions)
        vectors.add(1, vector)
        dot = single(sum(each * each for each in vector.data))
        assert BYTES.distances(vector, vectors, [0], dimensions)[0] == single(1 - dot / 2**28)


def test_removals_keep_the_other_vectors_and_the_order_of_equals() -> None:
    rng, client, expected = Random(1), new_client(), {}
    for _ in range(300):
        name, length = b"%d" % rng.randrange(12), rng.randint(1, 9)
        expected.pop(name, None)
        client("VREM", "v", name)
        if length > 3:
            expected[name] = length
            client("VADD", "v", "VALUES", 2, length, 0, name, "NOQUANT")
        assert client("VSIM", "v", "VALUES", 2, 1, 0, "COUNT", 5) == list(expected)[:5]
        assert {each: float(client("VEMB", "v", each)[0]) for each in expected} == expected


def test_the_products_of_a_score_are_added_from_left_to_right() -> None:
    """The last digits depend on the order of the sum, which numpy may choose by the processor."""
    rng = Random(1)
    for _ in range(200):
        vector = FLOATS.encode(singles(rng.gauss() for _ in range(64)))
        dot = 0.0
        for component in struct.unpack("<64f", vector.data):
            dot += component * component
        vectors = Vectors(len(vector.data))
        vectors.add(1, vector)
        assert FLOATS.distances(vector, vectors, [0], 64)[0] == single(max(0, 1 - dot))


@pytest.mark.slow
def test_only_arithmetic_needs_numpy() -> None:
    program = """if True:
        import sys
        sys.modules["numpy"] = None  # as in a browser
        from tests.support import new_client

        client = new_client()
        assert client("COMMAND") and client("VCARD", "v") == 0
        assert b"needs the package numpy" in client.raw(b"VADD v VALUES 1 1 a\\r\\n")
        assert client("DBSIZE") == 0
    """
    subprocess.run([sys.executable, "-c", program], check=True)


@pytest.mark.slow
@pytest.mark.linux("counts threads in /proc")
def test_numpy_starts_no_threads_in_a_server() -> None:
    with LocalServer() as server:
        threads = Path(f"/proc/{server.popen.pid}/task")
        before = set(threads.iterdir())
        server.call("VADD", "v", "VALUES", 1, 1, "a")
        assert set(threads.iterdir()) <= before


def test_the_search_is_exact() -> None:
    rng, client = Random(1), new_client()
    points = {b"%d" % name: [rng.gauss() for _ in range(8)] for name in range(60)}
    for name, point in points.items():
        client("VADD", "v", "VALUES", 8, *point, name, "NOQUANT", "M", 4)
    by_cosine = sorted(points, key=lambda name: -points[name][0] / math.hypot(*points[name]))
    assert client("VSIM", "v", "VALUES", 8, 1, *[0] * 7, "COUNT", 99, "EF", 1) == by_cosine


@pytest.mark.parametrize("spread", [0, 0.01])
def test_the_graph_stays_connected_and_symmetric(spread: float) -> None:
    """Equal vectors and tight clusters fill the nodes near a new one."""
    rng, graph = Random(1), Graph(3, BYTES, m=4)
    for step in range(400):
        if step > 150 and step % 2:
            graph.remove(rng.choice([*graph.nodes, graph.entry]))
        else:
            values = [rng.choice((-1, 1)) + rng.gauss(0, spread) for _ in range(3)]
            graph.insert(b"", BYTES.encode(singles(values)), b"")
    for layer in (0, 1):
        links = {uid: n.links[layer] for uid, n in graph.nodes.items() if layer < len(n.links)}
        assert all(uid in links[other] for uid in links for other in links[uid])
        assert max(map(len, links.values())) <= (4 if layer else 8)
    reached = [graph.entry]
    for uid in reached:
        reached += [other for other in graph.nodes[uid].links[0] if other not in reached]
    assert len(reached) == len(graph.nodes)


def test_a_new_node_has_at_most_m_links() -> None:
    """A test of redis-py expects that, as it holds on Redis."""
    rng, graph = Random(1), Graph(10, BYTES, m=4)
    for _ in range(200):
        uid = graph.insert(b"", BYTES.encode(singles([rng.random() for _ in range(10)])), b"")
        assert max(map(len, graph.nodes[uid].links)) <= 4


@pytest.mark.parametrize(
    ("links", "is_valid"),
    [
        ({1: [2], 2: [1]}, True),
        ({1: [2], 2: []}, False),
        ({1: [1]}, False),
        ({1: [3], 2: []}, False),
        ({1: [2, 2], 2: [1, 1]}, False),
        ({0: []}, False),
    ],
)
def test_a_graph_that_redis_refuses_is_refused(links: dict[int, list[int]], is_valid: bool) -> None:
    fields: list[Field] = [1, len(links), 16 << 8 | 1, 0]
    for uid, others in links.items():
        fields += [b"%d" % uid, b"\x7f", 5 + len(others), uid, 0, len(others), 32, *others, 0]
    head = bytes([codes.MODULE]) + encode_length(module_id_of("vectorset", 0))
    payload = seal(head + b"".join(encode_fields(fields, Encoder(False))))
    assert (new_client()("RESTORE", "v", 0, payload) == b"OK") == is_valid


def matches(expression: str) -> bool:
    attributes = {"n": 7, "s": "café", "l": [1, "a"], "t": True, "z": None, "o": {}}
    node = GraphNode(1, b"", json.dumps(attributes).encode(), [])
    return bool(Filter(expression.encode()).select([node]))


def test_filter_expressions() -> None:
    true = """1 + 2 * 3 == .n; 2 ** 3 ** 2 == 512; .n -1 == 6; .n - -1 == 8; .n == "7"; .t; !!.n
    .s == 'café'; "caf" in .s; "1" in .l; .n in [6, "7"]; .z == null; 1 / 0 > 1e308; []; not .z
    0 and 0 or 1; -1 % 0 != -1 % 0; -9 ** 999 < 0"""
    false = ".none or 1; .o; .z == 0; 'b' in .l; 7 in .s; ''; 0 / 0 == 0 / 0; -8 ** 0.5 > 0"
    assert [each for each in true.replace("\n", ";").split(";") if not matches(each)] == []
    assert [each for each in false.split(";") if matches(each)] == []
    assert matches("(" * 5000 + "1" + ")" * 5000)
    for invalid in ("", "1 +", "(1", "1)", "1 2", "true", "[1", "'a", "1.2.3", "[[1]]"):
        with pytest.raises(Error, match="syntax error"):
            matches(invalid)


def test_a_filter_examines_only_as_many_elements_as_its_effort_allows() -> None:
    client = new_client()
    for number in range(5):
        client("VADD", "v", "VALUES", 2, 1, number, number, "SETATTR", f'{{"n": {number}}}')
    request = "VSIM", "v", "ELE", 0, "FILTER", ".n == 3"
    assert client(*request, "FILTER-EF", 3) == []
    assert client(*request, "FILTER-EF", 4) == [b"3"]
    assert client(*request, "FILTER-EF", 1, "TRUTH") == client(*request) == [b"3"]


def test_absurd_requests_are_refused() -> None:
    client = new_client()
    client("VADD", "v", "VALUES", 1, 1, "a", "SETATTR", "[" * 100_000)
    assert client("VSIM", "v", "ELE", "a", "FILTER", ".n") == []
    for request in (
        ("VADD", "new", "FP32", bytes(4 * 65537), "a"),
        ("VADD", "new", "VALUES", 1 << 62, 1, "a"),
        ("VADD", "new", "REDUCE", 4000, "FP32", bytes(16000), "a"),
        ("VRANDMEMBER", "v", -(1 << 63)),
        ("VSIM", "v", "ELE", "a", "FILTER", ".n+" * 5000 + "1"),
    ):
        assert isinstance(client(*request), ReplyError)
    assert client("KEYS", "*") == [b"v"]


def test_a_filter_may_have_256_tokens_and_lists_of_any_length(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("pyredis.modules.vectorset.filters._BASE_STEPS", 0)  # as for a huge set
    client = new_client()
    client("VADD", "v", "VALUES", 1, 1, "a", "SETATTR", '{"n":1,"s":"x"}')
    search = "VSIM", "v", "ELE", "a", "FILTER"
    alternatives = " or ".join([".n == 1"] * 64)  # 255 tokens
    for expression in f"{alternatives[:-1]}!0", f".n in {list(range(30_000))}":
        assert client(*search, expression) == [b"a"]
    for expression in f"{alternatives} or 1", f".s in '{'x' * 600_000}'":
        assert "too long" in str(client(*search, expression))


def test_a_random_sample_may_have_100000_repetitions() -> None:
    client = new_client()
    client("VADD", "v", "VALUES", 1, 1, "a")
    assert len(client("VRANDMEMBER", "v", -100_000)) == 100_000
    assert "cannot be less" in str(client("VRANDMEMBER", "v", -100_001))


def test_the_highest_id_cannot_be_exceeded() -> None:
    """A payload can set any ID. A set with a higher one could be saved, but not loaded."""
    client = new_client()
    client("VADD", "v", "VALUES", 1, 1, "a")
    client.engine.ks.dbs[0].data[b"v"].graph.last_uid = (1 << 63) - 2
    assert client("VADD", "v", "VALUES", 1, 1, "b") == 1
    assert isinstance(client("VADD", "v", "VALUES", 1, 1, "a"), ReplyError)
    assert client("RESTORE", "copy", 0, client("DUMP", "v")) == b"OK"


def test_attributes_cannot_exceed_the_memory_limit() -> None:
    client = new_client()
    client("VADD", "v", "VALUES", 1, 1, "a")
    client("CONFIG", "SET", "maxmemory", 1)
    assert "OOM" in str(client("VSETATTR", "v", "a", "{}"))

"""The Lua libraries (cjson, cmsgpack, struct, bit, math), compared with redis-server."""

import json
import math
import struct

import msgpack
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyredis.scripting.arithmetic import RandomNumbers
from tests.scripting.helpers import corpus
from tests.support import DifferentialClient, EngineClient, new_client


@pytest.mark.parametrize("name", ["cjson", "cmsgpack", "struct", "bit", "basics"])
@pytest.mark.sample(1)
def test_library_matches_redis(both: DifferentialClient, name: str) -> None:
    both("SCRIPT", "FLUSH")
    for script in corpus(name):
        both("EVAL", script, 0)


def test_cjson_settings_persist_across_scripts_until_the_vm_is_reset(client: EngineClient) -> None:
    nested = "return cjson.encode({{{1}}})"
    client("EVAL", "cjson.encode_max_depth(2)", 0)
    assert b"excessive nesting (3)" in client("EVAL", nested, 0)
    client("SCRIPT", "FLUSH")
    assert client("EVAL", nested, 0) == b"[[[1]]]"


def test_cjson_instances_have_settings_of_their_own(client: EngineClient) -> None:
    script = "local j = cjson.new() j.encode_max_depth(1) return {pcall(j.encode, {{1}})}"
    assert client("EVAL", script, 0) == [None, b"Cannot serialise, excessive nesting (2)"]
    assert client("EVAL", "return cjson.encode({{1}})", 0) == b"[[1]]"


def test_cjson_can_mark_decoded_arrays(client: EngineClient) -> None:
    script = 'return cjson.encode(cjson.decode(\'{"a":[],"b":{}}\'))'
    assert client("EVAL", script, 0) == b'{"a":{},"b":{}}'
    client("EVAL", "cjson.decode_array_with_array_mt(true)", 0)
    assert json.loads(client("EVAL", script, 0)) == {"a": [], "b": {}}


def test_cjson_encodes_more_field_names_than_it_remembers(client: EngineClient) -> None:
    names = [f'{"long" * (number % 12)}"{number}' for number in range(1500)]
    document = [{name: 1} for name in names + names[::-1]]
    script = "return cjson.encode(cjson.decode(ARGV[1]))"
    assert json.loads(client("EVAL", script, 0, json.dumps(document))) == document


def test_math_random_is_one_sequence_shared_by_all_scripts(client: EngineClient) -> None:
    """The sequence is that of lrand48; neither a new script nor SCRIPT FLUSH restarts it."""
    first = client("EVAL", "return tostring(math.random())", 0)
    assert first == b"0.39646477363839"
    client("SCRIPT", "FLUSH")
    assert client("EVAL", "return tostring(math.random())", 0) != first
    random_numbers = RandomNumbers()
    random_numbers.seed(0)
    assert [random_numbers.random31() for _ in range(2)] == [366850414, 1610402240]


# Round trips and interoperability

TEXTS = st.binary(max_size=40)
FLOATS = st.floats(allow_nan=False, allow_infinity=False)
PLAIN = st.none() | st.booleans() | st.integers(-(2**53), 2**53) | FLOATS
VALUES = st.recursive(
    PLAIN | st.text(max_size=20),
    lambda inner: (
        st.lists(inner.filter(lambda v: v is not None), max_size=5)
        | st.dictionaries(
            st.text(max_size=5), inner.filter(lambda v: v is not None), min_size=1, max_size=5
        )
    ),
    max_leaves=20,
)
CLIENT = new_client()


def run(script: str, *args: bytes) -> bytes:
    reply: bytes = CLIENT("EVAL", script, 0, *args)
    return reply


@pytest.mark.slow
@settings(deadline=None, max_examples=150)
@given(VALUES)
def test_cmsgpack_interoperates_with_msgpack(value: object) -> None:
    wire = run("return cmsgpack.pack(cmsgpack.unpack(ARGV[1]))", msgpack.packb(value))
    assert same(msgpack.unpackb(wire), value)


@pytest.mark.slow
@settings(deadline=None, max_examples=150)
@given(VALUES)
def test_cjson_interoperates_with_json(value: object) -> None:
    text = json.dumps(value, ensure_ascii=False).encode("utf-8", "surrogatepass")
    wire = run("return cjson.encode(cjson.decode(ARGV[1]))", text)
    back = json.loads(wire.decode("utf-8", "surrogatepass"))
    assert same(back, value, digits=14)


@settings(deadline=None, max_examples=100)
@given(st.binary(max_size=60))
def test_random_input_gives_an_error_or_a_value(noise: bytes) -> None:
    for library in ("cjson.decode", "cmsgpack.unpack"):
        reply = run(f"return {{tostring(pcall({library}, ARGV[1]))}}", noise)
        assert reply in ([b"true"], [b"false"])


@settings(deadline=None, max_examples=100)
@given(st.integers(-(2**31), 2**31 - 1), st.floats(allow_nan=False), TEXTS)
def test_struct_agrees_with_python(number: int, real: float, text: bytes) -> None:
    form = f">i4d!8c{max(1, len(text))}"
    text = text or b"x"
    wire = run(
        f"return struct.pack('{form}', tonumber(ARGV[1]), tonumber(ARGV[2]), ARGV[3])",
        b"%d" % number,
        repr(real).encode(),
        text,
    )
    assert wire == struct.pack(">id", number, real) + text
    script = f"local n, d, s, at = struct.unpack('{form}', ARGV[1]) return {{n, s, at}}"
    assert run(script, wire) == [number, text, len(wire) + 1]


def same(ours: object, theirs: object, digits: int = 17) -> bool:
    """Compare as Lua would: an empty dict equals a list, and whole floats equal integers."""
    if isinstance(theirs, dict):
        if not theirs:
            return ours in ({}, [])
        assert isinstance(ours, dict)
        return ours.keys() == theirs.keys() and all(
            same(ours[key], value, digits) for key, value in theirs.items()
        )
    if isinstance(theirs, list):
        if not theirs:
            return ours in ({}, [])
        assert isinstance(ours, list)
        return len(ours) == len(theirs) and all(
            same(a, b, digits) for a, b in zip(ours, theirs, strict=True)
        )
    if isinstance(theirs, (int, float)) and not isinstance(theirs, bool):
        assert isinstance(ours, (int, float))
        if math.isinf(theirs):
            return ours == theirs
        return math.isclose(ours, theirs, rel_tol=10.0 ** (1 - digits), abs_tol=0)
    return ours == theirs


@pytest.mark.parametrize(
    "script",
    [
        "return type(cjson)",
        "return type(_G['cj' .. 'son'])",
        "return type(rawget(_G, 'b' .. 'it'))",
        "return loadstring('return type(str' .. 'uct)')()",
        "for name, value in pairs(_G) do if not value then return name end end return 'table'",
    ],
)
def test_library_is_loaded_however_a_script_reaches_it(client: EngineClient, script: str) -> None:
    assert client("EVAL", "return 1", 0) == 1
    assert client("EVAL", script, 0) == b"table"


def test_each_global_is_loaded_by_its_name_alone(client: EngineClient) -> None:
    script = "local all = {} for k, v in pairs(_G) do all[#all + 1] = {k, type(v)} end return all"
    kinds = dict(client("EVAL", script, 0))
    assert len(kinds) > 30
    assert b"boolean" not in kinds.values()
    for name, kind in kinds.items():
        client("SCRIPT", "FLUSH")
        assert client("EVAL", b"return type(%s)" % name, 0) == kind, name
    client("SCRIPT", "FLUSH")
    client("EVAL", "return type(cjson) .. type(pcall)", 0)
    assert list(dict(client("EVAL", script, 0))) == list(kinds), "the order is always the same"

"""Glob patterns, compared with a recursive reference implementation and with redis-server."""

import random
import tracemalloc

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from pyredis.protocol.glob import compile_glob, compile_search, compile_union
from tests.support import RedisProcess
from tests.support.steps import at_most_lines


def lower(byte: int, nocase: bool) -> int:
    return byte + 32 if nocase and 65 <= byte <= 90 else byte


def match_slowly(pattern: bytes, text: bytes, nocase: bool = False) -> bool:
    """Match a glob pattern by simple backtracking, as a reference for the real matcher."""
    if not pattern or not text:
        return not text and not pattern
    kind, rest, byte = pattern[:1], pattern[1:], text[0]
    if kind == b"*":
        rest = rest.lstrip(b"*")
        return not rest or any(match_slowly(rest, text[at:], nocase) for at in range(len(text)))
    if kind == b"[":
        found, negated = False, rest[:1] == b"^"
        rest = rest[negated:]
        while rest and (rest[:1] != b"]"):
            if rest[:1] == b"\\" and len(rest) >= 2:
                found, rest = found or rest[1] == byte, rest[2:]
            elif len(rest) >= 3 and rest[1:2] == b"-":
                low, high = (lower(end, nocase) for end in sorted((rest[0], rest[2])))
                found, rest = found or low <= lower(byte, nocase) <= high, rest[3:]
            else:
                found = found or lower(rest[0], nocase) == lower(byte, nocase)
                rest = rest[1:]
        rest = rest[1:]
        fits = found != negated
    elif kind == b"?":
        fits = True
    else:
        if kind == b"\\" and rest:
            kind, rest = rest[:1], rest[1:]
        fits = lower(kind[0], nocase) == lower(byte, nocase)
    if not fits:
        return False
    return match_slowly(b"" if len(text) == 1 and not rest.strip(b"*") else rest, text[1:], nocase)


PATTERNS = st.lists(st.sampled_from(list("*?[]^\\-abAZz")), max_size=9).map("".join)
TEXTS = st.text(alphabet="abAZz]-\\^_*", max_size=8)


@pytest.mark.parametrize(
    ("pattern", "fits", "fails"),
    [
        (b"*", [b"a", b"\n"], [b""]),
        (b"", [b""], [b"a"]),
        (b"news.*", [b"news.", b"news.a\nb"], [b"news", b"xnews."]),
        (b"*.log", [b".log", b"a.log"], [b".logs"]),
        (b"*mid*", [b"mid", b"amidst"], [b"mi"]),
        (b"h?llo", [b"hallo"], [b"hllo"]),
        (b"h[^e]llo", [b"hallo"], [b"hello"]),
        (b"[c-a]", [b"b"], [b"d"]),
        (b"[abc", [b"c"], [b"d"]),
        (b"[a-]", [b"_"], [b"-"]),
        (b"[]", [], [b"", b"]"]),
        (b"[^]", [b"x"], [b""]),
        (rb"\*a\?", [b"*a?"], [b"xax"]),
        (b"a\\", [b"a\\"], [b"a"]),
    ],
)
def test_patterns_match_the_examples(pattern: bytes, fits: list[bytes], fails: list[bytes]) -> None:
    matches = compile_glob(pattern)
    assert all(map(matches, fits))
    assert not any(map(matches, fails))


def test_nocase_ignores_case() -> None:
    assert compile_glob(b"Max*[P-S]y", nocase=True)(b"maxpolicySY")
    assert not compile_glob(b"[Z-a]", nocase=True)(b"z")


@pytest.mark.parametrize("texts", [1, 1000])
@given(PATTERNS, TEXTS, st.booleans())
@example("[Z-a]", "z", True)
@example("**a**", "a", False)
@example("*[^a]?*", "aab", False)
def test_matcher_agrees_with_the_recursive_reference(
    texts: int, pattern: str, text: str, nocase: bool
) -> None:
    got = compile_glob(pattern.encode(), nocase=nocase, texts=texts)(text.encode())
    assert got is match_slowly(pattern.encode(), text.encode(), nocase)


@given(st.lists(PATTERNS, max_size=4), st.lists(TEXTS.filter(bool), max_size=8, unique=True))
@example(["[Z-a]*", "[A-z]?", "*a*b", "a*?", "*"], ["_", "aZ", "Bab", "Abz", "a", "^b"])
def test_search_finds_each_name_with_its_first_pattern(
    patterns: list[str], texts: list[str]
) -> None:
    names = [text.encode() for text in texts]
    search = compile_search(names)
    for pattern in patterns:
        found = search(pattern.encode())
        assert found == [name for name in names if match_slowly(pattern.encode(), name, True)]
        names = [name for name in names if name not in found]


def test_one_matcher_handles_texts_of_all_lengths() -> None:
    pattern = b"a?[bc]*[^a]b*"
    matches = compile_glob(pattern + b"*" * 100)  # too long to be cached
    rng = random.Random(3)
    for length in (1, 4, 2, 9, 6, 30, 5, 7, 8):
        for _ in range(50):
            text = b"ab" + bytes(rng.choices(b"abc", k=length))
            assert matches(text) is match_slowly(pattern, text), text


@pytest.mark.parametrize("texts", [1, 1000])
def test_many_stars_do_not_cause_exponential_time(texts: int) -> None:
    assert not compile_glob(b"a*" * 40 + b"b", texts=texts)(b"a" * 5000)
    assert compile_glob(b"*?" * 40 + b"[b]", texts=texts)(b"a" * 5000 + b"b")


@pytest.mark.parametrize(
    "pattern",
    [
        b"*" + b"a" * 30_000 + b"b*",
        b"*" + b"[ab]" * 15_000 + b"c*",
        b"*" + b"[^b]" * 15_000 + b"b*",
        b"*?[^b]" * 900 + b"b*",
        b"?" * 50_001,
    ],
)
def test_long_patterns_do_not_take_quadratic_time(pattern: bytes) -> None:
    with at_most_lines(2_000_000):  # naive matching would take hundreds of millions
        assert not compile_glob(pattern)(b"a" * 50_000)


def test_pattern_is_compiled_only_as_far_as_the_text_requires() -> None:
    matches = compile_glob(b"[ab]" * 20_000_000)
    with at_most_lines(20_000):  # the pattern has 20 million elements
        assert not any(matches(b"a" * length) for length in range(100))


def test_pattern_cache_is_bounded() -> None:
    def match_many(first: int) -> None:
        for number in range(first, first + 130):
            for long in (b"", b"[^a]" * 50):
                for texts in (1, 1000):
                    pattern = b"*[^%d]?" % number + long + b"*b"
                    compile_glob(pattern, texts=texts)(bytes(range(256)) + b"%da" % number * 40)

    match_many(0)
    tracemalloc.start()
    match_many(1000)
    kept_bytes, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert kept_bytes < 4 << 20


def test_matcher_agrees_with_redis(real_redis: RedisProcess) -> None:
    rng = random.Random(7)
    keys = {bytes(rng.choices(b"abAZz]-\\^_*", k=rng.randrange(6))) for _ in range(60)}
    redis = real_redis.client()
    redis("FLUSHALL")
    for key in keys:
        redis("SET", key, "")
    for _ in range(300):
        pattern = bytes(rng.choices(b"*?[]^\\-abAZz", k=rng.randrange(1, 9)))
        if pattern != b"*":  # KEYS returns all keys for "*" without matching
            matches = compile_glob(pattern)
            assert set(redis("KEYS", pattern)) == {key for key in keys if matches(key)}, pattern
    redis.close()


@pytest.mark.parametrize("behind", [b"", b"*"])
def test_a_thousand_stars_are_the_limit(real_redis: RedisProcess, behind: bytes) -> None:
    real = real_redis.client()
    for count in (1000, 1001):
        text, pattern = b"a" * count, b"*a" * count + behind
        real("FLUSHALL")
        real("SET", text, "")
        assert compile_glob(pattern)(text) is bool(real("KEYS", pattern)) is (count == 1000)
    real.close()


@given(st.lists(PATTERNS, max_size=4), st.lists(TEXTS, max_size=6))
@example(["*", "a\\"], ["", "a\\"])
@example(["a|b", "(", ".", "[]"], ["a", "a|b", "(", "z"])
@example(["a*", "?"], ["a\n", "\n", "b\n"])
def test_union_matches_what_any_of_its_patterns_matches(
    patterns: list[str], texts: list[str]
) -> None:
    encoded = [pattern.encode() for pattern in patterns]
    matches = compile_union(encoded)
    for text in map(str.encode, texts):
        assert bool(matches(text)) == any(match_slowly(pattern, text) for pattern in encoded)


def test_union_includes_patterns_beyond_the_limits_of_its_expression() -> None:
    long = b"x" * 200
    matches = compile_union([long + b"?", *(b"%d:*" % number for number in range(150))])
    assert all(matches(b"%d:key" % number) for number in range(150))
    assert matches(long + b"y")
    assert not matches(long)
    assert not matches(b"150:key")


@pytest.mark.parametrize(
    "pattern",
    [b"a*" * 49 + b"b", b"*" + b"?" * 98 + b"b", b"*[ab]" * 19 + b"*c", b"a*" * 2000 + b"b"],
)
def test_union_does_not_backtrack_on_pathological_patterns(pattern: bytes) -> None:
    # On a text of this length, even quadratic backtracking would exceed the timeout.
    matches, text = compile_union([pattern, b"other*"]), b"a" * 1_000_000
    assert not matches(text)
    assert bool(matches(text + pattern[-1:])) == compile_glob(pattern)(text + pattern[-1:])

"""Hostile requests of FT.SEARCH, FT.AGGREGATE and FT.CREATE, for ``hostile.py``.

Random bytes never get past their parsers. So a query or an expression is a valid operand with a
valid construct around it, repeated up to some size. Some requests are then damaged.
"""

import json
import struct
from collections.abc import Iterator, Sequence
from random import Random
from typing import Final

Argv = list[bytes]

INDEXES: Final = (b"hashes", b"documents")
_EMPTY_INDEXES: Final = (b"empty", b"empty:2")  # so that each command that drops one finds one
POOLS: Final[dict[str, Sequence[bytes]]] = {
    "index": (*INDEXES, *_EMPTY_INDEXES),
    "alias": (b"alias", b"other"),
    "field": (b"g", b"t"),
    "field-definition": (b"TEXT", b"TAG", b"NUMERIC", b"SORTABLE"),
}
"""Likely values for the other FT.* commands, by the name of the argument."""

_DOCUMENTS: Final = 200
_FIELDS: Final = {
    b"t": b"TEXT SORTABLE",
    b"g": b"TAG INDEXMISSING",
    b"n": b"NUMERIC SORTABLE",
    b"p": b"GEO",
    b"v": b"VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC COSINE",
}
_CONDITIONS: Final = (
    *b"* a1 word wo* *or* %%word%% w'*o*?*d*' @g:{g*|g1} ismissing(@g) $word @n>=1e999".split(),
    *b"@g:{$word} @g:{$word*} %$word% w'$word'".split(),
    *(b'"word word"', b"@n:[-inf (50]", b"@p:[1 1 9999 km]", b"@v:[VECTOR_RANGE 9 $vector]"),
)
_QUERY_FRAMES: Final = (
    *b"(#) -# -(#) ~(#) #|wo* %word1%|# @t:(#) (#)=>{$slop:99;$weight:1e308} \\#".split(),
    *(b"@g:{$word}|#", b"$word #", b"word #", b"*or* #", b"(#)=>[KNN 99999 @v $vector]"),
)
_OPERANDS: Final = (
    b"@t @g @n @p @v @x 0 -1 0.5 1e308 -inf (0/0) NULL '' '%' matched_terms()".split()
)
_EXPRESSION_FRAMES: Final = (
    b"(#) !# #+@n @n%# 9^# #^-0.5 #||@t #<@t #==@g exp(#) floor(#) log(#) upper(#) to_str(#) "
    b"format('%s%s',@x,#) split(#,'o') contains(@x,#) substr(@t,#,-1) timefmt(#,'%c%c%s%') "
    b"timefmt(1,#) parsetime(@t,#) parsetime(#,'%Y%Y') month(#) geodistance(@p,#) case(#,@t,@n)"
).split()
_STEPS: Final = (
    b"LOAD *",
    b"LOAD 3 $..*..* $ __key",
    b"APPLY format('%s%s',@x,@x) AS x",
    b"APPLY split(@t,'o') AS x APPLY @x AS g APPLY @x AS p",
    b"GROUPBY 6 @t @g @n @p @v @x",
    b"GROUPBY 1 @n REDUCE TOLIST 1 @x AS x REDUCE STDDEV 1 @x REDUCE QUANTILE 2 @x 1",
    b"GROUPBY 0 REDUCE RANDOM_SAMPLE 2 @x 1000 AS x REDUCE FIRST_VALUE 3 @x BY @x",
    b"SORTBY 3 @x DESC @n MAX 2147483648",
    b"LIMIT 0 0",
    b"ADDSCORES",
    b"WITHCURSOR COUNT 1",
)
_SEARCH_OPTIONS: Final = (
    *(b"WITHSCORES", b"SCORER TFIDF", b"SORTBY t DESC", b"LIMIT 0 10000", b"SLOP 3 INORDER"),
    *(b"RETURN 2 $..*..* n", b"FILTER n 0 inf", b"GEOFILTER p 1 1 1e308 km", b"INFIELDS 1 t"),
)
_LONG_WORD_PARTS: Final = (b"\\.", b"*?", b"\xff", "İ".encode())
_JUNK: Final = (b"", b"\0", b"\xff", b"\\", b"'", b"{", b"@", b"-1", b"nan", b"9" * 5000, b"AS")


def _definition(source: bytes, *options: bytes) -> Argv:
    words = [b"ON", source, b"PREFIX", b"1", source + b":", *options, b"SCHEMA"]
    for name, kind in _FIELDS.items():
        words += [name if source == b"HASH" else b"$." + name, b"AS", name, *kind.split()]
    return words


def populate() -> Iterator[Argv]:
    """Return the requests that create the indexes and their documents."""
    for index, source in zip(INDEXES, (b"HASH", b"JSON"), strict=True):
        yield [b"FT.CREATE", index, *_definition(source)]
    for index in _EMPTY_INDEXES:
        yield [b"FT.CREATE", index, *b"PREFIX 1 none: SCHEMA g TAG".split()]
    yield [b"FT.ALIASADD", b"alias", INDEXES[0]]
    for number in range(_DOCUMENTS):
        text = f"word{number} a{number % 7} " + "word " * (number % 30)
        values = {"t": text, "g": f"g{number % 9}", "n": number, "p": f"{number % 90},1"}
        pairs = [str(word).encode() for pair in values.items() for word in pair]
        yield [b"HSET", b"HASH:%d" % number, *pairs, b"v", struct.pack("<2f", number, 1)]
        document = json.dumps({**values, "v": [number, 1]})
        yield [b"JSON.SET", b"JSON:%d" % number, b"$", document.encode()]


def _nested(rng: Random, operands: Sequence[bytes], frames: Sequence[bytes], size: int) -> bytes:
    """Return an operand inside some frames, in each of which ``#`` stands for the rest."""
    text = rng.choice(operands)
    for frame in rng.choices(frames, k=rng.randrange(3)):
        before, _, after = frame.partition(b"#")
        times = min(rng.choice((1, 1, 1, 2, 40, 1000, size)), size // 8 // len(frame) + 1)
        text = before * times + text + after * times
    return text


def _expression(rng: Random, size: int) -> bytes:
    return _nested(rng, _OPERANDS, _EXPRESSION_FRAMES, size)


def _pipeline(rng: Random, size: int) -> Argv:
    words = b"LOAD 8 t g n p v t AS x".split()
    for _ in range(rng.randint(1, 3)):
        if rng.random() < 0.5:
            words += [b"APPLY", _expression(rng, size), b"AS", b"x"]
        else:
            words += rng.choice(_STEPS).split() * rng.choice((1, 1, 1, 8, 60))
    return words


def arguments(rng: Random, command: bytes, size: int) -> Argv:
    """Return the arguments of a request of at most about ``size`` bytes."""
    if command == b"FT.CREATE":
        source = rng.choice((b"HASH", b"JSON"))
        words = [
            b"%x" % rng.getrandbits(8),
            *_definition(source, b"FILTER", _expression(rng, size)),
        ]
    else:
        words = [rng.choice(INDEXES)]
        if command == b"FT.SEARCH":
            words.append(_nested(rng, _CONDITIONS, _QUERY_FRAMES, 4 * size))
            words += b" ".join(rng.sample(_SEARCH_OPTIONS, rng.randrange(3))).split()
        else:
            words += [rng.choice(_CONDITIONS), *_pipeline(rng, size)]
        word = rng.choice((b"word", b"word", rng.choice(_LONG_WORD_PARTS) * (size // 8)))
        words += [b"PARAMS", b"4", b"word", word, b"vector", rng.randbytes(8)]
        words += [b"DIALECT", rng.choice((b"1", b"2", b"2", b"2"))]
    if rng.random() < 0.3:
        at = rng.randrange(len(words))
        cut = rng.randint(0, len(words[at]))
        words[at] = words[at][:cut] + rng.choice(_JUNK) + words[at][cut + 1 :]
    return words

"""A document is found by its own words and tags, in any script, written out or as parameters."""

import string
from collections.abc import Iterator
from random import Random

import pytest

from pyredis.modules.search.analysis import words_of
from tests.modules.search.library import found, send
from tests.support import new_client

ALPHABETS = [
    "abwABW_",
    "019eE",
    "ΣΣσςΔΆλΩ",
    "ЖжЁёЯяЩ",
    "İ\N{LATIN SMALL LETTER DOTLESS I}Iinf",
    "ßẞÄäǅﬁ",
    "東京かな한글。",
    "مرحبשלם٣",
    "हिन्दी\N{COMBINING ACUTE ACCENT}",
    "€😀«—\N{NO-BREAK SPACE}\N{ZERO WIDTH JOINER}",
    string.punctuation + " \\\\",
]
SPECIAL = set(string.punctuation + " ") - {"_"}


def escaped(word: str) -> str:
    return "".join(f"\\{letter}" if letter in SPECIAL else letter for letter in word)


def some_word(rng: Random) -> str:
    alphabets = rng.choices(ALPHABETS, k=2)
    return "".join(rng.choice(rng.choice(alphabets)) for _ in range(rng.randint(2, 6)))


def forms(rng: Random, word: str) -> Iterator[tuple[str, str]]:
    """Yield patterns that match a word, in which ``#`` stands for the text that comes with each."""
    length = rng.randint(2, len(word))
    yield "#", word
    yield "#*", word[:length]
    yield "*#", word[-length:]
    yield "*#*", word[:length][-2:]


def queries(rng: Random, words: list[str], tag: str) -> Iterator[tuple[str, int, str]]:
    """Yield a query, its dialect and the value of ``$p``."""
    word = rng.choice(words)
    patterns = [(f"@t:{form}", text) for form, text in [*forms(rng, word), ("%#%", word)]]
    patterns += [(f"@g:{{{form}}}", text) for form, text in forms(rng, tag)]
    patterns += [(pattern, "".join(map(str.lower, text))) for pattern, text in patterns]
    patterns += [(f"@exact:{{{form}}}", text) for form, text in forms(rng, tag)]
    for dialect in (1, 2):
        yield '"' + " ".join(map(escaped, words)) + '"', dialect, ""
        for pattern, text in patterns:
            yield pattern.replace("#", escaped(text)), dialect, ""
    for pattern, text in patterns:
        yield pattern.replace("#", "$p"), 2, escaped(text)
        if "\\" not in text:  # Nothing else needs an escape in a parameter.
            yield pattern.replace("#", "$p"), 2, text
    yield f'@g:{{"{escaped(tag)}"}}', 2, ""
    yield f"w'{escaped(word[:-1])}*'", 2, ""
    yield "w'$p'", 2, f"{escaped(word[:-1])}*"


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
def test_a_document_is_found_by_its_own_text(seed: int) -> None:
    rng = Random(seed)
    client = new_client()
    schema = "t TEXT g TAG SEPARATOR '\n' g AS exact TAG SEPARATOR '\n' CASESENSITIVE"
    send(client, f"FT.CREATE texts STOPWORDS 0 SCHEMA {schema}")
    misses = []
    for _ in range(60):
        words = [some_word(rng) for _ in range(3)]
        text = "".join(escaped(word) + rng.choice(" .:'-\t") for word in words)
        tag = some_word(rng).strip(" ").ljust(2, "x")
        client("HSET", "key", "t", text, "g", f"other\n {tag} ")
        for query, dialect, value in queries(rng, words, tag):
            options = ["NOCONTENT", "DIALECT", dialect, "PARAMS", 2, "p", value]
            if client("FT.SEARCH", "texts", query, *options) != [1, b"key"]:
                misses.append((query, dialect, value, text, tag))
    assert not misses


def test_the_shortest_word_with_a_stem_is_measured_in_bytes() -> None:
    client = new_client()
    send(client, "FT.CREATE books LANGUAGE russian SCHEMA t TEXT")
    client("HSET", "a", "t", "ямы")
    assert found(client, "ямами") == "a"


def test_a_plain_text_has_the_same_words_as_one_with_a_line_break() -> None:
    rng = Random(1)
    for _ in range(300):
        text = f"{some_word(rng)} {some_word(rng)}"
        assert list(filter(None, words_of(text))) == list(filter(None, words_of(f"\n{text}")))

"""Analysis: how a text becomes the *terms* under which it is indexed and searched.

1. The text is split into words at spaces, tabs and ASCII punctuation other than ``_``. A backslash
   makes the next character a part of the word. As in Redis, other control characters are dropped,
   so a line break alone does not separate two words.
2. The words are converted to lower case.
3. *Stop words*, which are too frequent to tell documents apart, are removed.
4. A word is also indexed under its *stem*, so that a search for "runs" finds "running".

Tags are only split at their separator, trimmed and converted to lower case. Documents and queries
get their lower case from one function, ``lowercase``.

Sources: Manning, Raghavan and Schütze, section 2.2; Porter, "Snowball: A language for stemming
algorithms" (2001); redis.io, "Tokenization" and "Stop words".
"""

import re
import string
from collections.abc import Iterator
from typing import Final

from pyredis.modules.search.arguments import decode, left_out
from pyredis.modules.search.libraries import STEMMERS, require
from pyredis.modules.search.schema import Definition, TagField
from pyredis.protocol.resp import Error

LANGUAGES: Final = frozenset(
    "arabic armenian basque catalan danish dutch english finnish french german greek hindi "
    "hungarian indonesian irish italian lithuanian nepali norwegian portuguese romanian russian "
    "serbian spanish swedish tamil turkish yiddish".split()
)
_DEFAULT_STOP_WORDS: Final = frozenset(
    "a an and are as at be but by for if in into is it no not of on or such that the their then "
    "there these they this to was will with".split()
)
STEMMED_LENGTH_MAX: Final = 64  # no language has longer words, and they would fill the cache

# PyStemmer refuses the surrogates that stand for invalid UTF-8, so it gets private-use characters.
_TO_PRIVATE: Final = {0xDC00 + byte: 0x10FE00 + byte for byte in range(0x80, 0x100)}
_FROM_PRIVATE: Final = {private: surrogate for surrogate, private in _TO_PRIVATE.items()}

_SEPARATORS: Final = re.escape(" \t" + string.punctuation.replace("_", "").replace("\\", ""))
_PLAIN_WORD: Final = re.compile(f"[^{_SEPARATORS}]+")
_SHORT_LENGTH_MAX: Final = 4096  # A text up to this length is split without a pause.
# A part of a word, and the separators after it. Both are bounded, so that no match takes long.
_FRAGMENT: Final = re.compile(
    rf"((?:[^\\{_SEPARATORS}]{{1,64}}+|\\.?+){{0,64}})([{_SEPARATORS}]{{0,4096}})", re.DOTALL
)
_ESCAPE: Final = re.compile(rf"\\([{re.escape(string.punctuation + string.whitespace)}])")
_ESCAPE_OR_CONTROL: Final = re.compile(r"\\([^\x00-\x08\x0a-\x1f\x7f]?)|[\x00-\x1f\x7f]")


def language_named(name: bytes, error: str) -> str:
    """Return the language that an argument names. Raises Error with ``error`` if there is none."""
    language = decode(name).lower()
    if language == "chinese":
        raise left_out("LANGUAGE chinese")
    if language not in LANGUAGES:
        raise Error(error)
    return language


def stop_words_of(definition: Definition) -> frozenset[str]:
    """Return the stop words of an index, in lower case."""
    if definition.stop_words is None:
        return _DEFAULT_STOP_WORDS
    return frozenset(lowercase(decode(word)) for word in definition.stop_words)


def lowercase(text: str) -> str:
    """Convert each character by itself, so that a prefix of a word stays a prefix of its term."""
    # Only for this letter does ``str.lower`` look at the context: it has a form for a word's end.
    return text.replace("\N{GREEK CAPITAL LETTER SIGMA}", "\N{GREEK SMALL LETTER SIGMA}").lower()


def words_of(text: str) -> Iterator[str | None]:
    """Iterate over the words of a text in lower case, including stop words.

    None is yielded for a stretch of text that completes no word, so that the caller can pause.
    """
    if len(text) <= _SHORT_LENGTH_MAX and text.isprintable() and "\\" not in text:
        return iter(_PLAIN_WORD.findall(lowercase(text)))
    return _words_in_fragments(text)


def _words_in_fragments(text: str) -> Iterator[str | None]:
    parts = []
    for fragment in _FRAGMENT.finditer(text):
        letters, separators = fragment.groups()
        if not letters.isalnum():
            letters = _ESCAPE_OR_CONTROL.sub(r"\1", letters)
        parts.append(lowercase(letters))
        if separators:
            yield "".join(parts) or None
            parts.clear()
        else:
            yield None
    yield "".join(parts) or None


def unescaped(text: str) -> str:
    """Remove the backslashes before the punctuation and the spaces in a part of a query."""
    return "".join(_ESCAPE.split(text))


def stem_of(word: str, language: str) -> str:
    """Return the stem of a lower-case word, which may be the word itself."""
    if len(word) > STEMMED_LENGTH_MAX or word[-1:].isdigit():
        return word
    # A stemmer has state, and the servers of a test run in several threads, so none is shared.
    stemmer = require(STEMMERS).stemmer(language)
    try:
        return str(stemmer.stemWord(word))
    except UnicodeEncodeError:
        return str(stemmer.stemWord(word.translate(_TO_PRIVATE))).translate(_FROM_PRIVATE)


def tags_of(text: str, field: TagField) -> Iterator[str]:
    """Yield the tags in a value of a field, including empty ones."""
    if not field.separator:
        yield normalized_tag(text, field)
        return
    separator = decode(field.separator)
    start = 0
    while start <= len(text):  # ``split`` could not pause among millions of tags
        end = text.find(separator, start)
        if end < 0:
            end = len(text)
        yield normalized_tag(text[start:end].strip(string.whitespace), field)
        start = end + 1


def normalized_tag(tag: str, field: TagField) -> str:
    """Return the term for a tag of a document or of a query."""
    return tag if field.is_case_sensitive else lowercase(tag)

"""Plans for words and tags. Each is *expanded* to a union of the terms that it stands for.

A word stands for itself and its stem. A pattern or a fuzzy word stands for the terms of the
vocabulary that match it. A prefix finds them by binary search; the others test every term.

Source: Manning, Raghavan and Schütze, sections 3.2 and 3.3.
"""

import heapq
import re
from collections.abc import Callable, Sequence
from itertools import groupby
from typing import Final, NamedTuple, assert_never

from pyredis.modules.search.analysis import (
    lowercase,
    normalized_tag,
    stem_of,
    unescaped,
    words_of,
)
from pyredis.modules.search.indexes.inverted import InvertedIndex
from pyredis.modules.search.indexes.text import STEM_MARK
from pyredis.modules.search.libraries import EDIT_DISTANCE, require
from pyredis.modules.search.query import tree
from pyredis.modules.search.query.lookups import Tagged, Term
from pyredis.modules.search.query.operators import (
    Expansion,
    Intersection,
    Operator,
    any_of,
)
from pyredis.modules.search.query.proximity import Proximity
from pyredis.modules.search.query.scope import Scope
from pyredis.modules.search.query.tree import PatternKind
from pyredis.modules.search.schema import StringField, TagField, TextField
from pyredis.protocol.resp import Error

WILDCARD_LENGTH_MAX: Final = 4096
# Matching one wildcard against one term may compare this many characters.
_COMPARISONS_MAX: Final = 100_000_000
_ADJACENT: Final = Proximity(slop=0, is_in_order=True)
_WILDCARD_PART: Final = re.compile(r"\\.|.", re.DOTALL)


class _Sieve(NamedTuple):
    """A test of terms against a pattern. Only terms with the prefix can pass."""

    accepts: Callable[[str], object]
    prefix: str = ""


def plan_text(scope: Scope, node: tree.Text, fields: Sequence[TextField]) -> Operator | None:
    """Return the operator that searches some text fields; None for a stop word. Raises Error."""
    match node:
        case tree.Word():
            return _word(scope, lowercase(scope.word(node.text)), fields)
        case tree.Phrase():
            return _phrase(scope, node.text, fields)
        case tree.QuotedWords():
            return _phrase(scope, _without_stop_words(scope, node), fields)
        case tree.Pattern():
            sieve = _pattern_sieve(scope, node.kind, lowercase(_pattern_text(scope, node)))
        case tree.Fuzzy():
            sieve = _fuzzy_sieve(scope, lowercase(scope.word(node.text)), node.distance)
    vocabularies = [scope.index.text.by_field[field.name] for field in fields]
    words = _expand(scope, sieve, vocabularies)
    terms = [Term(scope.limits, scope.index, word, fields) for word in words]
    return Expansion(scope.limits, terms)


def plan_tags(scope: Scope, node: tree.Tags, field: TagField) -> Operator:
    """Return the operator that searches a tag field. Raises Error."""
    return any_of(
        scope.limits, [_tag(scope, alternative, field) for alternative in node.alternatives]
    )


def _tag(scope: Scope, node: tree.Tag | tree.Pattern, field: TagField) -> Operator:
    inverted = scope.index.tags[field.name]
    if isinstance(node, tree.Pattern):
        text = normalized_tag(_pattern_text(scope, node), field)
        tags = _expand(scope, _pattern_sieve(scope, node.kind, text), [inverted])
        return Expansion(scope.limits, [Tagged(scope.limits, inverted, tag) for tag in tags])
    tag = " ".join(normalized_tag(scope.word(word), field) for word in node.words)
    _check_empty(tag, [field])
    return Tagged(scope.limits, inverted, tag)


def _word(scope: Scope, word: str, fields: Sequence[TextField]) -> Operator | None:
    index = scope.index
    options = scope.options
    limits = scope.limits
    if _is_stop_word(scope, word):
        return None
    _check_empty(word, fields)
    terms = [Term(limits, index, word, fields)]
    stemmed = [field for field in fields if not field.is_unstemmed]
    if stemmed and not options.is_verbatim:
        stem = stem_of(word, options.language or index.definition.language)
        terms.append(Term(limits, index, STEM_MARK + stem, stemmed))
        if stem != word:
            # A word that is its own stem is indexed only once, without the mark.
            terms.append(Term(limits, index, stem, stemmed))
    return any_of(limits, terms)


def _phrase(scope: Scope, text: str, fields: Sequence[TextField]) -> Operator:
    _check_empty(text, fields)
    words = list(filter(None, scope.limits.timed(words_of(text)))) or [text]
    terms = [Term(scope.limits, scope.index, word, fields) for word in words]
    return Intersection(scope.limits, terms, _ADJACENT)


def _without_stop_words(scope: Scope, phrase: tree.QuotedWords) -> str:
    """Return the text of a phrase. Redis' dialect 1 allows stop words only after two others."""
    kept = []
    for offset, word in phrase.words:
        if not _is_stop_word(scope, lowercase(unescaped(word))):
            kept.append(word)
        elif len(kept) < 2:
            raise Error(f"Syntax error at offset {offset} near {word}")
    return " ".join(kept)


def _is_stop_word(scope: Scope, word: str) -> bool:
    return word in scope.index.text.stop_words and not scope.options.keeps_stop_words


def _check_empty(term: str, fields: Sequence[StringField]) -> None:
    if not term and fields and not any(field.indexes_empty for field in fields):
        raise Error(
            "Use `INDEXEMPTY` in field creation in order to index and query for empty strings"
        )


def _pattern_text(scope: Scope, node: tree.Pattern) -> str:
    # In a wildcard, an escape tells a literal star from one that stands for any characters.
    return scope.text(node.text) if node.kind is PatternKind.WILDCARD else scope.word(node.text)


def _pattern_sieve(scope: Scope, kind: PatternKind, text: str) -> _Sieve | None:
    """Return the test for a pattern; None if that is too short to match anything."""
    if kind is not PatternKind.WILDCARD and len(scope.value(text)) < scope.options.affix_length_min:
        return None
    match kind:
        case PatternKind.PREFIX:
            return _Sieve(lambda term: True, prefix=text)
        case PatternKind.SUFFIX:
            return _Sieve(lambda term: term.endswith(text))
        case PatternKind.INFIX:
            return _Sieve(lambda term: text in term)
        case PatternKind.WILDCARD:
            return _wildcard_sieve(text)
    assert_never(kind)


def _wildcard_sieve(pattern: str) -> _Sieve:
    # A regular expression can be interrupted neither while it is compiled nor while it matches.
    if len(pattern) > WILDCARD_LENGTH_MAX:
        raise Error(f"ERR a wildcard can have {WILDCARD_LENGTH_MAX} characters")
    expression = _wildcard_expression(pattern)

    def accepts(term: str) -> object:
        if len(term) * len(pattern) > _COMPARISONS_MAX:
            raise Error(f"ERR the wildcard is too long for a term of {len(term)} characters")
        return expression.fullmatch(term)

    return _Sieve(accepts, prefix=re.split(r"[*?\\]", pattern, maxsplit=1)[0])


def _wildcard_expression(pattern: str) -> re.Pattern[str]:
    """Translate a pattern in which ``?`` is any character, and ``*`` any number of them."""
    segments = [""]
    for part in _WILDCARD_PART.findall(pattern):
        if part == "*":
            segments.append("")
        else:
            segments[-1] += "." if part == "?" else re.escape(part[-1])
    if len(segments) == 1:
        return re.compile(segments[0], re.DOTALL)
    # The first match of an inner segment is as good as any, so an atomic group forbids to try
    # others. Without it, the time would be exponential in the number of stars.
    first, *inner, last = segments
    middle = "".join(f"(?>.*?{segment})" for segment in inner)
    return re.compile(f"{first}{middle}.*{last}", re.DOTALL)


def _fuzzy_sieve(scope: Scope, word: str, limit: int) -> _Sieve:
    distance = scope.limits.untimed(require, EDIT_DISTANCE).distance
    return _Sieve(lambda term: distance(word, term, score_cutoff=limit) <= limit)


def _expand(scope: Scope, sieve: _Sieve | None, indexes: Sequence[InvertedIndex]) -> list[str]:
    """Return the terms that pass a test, in order. Beyond the limit, add a warning instead."""
    if sieve is None:
        return []
    found: list[str] = []
    vocabulary = heapq.merge(*(inverted.terms(sieve.prefix) for inverted in indexes))
    for term, _ in groupby(scope.limits.timed(vocabulary)):
        if term.startswith(STEM_MARK) or not sieve.accepts(term):
            continue
        if len(found) == scope.options.expansions_max:
            scope.warnings.add(b"Max prefix expansions limit was reached")
            break
        found.append(term)
    return found

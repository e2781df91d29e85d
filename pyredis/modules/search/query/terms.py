"""Plans for words and tags. Each is *expanded* to a union of the terms that it stands for.

A word stands for itself and its stem. A pattern or a fuzzy word stands for the terms of the
vocabulary that match it. A prefix finds them by binary search; the others test every term.

Source: Manning, Raghavan and Schütze, sections 3.2 and 3.3.
"""

from __future__ import annotations

import heapq
import re
from collections.abc import Callable, Sequence
from itertools import groupby
from typing import Final, NamedTuple, assert_never

from pyredis.modules.search.analysis import (
    STEM_STEPS,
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

_ADJACENT: Final = Proximity(slop=0, is_in_order=True)
_WILDCARD_PART: Final = re.compile(r"\\.|.", re.DOTALL)
_COMPILE_STEPS_PER_CHARACTER: Final = 40
_TEST_STEPS: Final = 2
_COMPARISONS_PER_STEP: Final = 200


class _Sieve(NamedTuple):
    """A test of terms against a pattern of some length. Only terms with the prefix can pass."""

    accepts: Callable[[str], object]
    length: int
    prefix: str = ""


def plan_text(scope: Scope, node: tree.Text, fields: Sequence[TextField]) -> Operator | None:
    """Return the operator that searches some text fields; None for a stop word. Raises Error."""
    text = scope.text(node.text).lower()
    match node:
        case tree.Word():
            return _word(scope, text, fields)
        case tree.Phrase():
            return _phrase(scope, text, fields)
        case tree.Pattern():
            sieve = _pattern_sieve(scope, node.kind, text)
        case tree.Fuzzy():
            sieve = _fuzzy_sieve(text, node.distance)
    vocabularies = [scope.index.text.by_field[field.name] for field in fields]
    words = _expand(scope, sieve, vocabularies)
    terms = [Term(scope.budget, scope.index, word, fields) for word in words]
    return Expansion(scope.budget, terms)


def plan_tags(scope: Scope, node: tree.Tags, field: TagField) -> Operator:
    """Return the operator that searches a tag field. Raises Error."""
    return any_of(scope.budget, [_tag(scope, each, field) for each in node.alternatives])


def _tag(scope: Scope, node: tree.Tag | tree.Pattern, field: TagField) -> Operator:
    inverted = scope.index.tags[field.name]
    if isinstance(node, tree.Pattern):
        text = normalized_tag(scope.text(node.text), field)
        tags = _expand(scope, _pattern_sieve(scope, node.kind, text), [inverted])
        return Expansion(scope.budget, [Tagged(scope.budget, inverted, tag) for tag in tags])
    # A parameter needs no escapes, but Redis removes any that it has.
    words = (word if isinstance(word, str) else unescaped(scope.text(word)) for word in node.words)
    tag = " ".join(words)
    _check_empty(tag, [field])
    return Tagged(scope.budget, inverted, normalized_tag(tag, field))


def _word(scope: Scope, word: str, fields: Sequence[TextField]) -> Operator | None:
    index = scope.index
    options = scope.options
    budget = scope.budget
    if word in index.text.stop_words and not options.keeps_stop_words:
        return None
    _check_empty(word, fields)
    terms = [Term(budget, index, word, fields)]
    stemmed = [field for field in fields if not field.is_unstemmed]
    if stemmed and not options.is_verbatim:
        budget.spend(STEM_STEPS)
        stem = stem_of(word, options.language or index.definition.language)
        terms.append(Term(budget, index, STEM_MARK + stem, stemmed))
        if stem != word:
            # A word that is its own stem is indexed only once, without the mark.
            terms.append(Term(budget, index, stem, stemmed))
    return any_of(budget, terms)


def _phrase(scope: Scope, text: str, fields: Sequence[TextField]) -> Operator:
    _check_empty(text, fields)
    words = list(words_of(text)) or [text]
    terms = [Term(scope.budget, scope.index, word, fields) for word in words]
    return Intersection(scope.budget, terms, _ADJACENT)


def _check_empty(term: str, fields: Sequence[StringField]) -> None:
    if not term and fields and not any(field.indexes_empty for field in fields):
        raise Error(
            "Use `INDEXEMPTY` in field creation in order to index and query for empty strings"
        )


def _pattern_sieve(scope: Scope, kind: PatternKind, text: str) -> _Sieve | None:
    """Return the test for a pattern; None if that is too short to match anything."""
    if kind is not PatternKind.WILDCARD and len(scope.value(text)) < scope.options.affix_length_min:
        return None
    match kind:
        case PatternKind.PREFIX:
            return _Sieve(lambda term: True, len(text), prefix=text)
        case PatternKind.SUFFIX:
            return _Sieve(lambda term: term.endswith(text), len(text))
        case PatternKind.INFIX:
            return _Sieve(lambda term: text in term, len(text))
        case PatternKind.WILDCARD:
            scope.budget.spend(_COMPILE_STEPS_PER_CHARACTER * len(text))
            literal_start = re.split(r"[*?\\]", text, maxsplit=1)[0]
            return _Sieve(_wildcard_expression(text).fullmatch, len(text), prefix=literal_start)
    assert_never(kind)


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


def _fuzzy_sieve(word: str, limit: int) -> _Sieve:
    distance = require(EDIT_DISTANCE).distance
    return _Sieve(lambda term: distance(word, term, score_cutoff=limit) <= limit, len(word))


def _expand(scope: Scope, sieve: _Sieve | None, indexes: Sequence[InvertedIndex]) -> list[str]:
    """Return the terms that pass a test, in order. Beyond the limit, add a warning instead."""
    if sieve is None:
        return []
    found: list[str] = []
    scope.budget.spend(_TEST_STEPS * len(indexes))
    vocabulary = heapq.merge(*(inverted.terms(sieve.prefix) for inverted in indexes))
    for term, _ in groupby(vocabulary):
        comparisons = len(term) * sieve.length
        scope.budget.spend(_TEST_STEPS + len(indexes) + comparisons / _COMPARISONS_PER_STEP)
        if term.startswith(STEM_MARK) or not sieve.accepts(term):
            continue
        if len(found) == scope.options.expansions_max:
            scope.warnings.add(b"Max prefix expansions limit was reached")
            break
        found.append(term)
    return found

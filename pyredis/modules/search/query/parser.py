"""The parser of queries. lark generates it from ``grammar.py`` when a dialect is first used."""

import re
from functools import cache, lru_cache
from typing import Final

from lark import Lark, Token, Transformer, UnexpectedInput, v_args

from pyredis.base.starting import importing
from pyredis.modules.search.analysis import unescaped
from pyredis.modules.search.arguments import decode, encode
from pyredis.modules.search.limits import QueryLimits
from pyredis.modules.search.query import tree
from pyredis.modules.search.query.grammar import GRAMMARS
from pyredis.modules.search.query.tree import (
    Attribute,
    Bound,
    FieldName,
    Node,
    Operand,
    Parameter,
    PatternKind,
)
from pyredis.protocol.resp import Error

QUERY_BYTES_MAX: Final = 256 << 10
TOKENS_MAX: Final = 12_000
_EDIT_DISTANCE_MAX: Final = 3
_CACHED_BYTES_MAX: Final = 512

_QUOTES: Final = ('"', "'")
_NAME: Final = re.compile(r"(?:[^@| \\]|\\.)+", re.DOTALL)
_AFFIX: Final = re.compile(r"""(\*?)(".*"|'.*'|(?:[^*\\]|\\.)+)(\*?)""", re.DOTALL)
_PLAIN_WORD: Final = re.compile(r"\w+")


def parse(query: bytes, dialect: int, limits: QueryLimits) -> tree.Query:
    """Return the syntax tree of a query. Raises Error if that is invalid or too long."""
    if len(query) > QUERY_BYTES_MAX:
        raise Error(f"ERR a query can have {QUERY_BYTES_MAX} bytes")
    limits.untimed(_parser, dialect)
    if len(query) <= _CACHED_BYTES_MAX:
        return _parse_cached(query, dialect)
    return _parse(query, dialect)


def _parse(query: bytes, dialect: int) -> tree.Query:
    text = decode(query)
    parser = _parser(dialect).parse_interactive(text)
    token = None
    try:
        for count, token in enumerate(parser.iter_parse()):
            if count == TOKENS_MAX:
                raise Error(f"ERR a query can have {TOKENS_MAX} tokens; the next is {token:.20}")
        root: tree.Query = parser.feed_eof(token)  # type: ignore[no-untyped-call]
    except UnexpectedInput as error:
        raise _syntax_error(text, error.pos_in_stream or 0) from None
    return root


_parse_cached: Final = lru_cache(maxsize=256)(_parse)


@cache
def _parser(dialect: int) -> Lark:
    with importing():
        return Lark(GRAMMARS[dialect], parser="lalr", transformer=_TreeBuilder())


def _syntax_error(text: str, offset: int) -> Error:
    """Return an error that quotes the word at an offset, or else the last word before it."""
    start = offset + 1 if text.startswith(("@", "$"), offset) else offset
    near = ""
    for word in _PLAIN_WORD.finditer(text):
        if word.start() > start:
            break
        near = word[0]
    return Error(f"Syntax error at offset {offset} near {near}")


def _field_names(token: Token) -> tuple[FieldName, ...]:
    names = map(unescaped, _NAME.findall(token))
    return tuple(FieldName(encode(name), token.start_pos or 0) for name in names)


def _field_name(token: Token) -> FieldName:
    first, *others = _field_names(token)
    if others:
        raise Error(b"Syntax error at offset %d near %b" % (first.offset, first.name))
    return first


@v_args(inline=True)
class _TreeBuilder(Transformer[Token, tree.Query]):
    """Has a method for each rule of the grammars, which lark calls with the rule's parts."""

    # Operators

    def nothing(self) -> Node:
        return tree.Or(())

    def everything(self, parenthesized: Node | None = None) -> Node:
        return tree.Everything()

    def intersection(self, *children: Node) -> Node:
        return tree.And(children)

    words = intersection

    def union(self, *children: Node) -> Node:
        return tree.Or(children)

    def negation(self, child: Node) -> Node:
        return tree.Not(child)

    def maybe(self, child: Node) -> Node:
        return tree.Maybe(child)

    def attributed(self, child: Node, attributes: tuple[Attribute, ...]) -> Node:
        return tree.Attributed(child, attributes)

    def attributes(self, *attributes: Attribute) -> tuple[Attribute, ...]:
        return attributes

    def attribute(self, name: Token, value: Operand) -> Attribute:
        return Attribute(name.removeprefix("$").lower(), value)

    def operand(self, operand: Token | Parameter) -> Operand:
        return operand if isinstance(operand, Parameter) else unescaped(operand)

    def parameter(self, token: str) -> Parameter:
        return Parameter(token.removeprefix("$"))

    # Text and tags

    def in_fields(self, fields: Token, child: Node) -> Node:
        return tree.InFields(_field_names(fields), child)

    def word(self, text: Operand) -> Node:
        return tree.Word(text)

    def phrase(self, quoted: Token) -> Node:
        return tree.Phrase(quoted[1:-1])

    def quoted_words(self, *words: Token) -> Node:
        return tree.QuotedWords(tuple((word.start_pos or 0, str(word)) for word in words))

    def affix(self, token: Token) -> Node:
        ((leading_star, text, trailing_star),) = _AFFIX.findall(token)
        if leading_star:
            kind = PatternKind.INFIX if trailing_star else PatternKind.SUFFIX
        else:
            kind = PatternKind.PREFIX
        if text.startswith("$"):
            return tree.Pattern(kind, self.parameter(text))
        return tree.Pattern(kind, unescaped(text[1:-1] if text.startswith(_QUOTES) else text))

    def wildcard(self, token: Token) -> Node:
        text = token.removeprefix("w'").removesuffix("'")
        operand = self.parameter(text) if text.startswith("$") else text
        return tree.Pattern(PatternKind.WILDCARD, operand)

    def fuzzy(self, inner: Operand | tree.Fuzzy) -> Node:
        if not isinstance(inner, tree.Fuzzy):
            return tree.Fuzzy(inner, 1)
        if inner.distance == _EDIT_DISTANCE_MAX:
            raise Error(f"Syntax error: the edit distance can be at most {_EDIT_DISTANCE_MAX}")
        return tree.Fuzzy(inner.text, inner.distance + 1)

    def tags(self, field: Token, *alternatives: tree.Tag | tree.Pattern) -> Node:
        return tree.Tags(_field_name(field), alternatives)

    def tag(self, *words: Operand) -> tree.Tag:
        return tree.Tag(words)

    def quoted_tag(self, quoted: Token) -> tree.Tag:
        return tree.Tag((unescaped(quoted[1:-1]),))

    def missing(self, field: Token) -> Node:
        return tree.Missing(_field_name(field))

    # Numbers and places

    def bound(self, value: Operand) -> Bound:
        return Bound(value)

    signed = bound

    def negated(self, value: Parameter) -> Bound:
        return Bound(value, is_negated=True)

    def exclusive(self, bound: Bound) -> Bound:
        return bound._replace(is_exclusive=True)

    def range(self, field: Token, low: Bound, high: Bound | None = None) -> Node:
        return tree.Range(_field_name(field), low, high or low)

    def comparison(self, field: Token, comparator: Token, bound: Bound) -> Node:
        if comparator in ("<", ">"):
            bound = self.exclusive(bound)
        low = Bound("-inf") if comparator.startswith("<") else bound
        high = Bound("inf") if comparator.startswith(">") else bound
        node = tree.Range(_field_name(field), low, high)
        return tree.Not(node) if comparator == "!=" else node

    def circle(self, field: Token, *parts: Bound) -> Node:
        # The parts are read as bounds because only their number tells a circle from a range.
        if any(part.is_exclusive or part.is_negated for part in parts):
            raise Error(f"Syntax error at offset {field.start_pos} near {field[1:]}")
        return tree.Circle(_field_name(field), *(part.value for part in parts))

    # Vectors

    def vector_range(self, field: Token, radius: Operand, vector: Parameter) -> Node:
        return tree.VectorRange(_field_name(field), radius, vector)

    def nearest(
        self,
        child: Node,
        count: Operand,
        field: Token,
        vector: Parameter,
        options: tuple[Attribute, ...],
        attributes: tuple[Attribute, ...] = (),
    ) -> tree.Nearest:
        return tree.Nearest(child, count, _field_name(field), vector, options + attributes)

    knn_options = attributes

    def knn_option(self, name: Token, value: Operand) -> Attribute:
        return Attribute("yield_distance_as" if name.upper() == "AS" else name.lower(), value)

"""The syntax of expressions. This module imports lark, so it is imported at first use.

As in Redis, ``!`` applies to a whole comparison, and a sign is part of a number: ``-2^2`` is 4, and
``-@n`` is an error.

Differs from RediSearch 2.10: ``^`` binds tighter than ``*``, and ``&&`` tighter than ``||``, as in
mathematics. There, each pair has one precedence, so that ``2*3^2`` is 36.
"""

import re
from typing import Any, Final

from lark import Lark, Token, Transformer, UnexpectedInput, v_args

from pyredis.modules.search.aggregation import expressions
from pyredis.modules.search.aggregation.expressions import Expression
from pyredis.modules.search.aggregation.functions import FUNCTIONS
from pyredis.modules.search.aggregation.operators import OPERATORS
from pyredis.modules.search.arguments import decode, encode
from pyredis.protocol.resp import Error

_GRAMMAR: Final = r"""
    ?any_of: all_of ("||" all_of)*
    ?all_of: comparison ("&&" comparison)*
    ?comparison: sum (COMPARE sum)*
    ?sum: product (ADD product)*
    ?product: power (MULTIPLY power)*
    ?power: operand (RAISE power)?
    ?operand: NUMBER                               -> number
            | STRING                               -> string
            | PROPERTY                             -> named_property
            | NAME                                 -> symbol
            | NAME "(" (any_of ("," any_of)*)? ")" -> call
            | "!" comparison                       -> negation
            | "(" any_of ")"

    COMPARE: /[<>]=?|[=!]=/
    ADD: /[-+]/
    MULTIPLY: /[*\/%]/
    RAISE: "^"
    NUMBER: /[-+]inf|[-+]?([0-9]+\.?[0-9]*|\.[0-9]+)([eE][-+]?[0-9]+)?/
    STRING: /"([^"\\]|\\.)*"|'([^'\\]|\\.)*'/s
    PROPERTY: /@(\w|\\.)+/
    NAME: /[a-zA-Z_]\w*/
    %ignore /\s+/
"""
_ESCAPED: Final = re.compile(r"\\([\W_])", re.ASCII)
_QUOTED_CHARS: Final = 20
_SPECIAL_FORMS: Final[dict[str, tuple[type[Expression], int, int]]] = {
    "exists": (expressions.Exists, 1, 1),
    "contains": (expressions.Contains, 2, 2),
    "case": (expressions.Case, 3, 3),
    "matched_terms": (expressions.MatchedTerms, 0, 1),
}
"""The functions that need more than values, with their least and most arguments."""


@v_args(inline=True)
class _Builder(Transformer[Token, Expression]):
    """Makes the node for each rule of the grammar."""

    def any_of(self, *operands: Expression) -> Expression:
        return expressions.Or(*operands)

    def all_of(self, *operands: Expression) -> Expression:
        return expressions.And(*operands)

    def negation(self, operand: Expression) -> Expression:
        return expressions.Not(operand)

    def chain(self, *parts: Any) -> Expression:
        return expressions.Chain([OPERATORS[symbol] for symbol in parts[1::2]], *parts[::2])

    sum = product = power = chain

    def comparison(self, *parts: Any) -> Expression:
        return expressions.Comparison([OPERATORS[symbol] for symbol in parts[1::2]], *parts[::2])

    def number(self, text: Token) -> Expression:
        return expressions.Literal(float(text))

    def string(self, quoted: Token) -> Expression:
        return expressions.Literal(_unescaped(quoted[1:-1]))

    def named_property(self, text: Token) -> Expression:
        return expressions.Property(_unescaped(text[1:]))

    def symbol(self, name: Token) -> Expression:
        if name != "NULL":
            raise Error(f"Unknown symbol '{name}'")
        return expressions.Literal(None)

    def call(self, name: Token, *operands: Expression) -> Expression:
        if name.lower() in _SPECIAL_FORMS:
            form, arguments_min, arguments_max = _SPECIAL_FORMS[name.lower()]
            node = form(*operands)
        elif name.lower() in FUNCTIONS:
            function = FUNCTIONS[name.lower()]
            arguments_min, arguments_max = function.arguments_min, function.arguments_max
            node = expressions.Call(function, *operands)
        else:
            raise Error(f"Unknown function name '{name}'")
        if not arguments_min <= len(operands) <= arguments_max:
            raise Error(f"Invalid number of arguments for {name}")
        return node


_PARSER: Final = Lark(_GRAMMAR, start="any_of", parser="lalr", transformer=_Builder())


def parse(source: bytes) -> Expression:
    """Return the tree of an expression. Raises Error."""
    text = decode(source)
    try:
        tree: object = _PARSER.parse(text)
    except UnexpectedInput as error:
        offset = error.pos_in_stream or 0
        near = encode(text[offset : offset + _QUOTED_CHARS])
        raise Error(b"Syntax error at offset %d near '%b'" % (offset, near)) from None
    assert isinstance(tree, Expression)
    return tree


def _unescaped(text: str) -> bytes:
    """Drop each backslash that precedes punctuation or a space."""
    return encode(_ESCAPED.sub(r"\1", text))

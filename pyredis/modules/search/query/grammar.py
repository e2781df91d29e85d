"""The grammars of the two dialects, in the notation of lark.

Dialect 2 has the usual precedence: ``-``, ``~`` and ``@field:`` bind tightest, then intersection,
then union. It also adds parameters, vectors, comparisons and wildcards. In dialect 1, a run of
plain words binds tightest, then union, then ``@field:``, then intersection, and ``-`` and ``~``
apply to all that follows. That grammar is ambiguous; the parser takes the longest reading.

| query | dialect 1 | dialect 2 |
|---|---|---|
| ``-a b`` | ``-(a b)`` | ``(-a) b`` |
| ``@t:a b`` | ``@t:(a b)`` | ``(@t:a) b`` |

Punctuation that has no meaning separates words, as a space does.

Source: redis.io, "Query syntax" and "Query dialects".
"""

from typing import Final

_COMMON: Final = r"""
tags: FIELDS ":" "{" _alternative ("|" _alternative)* "}"
tag: operand+
circle: FIELDS ":" "[" bound bound bound bound "]"
affix: AFFIX
fuzzy: "%" (operand | fuzzy) "%"
word: operand
attributes: _OPEN_ATTRIBUTES (attribute (";" attribute)* ";"?)? "}"
attribute: PARAMETER ":" operand

// A letter is anything but ASCII's punctuation, spaces and control characters, or an escape.
LETTER: /[^\x00-\/:-@\[-^`{-\x7f]/ | /\\[\t-\r -\/:-@\[-`{-~]/
TERM: LETTER+
DECIMAL: /[0-9]++(\.[0-9]++)?/ | /(?<![\w.])\.[0-9]++/
NUMBER: /-?/ (DECIMAL /([eE][-+]?[0-9]++)?/ | /inf(inity)?/i) /(?![\w\\]|[^\x00-\x7f])/
WORD.2: TERM
NUMERAL.3: NUMBER
PARAMETER.2: "$" TERM
FIELDS.2: "@" TERM (/ *\| */ TERM)*
_OPEN_ATTRIBUTES.2: /=>\s*\{/

// An escaped quote goes with its backslash, or each would search the whole query for its partner.
SEPARATOR.-1: /([\x00- #&+,\/?^`\x7f]|\.(?![0-9]))++|[!.<=>]|\\'?/ | APOSTROPHE
%ignore SEPARATOR
"""

_DIALECT_1: Final = r"""
?start: intersection | everything | nothing
nothing:
everything: "*"

?intersection: union+
?union: unary ("|" unary)*
?unary: atom
    | "-" intersection -> negation
    | "~" intersection -> maybe
    | FIELDS ":" union -> in_fields
?atom: words | affix | fuzzy | tags | circle
    | "\"" (WORD | NUMERAL)+ "\"" -> quoted_words
    | FIELDS ":" "[" bound bound "]" -> range
    | "(" intersection ")"
    | atom attributes -> attributed
?words: word+

_alternative: tag | affix
bound: operand | "(" bound -> exclusive
operand: WORD | NUMERAL

AFFIX.4: "*" (TERM | NUMBER) "*"? | (TERM | NUMBER) "*"
APOSTROPHE: "'"
"""

_DIALECT_2: Final = r"""
?start: union | everything | nothing | nearest
nothing:
everything: "*" | "(" everything ")"
nearest: (unary | everything) _OPEN_KNN operand FIELDS parameter knn_options "]" attributes?
knn_options: knn_option*
knn_option: WORD operand

?union: intersection ("|" intersection)*
?intersection: unary+
?unary: atom
    | "-" unary -> negation
    | "~" unary -> maybe
    | FIELDS ":" unary -> in_fields
?atom: word | affix | wildcard | fuzzy | tags | circle
    | QUOTED -> phrase
    | FIELDS ":" "[" bound bound? "]" -> range
    | FIELDS COMPARATOR signed -> comparison
    | FIELDS ":" "[" _VECTOR_RANGE operand parameter "]" -> vector_range
    | _OPEN_ISMISSING FIELDS ")" -> missing
    | "(" union ")"
    | atom attributes -> attributed

_alternative: tag | affix | wildcard | quoted_tag
quoted_tag: QUOTED
wildcard: WILDCARD
?bound: signed | "(" signed -> exclusive
signed: operand | "-" parameter -> negated
operand: WORD | NUMERAL | parameter
parameter: PARAMETER

QUOTED.2: /"([^"\\]|\\.)*+"/s | /(?<!\w)'([^'\\]|\\.)*+'/s
AFFIX_TEXT: TERM | NUMBER | PARAMETER | QUOTED
AFFIX.4: "*" AFFIX_TEXT "*"? | AFFIX_TEXT "*"
WILDCARD.5: /w'([^'\\]|\\.)*+'/s
// Only an unpaired single quote separates words. A pair that opens inside a word is an error.
APOSTROPHE: /'(?!([^'\\]|\\.)*+')/s
COMPARATOR.2: /[=!<>]=|[<>]/
_OPEN_KNN.2: /=>\s*\[\s*KNN\b/i
_OPEN_ISMISSING.5: /ismissing\s*\(/i
_VECTOR_RANGE.5: /VECTOR_RANGE\b/i
"""

GRAMMARS: Final = {1: _DIALECT_1 + _COMMON, 2: _DIALECT_2 + _COMMON}

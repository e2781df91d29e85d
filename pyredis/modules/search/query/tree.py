"""The syntax tree of a query. Each class shows an example of its syntax."""

from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple


class Parameter(NamedTuple):
    """``$name``, which stands for a value of PARAMS."""

    name: str


type Operand = str | Parameter
"""A word or a number, without escapes, or a parameter in its place."""


class FieldName(NamedTuple):
    """``@name``, with its offset in the query for error messages."""

    name: bytes
    offset: int = 0


class Attribute(NamedTuple):
    """``$weight: 2``. The name is in lower case."""

    name: str
    value: Operand


@dataclass(frozen=True)
class Everything:
    """``*``"""


@dataclass(frozen=True)
class Word:
    """``hello``. It also matches the words that have the same stem."""

    text: Operand


@dataclass(frozen=True)
class Phrase:
    """``"hello world"``: exactly these words, one after the other. The text has its escapes."""

    text: str


@dataclass(frozen=True)
class QuotedWords:
    """A phrase in dialect 1: each word's offset in the query, and its text with its escapes."""

    words: tuple[tuple[int, str], ...]


class PatternKind(Enum):
    """``hel*``, ``*llo``, ``*ell*`` or ``w'h?l*o'``."""

    PREFIX = auto()
    SUFFIX = auto()
    INFIX = auto()
    WILDCARD = auto()


@dataclass(frozen=True)
class Pattern:
    """Any word or tag of a certain form. Only the text of a wildcard has its stars and escapes."""

    kind: PatternKind
    text: Operand


@dataclass(frozen=True)
class Fuzzy:
    """``%helo%``: any word within an edit distance, which is the number of percent signs."""

    text: Operand
    distance: int


@dataclass(frozen=True)
class InFields:
    """``@title|body:child``: the child's words must be in one of these text fields."""

    fields: tuple[FieldName, ...]
    child: Node


@dataclass(frozen=True)
class Tag:
    """``new york``, between the braces of ``Tags``."""

    words: tuple[Operand, ...]


@dataclass(frozen=True)
class Tags:
    """``@city:{new york | lon*}``"""

    field: FieldName
    alternatives: tuple[Tag | Pattern, ...]


class Bound(NamedTuple):
    """``5``, ``(5`` or ``-$limit``: one end of a range."""

    value: Operand
    is_exclusive: bool = False
    is_negated: bool = False


@dataclass(frozen=True)
class Range:
    """``@price:[5 (10]`` or ``@price>=5``"""

    field: FieldName
    low: Bound
    high: Bound


@dataclass(frozen=True)
class Circle:
    """``@shop:[13.4 52.5 10 km]``"""

    field: FieldName
    longitude: Operand
    latitude: Operand
    radius: Operand
    unit: Operand


@dataclass(frozen=True)
class Missing:
    """``ismissing(@price)``"""

    field: FieldName


@dataclass(frozen=True)
class VectorRange:
    """``@embedding:[VECTOR_RANGE 0.2 $vector]``"""

    field: FieldName
    radius: Operand
    vector: Parameter


@dataclass(frozen=True)
class Nearest:
    """``child=>[KNN 10 @embedding $vector]``, which is always the root of its tree."""

    child: Node
    count: Operand
    field: FieldName
    vector: Parameter
    attributes: tuple[Attribute, ...]


@dataclass(frozen=True)
class And:
    """``first second``"""

    children: tuple[Node, ...]


@dataclass(frozen=True)
class Or:
    """``first | second``"""

    children: tuple[Node, ...]


@dataclass(frozen=True)
class Not:
    """``-child``"""

    child: Node


@dataclass(frozen=True)
class Maybe:
    """``~child``: matches every document, but those that match the child rank higher."""

    child: Node


@dataclass(frozen=True)
class Attributed:
    """``child=>{$weight: 2; $slop: 1}``"""

    child: Node
    attributes: tuple[Attribute, ...]


type Text = Word | Phrase | QuotedWords | Pattern | Fuzzy
type Filter = Everything | Tags | Range | Circle | Missing
type Combination = And | Or | Not | Maybe
type Node = Text | Filter | VectorRange | Combination | InFields | Attributed
type Query = Node | Nearest

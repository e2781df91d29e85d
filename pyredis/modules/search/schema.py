"""The definition of an index: which keys it covers, and the schema of their fields.

A definition is immutable, and is all that is saved of an index: the rest follows from the keys.
``schema_syntax.py`` converts it from and to the arguments of FT.CREATE.

Source: redis.io, "FT.CREATE" and "Field and type options".
"""

from dataclasses import dataclass
from enum import Enum
from functools import cached_property
from typing import ClassVar, Final, NamedTuple

DEFAULT_LANGUAGE: Final = "english"


class Source(Enum):
    """The type of the keys that an index covers."""

    HASH = b"HASH"
    JSON = b"JSON"


@dataclass(frozen=True, kw_only=True)
class Field:
    """What all kinds of fields have in common."""

    kind: ClassVar[bytes]
    path: bytes
    """Where a document has the value: the name of a hash field, or a JSON path."""
    name: bytes
    """The name in queries. Without AS, it is the path."""
    is_sortable: bool = False
    """Whether the index keeps a copy of the value, by which it sorts regardless of case."""
    is_unnormalized: bool = False
    """Whether that copy preserves the case (UNF)."""
    is_unindexed: bool = False
    """Whether queries cannot find the value (NOINDEX)."""
    indexes_missing: bool = False
    """Whether ``ismissing`` may ask for the documents without this field."""


@dataclass(frozen=True, kw_only=True)
class StringField(Field):
    """A field whose values are split into terms."""

    indexes_empty: bool = False
    """Whether the empty string is a term."""
    has_suffix_trie: bool = False
    """Speeds up suffix queries in Redis. It changes no result, and is only reported here."""


@dataclass(frozen=True, kw_only=True)
class TextField(StringField):
    """Natural language. In scores, each of its words counts ``weight`` times."""

    kind = b"TEXT"
    weight: float = 1.0
    is_unstemmed: bool = False


@dataclass(frozen=True, kw_only=True)
class TagField(StringField):
    """Labels that match only as a whole. With an empty ``separator``, a value is one tag."""

    kind = b"TAG"
    separator: bytes
    is_case_sensitive: bool = False


@dataclass(frozen=True, kw_only=True)
class NumericField(Field):
    """A floating-point number."""

    kind = b"NUMERIC"


@dataclass(frozen=True, kw_only=True)
class GeoField(Field):
    """A place, written as ``longitude,latitude`` in degrees."""

    kind = b"GEO"


class Algorithm(Enum):
    """How Redis would search a vector field. Here, all are searched exactly."""

    FLAT = b"FLAT"
    HNSW = b"HNSW"
    SVS_VAMANA = b"SVS-VAMANA"


class ComponentType(Enum):
    """The binary format of each component of a vector, in little-endian byte order."""

    FLOAT32 = b"FLOAT32"
    FLOAT64 = b"FLOAT64"
    FLOAT16 = b"FLOAT16"
    BFLOAT16 = b"BFLOAT16"
    INT8 = b"INT8"
    UINT8 = b"UINT8"


class Metric(Enum):
    """The distance of two vectors: squared Euclidean, 1 - inner product, or 1 - cosine."""

    L2 = b"L2"
    IP = b"IP"
    COSINE = b"COSINE"


class TuningParameter(NamedTuple):
    """A parameter of an approximate search, such as ``M``. An exact search only reports it."""

    name: bytes
    value: int | float | bytes


@dataclass(frozen=True, kw_only=True)
class VectorField(Field):
    """A vector: a binary string in a hash, or an array of numbers in a JSON document."""

    kind = b"VECTOR"
    algorithm: Algorithm
    component_type: ComponentType
    dimensions: int
    metric: Metric
    tuning: tuple[TuningParameter, ...] = ()


@dataclass(frozen=True, kw_only=True)
class Definition:
    """Everything that FT.CREATE and FT.ALTER have said about an index."""

    name: bytes
    source: Source = Source.HASH
    prefixes: tuple[bytes, ...] = (b"",)
    filter: bytes | None = None
    """An expression that a document must satisfy to be indexed."""
    language: str = DEFAULT_LANGUAGE
    language_field: bytes | None = None
    """The path at which a document may name another language."""
    score: float = 1.0
    """The factor by which the relevance of each document is multiplied."""
    score_field: bytes | None = None
    """The path at which a document may have another factor."""
    payload_field: bytes | None = None
    stop_words: tuple[bytes, ...] | None = None
    """The words that are not indexed; None for the default list."""
    omits_frequencies: bool = False
    """Whether scores count each word of a document once (NOFREQS)."""
    omits_fields: bool = False
    """Whether words are found in all text fields, whichever a query names (NOFIELDS)."""
    omits_positions: bool = False
    """Whether the words of a phrase match anywhere in a document (NOOFFSETS)."""
    omits_highlights: bool = False
    allows_many_text_fields: bool = False
    """Whether FT.ALTER may exceed 32 text fields (MAXTEXTFIELDS)."""
    skips_initial_scan: bool = False
    fields: tuple[Field, ...] = ()

    def covers(self, key: bytes) -> bool:
        """Return whether a key has one of the prefixes."""
        return key.startswith(self.prefixes)

    def field(self, name: bytes) -> Field | None:
        """Return the field that has this name in queries."""
        return self._fields_by_name.get(name)

    def sorts_unnormalized(self, field: Field) -> bool:
        """Return whether a field's sort values are as in the documents, and not in lower case."""
        return (
            field.is_unnormalized
            or self.source is Source.JSON
            or isinstance(field, NumericField)
            or (isinstance(field, TagField) and field.is_case_sensitive)
        )

    @cached_property
    def hidden_names(self) -> frozenset[bytes]:
        """The names that no reply shows, because their values are options of the document."""
        return frozenset(filter(None, (self.language_field, self.score_field, self.payload_field)))

    @cached_property
    def paths(self) -> frozenset[bytes]:
        """The paths at which the index reads a document, apart from those of its filter."""
        options = (self.language_field, self.score_field, self.payload_field)
        paths = (*options, *(field.path for field in self.fields))
        return frozenset(path for path in paths if path is not None)

    @cached_property
    def text_fields(self) -> tuple[TextField, ...]:
        """The fields in which words can be found."""
        indexed = (field for field in self.fields if not field.is_unindexed)
        return tuple(field for field in indexed if isinstance(field, TextField))

    @cached_property
    def _fields_by_name(self) -> dict[bytes, Field]:
        return {field.name: field for field in self.fields}

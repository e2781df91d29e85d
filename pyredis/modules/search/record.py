"""The definitions of all indexes in an RDB file, as RediSearch 2.10 saves them (encoding 23).

They are one record of module data before the keys (``data/codec/module_data.py``):

    the number of indexes, and for each:
        name, flags
        the number of fields, and for each:
            name, path if it differs, kind, options, position among the sortable fields
            TEXT: position among the text fields, weight
            TAG: flags, separator
            VECTOR: size in bytes, algorithm, type, dimensions, metric, multi-value flag, tuning
        HASH or JSON, prefixes, FILTER, LANGUAGE_FIELD, SCORE_FIELD, PAYLOAD_FIELD, SCORE, LANGUAGE
        stop words if they are not the default ones, TEMPORARY's timeout, aliases

Most strings end with a zero byte. The layout was derived from files that Redis has written.

The encoding has no place for SVS-VAMANA, which it has as FLAT, nor for parameters such as EPSILON.
The parameters of such a field are also saved in an aux field of the file, which Redis ignores.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

from pyredis.commands.args import INT64_MAX
from pyredis.data.codec.encoding import Encoder, Source, encode_length
from pyredis.data.codec.module_data import Field, FieldReader, encode_fields, require
from pyredis.modules.json.paths import parse_path
from pyredis.modules.search import schema
from pyredis.modules.search.analysis import language_named
from pyredis.modules.search.arguments import Arguments, left_out
from pyredis.modules.search.schema_syntax import (
    FIELD_FLAGS,
    INDEX_FLAGS,
    INDEX_STRINGS,
    check_definition,
    definition_commands,
    flags_of,
    parse_vector_field,
    vector_arguments,
)
from pyredis.persistence.indexes import INDEXES_MODULE_ID
from pyredis.protocol.resp import Error

_BEFORE_KEYS: Final = 1
_NOT_SORTABLE: Final = -1
_NOT_INDEXED: Final = 0xFFFF
_NO_TIMEOUT: Final = -1000

# The flags of an index. Each of the first four is set unless the index has that keyword.
_STORAGE_BITS: Final = {b"NOOFFSETS": 0x1, b"NOFIELDS": 0x2, b"NOFREQS": 0x10, b"NOHL": 0x40}
_INDEX_BITS: Final = {b"MAXTEXTFIELDS": 0x80, b"SKIPINITIALSCAN": 0x1000}
_HAS_STOP_WORDS: Final = 0x8
_HAS_SYNONYMS: Final = 0x100
_IS_TEMPORARY: Final = 0x200
_HAS_RENAMED_FIELD: Final = 0x4000
_HAS_VECTORS: Final = 0x8000
_HAS_SUFFIX_TRIE: Final = 0x10000
_IGNORES_EMPTY_STRINGS: Final = 0x80000

_KIND_BITS: Final = {
    b"TEXT": 1,
    b"NUMERIC": 2,
    b"GEO": 4,
    b"TAG": 8,
    b"VECTOR": 16,
    b"GEOSHAPE": 32,
}
_OPTION_BITS: Final = {
    b"NOSTEM": 0x2,
    b"PHONETIC": 0x8,
    b"WITHSUFFIXTRIE": 0x40,
    b"INDEXEMPTY": 0x100,
    b"INDEXMISSING": 0x200,
    b"SORTABLE": 0x1,
    b"UNF": 0x20,
    b"NOINDEX": 0x4,
}
_UNSUPPORTED: Final = (b"GEOSHAPE", b"PHONETIC")
_TAG_CASE_SENSITIVE: Final = 0x1
_TAG_DEFAULTS: Final = 0x6

# Each of these is saved as its position.
_LANGUAGES: Final = (
    "english arabic basque catalan chinese danish dutch finnish french german greek hindi "
    "hungarian italian indonesian irish lithuanian nepali norwegian portuguese romanian russian "
    "spanish swedish tamil turkish armenian serbian yiddish"
).split()
_METRICS: Final = (b"L2", b"IP", b"COSINE")
_COMPONENT_BYTES: Final = {
    b"FLOAT32": 4,
    b"FLOAT64": 8,
    b"BFLOAT16": 2,
    b"FLOAT16": 2,
    b"INT8": 1,
    b"UINT8": 1,
}

_FLAT: Final = 0
_HNSW: Final = 1
_TIERED: Final = 2  # HNSW behind a buffer for new vectors
_FLAT_DEFAULTS: Final = {b"INITIAL_CAP": 1024, b"BLOCK_SIZE": 1024}
_HNSW_DEFAULTS: Final = {b"INITIAL_CAP": 1024, b"M": 16, b"EF_CONSTRUCTION": 200, b"EF_RUNTIME": 10}
_VECTOR_AUX: Final = b"search-vector-%d-%b"  # the position of the field, and the name of its index


class Record(NamedTuple):
    """The definitions, and the index of each alias. It implements ``SavedIndexes``."""

    definitions: Sequence[schema.Definition]
    aliases: Mapping[bytes, bytes]

    def aux_fields(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the name and value of an aux field for each vector field that needs one."""
        for definition in self.definitions:
            for position, field in enumerate(definition.fields):
                if isinstance(field, schema.VectorField) and not _fits_encoding(field):
                    name = _VECTOR_AUX % (position, definition.name)
                    yield name, b" ".join(vector_arguments(field))

    def encode(self, encoder: Encoder) -> Iterator[bytes]:
        """Yield the record without its opcode."""
        fields: list[Field] = [_BEFORE_KEYS, len(self.definitions)]
        for definition in self.definitions:
            aliases = [alias for alias, name in self.aliases.items() if name == definition.name]
            fields += [*_write_index(definition), *_write_strings(sorted(aliases))]
        yield encode_length(INDEXES_MODULE_ID)
        yield from encode_fields(fields, encoder)

    def commands(self) -> Iterator[list[bytes]]:
        """Yield the requests that create the indexes and aliases."""
        for definition in self.definitions:
            yield from definition_commands(definition)
        for alias, name in self.aliases.items():
            yield [b"FT.ALIASADD", alias, name]


# Writing


def _write_index(definition: schema.Definition) -> Iterator[Field]:
    yield definition.name + b"\0"
    yield _index_flags(definition)
    yield len(definition.fields)
    sortable = [field.name for field in definition.fields if field.is_sortable]
    for field in definition.fields:
        yield field.name + b"\0"
        yield from _write_strings([] if field.path == field.name else [field.path])
        yield _KIND_BITS[field.kind]
        options = flags_of(field, FIELD_FLAGS)
        if field.is_sortable and definition.sorts_unnormalized(field):
            options.append(b"UNF")
        yield _bits_of(options, _OPTION_BITS)
        yield sortable.index(field.name) if field.is_sortable else _NOT_SORTABLE
        yield from _write_kind(definition, field)
    yield definition.source.value + b"\0"
    yield from _write_strings(definition.prefixes)
    for attribute in INDEX_STRINGS.values():
        value = getattr(definition, attribute)
        yield from _write_strings([] if value is None else [value])
    yield definition.score
    yield _LANGUAGES.index(definition.language)
    if definition.stop_words is not None:
        yield len(definition.stop_words)
        yield from definition.stop_words
    yield _NO_TIMEOUT


def _index_flags(definition: schema.Definition) -> int:
    keywords = flags_of(definition, INDEX_FLAGS)
    if definition.skips_initial_scan:
        keywords.append(b"SKIPINITIALSCAN")
    flags = _bits_of(_STORAGE_BITS.keys() - keywords, _STORAGE_BITS)
    flags |= _bits_of(keywords, _INDEX_BITS)
    if definition.stop_words is not None:
        flags |= _HAS_STOP_WORDS
    for field in definition.fields:
        if field.path != field.name:
            flags |= _HAS_RENAMED_FIELD
        if isinstance(field, schema.VectorField):
            flags |= _HAS_VECTORS
        if isinstance(field, schema.TextField) and field.has_suffix_trie:
            flags |= _HAS_SUFFIX_TRIE
        if isinstance(field, schema.StringField) and not field.indexes_empty:
            flags |= _IGNORES_EMPTY_STRINGS
    return flags


def _write_kind(definition: schema.Definition, field: schema.Field) -> Iterator[Field]:
    match field:
        case schema.TextField():
            yield _NOT_INDEXED if field.is_unindexed else definition.text_fields.index(field)
            yield field.weight
        case schema.TagField():
            yield _TAG_DEFAULTS | (_TAG_CASE_SENSITIVE if field.is_case_sensitive else 0)
            yield field.separator or b"\0"
        case schema.VectorField():
            is_hnsw = field.algorithm is schema.Algorithm.HNSW
            yield field.dimensions * _COMPONENT_BYTES[field.component_type.value]
            yield [_TIERED, _HNSW, 0] if is_hnsw else _FLAT
            yield list(_COMPONENT_BYTES).index(field.component_type.value)
            yield field.dimensions
            yield _METRICS.index(field.metric.value)
            yield int(definition.source is schema.Source.JSON and _may_select_many(field.path))
            tuning = dict(field.tuning)
            for name, default in (_HNSW_DEFAULTS if is_hnsw else _FLAT_DEFAULTS).items():
                yield tuning.get(name, default)


def _fits_encoding(field: schema.VectorField) -> bool:
    if field.algorithm is schema.Algorithm.HNSW:
        return all(parameter.name in _HNSW_DEFAULTS for parameter in field.tuning)
    return field.algorithm is schema.Algorithm.FLAT


def _may_select_many(path: bytes) -> bool:
    with suppress(Error):  # A definition from a file is kept even if its path is invalid.
        return parse_path(path).steps is None
    return False


def _write_strings(strings: Sequence[bytes]) -> list[Field]:
    return [len(strings), *(string + b"\0" for string in strings)]


def _bits_of(keywords: Iterable[bytes], bits: Mapping[bytes, int]) -> int:
    return sum(bits[keyword] for keyword in bits.keys() & keywords)


# Reading


def decode(data: bytes, aux: Mapping[bytes, bytes], skipped: set[str]) -> Record:
    """Decode a record, given the file's aux fields. Describe what is unusable in ``skipped``."""
    reader = FieldReader(Source(data))
    definitions = []
    aliases: dict[bytes, bytes] = {}
    try:
        for _ in range(reader.unsigned()):
            name = _read_string(reader)
            shown = repr(name).removeprefix("b")
            flags = reader.unsigned()
            unsupported: list[str] = []
            definition = _read_index(reader, name, flags, unsupported)
            if flags & _HAS_SYNONYMS:
                _skip_synonyms(reader)
                skipped.add(f"the synonyms of the index {shown}")
            reader.signed()  # TEMPORARY's timeout
            its_aliases = _read_strings(reader)
            try:
                definitions.append(_completed(definition, aux, unsupported))
            except Error as error:
                skipped.add(f"the index {shown} ({error.text.decode('utf-8', 'replace')})")
            else:
                aliases |= dict.fromkeys(its_aliases, name)
    except ValueError as error:
        skipped.add(f"index definitions that cannot be decoded ({error})")
    return Record(definitions, aliases)


def _completed(
    definition: schema.Definition, aux: Mapping[bytes, bytes], unsupported: list[str]
) -> schema.Definition:
    """Return a definition with the parameters from aux fields. Raises Error if it is unusable."""
    if unsupported:
        raise left_out(unsupported[0])
    language_named(definition.language.encode(), "Invalid language")
    check_definition(definition)
    fields = list(definition.fields)
    for position, field in enumerate(fields):
        parameters = aux.get(_VECTOR_AUX % (position, definition.name))
        if parameters is not None and isinstance(field, schema.VectorField):
            exact = parse_vector_field(field.path, field.name, Arguments(parameters.split()))
            fields[position] = replace(field, algorithm=exact.algorithm, tuning=exact.tuning)
    return replace(definition, fields=tuple(fields))


def _read_index(
    reader: FieldReader, name: bytes, flags: int, unsupported: list[str]
) -> schema.Definition:
    """Read from the fields to the stop words. Add what this server lacks to ``unsupported``."""
    if flags & _IS_TEMPORARY:
        unsupported.append("TEMPORARY")
    keywords = _keywords_of(~flags, _STORAGE_BITS) + _keywords_of(flags, _INDEX_BITS)
    options = _attributes_for(keywords, INDEX_FLAGS)
    options["skips_initial_scan"] = b"SKIPINITIALSCAN" in keywords
    fields = tuple(_read_field(reader, unsupported) for _ in range(reader.unsigned()))
    source = schema.Source(_read_string(reader))
    options["prefixes"] = tuple(_read_strings(reader)) or (b"",)
    for attribute in INDEX_STRINGS.values():
        for value in _read_strings(reader):
            options[attribute] = value
    options["score"] = reader.double()
    options["language"] = _read_choice(reader, _LANGUAGES)
    if flags & _HAS_STOP_WORDS:
        options["stop_words"] = tuple(reader.string() for _ in range(reader.unsigned()))
    return schema.Definition(name=name, source=source, fields=fields, **options)


def _read_field(reader: FieldReader, unsupported: list[str]) -> schema.Field:
    name = _read_string(reader)
    [path] = _read_strings(reader) or [name]
    [kind] = _keywords_of(reader.unsigned(), _KIND_BITS)
    keywords = _keywords_of(reader.unsigned(), _OPTION_BITS)
    reader.signed()  # the position among the sortable fields
    field = _read_kind(reader, kind, path, name)
    unsupported += [word.decode() for word in (kind, *keywords) if word in _UNSUPPORTED]
    options = _attributes_for(keywords, FIELD_FLAGS)
    require(all(hasattr(field, attribute) for attribute in options), "option of a field")
    return replace(field, **options)


def _read_kind(reader: FieldReader, kind: bytes, path: bytes, name: bytes) -> schema.Field:
    match kind:
        case b"TEXT":
            reader.unsigned()  # the position among the text fields
            return schema.TextField(path=path, name=name, weight=reader.double())
        case b"TAG":
            is_case_sensitive = bool(reader.unsigned() & _TAG_CASE_SENSITIVE)
            separator = _read_string(reader)
            require(len(separator) <= 1 and separator != b"\0", "separator")
            return schema.TagField(
                path=path, name=name, separator=separator, is_case_sensitive=is_case_sensitive
            )
        case b"NUMERIC":
            return schema.NumericField(path=path, name=name)
        case b"VECTOR":
            return _read_vector(reader, path, name)
        case b"GEOSHAPE":
            reader.unsigned()  # the coordinate system
    return schema.GeoField(path=path, name=name)


def _read_vector(reader: FieldReader, path: bytes, name: bytes) -> schema.VectorField:
    reader.unsigned()  # the size in bytes
    is_hnsw = reader.unsigned() == _TIERED
    if is_hnsw:
        require(reader.unsigned() == _HNSW, "vector algorithm")
        reader.unsigned()  # a setting of the buffer
    component_type = schema.ComponentType(_read_choice(reader, list(_COMPONENT_BYTES)))
    dimensions = reader.unsigned()
    metric = schema.Metric(_read_choice(reader, _METRICS))
    reader.unsigned()  # whether a document may have several vectors
    tuning = []
    for parameter, default in (_HNSW_DEFAULTS if is_hnsw else _FLAT_DEFAULTS).items():
        value = min(reader.unsigned(), INT64_MAX)  # the most that FT.CREATE accepts
        if value != default:
            tuning.append(schema.TuningParameter(parameter, value))
    return schema.VectorField(
        path=path,
        name=name,
        algorithm=schema.Algorithm.HNSW if is_hnsw else schema.Algorithm.FLAT,
        component_type=component_type,
        dimensions=dimensions,
        metric=metric,
        tuning=tuple(tuning),
    )


def _skip_synonyms(reader: FieldReader) -> None:
    for _ in range(reader.unsigned()):
        _read_string(reader)  # a word
        _read_strings(reader)  # its groups


def _read_string(reader: FieldReader) -> bytes:
    return reader.string().removesuffix(b"\0")


def _read_strings(reader: FieldReader) -> list[bytes]:
    return [_read_string(reader) for _ in range(reader.unsigned())]


def _read_choice[T](reader: FieldReader, choices: Sequence[T]) -> T:
    position = reader.unsigned()
    require(position < len(choices), "language, type or metric")
    return choices[position]


def _keywords_of(flags: int, bits: Mapping[bytes, int]) -> list[bytes]:
    return [keyword for keyword, bit in bits.items() if flags & bit]


def _attributes_for(keywords: Sequence[bytes], flags: Mapping[bytes, str]) -> dict[str, Any]:
    return {flags[keyword]: True for keyword in keywords if keyword in flags}

"""The syntax of FT.CREATE: from its arguments to a ``Definition``, and back.

Both directions use the same tables, which map a keyword to the attribute that it sets.

The syntax is ambiguous: in ``title TEXT weight NUMERIC``, the second field reads as an option of
the first. Such a field can only be the first of its command, so a definition may need FT.ALTER too.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import replace
from enum import Enum
from typing import Any, Final

from pyredis.modules.search.analysis import language_named
from pyredis.modules.search.arguments import Arguments, decode, encode, left_out
from pyredis.modules.search.schema import (
    Algorithm,
    ComponentType,
    Definition,
    Field,
    GeoField,
    Metric,
    NumericField,
    Source,
    TagField,
    TextField,
    TuningParameter,
    VectorField,
)
from pyredis.protocol.resp import Error

FIELDS_MAX: Final = 1024
TEXT_FIELDS_MAX: Final = 128
DIMENSIONS_MAX: Final = 32_768
_FEW_TEXT_FIELDS: Final = 32
_WEIGHT_MAX: Final = 1e9

INDEX_FLAGS: Final = {
    b"NOFREQS": "omits_frequencies",
    b"NOFIELDS": "omits_fields",
    b"NOOFFSETS": "omits_positions",
    b"NOHL": "omits_highlights",
    b"MAXTEXTFIELDS": "allows_many_text_fields",
}
INDEX_STRINGS: Final = {
    b"FILTER": "filter",
    b"LANGUAGE_FIELD": "language_field",
    b"SCORE_FIELD": "score_field",
    b"PAYLOAD_FIELD": "payload_field",
}

# Redis wants the options of a field's kind first, and those about sorting after them.
_KIND_FLAGS: Final = {
    b"NOSTEM": "is_unstemmed",
    b"CASESENSITIVE": "is_case_sensitive",
    b"WITHSUFFIXTRIE": "has_suffix_trie",
    b"INDEXEMPTY": "indexes_empty",
    b"INDEXMISSING": "indexes_missing",
}
_SORTING_FLAGS: Final = {
    b"SORTABLE": "is_sortable",
    b"UNF": "is_unnormalized",
    b"NOINDEX": "is_unindexed",
}
FIELD_FLAGS: Final = _KIND_FLAGS | _SORTING_FLAGS
_FIELD_OPTIONS: Final = {*FIELD_FLAGS, b"WEIGHT", b"PHONETIC", b"SEPARATOR"}

_TUNING_NAMES: Final = {
    Algorithm.FLAT: b"INITIAL_CAP BLOCK_SIZE".split(),
    Algorithm.HNSW: b"INITIAL_CAP BLOCK_SIZE M EF_CONSTRUCTION EF_RUNTIME EPSILON".split(),
    Algorithm.SVS_VAMANA: (
        b"GRAPH_MAX_DEGREE CONSTRUCTION_WINDOW_SIZE SEARCH_WINDOW_SIZE EPSILON COMPRESSION "
        b"TRAINING_THRESHOLD REDUCE"
    ).split(),
}
_COMPRESSIONS: Final = b"LVQ4 LVQ8 LVQ4X4 LVQ4X8 LEANVEC4X8 LEANVEC8X8".split()
_MANDATORY: Final = {"TYPE": "component_type", "DIM": "dimensions", "DISTANCE_METRIC": "metric"}


def parse_definition(name: bytes, words: Sequence[bytes]) -> Definition:
    """Parse the arguments of FT.CREATE that follow the name. Raises Error."""
    arguments = Arguments(words)
    options: dict[str, Any] = {}
    while not arguments.accept(b"SCHEMA"):
        if not arguments:
            raise Error("No schema found")
        options |= _index_option(arguments)
    definition = _with_fields(Definition(name=name, **options), arguments)
    if len(definition.text_fields) > _FEW_TEXT_FIELDS:
        definition = replace(definition, allows_many_text_fields=True)
    check_definition(definition)
    return definition


def extend_definition(definition: Definition, arguments: Arguments) -> Definition:
    """Return a definition that also has the fields of FT.ALTER's arguments. Raises Error."""
    extended = _with_fields(definition, arguments)
    check_definition(extended)
    return extended


def check_definition(definition: Definition) -> None:
    """Raise Error unless a definition, from a command or from a file, is valid."""
    if not 0 <= definition.score <= 1:
        raise Error("Invalid score")
    if not definition.fields:
        raise Error("Fields arguments are missing")
    if len(definition.fields) > FIELDS_MAX:
        raise Error(f"Schema is limited to {FIELDS_MAX} fields")
    if len(definition.text_fields) > TEXT_FIELDS_MAX:
        raise Error(f"Schema is limited to {TEXT_FIELDS_MAX} TEXT fields")
    if len(definition.text_fields) > _FEW_TEXT_FIELDS and not definition.allows_many_text_fields:
        raise Error("Cannot add more TEXT fields: the index was created without MAXTEXTFIELDS")
    for field in definition.fields:
        if definition.field(field.name) is not field:
            raise Error(b"Duplicate field in schema - %b" % field.name)
        _check_field(field)


def _check_field(field: Field) -> None:
    if field.is_unindexed and field.indexes_missing:
        message = b"Field `%b` cannot be defined with both `NOINDEX` and `INDEXMISSING`"
        raise Error(message % field.name)
    if isinstance(field, TextField) and not 0 <= field.weight <= _WEIGHT_MAX:
        raise Error("Bad arguments for weight: Value is outside acceptable bounds")
    if isinstance(field, VectorField) and not 1 <= field.dimensions <= DIMENSIONS_MAX:
        raise Error(f"ERR a vector can have 1 to {DIMENSIONS_MAX} dimensions")
    if isinstance(field, VectorField) and flags_of(field, _SORTING_FLAGS):
        raise Error(b"Field `%b` is a vector, which has no options for sorting" % field.name)


def _index_option(arguments: Arguments) -> dict[str, Any]:
    """Consume one option before SCHEMA, and return the attribute that it sets."""
    word = arguments.take("FT.CREATE")
    match word.upper():
        case b"ON":
            source = arguments.take("ON")
            return {"source": _choice(Source, source, f"Invalid rule type: {decode(source)}")}
        case b"PREFIX":
            return {"prefixes": tuple(arguments.counted("PREFIX")) or (b"",)}
        case b"STOPWORDS":
            return {"stop_words": tuple(arguments.counted("STOPWORDS"))}
        case b"LANGUAGE":
            return {"language": language_named(arguments.take("LANGUAGE"), "Invalid language")}
        case b"SCORE":
            return {"score": arguments.number("SCORE")}
        case b"SKIPINITIALSCAN":
            return {"skips_initial_scan": True}
        case b"TEMPORARY" | b"INDEXALL" as keyword:
            raise left_out(decode(keyword))
        case keyword if keyword in INDEX_FLAGS:
            return {INDEX_FLAGS[keyword]: True}
        case keyword if keyword in INDEX_STRINGS:
            return {INDEX_STRINGS[keyword]: arguments.take(decode(keyword))}
    raise Error(b"Unknown argument `%b`" % word)


def _choice[Choice: Enum](choices: type[Choice], word: bytes, error: str) -> Choice:
    try:
        return choices(word.upper())
    except ValueError:
        raise Error(error) from None


def _with_fields(definition: Definition, arguments: Arguments) -> Definition:
    if not arguments:
        raise Error("Fields arguments are missing")
    fields = list(definition.fields)
    while arguments and len(fields) <= FIELDS_MAX:  # One more suffices for the error.
        fields.append(_with_options(_field(definition.source, arguments), arguments))
    return replace(definition, fields=tuple(fields))


def _field(source: Source, arguments: Arguments) -> Field:
    """Consume a field up to its options."""
    path = arguments.take("SCHEMA")
    name = arguments.take("AS") if arguments.accept(b"AS") else path
    if not arguments:
        raise Error(b"Field `%b` does not have a type" % name)
    match arguments.keyword():
        case TextField.kind:
            return TextField(path=path, name=name)
        case TagField.kind:
            return TagField(path=path, name=name, separator=b"," if source is Source.HASH else b"")
        case NumericField.kind:
            return NumericField(path=path, name=name)
        case GeoField.kind:
            return GeoField(path=path, name=name)
        case VectorField.kind:
            return parse_vector_field(path, name, arguments)
        case b"GEOSHAPE":
            raise left_out("GEOSHAPE")
    raise Error(b"Invalid field type for field `%b`" % name)


def _with_options(field: Field, arguments: Arguments) -> Field:
    options: dict[str, Any] = {}
    while option := _kind_option(field, arguments):
        options |= option
    while arguments.peek() in _SORTING_FLAGS and not isinstance(field, VectorField):
        options[_SORTING_FLAGS[arguments.keyword()]] = True
    return replace(field, **options)


def _kind_option(field: Field, arguments: Arguments) -> dict[str, Any]:
    """Consume an option of the field's kind, if one follows; return the attribute that it sets."""
    if isinstance(field, TextField) and arguments.accept(b"WEIGHT"):
        return {"weight": arguments.number("weight")}
    if isinstance(field, TextField) and arguments.accept(b"PHONETIC"):
        raise left_out("PHONETIC")
    if isinstance(field, TagField) and arguments.accept(b"SEPARATOR"):
        separator = arguments.take("SEPARATOR")
        if len(separator) != 1 or separator == b"\0":  # in an RDB file, NUL means none
            raise Error(b"Tag separator must be a single character. Got `%b`" % separator)
        return {"separator": separator}
    attribute = _KIND_FLAGS.get(arguments.peek())
    if attribute is not None and hasattr(field, attribute):
        arguments.keyword()
        return {attribute: True}
    return {}


def parse_vector_field(path: bytes, name: bytes, arguments: Arguments) -> VectorField:
    """Consume the algorithm and the parameters that follow VECTOR. Raises Error."""
    algorithm = _vector_choice(Algorithm, arguments, "vector similarity algorithm")
    title = decode(algorithm.value)
    what = f"vector similarity {title} index"
    parameters = Arguments(arguments.counted("vector similarity number of parameters"))
    found: dict[str, Any] = {}
    tuning: dict[bytes, TuningParameter] = {}
    while parameters:
        word = parameters.take(what)
        match word.upper():
            case b"TYPE":
                found["component_type"] = _vector_choice(ComponentType, parameters, f"{what} type")
            case b"DIM":
                found["dimensions"] = parameters.integer(f"{what} dim", low=1)
            case b"DISTANCE_METRIC":
                found["metric"] = _vector_choice(Metric, parameters, f"{what} metric")
            case keyword if keyword in _TUNING_NAMES[algorithm]:
                value = _tuning_value(keyword, parameters, f"{what} {decode(keyword)}")
                tuning[keyword] = TuningParameter(keyword, value)
            case _:
                raise Error(f"Bad arguments for algorithm {title}: {decode(word)}")
    for parameter, attribute in _MANDATORY.items():
        if attribute not in found:
            raise Error(
                f"Missing mandatory parameter: cannot create {title} index "
                f"without specifying {parameter} argument"
            )
    found["tuning"] = tuple(tuning.values())
    return VectorField(path=path, name=name, algorithm=algorithm, **found)


def _vector_choice[Choice: Enum](choices: type[Choice], arguments: Arguments, what: str) -> Choice:
    return _choice(choices, arguments.take(what), f"Bad arguments for {what}: Unknown argument")


def _tuning_value(name: bytes, parameters: Arguments, what: str) -> int | float | bytes:
    if name == b"COMPRESSION":
        if parameters.peek() not in _COMPRESSIONS:
            raise Error(f"Bad arguments for {what}: Unknown argument")
        return parameters.take(what)
    if name == b"EPSILON":
        epsilon = parameters.number(what)
        if not 0 <= epsilon < math.inf:
            raise Error(f"Bad arguments for {what}: Value is outside acceptable bounds")
        return epsilon
    return parameters.integer(what)


def definition_commands(definition: Definition) -> list[list[bytes]]:
    """Return the requests that make a definition: FT.CREATE, and FT.ALTER where it is needed."""
    first, *others = definition.fields
    creation = [b"FT.CREATE", definition.name, *_index_arguments(definition)]
    commands = [[*creation, b"SCHEMA", *_field_arguments(first)]]
    for field in others:
        if field.path.upper() in _FIELD_OPTIONS:
            commands.append([b"FT.ALTER", definition.name, b"SCHEMA", b"ADD"])
        commands[-1] += _field_arguments(field)
    return commands


def _index_arguments(definition: Definition) -> list[bytes]:
    words = [b"ON", definition.source.value]
    words += [b"PREFIX", *_counted(definition.prefixes)]
    words += [b"LANGUAGE", encode(definition.language), b"SCORE", b"%r" % definition.score]
    for keyword, attribute in INDEX_STRINGS.items():
        if (value := getattr(definition, attribute)) is not None:
            words += [keyword, value]
    words += flags_of(definition, INDEX_FLAGS)
    if definition.skips_initial_scan:
        words.append(b"SKIPINITIALSCAN")
    if definition.stop_words is not None:
        words += [b"STOPWORDS", *_counted(definition.stop_words)]
    return words


def flags_of(record: Definition | Field, flags: Mapping[bytes, str]) -> list[bytes]:
    """Return those keywords of a table of flags that are set in a record."""
    return [keyword for keyword, attribute in flags.items() if getattr(record, attribute, False)]


def _counted(words: Sequence[bytes]) -> list[bytes]:
    return [b"%d" % len(words), *words]


def _field_arguments(field: Field) -> list[bytes]:
    words = [field.path, b"AS", field.name, field.kind]
    match field:
        case TextField():
            words += [b"WEIGHT", b"%r" % field.weight]
        case TagField() if field.separator:
            words += [b"SEPARATOR", field.separator]
        case VectorField():
            words += vector_arguments(field)
    return words + flags_of(field, FIELD_FLAGS)


def vector_arguments(field: VectorField) -> list[bytes]:
    """Return the algorithm and the parameters of a field, which are only keywords and numbers."""
    parameters = [b"TYPE", field.component_type.value, b"DIM", b"%d" % field.dimensions]
    parameters += [b"DISTANCE_METRIC", field.metric.value]
    for name, value in field.tuning:
        parameters += [name, value if isinstance(value, bytes) else b"%r" % value]
    return [field.algorithm.value, *_counted(parameters)]

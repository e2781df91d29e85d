"""The commands that describe an index and its content.

Libraries read the schema back from FT.INFO, some of them by position, so the order of its entries
is that of Redis. It has no statistics about what does not exist here, such as garbage collection.
"""

from itertools import chain
from math import nan
from typing import Final

from pyredis.engine.sessions.session import Block
from pyredis.modules.family import FamilyCommands, info_reply
from pyredis.modules.search.access import check_access, check_database, index_not_found
from pyredis.modules.search.analysis import stop_words_of
from pyredis.modules.search.arguments import encode
from pyredis.modules.search.catalog import catalog_of
from pyredis.modules.search.documents import load_all
from pyredis.modules.search.index import Failures, Index
from pyredis.modules.search.indexes.inverted import POSITION_BYTES
from pyredis.modules.search.limits import QueryLimits
from pyredis.modules.search.live_index import content_of
from pyredis.modules.search.schema import (
    DEFAULT_LANGUAGE,
    Algorithm,
    Definition,
    Field,
    TagField,
    TextField,
    VectorField,
)
from pyredis.modules.search.schema_syntax import (
    FIELD_FLAGS,
    INDEX_FLAGS,
    INDEX_STRINGS,
    flags_of,
)
from pyredis.node.context import DataContext
from pyredis.protocol.resp import Error, Reply, SetReply, Simple

command = FamilyCommands("search", since="1.0.0")

_MB: Final = 1 << 20
_FLAG_ORDER: Final = (
    b"CASESENSITIVE SORTABLE UNF NOSTEM NOINDEX WITHSUFFIXTRIE INDEXEMPTY INDEXMISSING".split()
)
_REPORTED_TUNING: Final[dict[Algorithm, dict[bytes, Reply]]] = {
    Algorithm.FLAT: {},
    Algorithm.HNSW: {b"M": 16, b"ef_construction": 200},
    Algorithm.SVS_VAMANA: {
        b"graph_max_degree": 32,
        b"construction_window_size": 200,
        b"compression": b"NO_COMPRESSION",
        b"reduce": None,
    },
}
"""The parameters that FT.INFO shows for each algorithm, with Redis' defaults, if any."""


def _existing(ctx: DataContext, name: bytes) -> Index:
    check_access(ctx, name)
    index = catalog_of(ctx).find(name)
    if index is None:
        raise index_not_found(name)
    check_database(ctx)
    return index


@command.read("FT.TAGVALS", 3, "index:string field", "O(N) for N distinct tags", keys=())
def ft_tagvals(ctx: DataContext, name: bytes, field_name: bytes) -> Reply | Block:
    """Returns the distinct tags in a field."""
    if block := catalog_of(ctx).wait_for(ctx, name):
        return block
    index = _existing(ctx, name)
    if field_name not in index.tags:
        raise Error("Not a tag field" if index.definition.field(field_name) else "No such field")
    limits = QueryLimits(ctx.engine.clock_ns, ctx.config.search_timeout)
    return SetReply(map(encode, limits.timed(index.tags[field_name].terms())))


@command.read("FT.MGET", -3, "index:string name [name ...]", "O(N) for N fields", keys=())
def ft_mget(ctx: DataContext, name: bytes, *keys: bytes) -> Reply | Block:
    """Returns the fields of documents, and null for each key that is not in the index."""
    return catalog_of(ctx).wait_for(ctx, name) or _documents(ctx, name, list(keys))


@command.read("FT.GET", 3, "index:string name", "O(N) for N fields", keys=())
def ft_get(ctx: DataContext, name: bytes, key: bytes) -> Reply | Block:
    """Returns the fields of a document, or null if its key is not in the index."""
    return catalog_of(ctx).wait_for(ctx, name) or _documents(ctx, name, [key])[0]


def _documents(ctx: DataContext, name: bytes, keys: list[bytes]) -> list[Reply]:
    index = _existing(ctx, name)
    hidden = index.definition.hidden_names
    limits = QueryLimits(ctx.engine.clock_ns, ctx.config.search_timeout)
    found: dict[bytes, Reply] = {}
    for key in filter(index.__contains__, keys):
        content = content_of(ctx.db, key, index.definition.source)
        assert content is not None, "the index has a document that does not exist"
        fields = [pair for pair in load_all(content).items() if pair[0] not in hidden]
        strings = list(chain.from_iterable(fields))
        limits.hold_strings(strings)
        found[key] = strings
    return [found.get(key) for key in keys]


@command.read("FT.INFO", 2, "index:string", "O(F) for F fields", keys=())
def ft_info(ctx: DataContext, name: bytes) -> Reply:
    """Returns the definition of an index, and statistics."""
    catalog = catalog_of(ctx)
    if catalog.definition(name) is None:
        # This is the text of RediSearch 2.10, by which libraries test whether an index exists.
        raise Error("Unknown index name")
    index = _existing(ctx, name)
    definition = index.definition
    progress = catalog.progress(name)
    cursors = {
        b"global_total": len(catalog.cursors),
        b"index_total": catalog.cursors.count(definition.name),
    }
    info: dict[bytes, Reply] = {
        b"index_name": definition.name,
        b"index_options": [Simple(flag) for flag in flags_of(definition, INDEX_FLAGS)],
        b"index_definition": _describe_definition(definition),
        b"attributes": [_describe_field(ctx, definition, field) for field in definition.fields],
        **_sizes(index),
        b"hash_indexing_failures": index.failures.count,
        b"indexing": int(progress < 1),
        b"percent_indexed": float(progress),
        b"number_of_uses": index.query_count,
        b"cursor_stats": info_reply(cursors),
    }
    if definition.stop_words is not None:
        info[b"stopwords_list"] = sorted(map(encode, stop_words_of(definition)))
    info |= _describe_failures(index.failures)
    info[b"field statistics"] = [
        info_reply(_names(field) | _describe_failures(index.failures_by_field[field.name]))
        for field in definition.fields
    ]
    return info_reply(info)


def _describe_definition(definition: Definition) -> Reply:
    described: dict[bytes, Reply] = {
        b"key_type": Simple(definition.source.value),
        b"prefixes": list(definition.prefixes),
    }
    if definition.language != DEFAULT_LANGUAGE:
        described[b"default_language"] = encode(definition.language)
    described[b"default_score"] = definition.score
    for keyword, attribute in INDEX_STRINGS.items():
        if (value := getattr(definition, attribute)) is not None:
            described[keyword.lower()] = value
    return info_reply(described)


def _names(field: Field) -> dict[bytes, Reply]:
    return {b"identifier": field.path, b"attribute": field.name}


def _describe_field(ctx: DataContext, definition: Definition, field: Field) -> Reply:
    described = _names(field) | {b"type": Simple(field.kind)} | _parameters(field)
    present = flags_of(field, FIELD_FLAGS)
    if field.is_sortable and definition.sorts_unnormalized(field):
        present.append(b"UNF")
    flags = [Simple(flag) for flag in _FLAG_ORDER if flag in present]
    if ctx.resp3:
        return info_reply({**described, b"flags": flags})
    return [*chain.from_iterable(described.items()), *flags]


def _parameters(field: Field) -> dict[bytes, Reply]:
    match field:
        case TextField():
            return {b"WEIGHT": field.weight}
        case TagField():
            return {b"SEPARATOR": field.separator}
        case VectorField():
            given = dict(field.tuning)
            defaults = _REPORTED_TUNING[field.algorithm]
            tuning = {name: given.get(name.upper(), value) for name, value in defaults.items()}
            return {
                b"algorithm": Simple(field.algorithm.value),
                b"data_type": Simple(field.component_type.value),
                b"dim": field.dimensions,
                b"distance_metric": Simple(field.metric.value),
                **{name: value for name, value in tuning.items() if value is not None},
            }
    return {}


def _sizes(index: Index) -> dict[bytes, Reply]:
    """Return counts and memory. Redis calls a posting a record, and a position an offset."""
    inverted = [*index.text.by_field.values(), *index.tags.values()]
    ordered = index.ordered.values()
    postings = sum(inverted_index.posting_count for inverted_index in inverted) + sum(
        map(len, ordered)
    )
    positions = sum(inverted_index.position_count for inverted_index in inverted)
    postings_bytes = sum(inverted_index.memory_bytes for inverted_index in inverted)
    postings_bytes += sum(ordered_index.memory_bytes for ordered_index in ordered)
    return {
        b"num_docs": len(index),
        b"max_doc_id": index.last_id,
        b"num_terms": len(index.text.vocabulary),
        b"num_records": postings,
        b"inverted_sz_mb": postings_bytes / _MB,
        b"vector_index_sz_mb": sum(
            vector_index.memory_bytes for vector_index in index.vectors.values()
        )
        / _MB,
        b"offset_vectors_sz_mb": POSITION_BYTES * positions / _MB,
        b"doc_table_size_mb": index.entries_bytes / _MB,
        b"sortable_values_size_mb": index.sort_values_bytes / _MB,
        b"key_table_size_mb": index.ids_bytes / _MB,
        b"total_index_memory_sz_mb": index.memory_bytes / _MB,
        b"records_per_doc_avg": _ratio(postings, len(index)),
        b"bytes_per_record_avg": _ratio(postings_bytes, postings),
        b"offsets_per_term_avg": _ratio(positions, postings),
        b"offset_bits_per_record_avg": _ratio(8 * POSITION_BYTES * positions, positions),
    }


def _ratio(total: int, count: int) -> float:
    return total / count if count else nan


def _describe_failures(failures: Failures) -> dict[bytes, Reply]:
    has_failed = failures.count > 0
    described: dict[bytes, Reply] = {
        b"indexing failures": failures.count,
        b"last indexing error": encode(failures.last_message) if has_failed else b"N/A",
        b"last indexing error key": failures.last_key if has_failed else b"N/A",
    }
    return {b"Index Errors": info_reply(described)}

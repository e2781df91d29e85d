"""FT.SEARCH: runs a query, ranks its hits, and loads the documents of one page."""

from collections.abc import Iterator, Mapping
from itertools import chain
from math import isnan
from typing import Final, NamedTuple

from pyredis.engine.sessions.session import Block
from pyredis.modules.family import FamilyCommands, info_reply
from pyredis.modules.search import documents
from pyredis.modules.search.access import index_to_query
from pyredis.modules.search.documents import Content
from pyredis.modules.search.handlers.search_request import Column, SearchRequest
from pyredis.modules.search.index import SortValue
from pyredis.modules.search.limits import QueryLimits
from pyredis.modules.search.live_index import content_of
from pyredis.modules.search.query.execution import Hit, Result, run_query
from pyredis.modules.search.schema import NumericField, Source
from pyredis.node.context import DataContext
from pyredis.protocol.resp import Error, Reply, Simple

command = FamilyCommands("search", since="1.0.0")

_USAGE: Final = (
    "index:string query [NOCONTENT] [VERBATIM] [NOSTOPWORDS] [WITHSCORES] [WITHPAYLOADS] "
    "[WITHSORTKEYS] [FILTER numeric-field min max] [GEOFILTER geo-field lon lat radius unit] "
    "[INKEYS count name [name ...]] [INFIELDS count field [field ...]] "
    "[RETURN count identifier [identifier ...]] [SLOP slop:integer] [TIMEOUT timeout] [INORDER] "
    "[LANGUAGE language] [SCORER scorer] [PAYLOAD payload] [SORTBY sortby order=[ASC | DESC]] "
    "[LIMIT offset count] [PARAMS count name value [name value ...]] [DIALECT dialect:integer]"
)
_COMPLEXITY: Final = (
    "O(M log M) for the M matches of the most selective condition. O(N * D) to compare N vectors "
    "of D dimensions"
)

type _Fields = dict[bytes, bytes | None]


class _Row(NamedTuple):
    """One hit in a reply. ``details`` has what the WITH options ask for, by its name in RESP3."""

    key: bytes
    details: dict[bytes, Reply]
    content: _Fields | None


class _Page(NamedTuple):
    """The number of all hits, and the rows of those that LIMIT asks for."""

    total: int
    rows: list[_Row]
    warnings: list[bytes]


@command.read("FT.SEARCH", -3, _USAGE, _COMPLEXITY, keys=())
def ft_search(ctx: DataContext, name: bytes, query: bytes, *words: bytes) -> Reply | Block:
    """Returns the number of documents that match a query, and the first of them."""
    index = index_to_query(ctx, name)
    if isinstance(index, Block):
        return index
    request = SearchRequest.parse(words, ctx.config)
    limits = QueryLimits(ctx.engine.clock_ns, request.options.timeout_ms)
    page = _Pager(ctx, request, run_query(ctx, index, query, request.options, limits)).page()
    return _resp3_reply(page) if ctx.resp3 else _resp2_reply(page)


class _Pager:
    """Makes the page that a request asks for. Raises Error at the query's limits."""

    def __init__(self, ctx: DataContext, request: SearchRequest, result: Result) -> None:
        self._db = ctx.db
        self._request = request
        self._result = result
        self._definition = result.index.definition
        self._limits = result.limits
        self._sort_values = {} if request.sort_by is None else self._values_of(request.sort_by)

    def page(self) -> _Page:
        request, result = self._request, self._result
        ranking = self._ranking() if request.count else []
        chosen = ranking[request.offset : request.offset + request.count]
        rows = [self._row(result.hit(document)) for document in chosen]
        return _Page(len(result.documents), rows, result.warnings)

    def _ranking(self) -> list[int]:
        """Sort all hits. Ties are in the order of their last writes, which DESC reverses."""
        is_descending = self._request.is_descending
        last_write = self._result.index.last_writes.__getitem__
        by_age = sorted(self._result.documents, key=last_write, reverse=is_descending)
        if self._request.sort_by is None:
            return sorted(by_age, key=self._result.scores.__getitem__, reverse=True)
        values = self._sort_values
        with_value = [document for document in by_age if document in values]
        with_value.sort(key=values.__getitem__, reverse=is_descending)
        return with_value + [document for document in by_age if document not in values]

    def _values_of(self, name: bytes) -> Mapping[int, SortValue]:
        """Return a distance or a field for at least those hits that have it."""
        result = self._result
        if name in result.distances:
            distances = result.distances[name].items()
            return {document: value for document, value in distances if not isnan(value)}
        if name in result.index.sort_values:
            return result.index.sort_values[name]
        field = self._definition.field(name)
        if field is None:
            raise Error(b"Property `%b` not loaded nor in schema" % name)
        values = {}
        for hit in map(result.hit, result.documents):
            value = documents.load_first(self._content_of(hit), field.path)
            if isinstance(value, bytes):
                self._limits.hold(len(value))
                values[hit.document] = value
        return values

    def _row(self, hit: Hit) -> _Row:
        request = self._request
        content = None
        if not request.omits_content:
            columns = request.columns
            content = dict(self._columns(hit, columns)) if columns else self._whole_document(hit)
            for name in self._definition.hidden_names:
                content.pop(name, None)
            self._limits.hold_strings([*content, *content.values()])
        details: dict[bytes, Reply] = {}
        if request.with_scores:
            details[b"score"] = self._result.score(hit)
        if request.with_payloads:
            details[b"payload"] = self._result.index.entries[hit.document].payload
        if request.with_sort_keys:
            details[b"sortkey"] = self._sort_key(hit, content)
        return _Row(hit.key, details, content)

    def _sort_key(self, hit: Hit, content: _Fields | None) -> bytes | None:
        """Return the value by which a hit was sorted: a number after "#", or a string after "$"."""
        value = self._sort_values.get(hit.document)
        field = self._definition.field(self._request.sort_by or b"")
        if field and not field.is_sortable and content and not self._request.columns:
            # Redis has no copy of such a field. It reports the string that it loads with the hash.
            value = content.get(field.path, value)
        if value is None:
            return None
        return b"$" + value if isinstance(value, bytes) else b"#%.17g" % value

    def _whole_document(self, hit: Hit) -> _Fields:
        """Return the distances, the value by which the hit was sorted, and then its content."""
        computed: dict[bytes, SortValue] = {**hit.distances}
        if self._request.sort_by is not None and hit.document in self._sort_values:
            computed[self._request.sort_by] = self._sort_values[hit.document]
        stored = documents.load_all(self._content_of(hit))
        shown = {name: documents.format_value(value) for name, value in computed.items()}
        # A stored field replaces its normalized copy, but must not hide a distance.
        shown.update((name, value) for name, value in stored.items() if name not in hit.distances)
        return shown

    def _columns(self, hit: Hit, columns: list[Column]) -> Iterator[tuple[bytes, bytes | None]]:
        """Yield the title and value of each column that a hit has. Distances come first."""
        content = self._content_of(hit)
        ordered = sorted(columns, key=lambda projection: projection.source not in hit.distances)
        for source, title in self._limits.timed(ordered):
            field = self._definition.field(source)
            if source in hit.distances:
                yield title, documents.format_number(hit.distances[source])
            elif source == b"__key":
                yield title, hit.key
            elif isinstance(field, NumericField) and self._definition.source is Source.HASH:
                if (number := hit.sort_value(field)) is not None:
                    yield title, documents.format_value(number)
            else:
                path = source if field is None else field.path
                value = documents.load_first(content, path)
                if value is not documents.MISSING:
                    yield title, value

    def _content_of(self, hit: Hit) -> Content:
        content = content_of(self._db, hit.key, self._definition.source)
        assert content is not None, "the index has a document that does not exist"
        return content


def _resp2_reply(page: _Page) -> Reply:
    reply: list[Reply] = [page.total]
    for row in page.rows:
        reply += [row.key, *row.details.values()]
        if row.content is not None:
            reply.append(list(chain.from_iterable(row.content.items())))
    return reply


def _resp3_reply(page: _Page) -> Reply:
    results = []
    for row in page.rows:
        fields: dict[bytes, Reply] = {b"id": row.key, **row.details}
        if row.content is not None:
            fields[b"extra_attributes"] = row.content
        results.append(info_reply({**fields, b"values": []}))
    return info_reply(
        {
            b"attributes": [],
            b"total_results": page.total,
            b"format": Simple(b"STRING"),
            b"results": results,
            b"warning": [Simple(warning) for warning in page.warnings],
        }
    )

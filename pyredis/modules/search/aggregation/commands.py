"""FT.AGGREGATE and FT.CURSOR.

Differs from Redis: an error in any row is the reply. RediSearch 2.10 reports only one in the first
row, and otherwise ends the reply early, so that the client takes a part for the whole.
"""

from itertools import chain
from typing import TYPE_CHECKING

from pyredis.commands.args import integer
from pyredis.engine.sessions.session import Block
from pyredis.modules.family import FamilyCommands, info_reply
from pyredis.modules.search.access import index_to_query
from pyredis.modules.search.aggregation.cursors import Cursor, Cursors
from pyredis.modules.search.aggregation.pipeline import Page, Pipeline
from pyredis.modules.search.aggregation.request import COUNT_MAX, parse_request
from pyredis.modules.search.arguments import Arguments
from pyredis.modules.search.catalog import catalog_of
from pyredis.node.context import DataContext
from pyredis.protocol.resp import OK, Error, Reply, Simple

if TYPE_CHECKING:
    from pyredis.engine.acl.user import User

command = FamilyCommands("search", since="1.1.0")


@command.read(
    "FT.AGGREGATE",
    -3,
    "index:string query [VERBATIM] [ADDSCORES] [LOAD count field [field ...]] "
    "[GROUPBY nargs property [property ...] [REDUCE function nargs [arg [arg ...]] [AS name]]] "
    "[SORTBY nargs property [property ...] [MAX num]] [APPLY expression AS name] "
    "[FILTER expression] [LIMIT offset num] [WITHCURSOR [COUNT count] [MAXIDLE milliseconds]] "
    "[PARAMS nargs name value [name value ...]] [SCORER scorer] [TIMEOUT timeout] "
    "[DIALECT dialect]",
    "That of the query, and O(N) for each step with N rows; O(N log N) for SORTBY.",
    keys=(),
)
def ft_aggregate(ctx: DataContext, name: bytes, query: bytes, *words: bytes) -> Reply | Block:
    """Runs a query, and transforms, groups, sorts and filters what it finds."""
    index = index_to_query(ctx, name)
    if isinstance(index, Block):
        return index
    request = parse_request(ctx, query, words)
    pipeline = Pipeline(ctx, index, request)
    if request.paging is None:
        return _reply(ctx, pipeline.read(COUNT_MAX))

    page = pipeline.read(request.paging.count)
    if len(page.rows) < request.paging.count:
        return [_reply(ctx, page), 0]
    cursor = Cursor(
        index_name=index.definition.name,
        pipeline=pipeline,
        paging=request.paging,
        user=_user_of(ctx),
        memory_bytes=pipeline.measure_bytes(),
        used_ms=ctx.monotonic_ms,
    )
    return [_reply(ctx, page), catalog_of(ctx).cursors.open(cursor)]


@command.read(
    "FT.CURSOR",
    -4,
    "action=<READ | DEL> index:string cursor-id [COUNT count]",
    "O(N) for a page of N rows.",
    keys=(),
)
def ft_cursor(
    ctx: DataContext, action: bytes, name: bytes, id_text: bytes, *words: bytes
) -> Reply | Block:
    """Reads the next page of a cursor of FT.AGGREGATE, or closes the cursor."""
    catalog = catalog_of(ctx)
    cursor_id = integer(id_text, "Bad cursor ID")
    cursor = catalog.cursors.find(cursor_id, _user_of(ctx))
    match action.upper():
        case b"READ":
            if cursor is None:
                raise Error(f"Cursor not found, id: {cursor_id}")
            cursor.paging.count = _count(Arguments(words)) or cursor.paging.count
            cursor.used_ms = ctx.monotonic_ms
            if block := catalog.wait_for(ctx, cursor.index_name):
                return block
            return _next_page(ctx, catalog.cursors, cursor_id, cursor)
        case b"DEL":
            if cursor is None:
                raise Error("Cursor does not exist")
            catalog.cursors.close(cursor_id)
            return OK
    raise Error("Unknown subcommand")


def _count(arguments: Arguments) -> int:
    """Return the COUNT of FT.CURSOR READ, which also holds for later pages; 0 if there is none."""
    count = arguments.integer("COUNT", high=COUNT_MAX) if arguments.accept(b"COUNT") else 0
    if arguments:
        raise Error(b"Unknown argument `%b`" % arguments.take("FT.CURSOR"))
    return count


def _next_page(ctx: DataContext, cursors: Cursors, cursor_id: int, cursor: Cursor) -> Reply:
    cursor.pipeline.execution.limits.restart()
    try:
        page = cursor.pipeline.read(cursor.paging.count)
    except Error as error:
        cursors.close(cursor_id)
        raise Error(error.text) from None
    if len(page.rows) < cursor.paging.count:
        cursors.close(cursor_id)
        cursor_id = 0
    return [_reply(ctx, page), cursor_id]


def _user_of(ctx: DataContext) -> User | None:
    name = ctx.session.user
    return None if name is None else ctx.node.acl.users.get(name)


def _reply(ctx: DataContext, page: Page) -> Reply:
    if not ctx.resp3:
        return [page.total, *(list(chain.from_iterable(row.items())) for row in page.rows)]
    return info_reply(
        {
            b"attributes": [],
            b"format": Simple(b"STRING"),
            b"results": [
                info_reply({b"extra_attributes": row, b"values": []}) for row in page.rows
            ],
            b"total_results": page.total,
            b"warning": list(map(Simple, page.warnings)),
        }
    )

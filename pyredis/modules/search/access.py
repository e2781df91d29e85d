"""Which indexes a client can reach.

A search names no keys, so the ACL check before the command cannot judge it. Instead, a user can
create, query or change an index only if they may read every possible key with its prefixes.

Removing the forbidden documents from the hits would not be enough. Scores, the expansions of a
pattern and the counts of FT.INFO depend on all documents, and so reveal what those contain.

Source: redis.io, "ACL", on the category ``search``.
"""

from pyredis.engine.sessions.session import Block
from pyredis.modules.search.catalog import catalog_of
from pyredis.modules.search.index import Index
from pyredis.modules.search.schema import Definition
from pyredis.node.context import DataContext
from pyredis.protocol.resp import Error
from pyredis.protocol.specs.registry import Entry


def index_not_found(name: bytes) -> Error:
    """Return the error for a name that is neither an index nor an alias."""
    return Error(b"SEARCH_INDEX_NOT_FOUND Index not found: %b" % name)


def check_database(ctx: DataContext) -> None:
    """Raise Error unless the client has selected database 0, which has all indexed keys."""
    if ctx.db.index != 0:
        raise Error("ERR search indexes exist only in database 0")


def check_access(ctx: DataContext, name: bytes) -> None:
    """Raise Error if a name or alias stands for an index that the current request may not use."""
    if (definition := catalog_of(ctx).definition(name)) is not None:
        check_prefixes(ctx, definition)


def index_to_query(ctx: DataContext, name: bytes) -> Index | Block:
    """Return an index that is up to date, or a ``Block`` that has the query tried again soon.

    Raises Error if there is none of this name or alias, or if the request may not use it.
    """
    check_access(ctx, name)
    catalog = catalog_of(ctx)
    if block := catalog.wait_for(ctx, name):
        return block
    index = catalog.find(name)
    if index is None:
        raise index_not_found(name)
    return index


def check_prefixes(ctx: DataContext, definition: Definition) -> None:
    """Raise Error unless the current request may read all keys that a definition can cover."""
    if not ctx.session.restricted:
        return
    if not ctx.node.enforcer.may_read_prefixes(
        ctx.session, _entry(ctx), ctx.argv, definition.prefixes
    ):
        raise Error("NOPERM User does not have the required permissions to query the index")


def check_deletable(ctx: DataContext, keys: list[bytes]) -> None:
    """Raise Error unless the current request may delete all of these keys."""
    if not ctx.session.restricted:
        return
    if not ctx.node.enforcer.may_write_keys(ctx.session, _entry(ctx), ctx.argv, keys):
        raise Error("NOPERM No permissions to delete one or more documents of the index")


def _entry(ctx: DataContext) -> Entry:
    entry = ctx.engine.table.find(ctx.argv)
    assert entry is not None
    return entry

"""Which indexes and documents a client can reach.

A search names no keys, so the ACL check before the command cannot judge it. Instead, the documents
that the user may not read are removed from what it finds.
"""

from __future__ import annotations

from collections.abc import Set
from typing import Final

from pyredis.commands.modules.search.budget import Budget
from pyredis.commands.modules.search.index import Index
from pyredis.node.context import DataContext
from pyredis.protocol.resp import Error
from pyredis.protocol.specs.registry import Entry

_CHECK_STEPS: Final = 3


def check_database(ctx: DataContext) -> None:
    """Raise Error unless the client has selected database 0, which has all indexed keys."""
    if ctx.db.index != 0:
        raise Error("ERR search indexes exist only in database 0")


def readable_keys(ctx: DataContext, keys: list[bytes]) -> list[bytes]:
    """Return the keys that the current request may read."""
    return ctx.node.enforcer.readable_keys(ctx.session, _entry(ctx), ctx.argv, keys)


def readable_documents(
    ctx: DataContext, index: Index, documents: Set[int], budget: Budget
) -> Set[int]:
    """Return the documents that the current request may read. Raises Error beyond the budget."""
    if ctx.node.enforcer.may_read_all_keys(ctx.session, _entry(ctx), ctx.argv):
        return documents
    budget.spend(_CHECK_STEPS * len(documents))
    keys = [index.entries[document].key for document in documents]
    return {index.ids[key] for key in readable_keys(ctx, keys)}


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

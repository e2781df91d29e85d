"""The commands that create, change and drop indexes and their aliases.

They need no library, so that a server without the extra can apply them from its AOF or its primary.
Those whose names end in IFX or IFNX ("if it exists", or not) are the forms that Redis propagates.
"""

from typing import Final

from pyredis.commands.data.keys import del_
from pyredis.engine.sessions.session import Block
from pyredis.modules.family import FamilyCommands
from pyredis.modules.search.access import (
    check_access,
    check_database,
    check_deletable,
    check_prefixes,
    index_not_found,
)
from pyredis.modules.search.arguments import Arguments, left_out
from pyredis.modules.search.catalog import catalog_of
from pyredis.modules.search.schema_syntax import extend_definition, parse_definition
from pyredis.node.context import DataContext
from pyredis.protocol.resp import OK, Error, Reply, SetReply
from pyredis.protocol.specs.registry import first

command = FamilyCommands("search", since="1.0.0")

_FIELDS: Final = "field-definition [field-definition ...]"
_CREATE: Final = (
    "index:string [ON source=<HASH | JSON>] [PREFIX count prefix [prefix ...]] [FILTER filter] "
    "[LANGUAGE language] [LANGUAGE_FIELD language-field] [SCORE score] [SCORE_FIELD score-field] "
    "[PAYLOAD_FIELD payload-field] [MAXTEXTFIELDS] [NOOFFSETS] [NOHL] [NOFIELDS] [NOFREQS] "
    f"[STOPWORDS count [stopword [stopword ...]]] [SKIPINITIALSCAN] SCHEMA {_FIELDS}"
)
_ALTER: Final = f"index:string SCHEMA ADD {_FIELDS}"
_ALIAS: Final = "alias index:string"
_BUILDING: Final = "O(F) for F fields. The N existing keys are indexed in the background, in O(N)"
_DROPPING: Final = "O(N) for N documents"


def _exists(ctx: DataContext, name: bytes) -> bool:
    return catalog_of(ctx).definition(name) is not None


@command.write("FT.CREATE", -5, _CREATE, _BUILDING, keys=())
def ft_create(ctx: DataContext, name: bytes, *words: bytes) -> Reply:
    """Creates an index of the hashes or JSON documents whose keys have certain prefixes."""
    if ctx.config.cluster_enabled:
        raise Error(
            "ERR search is not supported by pyredis in cluster mode: "
            "a node would find only the keys of its own slots"
        )
    if ctx.db.index != 0:
        raise Error("Cannot create index on db != 0")
    catalog = catalog_of(ctx)
    if name in catalog.names():
        raise Error("Index already exists")
    definition = parse_definition(name, words)
    check_prefixes(ctx, definition)
    check_access(ctx, name)  # The new index would hide an alias of that name.
    catalog.create(definition)
    return OK


@command.write("FT._CREATEIFNX", -5, _CREATE, _BUILDING, keys=())
def ft_createifnx(ctx: DataContext, name: bytes, *words: bytes) -> Reply:
    """Creates an index unless it exists."""
    return OK if name in catalog_of(ctx).names() else ft_create(ctx, name, *words)


@command.write("FT.ALTER", -5, _ALTER, _BUILDING, keys=())
def ft_alter(ctx: DataContext, name: bytes, *words: bytes) -> Reply:
    """Adds fields to the schema of an index."""
    catalog = catalog_of(ctx)
    definition = catalog.definition(name)
    if definition is None:
        raise index_not_found(name)
    check_prefixes(ctx, definition)
    catalog.alter(extend_definition(definition, _added_fields(words)))
    return OK


@command.write("FT._ALTERIFNX", -5, _ALTER, _BUILDING, keys=())
def ft_alterifnx(ctx: DataContext, name: bytes, *words: bytes) -> Reply:
    """Adds fields to the schema of an index, unless it has the first of them."""
    arguments = _added_fields(words)
    path = arguments.take("ADD")
    field_name = arguments.take("AS") if arguments.accept(b"AS") else path
    definition = catalog_of(ctx).definition(name)
    if definition is not None and definition.field(field_name) is not None:
        return OK
    return ft_alter(ctx, name, *words)


def _added_fields(words: tuple[bytes, ...]) -> Arguments:
    """Return the arguments of FT.ALTER that follow SCHEMA ADD."""
    arguments = Arguments(words)
    if arguments.accept(b"SKIPINITIALSCAN"):
        raise left_out("SKIPINITIALSCAN of FT.ALTER")
    if not arguments.accept(b"SCHEMA"):
        raise Error("ALTER must be followed by SCHEMA")
    if not arguments.accept(b"ADD"):
        raise Error("Unknown action passed to ALTER SCHEMA")
    return arguments


@command.write("FT.DROPINDEX", -2, "index:string [DD]", _DROPPING, flags="", keys=(), since="2.0.0")
def ft_dropindex(ctx: DataContext, name: bytes, *words: bytes) -> Reply | Block:
    """Drops an index, and with DD also deletes its documents."""
    return _drop_with_documents(ctx, name) if _has_option(words, b"DD") else _drop(ctx, name)


@command.write("FT._DROPINDEXIFX", -2, "index:string [DD]", _DROPPING, flags="", keys=())
def ft_dropindexifx(ctx: DataContext, name: bytes, *words: bytes) -> Reply | Block:
    """Drops an index if it exists, as FT.DROPINDEX does."""
    return ft_dropindex(ctx, name, *words) if _exists(ctx, name) else OK


@command.write("FT.DROP", -2, "index:string [KEEPDOCS]", _DROPPING, flags="", keys=())
def ft_drop(ctx: DataContext, name: bytes, *words: bytes) -> Reply | Block:
    """Drops an index, and without KEEPDOCS also deletes its documents."""
    return _drop(ctx, name) if _has_option(words, b"KEEPDOCS") else _drop_with_documents(ctx, name)


@command.write("FT._DROPIFX", -2, "index:string [KEEPDOCS]", _DROPPING, flags="", keys=())
def ft_dropifx(ctx: DataContext, name: bytes, *words: bytes) -> Reply | Block:
    """Drops an index if it exists, as FT.DROP does."""
    return ft_drop(ctx, name, *words) if _exists(ctx, name) else OK


def _has_option(words: tuple[bytes, ...], option: bytes) -> bool:
    # Older releases of redis-py send an empty string in place of an absent option.
    given = [word.upper() for word in words if word]
    if given not in ([], [option]):
        raise Error("Unknown argument")
    return bool(given)


def _drop(ctx: DataContext, name: bytes) -> Reply:
    if not _exists(ctx, name):
        # This is the text of RediSearch 2.10. redis-om for Node.js fails with any other.
        raise Error("Unknown Index name")
    check_access(ctx, name)
    catalog_of(ctx).drop(name)
    return OK


def _drop_with_documents(ctx: DataContext, name: bytes) -> Reply | Block:
    check_access(ctx, name)
    check_database(ctx)
    catalog = catalog_of(ctx)
    if block := catalog.wait_for(ctx, name):
        return block
    keys = ctx.ks.visible(list(catalog.find(name) or ()))
    check_deletable(ctx, keys)
    _drop(ctx, name)
    # A replica may not have finished its own index, so it is told which keys to delete.
    ctx.propagate(b"FT.DROPINDEX", name)
    if keys:
        del_(ctx, *keys)
        ctx.propagate(b"DEL", *keys)
    return OK


@command.write("FT.DEL", -3, "index:string key [DD]", "O(1)", flags="", keys=first("RM delete", 2))
def ft_del(ctx: DataContext, name: bytes, key: bytes, *words: bytes) -> Reply:
    """Deletes the key of a document, with or without DD. Returns whether it existed."""
    _has_option(words, b"DD")  # Only RediSearch 1 could keep a key that it did not index.
    if not _exists(ctx, name):
        raise index_not_found(name)
    check_database(ctx)
    if not del_(ctx, key):
        return 0
    ctx.propagate(b"DEL", key)
    return 1


@command.read("FT._LIST", 1, "", "O(N) for N indexes", keys=(), since="2.0.0")
def ft_list(ctx: DataContext) -> Reply:
    """Returns the names of all indexes."""
    return SetReply(catalog_of(ctx).names())


@command.read("FT.ALIASLIST", 2, "index:string", "O(N) for N aliases", keys=(), since="8.10.0")
def ft_aliaslist(ctx: DataContext, name: bytes) -> Reply:
    """Returns the aliases of an index, which must be given by its own name."""
    catalog = catalog_of(ctx)
    if name not in catalog.names():
        raise index_not_found(name)
    check_access(ctx, name)
    return SetReply(alias for alias, index in catalog.aliases.items() if index == name)


@command.write("FT.ALIASADD", 3, _ALIAS, "O(1)", keys=())
def ft_aliasadd(ctx: DataContext, alias: bytes, name: bytes) -> Reply:
    """Gives an index another name."""
    if alias in catalog_of(ctx).aliases:
        raise Error("Alias already exists")
    return ft_aliasupdate(ctx, alias, name)


@command.write("FT._ALIASADDIFNX", 3, _ALIAS, "O(1)", keys=())
def ft_aliasaddifnx(ctx: DataContext, alias: bytes, name: bytes) -> Reply:
    """Adds an alias unless it exists."""
    return OK if alias in catalog_of(ctx).aliases else ft_aliasupdate(ctx, alias, name)


@command.write("FT.ALIASUPDATE", 3, _ALIAS, "O(1)", keys=())
def ft_aliasupdate(ctx: DataContext, alias: bytes, name: bytes) -> Reply:
    """Adds an alias, or moves it to another index."""
    catalog = catalog_of(ctx)
    if name not in catalog.names():
        raise Error("SEARCH_INDEX_NOT_FOUND Unknown index name (or name is an alias itself)")
    check_access(ctx, name)
    check_access(ctx, alias)
    catalog.set_alias(alias, name)
    return OK


@command.write("FT.ALIASDEL", 2, "alias", "O(1)", flags="", keys=())
def ft_aliasdel(ctx: DataContext, alias: bytes) -> Reply:
    """Removes an alias."""
    catalog = catalog_of(ctx)
    if alias not in catalog.aliases:
        raise Error("Alias does not exist")
    check_access(ctx, catalog.aliases[alias])
    catalog.remove_alias(alias)
    return OK


@command.write("FT._ALIASDELIFX", 2, "alias", "O(1)", flags="", keys=())
def ft_aliasdelifx(ctx: DataContext, alias: bytes) -> Reply:
    """Removes an alias if it exists."""
    return ft_aliasdel(ctx, alias) if alias in catalog_of(ctx).aliases else OK

"""FT.CONFIG, the older interface to the ``search-*`` directives of CONFIG."""

from typing import Final

from pyredis.commands.server.config import config_set
from pyredis.modules.family import FamilyCommands, arity_error
from pyredis.modules.search.arguments import decode, encode
from pyredis.node.context import DataContext
from pyredis.protocol.resp import Error, Reply

command = FamilyCommands("search", since="1.0.0")

_UNLIMITED: Final = b"2147483647"  # the highest value of the directive
_DIRECTIVES: Final = {
    b"DEFAULT_DIALECT": "search-default-dialect",
    b"DEFAULT_SCORER": "search-default-scorer",
    b"MAXEXPANSIONS": "search-max-prefix-expansions",
    b"MAXPREFIXEXPANSIONS": "search-max-prefix-expansions",
    b"MAXSEARCHRESULTS": "search-max-search-results",
    b"MINPREFIX": "search-min-prefix",
    b"ON_TIMEOUT": "search-on-timeout",
    b"TIMEOUT": "search-timeout",
}


@command(
    "FT.CONFIG",
    arity=-3,
    flags="module admin noscript",
    since="1.0.0",
    complexity="O(1)",
    usage="action=<GET | SET> option [value]",
)
def ft_config(ctx: DataContext, action: bytes, option: bytes, *values: bytes) -> Reply:
    """Returns or changes a setting of search. ``GET *`` returns all."""
    match action.upper(), values:
        case b"GET", ():
            return _get(ctx, option.upper())
        case b"SET", (value,):
            return _set(ctx, option.upper(), value)
        case b"GET" | b"SET", _:
            raise arity_error("FT.CONFIG")
    raise Error(f"ERR unknown subcommand '{decode(action)}' of FT.CONFIG")


def _set(ctx: DataContext, option: bytes, value: bytes) -> Reply:
    if option not in _DIRECTIVES:
        raise Error("Invalid option")
    if option == b"MAXSEARCHRESULTS" and value == b"-1":
        value = _UNLIMITED
    return config_set(ctx, encode(_DIRECTIVES[option]), value)


def _get(ctx: DataContext, option: bytes) -> Reply:
    values = dict(ctx.config.get(_DIRECTIVES.values()))
    found = {
        name: encode(values[directive])
        for name, directive in _DIRECTIVES.items()
        if option in (name, b"*")
    }
    return found if ctx.resp3 else list(found.items())

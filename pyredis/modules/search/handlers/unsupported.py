"""The FT.* commands that this server does not have. Each replies with an error that says so.

Clients take "unknown command" to mean that the whole module is missing, which would mislead.
"""

from pyredis.engine.context import Context
from pyredis.modules.family import FamilyCommands
from pyredis.modules.search.arguments import left_out
from pyredis.protocol.resp import Reply
from pyredis.protocol.specs.families import SEARCH, UNSUPPORTED_SEARCH

command = FamilyCommands("search", since="1.0.0")


def _declare(name: str) -> None:
    @command.read(name, -1, "[arg [arg ...]]", "O(1)", keys=())
    def refuse(ctx: Context, *arguments: bytes) -> Reply:
        """Returns an error, because this server does not support the command."""
        raise left_out(name)


for _word in UNSUPPORTED_SEARCH.split():
    _declare(SEARCH.prefix + _word)

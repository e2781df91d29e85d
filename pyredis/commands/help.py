"""The replies to ``CONFIG HELP``, ``CLIENT HELP`` and the other HELP subcommands.

Each subcommand gets a line with its arguments, followed by its indented summary. Both come from the
handler's ``@command`` decorator and docstring, so the help stays up to date. Usage strings are
written as in the Redis documentation, ``timeout [WRITE | ALL]``; the help text puts placeholders in
angle brackets: ``PAUSE <timeout> [WRITE|ALL]``.
"""

import re
import textwrap
from typing import TYPE_CHECKING, Final

from pyredis.base.starting import load
from pyredis.protocol.resp import Reply, Simple

if TYPE_CHECKING:
    from pyredis.engine.context import Context
    from pyredis.protocol.specs.registry import Spec

_WIDTH: Final = 76
_PLACEHOLDER: Final = re.compile(r"(?<![A-Za-z0-9_-])[a-z][a-z0-9_:/-]*")


def help_reply(ctx: Context, container: str) -> Reply:
    """Return the HELP text of a container command such as CONFIG, as simple strings.

    Raises KeyError if there is no command named ``container``.
    """
    lines = [f"{container} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"]
    children = ctx.engine.table.entries[container].children
    for name in sorted(children):
        if name != b"HELP" and ctx.engine.table.shows(children[name]):
            lines += _describe(children[name].spec)
    lines += ["HELP", "    Print this help."]
    return [Simple(line.encode()) for line in lines]


def _describe(spec: Spec) -> list[str]:
    plain = load("pyredis.protocol.specs.synopsis").plain
    word = spec.name.split(" ", 1)[1]
    usage = plain(spec.usage).replace(" | ", "|").replace("<", "(").replace(">", ")")
    usage = _PLACEHOLDER.sub(lambda found: f"<{found[0]}>", usage)
    summary = textwrap.wrap(spec.summary, _WIDTH)
    return [f"{word} {usage}".rstrip(), *(f"    {line}" for line in summary)]

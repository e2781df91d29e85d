"""The conditions of a failover, in the order of the rules, and the functions that check them.

SENTINEL WHY and CLUSTER WHY name the first one that is not met.
"""

import ast
import textwrap
from enum import Enum
from functools import cache
from typing import TYPE_CHECKING

from pyredis.lab.story.decisions import source_at, source_file

if TYPE_CHECKING:
    from pyredis.lab.run.narrator import Narrator
    from pyredis.lab.story.format import Condition, Source


@cache
def failover_conditions(narrator: Narrator) -> tuple[list[Condition], dict[str, Source]]:
    """Return the values of ``Story.conditions`` for a kind of group, and their source code."""
    conditions: list[Condition] = []
    sources = {}
    for requirement in narrator.requirements:
        code = requirement.rule.__code__
        file = source_file(code.co_filename)
        source = source_at(code.co_filename, code.co_firstlineno)
        sources[f"{file}:{code.co_name}"] = source
        conditions.append(
            {
                "name": requirement.code.name,
                "text": requirement.met,
                "waiting": requirement.waiting,
                "automatic": requirement.is_automatic,
                "file": file,
                "line": _line_of(requirement.code, source),
                "function": code.co_name,
            }
        )
    return conditions, sources


def _line_of(reason: Enum, source: Source) -> int:
    """Return the line of the ``if`` that returns a reason code, or else the rule's first line."""
    for node in ast.walk(ast.parse(textwrap.dedent(source["text"]))):
        match node:
            case ast.If(body=[*_, ast.Return(ast.Attribute(attr=reason.name))]):
                return source["line"] + node.lineno - 1
    return source["line"]

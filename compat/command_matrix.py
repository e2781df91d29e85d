"""The manual's page with the status of every Redis command, in Markdown.

The command names come from ``redis-commands.txt``. Each status is computed:

1. *missing*: neither the standalone nor the cluster command table has the command.
2. *differs*: a row of ``differential/differences.py`` names it (all HELP subcommands share one
   row), or ``MISSING_REASONS`` lists functionality that it lacks.
3. *done*: everything else.

The third column says how the command is tested: by the harness, if the generator produces it (or
the harness sends it itself, as for transactions), or otherwise only by this project's own tests.
"""

from collections import Counter
from dataclasses import dataclass
from typing import Final

from compat.differential.differences import ROWS
from compat.differential.generate import Generator
from compat.specs import names
from pyredis.cluster.server.commands import command_table as cluster_table
from pyredis.commands.table import command_table

TRANSACTION: Final = ("MULTI", "EXEC", "DISCARD", "WATCH", "UNWATCH")
"""The commands that the harness itself sends around the generated ones."""

MISSING_REASONS: Final = {
    "MODULE LOAD": "modules are native code and cannot be loaded here",
    "MODULE LOADEX": "modules are native code and cannot be loaded here",
    "SCRIPT DEBUG": "there is no debugger for scripts",
}
"""Commands, or containers, that lack a part of what they do in Redis, with the reason."""


@dataclass(frozen=True)
class Command:
    """One row of the matrix."""

    name: str
    since: str
    state: str
    checked_by: str

    @property
    def kind(self) -> str:
        """The status without its reason: ``done``, ``differs`` or ``missing``."""
        return self.state.partition(":")[0]


def matrix() -> list[Command]:
    """Return the status of every Redis command."""
    table = command_table()
    tables = table, cluster_table()
    here = {entry.spec.name for each in tables for entry in each.all(with_families=True)}
    generator = Generator(table.all(with_families=True))
    compared = {name for group in generator.templates.values() for name, _ in group}
    compared |= {template.name for template in generator.blocking} | set(TRANSACTION)
    return [
        Command(
            name,
            since,
            _state(name) if name in here else "missing",
            ("harness" if name in compared else "own tests") if name in here else "",
        )
        for name, since in names()
    ]


def _state(name: str) -> str:
    container = name.partition(" ")[0]
    reasons = [
        MISSING_REASONS[lacking] for lacking in (name, container) if lacking in MISSING_REASONS
    ][:1]
    for row in ROWS:
        if name in row.commands or ("HELP" in row.commands and name.endswith(" HELP")):
            reasons.append(f"{row.title} ({row.reason})")
    return f"differs: {'; '.join(reasons)}" if reasons else "done"


def page() -> str:
    """Return the page of the manual: the counts by version, then every command."""
    commands = matrix()
    versions = list(dict.fromkeys(command.since for command in commands))
    kinds = ("done", "differs", "missing")
    lines = [
        "# Command matrix",
        "",
        "The state of every command and subcommand of Redis, computed from the command table and",
        "the differential test.",
        "*Differs* is from Redis 8.12. Commands of Sentinel and of bundled modules are not listed.",
        "",
        "| new in | done | differs | missing |",
        "|---|---:|---:|---:|",
    ]
    for version in versions:
        counts = Counter(command.kind for command in commands if command.since == version)
        shown = f"{version} and before" if version == versions[0] else version
        lines.append(f"| {shown} | " + " | ".join(str(counts[kind]) for kind in kinds) + " |")
    counts = Counter(command.kind for command in commands)
    lines.append("| all | " + " | ".join(str(counts[kind]) for kind in kinds) + " |")
    for version in versions:
        title = f"Redis {version} and before" if version == versions[0] else f"New in {version}"
        title = "Only in Valkey 9.1" if version == "Valkey" else title
        lines += ["", f"## {title}", "", "| command | state | compared by |", "|---|---|---|"]
        lines += [
            f"| {command.name} | {command.state} | {command.checked_by} |"
            for command in commands
            if command.since == version
        ]
    return "\n".join(lines) + "\n"

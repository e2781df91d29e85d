"""The manual's page with the status of every Redis command, in Markdown.

The names and releases come from the declarations of the commands. Each status is computed:

1. *missing*: ``pyredis/protocol/specs/left_out.py`` or ``omissions.py`` lists the command.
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
from compat.omissions import missing_commands
from compat.specs import declared
from pyredis.commands.table import command_table
from pyredis.protocol.specs.registry import Spec
from pyredis.protocol.specs.releases import numbers

_OLDEST: Final = (7, 0)
"""The commands of this release and of all earlier ones share a section."""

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
    section: str
    state: str
    checked_by: str

    @property
    def kind(self) -> str:
        """The status without its reason: ``done``, ``differs`` or ``missing``."""
        return self.state.partition(":")[0]


def matrix() -> list[Command]:
    """Return the status of every Redis command."""
    generator = Generator(command_table().all(with_families=True))
    compared = {name for group in generator.templates.values() for name, _ in group}
    compared |= {template.name for template in generator.blocking} | set(TRANSACTION)
    commands = []
    for spec in sorted(declared(), key=_place):
        checked_by = "harness" if spec.name in compared else "own tests"
        commands.append(Command(spec.name, _section(spec), _state(spec.name), checked_by))
    return commands + [Command(name, "Left out", "missing", "") for name in missing_commands()]


def _place(spec: Spec) -> tuple[bool, tuple[int, ...], str]:
    """Return the key that sorts commands by their section, and then by name."""
    release = () if spec.is_valkey_only else max(numbers(spec.since), _OLDEST)
    return spec.is_valkey_only, release, spec.name


def _section(spec: Spec) -> str:
    if spec.is_valkey_only:
        return "Only in Valkey"
    if numbers(spec.since) <= _OLDEST:
        return "Redis {}.{} and before".format(*_OLDEST)
    return "New in {}.{}".format(*numbers(spec.since))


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
    """Return the page of the manual: the counts by section, then every command."""
    commands = matrix()
    sections = list(dict.fromkeys(command.section for command in commands))
    kinds = ("done", "differs", "missing")
    lines = [
        "# Command matrix",
        "",
        "The state of every command and subcommand of Redis, computed from the command table and",
        "the differential test.",
        "*Differs* is from Redis 8.12. Commands of Sentinel and of bundled modules are not listed.",
        "",
        "| commands | done | differs | missing |",
        "|---|---:|---:|---:|",
    ]
    for section in sections:
        counts = Counter(command.kind for command in commands if command.section == section)
        lines.append(f"| {section} | " + " | ".join(str(counts[kind]) for kind in kinds) + " |")
    counts = Counter(command.kind for command in commands)
    lines.append("| all | " + " | ".join(str(counts[kind]) for kind in kinds) + " |")
    for section in sections:
        lines += ["", f"## {section}", "", "| command | state | compared by |", "|---|---|---|"]
        lines += [
            f"| {command.name} | {command.state} | {command.checked_by} |"
            for command in commands
            if command.section == section
        ]
    return "\n".join(lines) + "\n"

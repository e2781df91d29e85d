"""The reference pages of the manual, generated from the tables that the programs themselves use."""

import contextlib
import html
import importlib
import io
import os
import re
import sys
from collections import defaultdict
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[2]))  # compat/ is not an installed package

from compat import command_matrix
from compat.omissions import NOT_IN_REDIS
from pyredis.config.kinds import INT_MAX, Choice, Integer, Memory, Octal, YesNo
from pyredis.config.table import TABLE, Mutability
from pyredis.protocol.specs.synopsis import plain
from pyredis.sentinel.configuration import DIRECTIVES
from pyredis.tools import cli
from pyredis.tools.redis_cli.prompt import all_specs

# The bases of these classes have the main methods.
_INHERITING = (
    "caching.cache.Cache",
    "local.process.LocalServer",
    "server.Server",
    "sentinel.SentinelGroup",
    "raft.RaftGroup",
    "redis_clients.FakeRedis",
    "redis_clients.FakeRedisConnection",
    "cluster.Cluster",
)


def _text(text):
    """Escape prose for Markdown, except in its code spans."""
    parts = re.split(r"(``?[^`]+``?)", text)
    parts[::2] = (re.sub(r"([*_\[\]|])", r"\\\1", html.escape(each, False)) for each in parts[::2])
    return "".join(parts)


def commands():
    groups = defaultdict(list)
    for name, spec in sorted(all_specs().items()):
        groups[spec.group].append((name, spec))
    lines = [
        "# Server commands",
        "",
        "This page has the same source as the reply of `COMMAND DOCS`.",
    ]
    for group, specs in sorted(groups.items()):
        lines += ["", f"## {group.capitalize()}"]
        for name, spec in specs:
            facts = [f"Since {spec.since}", spec.complexity.rstrip(".")]
            if spec.replaced_by:
                facts.append(f"Deprecated: use {spec.replaced_by}")
            facts.append("ACL: " + " ".join(f"@{each}" for each in sorted(spec.categories)))
            lines += ["", f"#### {name}", "", f"`{f'{name} {plain(spec.usage)}'.strip()}`", ""]
            details = _text(". ".join(filter(None, facts)))
            lines.append(f"{_text(spec.summary)}<br><small>{details}</small>")
    return "\n".join(lines)


def _values(kind):
    if isinstance(kind, Choice):
        return ", ".join(kind.names)
    if isinstance(kind, Memory):
        return "a size, such as 100mb"
    if isinstance(kind, Integer) and not isinstance(kind, Octal):
        low, high = kind.clamp or (kind.low, kind.high)
        return f"{low} or more" if high >= INT_MAX else f"{low} to {high}"
    return "yes, no" if isinstance(kind, YesNo) else ""


def directives():
    lines = [
        "# Configuration directives",
        "",
        "A directive is a line of the configuration file, or an option `--name value`. Unless a "
        "remark says otherwise, it means the same as in Redis, and `CONFIG SET` can change it.",
        "",
        "## Data servers",
    ]
    origins = {name: origin for origin, names in NOT_IN_REDIS.items() for name in names.split()}
    for row in sorted(TABLE, key=lambda row: row.name):
        default = "the working directory" if row.name == "dir" else row.kind.show(row.default)
        remarks = [row.note, f"Default: {default or 'none'}."]
        if values := _values(row.kind):
            remarks.append(f"Values: {values}.")
        if row.change is not Mutability.ANY_TIME:
            remarks.append(f"Can be set {row.change.value}.")
        if row.aliases:
            remarks.append(f"Also: {', '.join(row.aliases)}.")
        if row.name in origins:
            remarks.append(f"Not in Redis 8.8. Origin: {origins[row.name]}.")
        # The search ranks headings first, so it would not find a row of a table.
        lines += ["", f"#### {row.name}", "", _text(" ".join(remarks).strip())]
    lines += ["", "## Sentinel", "", "These lines belong in a Sentinel's configuration file.", ""]
    lines += ["| directive | meaning |", "|---|---|"]
    for name, directive in sorted(DIRECTIVES.items()):
        lines.append(f"| `sentinel {name} {directive.usage}` | {_text(directive.summary)} |")
    return "\n".join(lines)


def _help(*words):
    with contextlib.redirect_stdout(io.StringIO()) as output, contextlib.suppress(SystemExit):
        cli.main([*words, "--help"], "pyredis")
    installation = f"{Path(cli.__file__).resolve().parents[2]}{os.sep}"  # differs for each reader
    return output.getvalue().replace(installation, "")


def command_line():
    lines = ["# Command-line options", "", f"```text\n{cli.USAGE}```"]
    for name in cli.COMMANDS:
        text = _help(name)
        lines += ["", f"## pyredis {name}", "", f"```text\n{text}```"]
        for word in re.findall(r"(?m)^    ([a-z][a-z-]+)(?: \(\w+\))?(?:  |$)", text):
            own = _help(name, word)
            if own.startswith(f"usage: pyredis {name} {word}"):  # it is a subcommand
                lines += ["", f"### {name} {word}", "", f"```text\n{own}```"]
    return "\n".join(lines)


def api(package):
    """Return mkdocstrings' markers for a package's public names, at their definitions."""
    module = importlib.import_module(package)
    paths = []
    for name in module.__all__:
        value = getattr(module, name)
        is_defined_here = getattr(value, "__qualname__", "") and "pyredis" in value.__module__
        place = (value.__module__, value.__name__) if is_defined_here else (package, name)
        paths.append(".".join(place))
    inherits = "\n    options: { inherited_members: true }"
    markers = (f"::: {path}" + inherits * path.endswith(_INHERITING) for path in paths)
    return "\n".join(dict.fromkeys(markers))


PAGES = {
    "commands": commands,
    "command-matrix": command_matrix.page,
    "directives": directives,
    "command-line": command_line,
}

"""Result tables, and the page of results.

The terminal and the page use the same aligned Markdown table, which is also readable as plain text.
"""

import os
import platform
import re
import sysconfig
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path

_PAGE_HEAD = """# Comparison with redis-server

`bench/README.md` says how this is measured, and how to read the tables. Another machine gives other
ratios: `make bench` prints yours.
"""


@dataclass(frozen=True)
class Line:
    """A table row: the named figures of one test."""

    name: str
    figures: Mapping[str, float]


@dataclass(frozen=True)
class Table:
    """A titled table of rows with the same columns, and an optional explanatory note."""

    title: str
    lines: Sequence[Line]
    note: str = ""

    def render(self) -> str:
        """Return the aligned Markdown text; columns are the figures of the first line."""
        if not self.lines:
            return f"## {self.title}\n\n(nothing measured)\n"
        columns = list(self.lines[0].figures)
        rows = [["test", *columns]]
        for line in self.lines:
            rows.append([line.name, *(number(line.figures[column]) for column in columns)])
        note = f"{self.note}\n\n" if self.note else ""
        return f"## {self.title}\n\n{note}{align(rows)}\n"


def number(value: float) -> str:
    """Format a figure with thousands separators and 0 to 2 decimals, depending on its size."""
    decimals = 0 if abs(value) >= 1000 else 1 if abs(value) >= 100 else 2
    return f"{value:,.{decimals}f}"


def align(rows: Sequence[Sequence[str]]) -> str:
    """Return a Markdown table: first row as header, first column left, the others right."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    body = [
        " | ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])]) for row in rows
    ]
    rule = "|".join(["-" * (widths[0] + 2), *("-" * (w + 1) + ":" for w in widths[1:])])
    return "\n".join([f"| {body[0]} |", f"|{rule}|", *(f"| {line} |" for line in body[1:])])


def interpreter_build() -> str:
    """Return this Python's compiler and build optimizations, which affect speed by about 10 %."""
    options = sysconfig.get_config_var("CONFIG_ARGS") or ""
    flags = sysconfig.get_config_var("PY_CORE_CFLAGS") or ""
    found = {
        "profile-guided": "--enable-optimizations" in options or "-fprofile-use" in flags,
        "link-time": "--with-lto" in options or "-flto" in flags,
    }
    used = " and ".join(name for name, is_used in found.items() if is_used)
    # Debian optimizes its Python, and records the options of another build.
    return f"{platform.python_compiler()}, {used or 'no recorded'} optimization"


def machine() -> dict[str, str]:
    """Return a description of the machine: processor, cores, kernel, Python and current load."""
    text = Path("/proc/cpuinfo").read_text()
    models = [line.split(":", 1)[1].strip() for line in text.splitlines() if "model name" in line]
    return {
        "cpu": models[0] if models else platform.machine(),
        "cores": str(len(os.sched_getaffinity(0))),
        "kernel": platform.release(),
        "python": f"{platform.python_implementation()} {platform.python_version()}",
        "python built with": interpreter_build(),
        "load at start": " ".join(f"{load:.2f}" for load in os.getloadavg()),
    }


def write(path: Path, when: datetime, facts: Mapping[str, str], tables: Sequence[Table]) -> None:
    """Write a Markdown page with the date and facts of a run, and its tables."""
    head = "\n".join(f"- {name}: {value}" for name, value in facts.items())
    body = "\n".join(table.render() for table in tables)
    path.write_text(f"{_PAGE_HEAD}\n- date: {when:%Y-%m-%d}\n{head}\n\n{body}")


def update(path: Path, when: datetime, facts: Mapping[str, str], tables: Sequence[Table]) -> None:
    """Replace the tables of a page that have these titles, and append the others."""
    load = facts["load at start"].split()[0]
    origin = (
        f"This table is from a separate run on {when:%Y-%m-%d}, with {facts['redis']}, which began "
        f"at a load of {load}."
    )
    head, *sections = re.split(r"(?m)^(?=## )", path.read_text())
    by_heading = {section.splitlines()[0]: section for section in sections}
    for table in (each for each in tables if each.lines):
        dated = replace(table, note=f"{table.note}\n{origin}".strip())
        by_heading[f"## {table.title}"] = dated.render()
    path.write_text(head + "\n".join(f"{each.rstrip()}\n" for each in by_heading.values()))

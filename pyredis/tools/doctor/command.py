"""The options and the report of ``pyredis doctor``."""

import argparse
import json
import shutil
import textwrap
from collections.abc import Callable, Iterable
from contextlib import closing
from typing import Final, Literal, NamedTuple, Protocol

from pyredis.base.printing import escaped
from pyredis.protocol.client.blocking import Target
from pyredis.tools.console import Arguments, ToolError, reading_replies
from pyredis.tools.doctor import cluster, pitfalls, raft, sentinel
from pyredis.tools.doctor.facts import Finding, Level, Server
from pyredis.tools.doctor.survey import Survey
from pyredis.tools.login import add_sentinel_login, add_server, locate_with_data_login


class Kind(Protocol):
    """A module that examines one kind of group."""

    def recognizes(self, entry: Server) -> bool:
        """Return whether a server is a member of such a group."""

    def examine(self, survey: Survey, entry: Server) -> Iterable[Finding]:
        """Find the other members through ``survey``, and yield the findings about the group."""


KINDS: Final[tuple[Kind, ...]] = (cluster, raft, sentinel)
"""The first that recognizes the named server examines it."""

_DESCRIPTION: Final = """\
Would this Sentinel group, cluster or Raft group survive the loss of a primary, and keep its data?
All nodes and Sentinels, of pyredis or Redis, are found from the one you name. Nothing is changed.

The exit status is 0 for yes, even with warnings. It is 1 for no, or if something was not checked.
"""
_VERDICTS: Final = {
    "yes": "Yes, it would survive the loss of a primary, with all replicated writes.",
    "no": "No, if a primary failed, it could lose its service, its data or another node.",
    "unknown": "Whether it would survive the loss of a primary is unknown.",
}
_ONE_MACHINE: Final = (
    "Placement was not checked: pyredis up runs all nodes on this machine, and they fail with it."
)
_INVISIBLE: Final = (
    "Servers cannot show their files, their clients' timeouts, or which containers share a machine."
)


class Report(NamedTuple):
    """The servers that have answered, and the findings, the most serious first."""

    nodes: list[str]
    sentinels: list[str]
    findings: list[Finding]

    @property
    def verdict(self) -> Literal["yes", "no", "unknown"]:
        """Whether the group would survive the loss of a primary."""
        levels = {each.level for each in self.findings}
        if Level.ERROR in levels:
            return "no"
        return "unknown" if Level.UNCHECKED in levels else "yes"


def main(arguments: list[str], program: str = "pyredis doctor") -> int:
    """Run ``pyredis doctor``, and return the exit status. Raises ToolError and ClientError."""
    parser = Arguments(
        program, description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add_server(parser)
    add_sentinel_login(parser)
    parser.add_argument("--json", action="store_true", help="print the report as JSON")
    options = parser.parse_args(arguments)
    entry, group = locate_with_data_login(options)
    report = diagnose(entry, options.sentinel_pass)
    notes = [_INVISIBLE]
    if group:
        report.findings[:] = [each for each in report.findings if each.pitfall != "shared-host"]
        notes.insert(0, _ONE_MACHINE)
    if options.json:
        findings = [each._asdict() for each in report.findings]
        fields = report._asdict() | {"findings": findings, "verdict": report.verdict}
        print(json.dumps(fields, indent=2))
    else:
        _print_report(report, [_VERDICTS[report.verdict], *notes])
    return 0 if report.verdict == "yes" else 1


def diagnose(entry: Target, sentinel_password: str = "") -> Report:
    """Examine the group that a server belongs to. Raises ToolError and ClientError."""

    def examine(survey: Survey, server: Server) -> Iterable[Finding]:
        kind = next(kind for kind in KINDS if kind.recognizes(server))
        yield from kind.examine(survey, server)
        yield from survey.unread_settings()
        yield from pitfalls.examine(survey.nodes, survey.sentinels)

    return _report(entry, sentinel_password, examine)


def check_cluster(entry: Target) -> int:
    """Run ``pyredis cluster check``, which reports only the present faults. Return 1 for any."""

    def examine(survey: Survey, server: Server) -> Iterable[Finding]:
        if not cluster.recognizes(server):
            raise ToolError(f"{entry.name} is not a node of a cluster; try pyredis doctor.")
        return cluster.examine(survey, server, checks_failover=False)

    report = _report(entry, "", examine)
    _print_report(report, ["pyredis doctor also checks whether a failover would succeed."])
    return 1 if report.findings else 0


def _report(
    entry: Target, sentinel_password: str, examine: Callable[[Survey, Server], Iterable[Finding]]
) -> Report:
    with closing(Survey(entry, sentinel_password)) as survey, reading_replies(entry.name):
        findings = dict.fromkeys(examine(survey, survey.visit((entry.host, entry.port))))
    return Report(
        [each.name for each in survey.nodes],
        [each.name for each in survey.sentinels],
        sorted(findings, key=lambda finding: [*Level].index(finding.level)),
    )


def _count(number: int, noun: str) -> str:
    return f"{number or 'no'} {noun}{'' if number == 1 else 's'}"


def _print_report(report: Report, notes: list[str]) -> None:
    width = min(100, shutil.get_terminal_size().columns)

    def show(label: str, text: str) -> None:
        print(
            textwrap.fill(
                escaped(text),
                max(width, 40),
                initial_indent=label,
                subsequent_indent=" " * len(label),
                break_on_hyphens=False,
            )
        )

    for number, finding in enumerate(report.findings, 1):
        show(f"{number}. ", f"{finding.level.capitalize()}: {finding.seen}")
        if finding.risk:
            show("   Risk: ", finding.risk)
        if finding.cure:
            cure, *steps = finding.cure.splitlines()
            show("   Cure: ", cure)
            for step in steps:
                print(" " * len("   Cure: "), escaped(step))
        if finding.pitfall:
            print(f"   See:  pyredis lab lesson pitfall/{finding.pitfall}")
        print()
    servers = _count(len(report.nodes), "node")
    if report.sentinels:
        servers += f" and {_count(len(report.sentinels), 'Sentinel')}"
    show("", f"Examined {servers}: {_count(len(report.findings), 'finding')}.")
    for text in notes:
        show("", text)

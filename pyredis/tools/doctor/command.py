"""The options and the report of ``pyredis doctor``."""

from __future__ import annotations

import argparse
import json
import shutil
import textwrap
from contextlib import closing
from typing import Final

from pyredis.lab.display import escaped
from pyredis.protocol.client.blocking import Target
from pyredis.tools.console import Arguments, ToolError, reading_replies
from pyredis.tools.doctor.checks import Finding, examine, present_faults
from pyredis.tools.doctor.discovery import Discovery
from pyredis.tools.doctor.facts import Deployment
from pyredis.tools.login import add_sentinel_login, add_server, locate

_DESCRIPTION: Final = """\
Check a running node, Sentinel group or cluster, of pyredis or Redis, for common mistakes. The other
servers are found from the one that you name. Nothing is changed.

The exit status is 0 without findings, and otherwise 1.
"""
_ONE_MACHINE: Final = (
    "Placement was not checked: pyredis up runs all nodes on this machine, and they fail with it."
)
_INVISIBLE: Final = (
    "Servers cannot show their clients' timeouts, or which containers share a machine."
)


def main(arguments: list[str], program: str = "pyredis doctor") -> int:
    """Run ``pyredis doctor``, and return the exit status. Raises ToolError and ClientError."""
    parser = Arguments(
        program, description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add_server(parser)
    add_sentinel_login(parser)
    parser.add_argument("--json", action="store_true", help="print the report as JSON")
    options = parser.parse_args(arguments)
    entry, group = locate(options, options.server)
    if group and not entry.password:  # its Sentinels may need none, although its servers do
        entry = entry._replace(password=Target(*group["targets"][group["primary"]]).password)
    deployment = _explore(entry, options.sentinel_pass)
    findings = examine(deployment, checks_placement=not group)
    if group:
        deployment.not_checked.append(_ONE_MACHINE)
    if options.json:
        report = {
            "nodes": [each.name for each in deployment.nodes],
            "sentinels": [each.name for each in deployment.sentinels],
            "not_checked": deployment.not_checked,
            "findings": [each._asdict() for each in findings],
        }
        print(json.dumps(report, indent=2))
    else:
        _print_report(deployment, findings, [*deployment.not_checked, _INVISIBLE])
    return int(bool(findings))


def check_cluster(entry: Target) -> int:
    """Run ``pyredis cluster check``, which reports only the present faults, as ``main`` does."""
    deployment = _explore(entry)
    if not deployment.is_cluster:
        raise ToolError(f"{entry.name} is not a node of a cluster; try pyredis doctor.")
    findings = list(present_faults(deployment))
    _print_report(deployment, findings, ["pyredis doctor also checks settings and placement."])
    return int(bool(findings))


def _explore(entry: Target, sentinel_password: str = "") -> Deployment:
    with closing(Discovery(entry, sentinel_password)) as discovery, reading_replies(entry.name):
        return discovery.explore((entry.host, entry.port))


def _count(number: int, noun: str) -> str:
    return f"{number or 'no'} {noun}{'' if number == 1 else 's'}"


def _print_report(deployment: Deployment, findings: list[Finding], notes: list[str]) -> None:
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

    for number, finding in enumerate(findings, 1):
        show(f"{number}. ", finding.seen)
        show("   Risk: ", finding.risk)
        cure, *steps = finding.cure.splitlines()
        show("   Cure: ", cure)
        for step in steps:
            print(" " * len("   Cure: "), escaped(step))
        if finding.pitfall:
            show("   See:  ", f"pyredis lab lesson pitfall/{finding.pitfall}")
        print()
    servers = _count(len(deployment.nodes), "node")
    if deployment.sentinels:
        servers += f" and {_count(len(deployment.sentinels), 'Sentinel')}"
    show("", f"Examined {servers}: {_count(len(findings), 'finding')}.")
    for text in notes:
        show("", text)

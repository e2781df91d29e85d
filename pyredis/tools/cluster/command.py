"""The command line of ``pyredis cluster``."""

from __future__ import annotations

import argparse
from contextlib import closing
from typing import Final

from pyredis.cluster.model import slots
from pyredis.tools.cluster.create import create
from pyredis.tools.cluster.inspector import Inspector, repair
from pyredis.tools.cluster.reshard import Request, reshard
from pyredis.tools.console import Arguments
from pyredis.tools.doctor.command import check_cluster
from pyredis.tools.login import add_login, target_at

_DESCRIPTION: Final = """\
Create, check and reshard a cluster of pyredis or Redis nodes.

  pyredis cluster create a:6379 b:6379 c:6379 a:6380 b:6380 c:6380 --replicas 1
  pyredis cluster check a:6379
  pyredis cluster check a:6379 --repair
  pyredis cluster reshard a:6379 --to b:6379 --slots 0-99,200
  pyredis cluster reshard a:6379 --balance
"""


def _parser(program: str) -> argparse.ArgumentParser:
    parser = Arguments(
        program, description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(dest="command", required=True)

    creating = commands.add_parser("create", help="join empty nodes into a cluster")
    creating.add_argument("addresses", nargs="+", metavar="HOST:PORT")
    creating.add_argument(
        "--replicas", type=_number, default=0, metavar="N", help="per primary (default: 0)"
    )

    checking = commands.add_parser(
        "check",
        aliases=["doctor"],
        help="the part of 'pyredis doctor' that reports interrupted slot migrations, unassigned "
        "slots, and nodes that are down or disagree",
    )
    checking.add_argument("address", help="host:port of any node")
    checking.add_argument(
        "--repair", action="store_true", help="complete or roll back interrupted migrations"
    )

    moving = commands.add_parser("reshard", help="move slots and their keys, without a stop")
    moving.add_argument("address", help="host:port of any node")
    what = moving.add_mutually_exclusive_group(required=True)
    what.add_argument("--slots", type=_slots, default=0, help="these slots, such as 0-99,200")
    what.add_argument("--count", type=_number, metavar="N", help="any N slots")
    what.add_argument(
        "--balance", action="store_true", help="equal shares for all primaries, also empty ones"
    )
    moving.add_argument("--to", default="", metavar="NODE", help="host:port or ID of a primary")
    moving.add_argument(
        "--from", dest="source", default="", metavar="NODE", help="take slots only from this one"
    )

    for each in (creating, moving):
        each.add_argument("--yes", action="store_true", help="do not ask for confirmation")
        each.add_argument(
            "--timeout",
            type=_number,
            default=60,
            metavar="SECONDS",
            help="how long to wait for nodes to start or to agree (default: 60)",
        )
    for each in (creating, checking, moving):
        add_login(each)
    return parser


def _number(text: str) -> int:
    if not text.isdecimal() or len(text) > 9:
        raise argparse.ArgumentTypeError("expected a number, 0 or more")
    return int(text)


def _slots(text: str) -> int:
    try:
        return slots.parse(text.replace(",", " ") or "none")
    except ValueError:
        raise argparse.ArgumentTypeError("expected slots from 0 to 16383, as in 0-99,200") from None


def main(arguments: list[str], program: str = "pyredis cluster") -> int:
    """Run ``pyredis cluster``, and return the exit status. Raises ToolError or ClientError."""
    parser = _parser(program)
    options = parser.parse_args(arguments)
    if options.command == "create":
        targets = [target_at(options, address) for address in options.addresses]
        return create(targets, options.replicas, options.yes, options.timeout)
    entry = target_at(options, options.address)
    if options.command != "reshard":
        if not options.repair:
            return check_cluster(entry)
        with closing(Inspector(entry)) as inspector:
            return repair(inspector, inspector.diagnose())
    if options.balance and (options.to or options.source):
        parser.error("--balance takes neither --to nor --from")
    if not options.balance and not options.to:
        parser.error("--slots and --count need --to")
    request = Request(options.to, options.slots, options.count or 0, options.source)
    return reshard(entry, request, options.yes, options.timeout)

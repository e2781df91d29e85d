"""The command line of ``pyredis cluster``."""

import argparse
from typing import Final

from pyredis.cluster.model import slots
from pyredis.tools.cluster.create import create
from pyredis.tools.cluster.members import add_node, forget, replicate
from pyredis.tools.cluster.reshard import Request, repair_cluster, reshard
from pyredis.tools.console import Arguments
from pyredis.tools.login import add_login, add_server, address_of, target_at

_DESCRIPTION: Final = """\
Create, check and change a cluster of pyredis or Redis nodes.

  pyredis cluster create a:6379 b:6379 c:6379 a:6380 b:6380 c:6380 --replicas 1
  pyredis cluster check a:6379
  pyredis cluster check a:6379 --repair
  pyredis cluster reshard a:6379 --to b:6379 --slots 0-99,200
  pyredis cluster reshard a:6379 --balance
  pyredis cluster add-node d:6379 a:6379
  pyredis cluster replicate d:6379 b:6379
  pyredis cluster forget d:6379 a:6379
"""
_PRIMARY_HELP: Final = "a primary, by its address or its ID"


def _parser(program: str) -> argparse.ArgumentParser:
    parser = Arguments(
        program, description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(dest="command", required=True)

    creating = commands.add_parser("create", help="join empty nodes into a cluster")
    creating.add_argument("addresses", nargs="+", metavar="SERVER", help="URL or HOST:PORT")
    add_login(creating)
    creating.add_argument(
        "--replicas", type=_number, default=0, metavar="N", help="replicas per primary (default: 0)"
    )

    checking = commands.add_parser(
        "check",
        aliases=["doctor"],
        help="the part of 'pyredis doctor' that reports stuck or interrupted slot migrations, "
        "unassigned slots, and nodes that are down or disagree",
    )
    add_server(checking)
    checking.add_argument(
        "--repair",
        action="store_true",
        help="cancel stuck migrations, and complete or roll back interrupted ones",
    )

    moving = commands.add_parser("reshard", help="move slots and their keys, without downtime")
    _add_reshard_options(moving)

    adding = commands.add_parser("add-node", help="add an empty node, or one that lost its files")
    adding.description = "By default it becomes a replica of the shard that has the fewest."
    adding.add_argument("node", metavar="NEW", help="the new node, in the same form as SERVER")
    add_server(adding)
    role = adding.add_mutually_exclusive_group()
    role.add_argument("--replica-of", default="", metavar="NODE", help=_PRIMARY_HELP)
    role.add_argument(
        "--primary", action="store_true", help="add the node as a primary without slots"
    )

    following = commands.add_parser("replicate", help="make a member a replica of a primary")
    following.add_argument("node", metavar="SERVER", help="a member without slots")
    following.add_argument("primary", metavar="NODE", help=_PRIMARY_HELP)
    add_login(following)

    forgetting = commands.add_parser("forget", help="remove a node from all members")
    forgetting.add_argument(
        "node", metavar="NODE", help="a member without slots, by its address or its ID"
    )
    add_server(forgetting)

    for each in (creating, moving, adding, following, forgetting):
        each.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    for each in (creating, moving, adding, following):
        each.add_argument(
            "--timeout",
            type=_number,
            default=60,
            metavar="SECONDS",
            help="how long to wait for nodes to start or to agree, or for a migration that "
            "makes no progress (default: 60)",
        )
    return parser


def _add_reshard_options(moving: argparse.ArgumentParser) -> None:
    add_server(moving)
    what = moving.add_mutually_exclusive_group(required=True)
    what.add_argument("--slots", type=_slots, default=0, help="move these slots, such as 0-99,200")
    what.add_argument("--count", type=_number, metavar="N", help="move any N slots")
    what.add_argument(
        "--balance",
        action="store_true",
        help="spread the slots evenly over all primaries, including empty ones",
    )
    moving.add_argument("--to", default="", metavar="NODE", help=_PRIMARY_HELP)
    moving.add_argument(
        "--from",
        dest="source",
        default="",
        metavar="NODE",
        help="take slots only from this primary",
    )
    moving.add_argument(
        "--key-by-key",
        action="store_true",
        help="use MIGRATE, even if both nodes could move whole slots with CLUSTER MIGRATION",
    )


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
    match options.command:
        case "create":
            targets = [target_at(options, address) for address in options.addresses]
            return create(targets, options.replicas, options.timeout, yes=options.yes)
        case "replicate":
            node = target_at(options, options.node)
            primary = address_of(options, options.primary)
            return replicate(node, primary, options.timeout, yes=options.yes)
        case "add-node":
            return _add_node(options)
        case "forget":
            entry = target_at(options, options.server)
            return forget(entry, address_of(options, options.node), yes=options.yes)
        case "reshard":
            return _reshard(parser, options)
        case _:  # "check", or its alias
            return _check(options)


def _add_node(options: argparse.Namespace) -> int:
    entry = target_at(options, options.server)
    replica_of = address_of(options, options.replica_of)
    new = target_at(options, options.node)
    return add_node(
        entry,
        new,
        options.timeout,
        replica_of=replica_of,
        as_primary=options.primary,
        yes=options.yes,
    )


def _check(options: argparse.Namespace) -> int:
    entry = target_at(options, options.server)
    if options.repair:
        return repair_cluster(entry)
    # The doctor imports much of the server, which no other subcommand needs.
    from pyredis.tools.doctor.command import check_cluster

    return check_cluster(entry)


def _reshard(parser: argparse.ArgumentParser, options: argparse.Namespace) -> int:
    entry = target_at(options, options.server)
    if options.balance and (options.to or options.source):
        parser.error("--balance takes neither --to nor --from")
    if not options.balance and not options.to:
        parser.error("--slots and --count need --to")
    request = Request(
        target=address_of(options, options.to),
        slots=options.slots,
        amount=options.count or 0,
        sources=(address_of(options, options.source),) if options.source else (),
        is_key_by_key=options.key_by_key,
    )
    return reshard(entry, request, options.timeout, yes=options.yes)

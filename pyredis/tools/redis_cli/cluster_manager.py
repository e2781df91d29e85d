"""``--cluster COMMAND``: redis-cli's spelling of what ``pyredis cluster`` does.

The effects and the exit status are those of redis-cli. Of its output, there is only what scripts
look for: the lines that begin with ``[OK]``, and the replies of ``call``.
"""

import argparse
import os
import sys
from contextlib import closing
from typing import Final

from pyredis.protocol.client.blocking import ResponseError, Target
from pyredis.protocol.nodes import SLOTS
from pyredis.tools.cluster.create import create
from pyredis.tools.cluster.importing import import_keys
from pyredis.tools.cluster.inspector import Inspector
from pyredis.tools.cluster.members import add_node, forget
from pyredis.tools.cluster.reshard import Request, repair_cluster, reshard
from pyredis.tools.console import Arguments, ToolError
from pyredis.tools.doctor.command import check_cluster
from pyredis.tools.login import add_login, target_at
from pyredis.tools.redis_cli.reply_format import raw

_TIMEOUT_S: Final = 60
_COMMANDS: Final = "create check info fix call add-node del-node reshard rebalance import".split()


def _parser(program: str, command: str) -> argparse.ArgumentParser:
    parser = Arguments(f"{program} --cluster {command}", allow_abbrev=False)
    add_login(parser)
    add = parser.add_argument
    is_confirmed = os.environ.get("REDISCLI_CLUSTER_YES") == "1"
    add(
        "--cluster-yes",
        action="store_true",
        default=is_confirmed,
        help="do not ask for confirmation",
    )
    add("-c", action="store_true", help="ignored, since --cluster implies it")
    add("node", metavar="HOST:PORT")
    match command:
        case "create":
            add("others", nargs="+", metavar="HOST:PORT")
            add(
                "--cluster-replicas",
                type=_count,
                default=0,
                metavar="N",
                help="replicas per primary",
            )
        case "call":
            add("words", nargs="+", metavar="WORD", help="a command for all nodes")
            add("--cluster-only-masters", action="store_true")
            add("--cluster-only-replicas", action="store_true")
        case "add-node":
            add("member", metavar="MEMBER", help="the address of a node of the cluster")
            add("--cluster-slave", action="store_true", help="add the node as a replica")
            add("--cluster-master-id", default="", metavar="ID", help="the replica's primary")
        case "del-node":
            add("id", metavar="ID")
        case "reshard":
            parser.epilog = "The program asks for the values of missing options."
            add("--cluster-from", metavar="ID,ID", help="the primaries to take slots from, or all")
            add("--cluster-to", metavar="ID", help="the primary that receives them")
            add("--cluster-slots", type=_count, metavar="N", help="how many slots to move")
        case "rebalance":
            add("--cluster-use-empty-masters", action="store_true")
        case "import":
            add("--cluster-from", required=True, metavar="HOST:PORT", help="a standalone server")
            add("--cluster-from-user", default="", metavar="USER", help="its ACL user")
            add("--cluster-from-pass", default="", metavar="PASSWORD", help="its password")
            add("--cluster-copy", action="store_true", help="do not delete its keys")
            add("--cluster-replace", action="store_true", help="overwrite keys of the cluster")
    return parser


def _count(text: str) -> int:
    if not text.isdecimal():
        raise argparse.ArgumentTypeError("expected a number, 0 or more")
    return int(text)


def main(arguments: list[str], program: str) -> int:
    """Run a command line that has ``--cluster``, and return the exit status.

    Raises ToolError or ClientError.
    """
    position = arguments.index("--cluster")
    command, *rest = arguments[position + 1 :] or ["help"]
    if command not in _COMMANDS:
        raise ToolError(f"{program} --cluster has these commands: {', '.join(_COMMANDS)}")
    options = _parser(program, command).parse_intermixed_args([*arguments[:position], *rest])
    status = _run(command, options)
    if status == 0 and command in ("create", "check"):
        print("[OK] All nodes agree about slots configuration.")
        print(f"[OK] All {SLOTS} slots covered.")
    return status


def _run(command: str, options: argparse.Namespace) -> int:
    node = target_at(options, options.node)
    match command:
        case "create":
            nodes = [node, *(target_at(options, each) for each in options.others)]
            return create(nodes, options.cluster_replicas, _TIMEOUT_S, yes=options.cluster_yes)
        case "check":
            return check_cluster(node)
        case "info":
            return _info(node)
        case "fix":
            return repair_cluster(node)
        case "call":
            return _call(node, options)
        case "add-node":
            return add_node(
                target_at(options, options.member),
                node,
                _TIMEOUT_S,
                replica_of=options.cluster_master_id if options.cluster_slave else "",
                as_primary=not options.cluster_slave,
                yes=True,
            )
        case "del-node":
            return forget(node, options.id, yes=True)
        case "reshard":
            request = _reshard_request(node, options)
            return reshard(node, request, _TIMEOUT_S, yes=options.cluster_yes)
        case "import":
            return import_keys(
                node,
                _import_source(options),
                _TIMEOUT_S,
                copies=options.cluster_copy,
                replaces=options.cluster_replace,
            )
        case _:  # "rebalance"
            request = Request(fills_empty=options.cluster_use_empty_masters)
            return reshard(node, request, _TIMEOUT_S, yes=True)


def _import_source(options: argparse.Namespace) -> Target:
    """Return the server to import from. It shares the cluster's TLS options, but not its login."""
    login = {"user": options.cluster_from_user, "password": options.cluster_from_pass}
    return target_at(argparse.Namespace(**vars(options) | login), options.cluster_from)


def _reshard_request(entry: Target, options: argparse.Namespace) -> Request:
    """Return what to move. What the options omit is asked for, in the order of redis-cli."""
    if not (options.cluster_to and options.cluster_from):
        with closing(Inspector(entry)) as inspector:
            for node in (view.myself for view in inspector.primaries()):
                print(f"{node.id} {node.address}: {node.slots.bit_count()} slots")
    amount = options.cluster_slots or _ask_for_amount()
    target = options.cluster_to or _ask("ID of the primary that receives the slots")
    sources = options.cluster_from.split(",") if options.cluster_from else _ask_for_sources()
    return Request(target, amount=amount, sources=() if "all" in sources else tuple(sources))


def _ask_for_amount() -> int:
    while True:
        answer = _ask(f"Number of slots to move (1 to {SLOTS})")
        if answer.isdecimal() and 1 <= int(answer) <= SLOTS:
            return int(answer)


def _ask_for_sources() -> list[str]:
    sources = [_ask('ID of a primary to take them from, or "all"')]
    while "all" not in sources:
        answer = _ask('ID of another one, or "done"')
        if answer == "done":
            break
        sources.append(answer)
    return sources


def _ask(what: str) -> str:
    """Return the next answer that is not empty. Raises ToolError at the end of the input."""
    while True:
        print(f"{what}: ", end="", flush=True)
        line = sys.stdin.readline()
        if not line:
            raise ToolError("The input has ended; no slot was moved.")
        if answer := line.strip():
            return answer


def _info(entry: Target) -> int:
    """Print the numbers of keys, slots and replicas of each primary."""
    total = 0
    with closing(Inspector(entry)) as inspector:
        primaries = [view.myself for view in inspector.primaries()]
        for node in primaries:
            keys = inspector.call(node, "DBSIZE")
            replicas = sum(view.myself.primary_id == node.id for view in inspector.views)
            print(
                f"{node.address}: {keys} keys, {node.slots.bit_count()} slots, {replicas} replicas"
            )
            total += keys
    print(f"[OK] {total} keys in {len(primaries)} masters.")
    return 0


def _call(entry: Target, options: argparse.Namespace) -> int:
    """Send a command to the reachable nodes, and print their replies."""
    with closing(Inspector(entry)) as inspector:
        for node in (view.myself for view in inspector.views):
            is_excluded = (
                options.cluster_only_replicas if node.is_primary else options.cluster_only_masters
            )
            if is_excluded:
                continue
            try:
                reply = inspector.call(node, *options.words)
            except ResponseError as error:
                reply = error.reply
            print(f"{node.address}: {raw(reply).decode(errors='replace')}")
        for problem in inspector.unreachable.values():
            print(problem)
    return 0

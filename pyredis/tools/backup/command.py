"""``pyredis backup``: create, list, verify and restore backups. ``backups.py`` does the work."""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Callable

from pyredis.lab.display import escaped
from pyredis.protocol.client.blocking import Client
from pyredis.tools.backup import aof_shipping, clusters
from pyredis.tools.backup.backups import (
    AOF_NAME,
    LISTING,
    RDB,
    Backup,
    BackupCreator,
    backups,
    open_backup,
    restore,
    rotate,
    verify,
)
from pyredis.tools.backup.folder_users import find_folder_user
from pyredis.tools.console import ToolError, exit_on_signals, format_size, format_table
from pyredis.tools.files.check_aof import AOF_FOLDER
from pyredis.tools.login import SERVER, add_login, add_server, target_at

_DESCRIPTION = """\
Copy the data of a running node or cluster to a folder; list, verify and restore such copies.

  pyredis backup create 127.0.0.1:6379 /backups --keep 7
  pyredis backup list /backups
  pyredis backup verify /backups/2026-11-22T101500Z
  pyredis backup restore /backups/2026-11-22T101500Z --to /var/lib/redis

On a node of a cluster, create fetches all shards. They are restored into a running cluster:

  pyredis backup restore /backups --to 127.0.0.1:6379

With rclone, the append-only file can be shipped to object storage as it grows:

  pyredis backup ship-aof /var/lib/redis/appendonlydir s3:bucket/aof
  pyredis backup fetch-aof s3:bucket/aof /backups/fetched
"""
_BACKUP_HELP = "a backup, or the folder that was given to create, for its newest"


def _parser(program: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        program, description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(dest="command", required=True)

    create = commands.add_parser("create", help="back up a running node, or its whole cluster")
    add_server(create)
    create.add_argument("folder", help="the parent folder of all backups")
    create.add_argument(
        "--over-wire",
        action="store_true",
        help="fetch a snapshot with SYNC: this needs no access to the folder of the node, but the "
        "backup has no append-only file",
    )
    create.add_argument("--this-node", action="store_true", help="in a cluster: only its shard")
    create.add_argument("--data-dir", default="", help="the node's folder on this machine")
    create.add_argument(
        "--keep",
        type=_positive,
        default=0,
        metavar="N",
        help="afterwards keep only the newest N backups of the node",
    )
    create.add_argument(
        "--timeout",
        type=_positive,
        default=3600,
        metavar="SECONDS",
        help="seconds to wait for a save (default: 3600)",
    )

    listing = commands.add_parser("list", help="list the backups in a folder")
    listing.add_argument("folder")

    verifying = commands.add_parser("verify", help="check that a backup is complete and valid")
    verifying.add_argument("backup", help=_BACKUP_HELP)

    restoring = commands.add_parser("restore", help="into a node's folder, or a running cluster")
    restoring.add_argument("backup", help=_BACKUP_HELP)
    restoring.add_argument(
        "--to",
        required=True,
        metavar="FOLDER|SERVER",
        help="the node's folder (dir); for a backup of a cluster, any node of the running cluster",
    )
    restoring.add_argument(
        "--force",
        action="store_true",
        help="move existing data to another folder; in a cluster, delete it",
    )
    restoring.add_argument(
        "--make-aof",
        action="store_true",
        help="if the backup has no append-only file, make one from the snapshot: a node with "
        "appendonly yes does not read the snapshot",
    )
    restoring.epilog = (
        "For a folder, the connection is to the node that may use it (default: the backup's port)."
    )
    add_login(restoring)

    _add_shipping(commands.add_parser)
    return parser


def _add_shipping(add_parser: Callable[..., argparse.ArgumentParser]) -> None:
    shipping = add_parser("ship-aof", help="upload what is new in an append-only file")
    shipping.add_argument("folder", help="the node's appendonlydir")
    shipping.add_argument("remote", help="a path for rclone that only this node uses")
    shipping.add_argument(
        "--keep",
        type=_positive,
        default=60,
        metavar="N",
        help="keep at least the newest N restore points (default: 60)",
    )

    fetching = add_parser("fetch-aof", help="download a shipped AOF as a backup")
    fetching.add_argument("remote")
    fetching.add_argument("backup", help="the folder to create")
    fetching.add_argument(
        "--point",
        default="",
        metavar="NAME",
        help="the start of a name in REMOTE/points, such as 2026-11-22T1015 (default: the newest)",
    )


def _positive(text: str) -> int:
    if not text.isdecimal() or len(text) > 9 or not int(text):
        raise argparse.ArgumentTypeError("expected a positive integer")
    return int(text)


def main(arguments: list[str], program: str = "pyredis backup") -> int:
    """Run ``pyredis backup``, and return the exit status. Raises ToolError."""
    parser = _parser(program)
    options, rest = parser.parse_known_args(arguments)
    if options.command == "create" and SERVER.fullmatch(options.folder) and not options.server:
        # argparse takes the server for the folder if an option stands between the two.
        if rest and not rest[0].startswith("-"):
            options.server, options.folder = options.folder, rest.pop(0)
        elif not (options.url or options.host or options.port or options.socket):
            parser.error(f"{options.folder} names a server; add the folder")
    if rest:
        parser.error(f"unrecognized arguments: {' '.join(rest)}")
    run = {"create": _create, "list": _list, "verify": _verify, "restore": _restore}
    run |= {"ship-aof": _ship_aof, "fetch-aof": _fetch_aof}
    run[options.command](options)
    return 0


def _create(options: argparse.Namespace) -> None:
    exit_on_signals()  # so that a partial backup is removed
    target = target_at(options, options.server)
    with Client(target) as client:
        creator = BackupCreator(client, options.folder, options.data_dir, options.timeout, _emit)
        if not creator.is_in_cluster or options.this_node:
            backup = creator.make(options.over_wire)
        elif options.data_dir:
            raise ToolError("A cluster is backed up over the wire; --data-dir needs --this-node.")
        else:
            backup = clusters.create(target, options.folder, options.timeout, _emit)
    shards = f", all {backup.shard_count} shards" if backup.shard_count else ", only one shard"
    print(f"Backup {backup.path}: {_size(backup)}{shards * creator.is_in_cluster}")
    if options.keep:
        for name in rotate(options.folder, backup.listing["node"]["name"], options.keep):
            print(f"Removed {name}")


def _list(options: argparse.Namespace) -> None:
    found = backups(options.folder)
    if not found:
        print(f"{options.folder} has no backups", file=sys.stderr)
        return
    rows = []
    for backup in found:
        listing = backup.listing
        made = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(listing["created_s"]))
        has_rdb = any(file.name == RDB for file in backup.files)
        what = " and ".join(["RDB"] * has_rdb + ["AOF"] * backup.has_aof)
        what = what or f"{backup.shard_count} shards"
        node = listing["node"]
        rows.append((backup.name, made, _size(backup), what, node["address"]))
    print(escaped(format_table(rows, "<<><<")))


def _chosen(path: str) -> Backup:
    """Return the backup at a path, or the newest one in it. Raises ToolError."""
    is_store = os.path.isdir(path) and not os.path.lexists(os.path.join(path, LISTING))
    found = backups(path) if is_store else []
    newest = {each.listing["node"]["name"]: each for each in found}
    if len(newest) > 1:
        choices = ", ".join(f"{each.name} of {node}" for node, each in newest.items())
        raise ToolError(f"{path} has backups of several nodes; name one. The newest: {choices}")
    return found[-1] if found else open_backup(path)


def _verify(options: argparse.Namespace) -> None:
    backup = _chosen(options.backup)
    verify(backup, _emit)
    print(f"{backup.name} is complete and valid")


def _restore(options: argparse.Namespace) -> None:
    backup = _chosen(options.backup)
    if backup.shard_count:
        return _restore_cluster(backup, options)
    if SERVER.fullmatch(options.to) and not os.path.isdir(options.to):
        raise ToolError(
            f"{backup.name} is the backup of one node: --to takes its folder, not a server. "
            "Begin a new folder of such a name with ./"
        )
    options.port = options.port or backup.listing["node"]["port"]
    options.host = options.host or "127.0.0.1"
    target = target_at(options)
    if not options.port and not options.url:  # the node has only a Unix socket
        target = target._replace(port=0)
    if user := find_folder_user(options.to, target):
        raise ToolError(
            f"{user} uses {options.to}. Stop it first, or it will overwrite the restored files."
        )
    restore(backup, options.to, options.force, options.make_aof, _emit)
    _emit(f"Restored {backup.name} to {os.path.abspath(options.to)}")
    rdb = backup.name_at_node(RDB)
    if all(file.name != RDB for file in backup.files):
        _emit(f"Start the node with appendonly yes. This backup has no {rdb}.")
    elif backup.has_aof or options.make_aof:
        _emit(f"Start the node with appendonly yes. With appendonly no it reads {rdb} instead.")
    else:
        _emit(
            f"Start the node with appendonly no. With appendonly yes it does not read {rdb} and "
            "starts empty (or restore with --make-aof)."
        )
    defaults = {"dbfilename": RDB, "appenddirname": AOF_FOLDER, "appendfilename": AOF_NAME}
    for directive, default in defaults.items():
        if (name := backup.name_at_node(default)) != default:
            _emit(f"It also needs: {directive} {name}")


def _restore_cluster(backup: Backup, options: argparse.Namespace) -> None:
    if options.make_aof or not SERVER.fullmatch(options.to):
        raise ToolError(
            f"{backup.name} is the backup of a cluster: --to takes a node of a running cluster, "
            "such as 127.0.0.1:6379, and --make-aof does not apply."
        )
    entry = target_at(options, options.to)
    count = clusters.restore(backup, entry, options.force, _emit)
    print(f"Restored {count} keys of {backup.shard_count} shards to the cluster of {entry.name}")


def _ship_aof(options: argparse.Namespace) -> None:
    exit_on_signals()  # so that the staged pieces are removed
    aof_shipping.ship(options.folder, options.remote, options.keep, _emit)


def _fetch_aof(options: argparse.Namespace) -> None:
    exit_on_signals()
    backup = aof_shipping.fetch(options.remote, options.backup, options.point, _emit)
    print(f"Backup {backup.path}: {_size(backup)}")


def _size(backup: Backup) -> str:
    return format_size(sum(file.size for file in backup.files))


def _emit(text: str) -> None:
    print(escaped(text), flush=True)

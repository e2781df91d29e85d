"""``pyredis backup``: create, list, verify and restore backups. ``backups.py`` does the work."""

from __future__ import annotations

import argparse
import os
import sys
import time

from pyredis.protocol.client.blocking import Client, Target
from pyredis.tools.backup import aof_shipping
from pyredis.tools.backup.backups import (
    RDB,
    Backup,
    BackupCreator,
    backups,
    node_name,
    open_backup,
    restore,
    rotate,
    verify,
)
from pyredis.tools.backup.folder_users import find_folder_user
from pyredis.tools.console import ToolError, exit_on_signals, format_size, format_table
from pyredis.tools.login import add_login, target_of

_DESCRIPTION = """\
Copy the data of a running node to a folder; list, verify and restore such copies.

  pyredis backup create --port 6379 /backups --keep 7
  pyredis backup list /backups
  pyredis backup verify /backups/2026-11-22T101500Z
  pyredis backup restore /backups/2026-11-22T101500Z --to /var/lib/redis

With rclone, the append-only file can be shipped to object storage as it grows:

  pyredis backup ship-aof /var/lib/redis/appendonlydir s3:bucket/aof
  pyredis backup fetch-aof s3:bucket/aof /backups/fetched
"""


def _parser(program: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        program, description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    commands = parser.add_subparsers(dest="command", required=True)

    create = commands.add_parser("create", help="back up a running node")
    create.add_argument("folder", help="the parent folder of all backups")
    _add_connection(create)
    create.add_argument(
        "--over-wire",
        action="store_true",
        help="fetch a snapshot with SYNC: this needs no access to the folder of the node, but the "
        "backup has no append-only file",
    )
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
    verifying.add_argument("backup")

    restoring = commands.add_parser("restore", help="copy a backup into a node's folder")
    restoring.add_argument("backup")
    restoring.add_argument("--to", required=True, metavar="FOLDER", help="the node's folder (dir)")
    restoring.add_argument(
        "--force", action="store_true", help="move existing data to another folder"
    )
    restoring.add_argument(
        "--make-aof",
        action="store_true",
        help="if the backup has no append-only file, make one from the snapshot: a node with "
        "appendonly yes does not read the snapshot",
    )
    restoring.add_argument("--host", default="127.0.0.1")
    restoring.add_argument(
        "--port",
        type=_port,
        help="port of the node that uses the folder (default: as in the backup)",
    )

    shipping = commands.add_parser("ship-aof", help="upload what is new in an append-only file")
    shipping.add_argument("folder", help="the node's appendonlydir")
    shipping.add_argument("remote", help="a path for rclone that only this node uses")
    shipping.add_argument(
        "--keep",
        type=_positive,
        default=60,
        metavar="N",
        help="keep at least the newest N restore points (default: 60)",
    )

    fetching = commands.add_parser("fetch-aof", help="download a shipped AOF as a backup")
    fetching.add_argument("remote")
    fetching.add_argument("backup", help="the folder to create")
    fetching.add_argument(
        "--point",
        default="",
        metavar="NAME",
        help="the start of a name in REMOTE/points, such as 2026-11-22T1015 (default: the newest)",
    )
    return parser


def _add_connection(parser: argparse.ArgumentParser) -> None:
    """Add the options for connecting to the node to a parser."""
    parser.add_argument("--host", "-H", default="127.0.0.1")
    parser.add_argument("--port", "-p", type=_port, default=6379)
    parser.add_argument("--socket", default="", help="path of a Unix socket")
    add_login(parser)


def _positive(text: str) -> int:
    if not text.isdecimal() or len(text) > 9 or not int(text):
        raise argparse.ArgumentTypeError("expected a positive integer")
    return int(text)


def _port(text: str) -> int:
    if not text.isdecimal() or not 0 < int(text[:6]) < 1 << 16:
        raise argparse.ArgumentTypeError("expected a port from 1 to 65535")
    return int(text)


def main(arguments: list[str], program: str = "pyredis backup") -> int:
    """Run ``pyredis backup``, and return the exit status. Raises ToolError."""
    options = _parser(program).parse_args(arguments)
    run = {"create": _create, "list": _list, "verify": _verify, "restore": _restore}
    run |= {"ship-aof": _ship_aof, "fetch-aof": _fetch_aof}
    run[options.command](options)
    return 0


def _create(options: argparse.Namespace) -> None:
    exit_on_signals()  # so that a partial backup is removed
    target = target_of(options, options.host, options.port, options.socket)
    client = Client(target)
    try:
        creator = BackupCreator(client, options.folder, options.data_dir, options.timeout, _emit)
        backup = creator.make(options.over_wire)
    finally:
        client.close()
    print(f"Backup {backup.path}: {_size(backup)}")
    if options.keep:
        for name in rotate(options.folder, node_name(target), options.keep):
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
        node = listing["node"]
        rows.append((backup.name, made, _size(backup), what, node["address"]))
    print(format_table(rows, "<<><<"))


def _verify(options: argparse.Namespace) -> None:
    backup = open_backup(options.backup)
    verify(backup, _emit)
    print(f"{backup.name} is complete and valid")


def _restore(options: argparse.Namespace) -> None:
    backup = open_backup(options.backup)
    port = options.port or backup.listing["node"]["port"]
    password = os.environ.get("REDISCLI_AUTH", "")
    if user := find_folder_user(options.to, Target(options.host, port, password=password)):
        raise ToolError(
            f"{user} uses {options.to}. Stop it first, or it will overwrite the restored files."
        )
    restore(backup, options.to, options.force, options.make_aof, _emit)
    print(f"Restored {backup.name} to {os.path.abspath(options.to)}")
    if all(file.name != RDB for file in backup.files):
        print("Start the node with appendonly yes. This backup has no dump.rdb.")
    elif backup.has_aof or options.make_aof:
        print("Start the node with appendonly yes. With appendonly no it reads dump.rdb instead.")
    else:
        print(
            "Start the node with appendonly no. With appendonly yes it does not read dump.rdb and "
            "starts empty (or restore with --make-aof)."
        )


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
    print(text, flush=True)

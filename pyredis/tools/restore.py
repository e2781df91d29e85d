"""``pyredis restore``: creates the folders of a new Raft group from an RDB file or from one member.

``raft/server/bootstrap.py`` has the method. The source is only read.
"""

import argparse
import contextlib
import os
import secrets
import shlex
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple

from pyredis.base.interfaces.system import SystemClock
from pyredis.base.printing import echo
from pyredis.base.system import files
from pyredis.config.config import Config, ConfigError
from pyredis.config.kinds import Members
from pyredis.persistence.inspection import RAFT_FOLDER
from pyredis.persistence.loading import LoadError
from pyredis.persistence.store import StoreError
from pyredis.raft.server import bootstrap
from pyredis.raft.server.links import host_and_port
from pyredis.raft.server.storage import LOCK, LOG, FolderError, Storage
from pyredis.server.process.disk import Directory, FileInput
from pyredis.tools.console import Arguments, ToolError, exit_on_signals, new_folder, reason

_DESCRIPTION: Final = """\
Create a new Raft group from data: to restore a backup, to recover from the loss of a majority,
or to change the members. FOLDER must not exist yet, and gets a subfolder for each member.

  pyredis restore dump.rdb --to new --raft-nodes a:6379 b:6379 c:6379
  pyredis restore old/node-2 --to new --raft-nodes a:6379 b:6379 c:6379 d:6379 e:6379
"""
_GROUP_ID_BYTES: Final = 6


class LoadedData(NamedTuple):
    """Loaded data, with sentences about the writes that it may lack."""

    source: bootstrap.Source
    caveats: list[str]


def _read(path: Path, config: Config) -> LoadedData:
    """Load the data at a path. Raises FolderError, LoadError or OSError."""
    if not path.is_dir():
        return _read_file(path, config)
    if (path / RAFT_FOLDER).is_dir():
        return _read_member(path / RAFT_FOLDER, config)
    if path.resolve().name == RAFT_FOLDER:
        return _read_member(path, config)
    if (path / config.appenddirname).exists() or (path / config.appendfilename).exists():
        raise FolderError("its data is in an append-only file; start a server, and back that up")
    if not (path / config.dbfilename).exists():
        if logs := sorted(path.glob(f"*/{RAFT_FOLDER}/{LOG}")):
            raise FolderError(f"give the dir of one member, such as {logs[0].parent.parent}")
        raise FolderError(f"it has neither {config.dbfilename} nor a folder {RAFT_FOLDER}")
    return _read_file(path / config.dbfilename, config)


def _read_file(path: Path, config: Config) -> LoadedData:
    with contextlib.closing(FileInput(str(path))) as file:
        source = bootstrap.load_rdb(file, config, SystemClock())
    when = ""
    if source.written_s is not None:
        with contextlib.suppress(ValueError, OverflowError, OSError):  # A file can name any time.
            when = f", on {datetime.fromtimestamp(source.written_s, UTC):%Y-%m-%d at %H:%M:%S} UTC"
    caveats = [f"Missing: all writes since this snapshot was taken{when}."]
    folder = path.absolute().parent
    member_dir = folder.parent if folder.name == RAFT_FOLDER else folder
    if (member_dir / RAFT_FOLDER / LOG).exists():
        caveats.append(f"The member's log has these writes. To keep them, restore {member_dir}.")
    return LoadedData(source, caveats)


def _read_member(folder: Path, config: Config) -> LoadedData:
    if _is_in_use(folder):
        raise FolderError("its member is running; stop it, or use pyredis backup")
    storage = Storage.of_any_member(Directory(str(folder)))
    if not storage.log.last_index:
        raise FolderError("its member has never received any data")
    source = bootstrap.load_member(storage, config, SystemClock())
    return LoadedData(source, list(_caveats(storage)))


def _is_in_use(folder: Path) -> bool:
    try:
        if (folder / LOCK).exists():
            files.FileLock(str(folder / LOCK)).close()
    except OSError as error:  # A copy on a read-only disk cannot be locked, and need not be.
        return isinstance(error, BlockingIOError)
    return False


def _caveats(storage: Storage) -> Iterator[str]:
    """Yield how a member's log may differ from what the clients of its group were told."""
    log = storage.log
    yield f"The log of {storage.me} ends with entry {log.last_index} of term {log.last_term}."
    if len(storage.members) > 1:
        yield "Possibly missing: acknowledged writes that had reached only the other members."
        yield "Of several survivors, use the one with the highest term, and then the highest entry."
    if not storage.metadata.is_recovered:
        yield "Probably missing: many more writes, since this member was still copying the data."
    if storage.torn_bytes:
        yield f"Missing: the writes in the last {storage.torn_bytes} bytes of {LOG}, which are bad."
    commit_index = max(log.snapshot_index, storage.metadata.commit_index)
    if commit_index < log.last_index:
        yield f"Included: the writes after entry {commit_index}, whose clients may have no reply."


def _write(source: bootstrap.Source, folder: str, members: dict[str, str]) -> None:
    """Create the group's folder. ``members`` has the addresses by the name of the subfolder."""
    group_id = secrets.token_hex(_GROUP_ID_BYTES)
    addresses = tuple(sorted(members.values()))
    snapshot = list(source.chunks())
    with new_folder(os.path.realpath(folder), ".unfinished-restore-") as temporary:
        for name, address in members.items():
            path = Path(temporary, name, RAFT_FOLDER)
            path.mkdir(parents=True)
            bootstrap.write_member(Directory(str(path)), address, addresses, group_id, snapshot)
            files.sync_directory(str(path.parent))


def _start_command(address: str, folder: str, config: Config) -> str:
    host, port = host_and_port(address)
    words = ["pyredis-server", "--port", str(port), "--dir", folder]
    if sum(host_and_port(each)[1] == port for each in config.raft_nodes) > 1:
        words += ["--bind", host]  # Its port alone does not tell the member which one it is.
    if config.databases != Config().databases:
        words += ["--databases", str(config.databases)]
    return shlex.join([*words, "--raft-nodes", *config.raft_nodes])


def _parse(arguments: list[str], program: str) -> argparse.Namespace:
    parser = Arguments(
        program, description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "source", metavar="SOURCE", help="an RDB file, a backup, or the dir of a stopped member"
    )
    parser.add_argument("--to", metavar="FOLDER", required=True, help="the folder to create")
    parser.add_argument(
        "--raft-nodes", metavar="HOST:PORT", nargs="+", required=True, help="the new members"
    )
    parser.add_argument(
        "--databases", metavar="N", default="16", help="the number of databases (default: 16)"
    )
    parser.add_argument(
        "--raft-ignore-errors-until",
        metavar="INDEX",
        default="0",
        help="skip the commands of the old log that fail, up to this entry",
    )
    return parser.parse_args(arguments)


def _config_of(options: argparse.Namespace) -> Config:
    """Return the settings that the options give. Raises ToolError."""
    config = Config()
    directives = {
        "raft-nodes": options.raft_nodes,
        "databases": [options.databases],
        "raft-ignore-errors-until": [options.raft_ignore_errors_until],
    }
    for name, words in directives.items():
        try:
            config.load(name, words)
        except ConfigError as error:
            raise ToolError(f"--{name}: {error}") from error
    if len(config.raft_nodes) != len(options.raft_nodes):
        raise ToolError("--raft-nodes: give each member as an argument of its own")
    return config


def main(arguments: list[str], program: str = "pyredis restore") -> int:
    """Run ``pyredis restore``, and return 0. Raises ToolError."""
    options = _parse(arguments, program)
    config = _config_of(options)
    members = {}
    for number, word in enumerate(options.raft_nodes, 1):
        [address] = Members().parse([word], ())  # This gives the spelling that the server uses.
        members[f"node-{number}"] = address
    if os.path.lexists(options.to) or os.path.lexists(os.path.realpath(options.to)):
        raise ToolError(f"{options.to} exists. A new group needs a new folder.")
    exit_on_signals()  # so that the temporary folder is removed
    try:
        source, caveats = _read(Path(options.source), config)
    except (FolderError, LoadError, OSError) as error:
        raise ToolError(f"Cannot restore from {options.source}: {_explain(error)}") from error
    try:
        _write(source, options.to, members)
    except (StoreError, OSError) as error:
        raise ToolError(f"Cannot write {options.to}: {_explain(error)}") from error
    echo(f"Restored {source.keys} keys from {options.source}.")
    for line in (*source.warnings, *caveats):
        echo(line)
    echo("Stop any old members, move each folder to its host, and start the new ones:")
    for name, address in members.items():
        echo(f"  {_start_command(address, os.path.join(options.to, name), config)}")
    return 0


def _explain(error: Exception) -> str:
    return reason(error) if isinstance(error, OSError) else ": ".join(str(error).splitlines())

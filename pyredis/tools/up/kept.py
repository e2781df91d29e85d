"""The directory of ``--keep``. It has the data; the settings come from each command line.

For a standalone server it is the server's ``dir``. For a group it has a subdirectory for each node.
The nodes' files contain each other's addresses, so a group must keep its *shape*: its kind, host,
port and size, the name at its Sentinels, and whether it has TLS. The file ``group`` records that.
"""

import contextlib
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from pyredis.base.system.files import FileLock
from pyredis.base.system.replacing import PRIVATE, replace_file
from pyredis.base.system.text import as_bytes, files_in, is_hidden, read_text
from pyredis.config.config import Config
from pyredis.local import NodeSpec
from pyredis.persistence.kept import FOLDER as KEPT_FOLDER
from pyredis.persistence.metadata import is_snapshot_name
from pyredis.tools.console import ToolError, chunks, reason
from pyredis.tools.up.directives import Directive, read_file
from pyredis.tools.up.layout import Layout
from pyredis.tools.up.options import Description

_LOCK_FILE: Final = ".pyredis-lock"
_SHAPE_FILE: Final = "group"
_SENTINEL_SETTINGS: Final = (
    "down-after-milliseconds",
    "failover-timeout",
    "parallel-syncs",
    "auth-pass",
)
"""The second words of the lines ``sentinel ...`` that options set. The other lines are state."""


@contextlib.contextmanager
def reserved(folder: Path, group: Description) -> Iterator[None]:
    """Create the directory if necessary, and keep other runs out of it during a ``with`` block.

    Raises ToolError if it is in use, or if this group cannot continue from its files.
    """
    try:
        if not folder.exists():  # The user may have renamed it, or be in another directory.
            _note(f"{folder} is new, so there is no data yet.")
        folder.mkdir(0o700, parents=True, exist_ok=True)
        _check_shape(folder, group)
        lock = FileLock(str(folder / _LOCK_FILE))
    except BlockingIOError:
        raise ToolError(
            f"Another pyredis up uses {folder}. To see it: pyredis up status; "
            "to end it: pyredis up stop"
        ) from None
    except FileExistsError:
        raise ToolError(f"{folder} is a file; give --keep the directory of the data") from None
    except OSError as error:
        raise ToolError(f"Cannot keep files in {folder}: {reason(error)}") from error
    with contextlib.closing(lock):
        yield


def shape_in(folder: Path) -> str:
    """Return the shape of the group whose files are in a directory, or "". Raises OSError."""
    path = folder / _SHAPE_FILE
    return path.read_text("utf-8", "replace").strip() if path.is_file() else ""


def _check_shape(folder: Path, group: Description) -> None:
    if shape := shape_in(folder):
        if shape != group.shape:
            # Without this option, the command would be refused or would leave the group open.
            login = " --requirepass PASSWORD" if group.value_of("requirepass") else ""
            raise ToolError(
                f"{folder} holds a group whose files contain its addresses. To start that group: "
                f"pyredis up {shape} --keep {shlex.quote(str(folder))}{login}"
            )
    elif any(files_in(folder, ".incr.aof")):
        raise ToolError(f"{folder} is a part of the data. Give --keep {folder.parent}")
    elif group.kind and any(not is_hidden(each.name) for each in folder.iterdir()):
        raise ToolError(f"{folder} has files, but no group; a new group needs an empty directory")


def resume(folder: Path, group: Description, layout: Layout) -> Layout:
    """Prepare a reserved directory; return a layout that continues from it. Raises ToolError."""
    try:
        if group.kind and not shape_in(folder):
            folder.chmod(0o700)  # The nodes' files may have passwords.
            replace_file(folder / _SHAPE_FILE, [f"{group.shape}\n".encode()])
        if group.kind == "sentinel":
            _note_missing_folders(folder, layout)
        nodes = [_resume_node(folder, group, node, layout) for node in layout.nodes]
        if layout.kind == "cluster" and layout.site:
            for node in nodes:
                _update_bus_addresses(folder / node.name / "nodes.conf", nodes)
    except OSError as error:
        raise ToolError(f"Cannot keep files in {folder}: {reason(error)}") from error
    return layout._replace(nodes=tuple(nodes))


def _note_missing_folders(folder: Path, layout: Layout) -> None:
    """Say so if only some servers have lost their files, since an empty primary erases the rest."""
    servers = [folder / node.name for node in layout.nodes if not node.is_sentinel]
    missing = [server for server in servers if not server.exists()]
    for server in missing if len(missing) < len(servers) else ():
        _note(
            f"{server} is missing, so that server starts empty. If it is the primary, its "
            f"replicas copy it, and set their data aside in {KEPT_FOLDER}/."
        )


def _resume_node(folder: Path, group: Description, node: NodeSpec, layout: Layout) -> NodeSpec:
    lines = list(node.directives)
    if group.kind:
        folder /= node.name
    else:
        lines.append(Directive("dir", [str(folder)]).line)
    if node.is_sentinel:
        lines = _with_sentinel_state(lines, folder / "sentinel.conf", group.name)
    elif group.kind != "raft":
        has_aof = (group.value_of("appendonly") or "yes").lower() == "yes"
        _prepare_data(folder, group, has_aof=has_aof, is_pyredis=layout.is_pyredis)
        if not has_aof and group.value_of("save") is None:
            lines.append(f"save {Config().show('save')}")
        if group.kind == "sentinel":
            lines = _with_role(lines, folder / "redis.conf")
    return node._replace(directives=tuple(lines))


# The data


def _prepare_data(folder: Path, group: Description, *, has_aof: bool, is_pyredis: bool) -> None:
    """Make sure that a server will find the data in its directory. Raises ToolError or OSError.

    Redis would ignore a journal, and with ``appendonly yes`` a snapshot too.
    """

    def setting(name: str) -> str:
        return group.value_of(name) or Config().show(name)

    snapshot = folder / setting("dbfilename")
    single_aof = folder / setting("appendfilename")  # The server moves it into the AOF's directory.
    manifest = folder / setting("appenddirname") / f"{single_aof.name}.manifest"
    if manifest.exists() or single_aof.exists():
        return
    if other := next(
        (each for each in folder.glob("*/[!.]*.incr.aof") if not _is_kept(each)), None
    ):
        name, *_ = other.name.rsplit(".", 3)
        raise _unread(other.parent, "--appenddirname", other.parent.name, "--appendfilename", name)
    journal = min(folder.glob(f"{snapshot.name}.journal*"), default=None)
    if journal is not None and not is_pyredis:
        raise ToolError(
            f"That server would ignore the writes in {journal}. Start once without --server, "
            f"or delete {snapshot.name}.journal*"
        )
    if not snapshot.exists():
        for other in files_in(folder, ".rdb"):
            is_incomplete = other.match("temp-*")  # A crash leaves such a file.
            if is_snapshot_name(other.name) and not is_incomplete:
                raise _unread(other, "--dbfilename", other.name)
    elif has_aof and not is_pyredis:
        with snapshot.open("rb") as original:  # A single-file AOF may begin with a snapshot.
            replace_file(single_aof, chunks(original), mode=PRIVATE)
        _note(f"{snapshot} is copied to {manifest.parent.name}, which gets all further writes.")


def _is_kept(path: Path) -> bool:
    return path.parent.name == KEPT_FOLDER


def advice_on_damage(folder: Path) -> str:
    """Return what to do if a server cannot load its data."""
    return (
        f"If a file in {folder} is damaged or missing, copy that directory first. Then examine the "
        "file with pyredis check-aof or pyredis rdb, or give --keep a new directory with a backup."
    )


def _unread(path: Path, *options: str) -> ToolError:
    return ToolError(
        f"The server would ignore the data in {path}. "
        f"Add {shlex.join(options)}, or move it out of {path.parent}"
    )


def _note(text: str) -> None:
    print(f"pyredis up: {text}", file=sys.stderr)


def _update_bus_addresses(path: Path, nodes: Sequence[NodeSpec]) -> None:
    """Give these nodes their present IP addresses in a ``nodes.conf``.

    A container that is created anew keeps its name, but may get another address.
    """
    if not path.exists():
        return
    old = new = read_text(path, "surrogateescape")
    for node in nodes:
        new = re.sub(rf"(?m)^{node.run_id} [\d.]+:", f"{node.run_id} {node.host}:", new)
    if new != old:
        replace_file(path, [as_bytes(new)])


# The results of failovers, which a group with Sentinels records in its configuration files


def _with_role(lines: Sequence[str], path: Path) -> list[str]:
    """Return a server's new configuration, with the role that its old file gives it."""
    if not path.exists():
        return list(lines)
    settings = [line for line in lines if not line.startswith("replicaof ")]
    return settings + [each.line for each in read_file(path) if each.name == "replicaof"]


def _with_sentinel_state(lines: Sequence[str], path: Path, group_name: str) -> list[str]:
    """Return a Sentinel's new configuration, with the members and the epochs of its old file."""
    old = [each for each in read_file(path) if each.name == "sentinel"] if path.exists() else []
    monitor = next((each for each in old if each.values[:2] == ["monitor", group_name]), None)
    if monitor is None:
        return list(lines)
    set_by_options = [[setting, group_name] for setting in _SENTINEL_SETTINGS]
    settings = []
    for line in lines:
        name, *values = line.split()
        if name != "sentinel" or values[:2] in set_by_options:
            settings.append(line)
        elif values[0] == "monitor":
            monitor.values[-1] = values[-1]  # the quorum
    return [each.line for each in old if each.values[:2] not in set_by_options] + settings

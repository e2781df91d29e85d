"""The programs on the PATH of ``pyredis up -- COMMAND``: ours under the names of Redis and Valkey.

They are launchers in the group's control directory, which all call ``main``. They need no variable
of the environment, since test runners such as tox remove those. Files beside them tell the other
processes what has happened:

    starting/PID   this server has not read its configuration yet
    default-port   the command has started a server of its own on port 6379
"""

import contextlib
import os
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pyredis.__main__ import main as run_server
from pyredis.base.system.console import ignore_locale
from pyredis.base.system.interpreter import child_module_path, python_command
from pyredis.protocol.client.blocking import Target, is_listening
from pyredis.protocol.specs.releases import NEWEST, NEWEST_VALKEY, Release
from pyredis.sentinel.__main__ import main as run_sentinel
from pyredis.tools import cli
from pyredis.tools.up import control

if TYPE_CHECKING:
    from pyredis.config.config import Config

_SERVERS: Final = {"redis-server": NEWEST, "valkey-server": NEWEST_VALKEY}
_SENTINELS: Final = ("redis-sentinel", "valkey-sentinel")
_CLIENTS: Final = ("redis-cli", "valkey-cli")
_STARTING: Final = "starting"
_START_S: Final = 10.0  # A server that needs longer was probably killed while it started.
_POLL_S: Final = 0.02
_SCRIPT: Final = """\
import sys
sys.path[:] = {path!a}
from pyredis.tools.up.programs import main
sys.exit(main())
"""


def install(home: Path, variables: Mapping[str, str]) -> Path:
    """Write the programs, which will set ``variables``. Return their directory. Raises OSError."""
    from pyredis.base.system.foreground import write_launcher

    folder = home / "bin"
    folder.mkdir()
    (home / _STARTING).mkdir()
    script = home / "launch.py"
    script.write_text(_SCRIPT.format(path=child_module_path()), "ascii")
    python = python_command("-I", str(script))  # The command's PYTHONPATH is not meant for us.
    for name in _SERVERS:
        write_launcher(folder / name, [*python, name], variables, home / _STARTING)
    for name in (*_SENTINELS, *_CLIENTS, "pyredis"):
        write_launcher(folder / name, [*python, name], variables)
    return folder


def main() -> int:
    """Run the program that the first argument names, and return its exit status."""
    ignore_locale()
    name, *arguments = sys.argv[1:]
    home = Path(os.environ[control.HOME_VARIABLE])
    if name in _SERVERS:
        return _serve(home, arguments, _SERVERS[name])
    if name in _SENTINELS:
        return run_sentinel(arguments, stands_in=True)
    if name in _CLIENTS:
        # Scripts give Redis hardly any time to start, and Python needs longer.
        while _is_server_starting(home):
            time.sleep(_POLL_S)
        name = "redis-cli"
    return cli.main(arguments, name)


def _serve(home: Path, arguments: list[str], release: Release) -> int:
    starting = home / _STARTING / str(os.getpid())

    def on_config(config: Config) -> None:
        if config.announced_version == NEWEST.name:
            config.announced_version = release.name
        default = Target()
        # If the port is taken, this server will fail, and the other one is not the command's.
        if config.port == default.port and not is_listening(default):
            (home / control.DEFAULT_PORT_FILE).touch()
        starting.unlink(missing_ok=True)

    if "--sentinel" in arguments:  # A Sentinel does not call ``on_config``.
        starting.unlink(missing_ok=True)
    try:
        return run_server(arguments, on_config, stands_in=True)
    finally:
        starting.unlink(missing_ok=True)


def _is_server_starting(home: Path) -> bool:
    for path in (home / _STARTING).iterdir():
        with contextlib.suppress(FileNotFoundError):  # It has just finished.
            if abs(time.time() - path.stat().st_mtime) < _START_S:
                return True
    return False

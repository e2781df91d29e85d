"""The machines as real processes, each with a small disk of its own. This needs Linux and root."""

import contextlib
import shutil
import subprocess
import tempfile
import time
from collections.abc import Collection
from pathlib import Path

from compat.restarts import disks, tools
from pyredis import local
from pyredis.protocol.client.blocking import Target, TransportError
from pyredis.protocol.client.replies import NO_ANSWER, Reply
from tests.soak.restarts.files import Files
from tests.soak.restarts.machines import GUEST
from tests.soak.restarts.rules import Rule, ViolationError
from tests.soak.restarts.steps import SERVERS

_REPLY_S = 20


class Processes:
    """``Machines`` without power cuts and without crashes at a chosen disk operation."""

    def __init__(self, program: local.Program, *, is_redis: bool) -> None:
        self.is_redis = is_redis
        self._program = program
        self._resources = contextlib.ExitStack()
        root = Path(self._resources.enter_context(tempfile.TemporaryDirectory(prefix="pyredis-")))
        self._servers, self._folders, self._backup = {}, {}, root / "backup"
        for name in SERVERS:
            disk = disks.small_disk(root / name / "disk", "2m")
            self._folders[name] = self._resources.enter_context(disk)
        for name in (*SERVERS, GUEST):
            target = Target(local.HOST, local.free_port())
            self._servers[name] = local.Process((), target, root / name, name)
            self._resources.callback(self._servers[name].close)

    @property
    def now_s(self) -> float:
        return time.monotonic()

    def start(self, name: str, directives: dict[str, str]) -> None:
        server = self._servers[name]
        own = {"port": server.port, "bind": local.HOST, "dir": self._folders[name]}
        lines = {**own, "repl-diskless-sync-delay": "0", **directives}
        path = server.folder / "redis.conf"
        path.write_text("".join(f"{key} {value or '""'}\n" for key, value in lines.items()))
        server.command = [*self._program, str(path)]
        with contextlib.suppress(local.StartError):  # The judge sees that it is down.
            server.launch()
            local.wait_until(lambda: server.is_ready(may_be_loading=True), 60, f"{name} answers")

    def start_guest(self, name: str) -> None:
        self._folders[GUEST] = self._folders[name]
        self.start(GUEST, {})
        with contextlib.suppress(local.StartError):
            self._servers[GUEST].wait_until_ready()

    def is_up(self, name: str) -> bool:
        return self._servers[name].is_up

    def address(self, name: str) -> tuple[str, int]:
        return self._servers[name].address

    def ask(self, name: str, *words: str | bytes | int) -> Reply:
        server = self._servers[name]
        try:
            with server.connect(_REPLY_S) as client:
                return client.request(*words)
        except TransportError as error:
            with contextlib.suppress(subprocess.TimeoutExpired):
                server.popen.wait(_REPLY_S)
                return NO_ANSWER
            raise ViolationError(Rule.REFUSED, f"{name} does not answer {words[0]!r}") from error

    def wait(self, duration_s: float) -> None:
        time.sleep(duration_s)

    def kill(self, name: str) -> None:
        self._servers[name].kill()

    def suspend(self, name: str, *, is_suspended: bool) -> None:
        server = self._servers[name]
        (server.pause if is_suspended else server.resume)()

    def fill(self, name: str, *, is_full: bool) -> None:
        disks.fill(self._folders[name], is_full=is_full)

    def files(self, name: str) -> Files:
        """Read the folder until it is the same twice, since a rewrite can begin at any time."""
        files = None
        while files != (again := self._read(name)):
            files = again
        return again

    def _read(self, name: str) -> Files:
        folder, files = self._folders[name], {}
        for path in folder.rglob("*"):
            with contextlib.suppress(FileNotFoundError, IsADirectoryError):
                files[str(path.relative_to(folder))] = path.read_bytes()
        return files

    def modified_s(self, name: str, path: str) -> int:
        return int((self._folders[name] / path).stat().st_mtime)

    def back_up(self, name: str) -> Files:
        files = None
        while files != (again := self.files(name)):  # A rewrite can begin at any time.
            files = again
            shutil.rmtree(self._backup, ignore_errors=True)
            subprocess.run(["cp", "-a", self._folders[name], self._backup], check=False)
        return again

    def restore(self, name: str, paths: Collection[str], tool: str) -> None:
        tools.bring(self._backup, paths, self._folders[name], tool)

    def remove(self, name: str, paths: Collection[str]) -> None:
        folder = self._folders[name]
        for entry in {path.partition("/")[0] for path in paths}:
            subprocess.run(["rm", "-rf", folder / entry], check=True)

    def move(self, name: str, tool: str) -> None:
        tools.move(self._folders[name], tool)

    def change_owner(self, name: str) -> None:
        subprocess.run(["chown", "-R", "nobody", self._folders[name]], check=False)

    def change_mode(self, name: str, path: str) -> None:
        (self._folders[name] / path).chmod(0o640)

    def log(self, name: str) -> str:
        return self._servers[name].read_log()

    def close(self) -> None:
        """Kill the servers, and remove their disks."""
        self._resources.close()

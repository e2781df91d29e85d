"""The machines as real processes, each with a small disk of its own. This needs Linux and root."""

import contextlib
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from compat.restarts import disks
from pyredis import local
from pyredis.protocol.client.blocking import Target, TransportError
from pyredis.protocol.client.replies import NO_ANSWER, Reply
from tests.soak.restarts.files import Files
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
        self._servers, self._folders = {}, {}
        for name in SERVERS:
            disk = disks.small_disk(root / name / "disk", "2m")
            self._folders[name] = self._resources.enter_context(disk)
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

    def put(self, name: str, files: Files) -> None:
        folder, old = self._folders[name], self.files(name)
        for gone in old.keys() - files.keys():
            (folder / gone).unlink()
        for each, content in files.items() - old.items():
            (folder / each).parent.mkdir(parents=True, exist_ok=True)
            (folder / each).write_bytes(content)
        for path in folder.iterdir():
            if path.is_dir() and not any(each.startswith(f"{path.name}/") for each in files):
                shutil.rmtree(path)

    def log(self, name: str) -> str:
        return self._servers[name].read_log()

    def close(self) -> None:
        """Kill the servers, and remove their disks."""
        self._resources.close()

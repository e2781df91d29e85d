"""The machines in the simulator: whole nodes, with the defaults of a user's server."""

from collections.abc import Collection

from pyredis.config.config import Config, encode
from pyredis.config.redis_values import REDIS_VALUES
from pyredis.lab.nodes.node import ProcessState
from pyredis.lab.nodes.server import PORT, SimDataNode
from pyredis.lab.world.network import SimNetwork
from pyredis.lab.world.trace import Trace
from pyredis.lab.world.world import US_PER_S, World
from pyredis.protocol.client.blocking import to_argv
from pyredis.protocol.client.replies import NO_ANSWER, Reply
from pyredis.server.inmemory.disk import PowerCut
from tests.soak.restarts.files import Files
from tests.soak.restarts.rules import Rule, ViolationError
from tests.soak.restarts.steps import SERVERS

_REPLY_US = 15 * US_PER_S  # SHUTDOWN can wait ten seconds for a replica.
_DEFAULTS = {name: Config().show(name) for name in REDIS_VALUES}
"""A node of the lab stands in for Redis, unless it is given these."""
_QUICK = {"repl-diskless-sync-delay": "0", "repl-timeout": "12"}
"""A replica waits for ``repl-timeout`` if its primary loses power in the middle of a sync."""


class _Node(SimDataNode):
    """A node whose disk can also kill the process, instead of cutting the power."""

    crash_is_kill = False
    has_crashed = False

    def power_off(self) -> None:
        self.has_crashed = self.disk.cut_in is not None
        if self.has_crashed:
            self.end_child()  # Its pending operations would come after the crash.
        if self.has_crashed and self.crash_is_kill:
            self.kill()
        else:
            super().power_off()

    def kill(self, how: str = "killed", *, on_purpose: bool = True) -> None:
        super().kill(how, on_purpose=on_purpose)
        if how == "killed":  # as the kernel writes its cache back
            self.disk.restore(self.disk.files())


class Simulated:
    """``Machines`` in virtual time. The seed decides on delays, and on what a power cut loses."""

    is_redis = False

    def __init__(self, seed: int) -> None:
        self._world = World(seed)
        trace = Trace()
        trace.add = lambda *record: None  # Hashing it would only take time.
        network = SimNetwork(self._world, trace)
        self._nodes = {
            name: _Node(self._world, network, trace, name, number)
            for number, name in enumerate(SERVERS, 1)
        }
        self._backup: Files = {}
        self._defects: list[str] = []
        for node in self._nodes.values():
            node.on_defect = self._defects.append

    @property
    def now_s(self) -> float:
        return self._world.now_us / US_PER_S

    def start(self, name: str, directives: dict[str, str]) -> None:
        node = self._nodes[name]
        lines = {**_DEFAULTS, **_QUICK, **directives}
        text = "".join(f"{key} {value or '""'}\n" for key, value in lines.items())
        node.files.install(node.path, encode(text))
        node.boot()

    def start_guest(self, name: str) -> None:
        raise NotImplementedError("a simulated machine runs one server")

    def is_up(self, name: str) -> bool:
        return self._nodes[name].state is not ProcessState.DOWN

    def address(self, name: str) -> tuple[str, int]:
        return name, PORT

    def ask(self, name: str, *words: str | bytes | int) -> Reply:
        replies: list[Reply] = []
        self._nodes[name].ask(to_argv(words), replies.append, "judge")
        end_us = self._world.now_us + _REPLY_US
        while not replies and self.is_up(name):
            if self._world.now_us > end_us:
                raise ViolationError(Rule.REFUSED, f"{name} does not answer {words[0]!r}")
            self._run(self._world.next_us() or end_us + 1)
        return replies[0] if replies else NO_ANSWER

    def wait(self, duration_s: float) -> None:
        self._run(self._world.now_us + round(duration_s * US_PER_S))

    def _run(self, until_us: int) -> None:
        try:
            self._world.run(until_us)
        except PowerCut:  # in a background sync, which runs outside the node's batches
            next(node for node in self._nodes.values() if node.disk.cut_in == 0).power_off()
            self._run(until_us)
        if self._defects:
            raise ViolationError(Rule.DEFECT, self._defects[0])

    def kill(self, name: str) -> None:
        self._nodes[name].kill()

    def cut(self, name: str) -> None:
        self._nodes[name].power_off()

    def crash_at(self, name: str, operation: int, *, is_cut: bool) -> None:
        node = self._nodes[name]
        node.disk.cut_in, node.crash_is_kill, node.has_crashed = operation, not is_cut, False

    def has_crashed(self, name: str) -> bool:
        node = self._nodes[name]
        has_crashed, node.has_crashed, node.disk.cut_in = node.has_crashed, False, None
        return has_crashed

    def suspend(self, name: str, *, is_suspended: bool) -> None:
        node = self._nodes[name]
        (node.pause if is_suspended else node.resume)()

    def fill(self, name: str, *, is_full: bool) -> None:
        self._nodes[name].disk.free_bytes = 0 if is_full else None

    def files(self, name: str) -> Files:
        return self._nodes[name].disk.files()

    def modified_s(self, name: str, path: str) -> int:
        return self._nodes[name].disk.times(path)[0] // 10**9

    def back_up(self, name: str) -> Files:
        self._backup = self.files(name)
        return self._backup

    def restore(self, name: str, paths: Collection[str], tool: str) -> None:
        self._bring(name, {path: self._backup[path] for path in paths}, tool)

    def move(self, name: str, tool: str) -> None:
        if tool != "mv":  # On one disk, that changes none of the folder's files.
            self._bring(name, self.files(name), tool)

    def _bring(self, name: str, files: Files, tool: str) -> None:
        disk = self._nodes[name].disk
        for path, content in sorted(files.items()):
            modified_ns = None if tool == "cp" else content.modified_ns
            if not self.is_up(name):
                disk.put(path, content, modified_ns)
                continue
            # ``put`` would detach the files that the server has open.
            file = disk.create("copy")
            file.write(content)
            file.sync()
            if modified_ns is not None:
                disk._find("copy").modified_ns = modified_ns
            disk.rename("copy", path)
            disk.sync_directory()

    def remove(self, name: str, paths: Collection[str]) -> None:
        disk = self._nodes[name].disk
        if not self.is_up(name):
            disk.restore({path: data for path, data in disk.files().items() if path not in paths})
            return
        for path in paths:
            disk.remove(path)
        disk.sync_directory()

    def change_owner(self, name: str) -> None:
        for path in self.files(name):
            self.change_mode(name, path)

    def change_mode(self, name: str, path: str) -> None:
        self._nodes[name].disk.change_access(path)

    def log(self, name: str) -> str:
        lines = self._nodes[name].lines
        return "\n".join(f"{time_us / US_PER_S:7.3f} {text}" for time_us, _, text in lines)

    def close(self) -> None:
        """Do nothing: a simulation holds no resources."""

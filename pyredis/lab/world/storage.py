"""The disk of a simulated host, as shared by a server and its child process.

Syncs take time: the disk notifies its owner before each action, and the owner decides how long it
takes. A child's job takes time too, but the simulator runs it at once. So the job's disk operations
are recorded, and applied when the child exits. Until then the files are unchanged. If the host
loses power or the processes are killed earlier, only a prefix of the operations is applied.
"""

from collections.abc import Callable
from copy import deepcopy
from typing import TYPE_CHECKING

from pyredis.server.inmemory.disk import SimDisk, SimOutput

if TYPE_CHECKING:
    from pyredis.base.interfaces.system import Output

Step = Callable[[], None]


class NodeDisk(SimDisk):
    """A ``SimDisk`` that reports its actions to its owner and can record work for later."""

    def __init__(self, on_action: Callable[[str], None]) -> None:
        super().__init__()
        self._on_action = on_action
        self._steps: list[Step] | None = None

    def act(self, action: str) -> None:
        """Apply injected faults (OSError, PowerCut) and notify the owner before a change."""
        super().act(action)
        self._on_action(action)

    def copy_files(self, other: NodeDisk) -> None:
        """Replace all files by copies of those that a program would see on another disk."""
        self._names, self._folders = deepcopy((other._names, other._folders))

    # A child's work

    def record(self, job: Callable[[], bool]) -> tuple[bool, list[Step]]:
        """Run a child's job; return its result and its disk operations, not yet applied."""
        assert self._steps is None
        self._steps = []
        try:
            return job(), self._steps
        finally:
            self._steps = None

    def defer(self, step: Step) -> bool:
        """Record ``step`` for later if a child's job is running; return whether one is."""
        if self._steps is None:
            return False
        self._steps.append(step)
        return True

    def create(self, name: str) -> Output:  # type: ignore[override]
        """Open a file for writing, creating or truncating it. Deferred inside a child's job."""
        if self._steps is None:
            return super().create(name)
        return RecordedOutput(self._steps, lambda: super(NodeDisk, self).create(name))

    def append(self, name: str) -> Output:  # type: ignore[override]
        """Open a file for appending. Deferred inside a child's job."""
        if self._steps is None:
            return super().append(name)
        return RecordedOutput(self._steps, lambda: super(NodeDisk, self).append(name))

    def rename(self, old: str, new: str) -> None:
        """Rename a file. Deferred inside a child's job."""
        if self._steps is None:
            super().rename(old, new)
        else:
            self._steps.append(lambda: super(NodeDisk, self).rename(old, new))

    def remove(self, name: str) -> None:
        """Delete a file. Deferred inside a child's job."""
        if self._steps is None:
            super().remove(name)
        else:
            self._steps.append(lambda: super(NodeDisk, self).remove(name))

    def sync_directory(self, name: str = "") -> None:
        """Make a directory's entries durable. Deferred inside a child's job."""
        if self._steps is None:
            super().sync_directory(name)
        else:
            self._steps.append(lambda: super(NodeDisk, self).sync_directory(name))


class RecordedOutput:
    """A file that a child writes. All calls are recorded and take effect later."""

    def __init__(self, steps: list[Step], open_: Callable[[], SimOutput]) -> None:
        self._steps = steps
        self._file: SimOutput | None = None
        self.size = 0
        self.syncing = False
        self.sync_error: OSError | None = None

        def begin() -> None:
            self._file = open_()

        steps.append(begin)

    def _do(self, what: Callable[[SimOutput], None]) -> None:
        def step() -> None:
            assert self._file is not None
            what(self._file)

        self._steps.append(step)

    def write(self, data: bytes) -> None:
        """Record a write that appends ``data``."""
        self.size += len(data)
        self._do(lambda file: file.write(data))

    def sync(self) -> None:
        """Record an fsync of the file."""
        self._do(lambda file: file.sync())

    def sync_in_background(self) -> None:
        """Record an ordinary fsync: a child process has no other work to do meanwhile."""
        self.sync()

    def truncate(self, size: int) -> None:
        """Record a truncation to ``size`` bytes."""
        self.size = size
        self._do(lambda file: file.truncate(size))

    def close(self) -> None:
        """Record the closing of the file."""
        self._do(lambda file: file.close())

"""A student's code in a process of its own, with limits of time and memory.

The simulator and the checks stay in the grader's process. The other process gets the arguments of
each call and can send back only a return value, so it cannot forge a verdict or a count of calls.
It starts without environment variables and ``site-packages``, in an empty directory. On Linux it
is also confined: it can compute and read the standard library, and nothing else.

Where the system allows it, the limits do not count real time, so a busy machine fails nobody.
docs/reference/teaching.md says what the isolation does not stop.
"""

import contextlib
import json
import os
import pickle
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple

from pyredis.base.system import limits as system_limits
from pyredis.base.system.interpreter import child_module_path, python_command
from pyredis.base.system.pipes import open_pipes
from pyredis.base.system.processes import spawn
from pyredis.course.exercises import submission
from pyredis.course.exercises.submission import Answer, SubmissionError

_REPLY_MAX: Final = 1 << 21  # bytes
_VARIABLES: Final = ("SYSTEMROOT", "LD_LIBRARY_PATH")  # some interpreters need them to start
_POLL_S: Final = 0.1
_ASLEEP_POLLS: Final = 30  # Code that sleeps for this many polls in a row counts as stuck.
_WALL_FACTOR: Final = 5  # real seconds allowed per CPU second, if a process's state is unknown


class Limits(NamedTuple):
    """What all calls of one submission may use together."""

    cpu_s: int = 20
    memory_mb: int = 256


class IsolatedModule:
    """A student's file in a child process. ``isolated`` creates one."""

    def __init__(self, process: subprocess.Popen[bytes], filename: str, limits: Limits) -> None:
        self.names: Sequence[str] = ()
        self.warnings: list[str] = []
        """A sentence for each limit that this system does not enforce."""
        self.is_confined = False
        self._process = process
        self._filename = filename
        self._limits = limits
        self._wall_s = _WALL_FACTOR * limits.cpu_s
        self._number = 0  # the number of the last request
        self._polls = 0  # how many polls found no reply, in all requests
        self._failure = ""  # why the process cannot be used any more
        assert process.stdin is not None
        assert process.stdout is not None
        self._pipes = open_pipes(process.stdin, process.stdout, _REPLY_MAX)

    def load(self, source: str, library: str) -> None:
        """Set the limits, and execute the file. Raises SubmissionError."""
        reply = self._request("limit", system_limits.__file__, *self._limits)
        restrictions = system_limits.Restrictions(*reply)
        self.is_confined = restrictions.is_confined
        self.warnings += self._shortcomings(restrictions)
        self._polls = 0  # The start of the interpreter does not count against the student.
        self.names = self._request("load", source, self._filename, library)

    def _shortcomings(self, restrictions: system_limits.Restrictions) -> Iterator[str]:
        if not restrictions.is_confined:
            yield "This system cannot confine a submission: it has all your rights."
        if not restrictions.can_import_all:
            yield "This kernel lacks Landlock, so a submission can import only the common modules."
        if not restrictions.has_memory_limit:
            yield "This system cannot limit the memory of a submission."
        if system_limits.is_asleep(self._process) is None:
            yield f"On this system a submission also fails after {self._wall_s} s of real time."

    def call(self, name: str, arguments: tuple[object, ...]) -> Answer:
        """Call a function of the file or of its library. Raises SubmissionError."""
        match self._request("call", name, arguments):
            case [value, str(output)]:
                return Answer(value, output[: submission.TEXT_MAX])
        raise self._interference()

    def call_each(self, name: str, arguments: Sequence[tuple[object, ...]]) -> list[Any]:
        """Return the results of many calls, up to the first that fails. Raises SubmissionError."""
        return list(self._request("call_each", name, arguments)[: len(arguments)])

    def close(self) -> None:
        """End the process, and those that it has started."""
        system_limits.kill_session(self._process)
        self._pipes.close()

    def _request(self, *request: object) -> Sequence[Any]:
        """Return the result of a request; see ``submission._serve``. Raises SubmissionError."""
        if self._failure:
            raise SubmissionError(self._failure)
        self._number += 1
        data = pickle.dumps((self._number, *request))
        self._pipes.send(len(data).to_bytes(submission.LENGTH_BYTES) + data)
        line = self._reply()
        if not line:
            raise self._ended()
        try:
            number, status, value = submission.from_json(json.loads(line))
        except ValueError, TypeError, RecursionError:
            raise self._interference() from None
        if number == self._number and status == "ok" and isinstance(value, list | tuple):
            return value
        if number == self._number and isinstance(value, str):
            raise SubmissionError(value[: submission.TEXT_MAX])
        raise self._interference()

    def _reply(self) -> bytes:
        """Wait for a reply. Raises SubmissionError if the code seems to wait forever.

        The kernel ends code that computes for too long, but not code that waits. So this gives up
        on a process that sleeps, and never on one that only waits for a CPU.
        """
        asleep = 0
        while (line := self._pipes.receive(_POLL_S)) is None:
            self._polls += 1
            is_asleep = system_limits.is_asleep(self._process)
            asleep = asleep + 1 if is_asleep else 0
            if asleep >= _ASLEEP_POLLS:
                raise self._fail("the code waits for something instead of returning")
            if is_asleep is None and self._polls * _POLL_S > self._wall_s:
                raise self._fail(f"the code did not finish within {self._wall_s} s")
        return line

    def _ended(self) -> SubmissionError:
        self.close()
        if system_limits.exceeded_cpu_limit(self._process):
            return self._fail(f"the code used more than {self._limits.cpu_s} s of CPU time")
        return self._fail("the code ended or crashed its process instead of returning")

    def _interference(self) -> SubmissionError:
        return self._fail("the code wrote to the grader's connection; only return values count")

    def _fail(self, reason: str) -> SubmissionError:
        self._failure = f"{self._filename}: {reason}"
        return SubmissionError(self._failure)


@contextlib.contextmanager
def isolated(
    source: str, filename: str, library: str = "", *, limits: Limits
) -> Iterator[IsolatedModule]:
    """Load a student's file in a new process, which ends with the ``with`` block.

    Raises SubmissionError if the file cannot be loaded.
    """
    needed = {name: os.environ[name] for name in _VARIABLES if name in os.environ}
    with tempfile.TemporaryDirectory(prefix="pyredis-grade-", ignore_cleanup_errors=True) as folder:
        process = spawn(
            python_command("-S", "-B", submission.__file__),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            cwd=folder,
            env={**needed, "PYTHONHASHSEED": "0"},  # the order of a set must not change a mark
            start_new_session=True,
        )
        with contextlib.closing(IsolatedModule(process, filename, limits)) as module:
            module.load(source, library)
            yield module


def limited_steps[T](work: Callable[[], Iterator[T]], limits: Limits) -> Iterator[T]:
    """Yield the items of ``work()`` from a child process, and raise its exceptions.

    This is for the grader's own code, which is trusted and can be pickled. Each item may take the
    CPU time of ``limits``. If the child exceeds a limit, the items just end.
    """
    command = python_command("-c", f"from {__name__} import _send_steps; _send_steps()")
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        # A child that is ended at a limit cannot remove its temporary files.
        module_path = os.pathsep.join(child_module_path())
        variables = {**os.environ, "PYTHONPATH": module_path, "TMPDIR": folder}
        child = spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=variables)
        assert child.stdin is not None
        assert child.stdout is not None
        with child, contextlib.suppress(EOFError, pickle.UnpicklingError):
            with child.stdin:
                pickle.dump((work, limits), child.stdin)
            item = pickle.load(child.stdout)
            while not isinstance(item, Exception):
                yield item
                item = pickle.load(child.stdout)
            if not isinstance(item, StopIteration | MemoryError):
                raise item


def _send_steps() -> None:
    """Run the child process of ``limited_steps``. The last thing that it sends is an exception."""
    items = os.fdopen(os.dup(1), "wb")
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # nothing that is printed may be unpickled
    with contextlib.suppress(KeyboardInterrupt, BrokenPipeError), items:  # the parent ends, too
        work, limits = pickle.load(sys.stdin.buffer)
        system_limits.limit_memory(limits.memory_mb)
        steps = work()
        item = None
        while not isinstance(item, Exception):
            try:
                with system_limits.ended_after(limits.cpu_s):
                    item = next(steps)
            except Exception as error:
                item = error
            items.write(pickle.dumps(item))
            items.flush()

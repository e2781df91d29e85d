"""Loading and calling a student's Python file, with a plain message for each way it can fail.

A function gets plain values and its result is passed on as text (``repr``), so the same interface
works within one process (``LocalModule``) and between two (``isolation.py``). Run as a script, this
module is the other process. It therefore imports only the standard library.
"""

from __future__ import annotations

import ast
import io
import json
import os
import runpy
import sys
import types
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, Protocol

STEPS_MAX: Final = 1_000_000  # iterations and function calls in one call, or during loading
OUTPUT_MAX: Final = 100_000  # characters printed in that time
TEXT_MAX: Final = 1000  # characters of a result, a message or printed output that are kept
_MODULE_NAME: Final = "submission"
_COUNTER_NAME: Final = "<count step>"  # not an identifier, so no name in the file can hide it


class SubmissionError(BaseException):
    """A submission cannot be graded any further. The message is a sentence for its author.

    It is raised inside the servers' code, which would treat an ``Exception`` as a bug of its own.
    """


class Answer(NamedTuple):
    """The result of one call."""

    value: str  # the ``repr`` of the returned value
    output: str  # the end of what the function printed


class Module(Protocol):
    """A student's loaded file."""

    names: Sequence[str]
    """The functions that it defines."""

    def call(self, name: str, arguments: tuple[object, ...]) -> Answer:
        """Call one of its functions. Raises SubmissionError."""


class _LimitReached(BaseException):
    """Interrupts a student's code; ``except Exception`` in that code does not catch it."""


class _Output(io.StringIO):
    def write(self, text: str) -> int:
        if self.tell() + len(text) > OUTPUT_MAX:
            raise _LimitReached(f"printed more than {OUTPUT_MAX:,} characters")
        return super().write(text)


def _with_counting(tree: ast.Module) -> ast.Module:
    """Insert a call of the step counter into every loop, comprehension and function.

    ``sys.settrace`` would not do: it misses ``while True: pass`` in Python 3.11, and a bare
    ``except`` switches it off.
    """

    def counter(place: ast.AST) -> ast.Call:
        return ast.copy_location(ast.Call(ast.Name(_COUNTER_NAME, ast.Load()), [], []), place)

    for node in list(ast.walk(tree)):
        if isinstance(node, ast.While | ast.For | ast.FunctionDef):
            at = int(isinstance(node, ast.FunctionDef) and ast.get_docstring(node) is not None)
            node.body.insert(at, ast.copy_location(ast.Expr(counter(node)), node))
        elif isinstance(node, ast.comprehension):
            node.ifs.insert(0, counter(node.iter))
    return ast.fix_missing_locations(tree)


class LocalModule:
    """A student's file, executed in this process. Use it only for code that you trust.

    Endless loops are found by counting steps, which needs no clock and no signal.
    """

    def __init__(self, source: str, filename: str) -> None:
        """Execute ``source``; ``filename`` names it in messages. Raises SubmissionError."""
        self._filename = filename
        self._steps = 0
        try:
            tree = _with_counting(ast.parse(source, filename))
            code = compile(tree, filename, "exec", dont_inherit=True)
        except SyntaxError as error:
            place = f"{filename}, line {error.lineno}" if error.lineno else filename
            raise SubmissionError(f"{place}: syntax error: {error.msg}") from None
        except (ValueError, RecursionError, MemoryError):
            raise SubmissionError(f"{filename} is not valid Python source code") from None
        module = sys.modules[_MODULE_NAME] = types.ModuleType(_MODULE_NAME)  # for dataclasses
        self._namespace = vars(module)
        self._namespace[_COUNTER_NAME] = self._count_step
        self._run(lambda: exec(code, self._namespace))
        self.names: Sequence[str] = [
            name for name, value in self._namespace.items() if callable(value)
        ]

    def call(self, name: str, arguments: tuple[object, ...]) -> Answer:
        """Call one of the file's functions. Raises SubmissionError."""
        return self._run(lambda: self._namespace[name](*arguments))

    def _count_step(self) -> bool:
        self._steps += 1
        if self._steps > STEPS_MAX:
            raise _LimitReached(f"was still running after {STEPS_MAX:,} steps: an endless loop?")
        return True

    def _run(self, action: Callable[[], object]) -> Answer:
        self._steps, output = 0, _Output()
        streams = sys.stdin, sys.stdout, sys.stderr
        sys.stdin, sys.stdout, sys.stderr = io.StringIO(), output, output
        try:
            return Answer(repr(action())[:TEXT_MAX], output.getvalue()[-TEXT_MAX:])
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            raise SubmissionError(self._describe(error)[:TEXT_MAX]) from None
        finally:
            sys.stdin, sys.stdout, sys.stderr = streams

    def _describe(self, error: BaseException) -> str:
        """Return a sentence about an exception, with the last line of the file that it passed."""
        place, entry = self._filename, error.__traceback__
        while entry is not None:
            if entry.tb_frame.f_code.co_filename == self._filename:
                place = f"{self._filename}, line {entry.tb_lineno}"
            entry = entry.tb_next
        if isinstance(error, _LimitReached):
            return f"{place}: the code {error}"
        if isinstance(error, SystemExit):
            return f"{place}: the code calls sys.exit, which would end the server"
        if isinstance(error, MemoryError):
            return f"{place}: the code needs too much memory"
        if isinstance(error, NotImplementedError):
            return f"{place}: the function is not written yet"
        return f"{place}: {type(error).__name__}: {error}".removesuffix(": ")


def _serve() -> None:
    """Answer the requests of ``isolation.py``: Python literals in, lines of JSON out."""
    requests, replies = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb")
    for descriptor in (0, 1):  # keep the student's own input and output out of the protocol
        os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
    for line in requests:
        number, verb, *arguments = ast.literal_eval(line.decode())
        try:
            if verb == "limit":
                path, *values = (
                    arguments  # of pyredis/base/system/limits.py, which cannot be imported
                )
                reply = ["ok", *runpy.run_path(path)["limit_self"](*values)]
            elif verb == "load":
                module = LocalModule(*arguments)
                reply = ["ok", *module.names]
            else:
                reply = ["ok", *module.call(*arguments)]
        except SubmissionError as error:
            reply = ["error", str(error)]
        replies.write(json.dumps([number, *reply]).encode() + b"\n")
        replies.flush()


if __name__ == "__main__":
    _serve()

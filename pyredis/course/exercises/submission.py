"""Loading and calling a student's Python file, with a plain message for each way it can fail.

A function gets plain values or namespaces of them, and returns a plain value, so the same interface
works within one process (``LocalModule``) and between two (``isolation.py``). Run as a script, this
module is the other process. That process cannot import pyredis, so all that it needs is in this one
file, which imports only the standard library.
"""

import ast
import io
import json
import os
import pickle
import random
import runpy
import sys
import types
from collections.abc import Callable, Sequence
from contextlib import suppress
from enum import Enum
from typing import Any, Final, NamedTuple, Protocol

STEPS_MAX: Final = 1_000_000  # iterations and function calls in one call, or during loading
CAUGHT_MAX: Final = 50_000  # exceptions caught in that time, which are much slower than steps
OUTPUT_MAX: Final = 100_000  # characters printed in that time
TEXT_MAX: Final = 1000  # characters of a message or of printed output that are kept
VALUE_MAX: Final = 100_000  # items and characters of a result
LENGTH_BYTES: Final = 4  # the size of the length prefix of a request to the other process
_DEPTH_MAX: Final = 20  # how deeply containers may be nested in a result
_JSON_DEPTH_MAX: Final = 4 * _DEPTH_MAX  # ample, since ``to_json`` nests a dict's items in pairs
_INT_BITS_MAX: Final = 4096  # of a number in a result
_SEQUENCES: Final = (tuple, list)
_STRINGS: Final = (str, bytes, bytearray)
_JSON_SCALARS: Final = frozenset({types.NoneType, bool, int, float, str})
_LIBRARY_NAME: Final = "lab"
_MODULE_NAME: Final = "submission"
_COUNTER_NAME: Final = "<count step>"  # not an identifier, so no name in the file can hide it


class SubmissionError(BaseException):
    """A submission cannot be graded any further. The message is a sentence for its author.

    It is raised inside the servers' code, which would treat an ``Exception`` as a bug of its own.
    """


class Answer(NamedTuple):
    """The result of one call."""

    value: Any  # None, bool, int, float, str, bytes, or a tuple, list or dict of such values
    output: str  # the end of what the function printed


class Module(Protocol):
    """A student's loaded file."""

    names: Sequence[str]
    """The functions that it defines."""

    def call(self, name: str, arguments: tuple[object, ...]) -> Answer:
        """Call a function of the file, or a function of its library if ``name`` is ``lab.NAME``.

        Raises SubmissionError.
        """

    def call_each(self, name: str, arguments: Sequence[tuple[object, ...]]) -> list[Any]:
        """Return the results of many calls, up to the first that fails.

        To learn why a call has failed, repeat it with ``call``. Raises SubmissionError only if the
        file is in a process of its own, and that process is lost.
        """


class _Rejected(BaseException):
    """A student's code has exceeded a limit, or has returned something that is not a value.

    The text continues "the code ...". ``except Exception`` in that code does not catch this.
    """


class _Output(io.StringIO):
    """What one call prints."""

    def write(self, text: str) -> int:
        if sys.stdout is not self and isinstance(sys.stdout, _Output):
            return sys.stdout.write(text)  # A log handler has kept the stream of an earlier call.
        if self.tell() + len(text) > OUTPUT_MAX:
            raise _Rejected(f"printed more than {OUTPUT_MAX:,} characters")
        return super().write(text)


def _remove_log_handlers() -> None:
    """Remove the handlers that a student's file has added, since it will add them again."""
    logging = sys.modules.get("logging")
    if logging is None:
        return
    for logger in (logging.root, *logging.root.manager.loggerDict.values()):
        for handler in list(getattr(logger, "handlers", ())):  # A placeholder has none.
            if isinstance(getattr(handler, "stream", None), _Output):
                logger.removeHandler(handler)


# Plain values


def _plain(result: object) -> Any:
    """Return a copy of a result in built-in types. Raises _Rejected if that is impossible."""
    size = 0

    def convert(value: Any, depth: int) -> Any:
        nonlocal size
        kind = type(value)
        size += 1 + (len(value) if isinstance(value, _STRINGS) else 0)
        is_huge = kind is int and value.bit_length() > _INT_BITS_MAX
        if size > VALUE_MAX or depth > _DEPTH_MAX or is_huge:
            raise _Rejected("returned a value that is too large")
        if kind in _JSON_SCALARS or kind is bytes:
            return value
        if isinstance(value, _SEQUENCES):
            items = [convert(each, depth + 1) for each in value]
            return tuple(items) if isinstance(value, tuple) else items
        if isinstance(value, Enum):
            return convert(value.value, depth + 1)
        if isinstance(value, str):
            return "".join(value)  # A subclass could override what ``str`` returns.
        if isinstance(value, bytes | bytearray):
            return bytes(value)
        if isinstance(value, dict):
            return dict(convert(pair, depth) for pair in value.items())
        if fields := getattr(value, "__dataclass_fields__", None):  # they compare like tuples
            compared = [name for name, field in fields.items() if field.compare]
            return convert(tuple(getattr(value, name) for name in compared), depth)
        if hasattr(value, "as_integer_ratio"):  # a Fraction, a Decimal, or a subclass of a number
            return convert(int(value) if value % 1 == 0 else float(value), depth + 1)
        raise _Rejected(f"returned an object of the type {type(value).__name__}, not a value")

    return convert(result, 0)


def to_json(value: Any) -> Any:
    """Convert a plain value for JSON. Other types become objects whose only key names the type."""
    if isinstance(value, bytes):
        return {"bytes": value.hex()}
    if isinstance(value, dict):
        return {"dict": to_json(list(value.items()))}
    if isinstance(value, tuple):
        return {"tuple": to_json(list(value))}
    if isinstance(value, list):
        return [each if type(each) in _JSON_SCALARS else to_json(each) for each in value]
    return value


def from_json(value: Any, depth: int = 0) -> Any:
    """Undo ``to_json``. Raises ValueError or TypeError for a value that it cannot have returned."""
    if depth > _JSON_DEPTH_MAX:
        raise ValueError("too deep")
    match value:
        case list():
            return [
                each if type(each) in _JSON_SCALARS else from_json(each, depth + 1)
                for each in value
            ]
        case {"tuple": list(items)}:
            return tuple(from_json(items, depth))
        case {"bytes": digits}:
            return bytes.fromhex(digits)
        case {"dict": list(pairs)}:
            return dict(from_json(pairs, depth))
        case dict():
            raise ValueError("unknown type")
    return value


# Running the code


def _with_counting(tree: ast.Module) -> ast.Module:
    """Insert a call of the step counter into every loop, comprehension, function and handler.

    ``sys.settrace`` would not do: a bare ``except`` switches it off.
    """

    def counter(place: ast.AST) -> ast.Call:
        caught: ast.expr = ast.Constant(isinstance(place, ast.ExceptHandler))
        return ast.copy_location(ast.Call(ast.Name(_COUNTER_NAME, ast.Load()), [caught], []), place)

    for node in list(ast.walk(tree)):
        if isinstance(node, ast.While | ast.For | ast.AsyncFor | ast.ExceptHandler):
            node.body.insert(0, ast.copy_location(ast.Expr(counter(node)), node))
        elif isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            at = 0 if ast.get_docstring(node) is None else 1
            node.body.insert(at, ast.copy_location(ast.Expr(counter(node)), node))
        elif isinstance(node, ast.comprehension):
            node.ifs.insert(0, counter(node.iter))
    return ast.fix_missing_locations(tree)


class LocalModule:
    """A student's file, executed in this process. Use it only for code that you trust.

    Endless loops are found by counting steps, which needs no clock and no signal.
    """

    def __init__(self, source: str, filename: str, library: str = "") -> None:
        """Execute ``source``; ``filename`` names it in messages. Raises SubmissionError.

        ``library`` is the source of the module ``lab``, which the file can import. It is given the
        function ``fresh_submission()``, which executes the file again and returns its new globals.
        """
        self._filename = filename
        self._steps = 0
        self._caught = 0
        try:
            tree = _with_counting(ast.parse(source, filename))
            self._code = compile(tree, filename, "exec", dont_inherit=True)
        except SyntaxError as error:
            place = f"{filename}, line {error.lineno}" if error.lineno else filename
            raise SubmissionError(f"{place}: syntax error: {error.msg}") from None
        except ValueError, RecursionError, MemoryError:
            raise SubmissionError(f"{filename} is not valid Python source code") from None
        self._modules: dict[str, types.ModuleType] = {}
        self._library: dict[str, Any] = {}
        if library:
            self._library = self._new_module(_LIBRARY_NAME, {"fresh_submission": self._execute})
            exec(compile(library, f"<{_LIBRARY_NAME}>", "exec", dont_inherit=True), self._library)
        self._namespace: dict[str, Any] = {}
        self._run(self._load)
        self.names: Sequence[str] = [
            name for name, value in self._namespace.items() if callable(value) and type(name) is str
        ]

    def call(self, name: str, arguments: tuple[object, ...]) -> Answer:
        """Call a function of the file or of its library. Raises SubmissionError."""
        prefix, _, name = name.rpartition(".")
        namespace = self._library if prefix == _LIBRARY_NAME else self._namespace
        return self._run(lambda: namespace[name](*arguments))

    def call_each(self, name: str, arguments: Sequence[tuple[object, ...]]) -> list[Any]:
        """Return the results of many calls, up to the first that fails."""
        results = []
        with suppress(SubmissionError):
            for each in arguments:
                results.append(self.call(name, each).value)
        return results

    def _load(self) -> None:
        self._namespace = self._execute()

    def _execute(self) -> dict[str, Any]:
        _remove_log_handlers()
        namespace = self._new_module(_MODULE_NAME, {_COUNTER_NAME: self._count_step})
        exec(self._code, namespace)
        return namespace

    def _new_module(self, name: str, names: dict[str, Any]) -> dict[str, Any]:
        """Create a module with these globals, and return its namespace. Dataclasses need one."""
        module = types.ModuleType(name)
        self._modules[name] = module
        sys.modules[name] = module
        vars(module).update(names)
        return vars(module)

    def _count_step(self, is_handler: bool) -> bool:
        """Count a step. The result is True, so that a comprehension can have it as a condition."""
        self._steps += 1
        if is_handler:
            self._caught += 1
        if is_handler and self._caught > CAUGHT_MAX:
            error = sys.exception()
            if isinstance(error, _Rejected):
                raise error
            raise _Rejected(f"caught over {CAUGHT_MAX:,} exceptions; the last was {error!r}")
        if self._steps > STEPS_MAX:
            raise _Rejected(f"was still running after {STEPS_MAX:,} steps: an endless loop?")
        return True

    def _run(self, action: Callable[[], object]) -> Answer:
        """Run the student's code with fresh limits and captured output. Raises SubmissionError."""
        self._steps = 0
        self._caught = 0
        output = _Output()
        sys.modules.update(self._modules)  # several files can be loaded at once
        streams = sys.stdin, sys.stdout, sys.stderr
        sys.stdin = io.StringIO()
        sys.stdout = output
        sys.stderr = output
        try:
            return Answer(_plain(action()), output.getvalue()[-TEXT_MAX:])
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            message = f"{self._place_of_failure()}: {_reason(error)}"
            raise SubmissionError(message[:TEXT_MAX]) from None
        finally:
            sys.stdin, sys.stdout, sys.stderr = streams

    def _place_of_failure(self) -> str:
        """Return the file's name, with the last of its lines that the current exception passed."""
        place = self._filename
        _, _, entry = sys.exc_info()
        while entry is not None:
            if entry.tb_frame.f_code.co_filename == self._filename:
                place = f"{self._filename}, line {entry.tb_lineno}"
            entry = entry.tb_next
        return place


def _reason(error: BaseException) -> str:
    """Return what an exception means for the author of the code."""
    kind = type(error)  # ``isinstance`` would read an attribute, which a class can intercept.
    if kind is _Rejected:
        return f"the code {error}"
    if issubclass(kind, SystemExit):
        return "the code calls sys.exit, which would end the server"
    if issubclass(kind, MemoryError):
        return "the code needs too much memory"
    if issubclass(kind, NotImplementedError):
        return "the function is not written yet"
    return show_exception(error)


def show_exception(error: BaseException) -> str:
    """Return the type and the text of a student's exception, whose methods may fail in turn."""
    try:
        return f"{type(error).__name__}: {error}".removesuffix(": ")
    except KeyboardInterrupt:
        raise
    except BaseException:
        return "an exception whose __str__ fails"


# The other process


class _Worker:
    """Carries out the requests of ``IsolatedModule``: "limit", then "load", and then calls."""

    def __init__(self) -> None:
        self._module: LocalModule | None = None

    def answer(self, request: Sequence[Any]) -> object:
        """Return the result of a request, as a plain value. Raises SubmissionError."""
        match request:
            case ("limit", path, cpu_s, memory_mb):  # the path of base/system/limits.py
                return runpy.run_path(path)["limit_self"](cpu_s, memory_mb)
            case ("load", source, filename, library):
                self._module = LocalModule(source, filename, library)
                return self._module.names
            case ("call", name, arguments) if self._module is not None:
                return self._module.call(name, arguments)
            case ("call_each", name, arguments) if self._module is not None:
                return self._module.call_each(name, arguments)
        raise ValueError(f"unexpected request {request!r}")


def _serve() -> None:
    """Answer the requests on standard input, until it ends.

    A request is a length, and then the pickled tuple ``(number, verb, *arguments)``. Its reply is
    one line: ``[number, "ok", result]`` or ``[number, "error", message]``. Replies are JSON because
    a student's code can forge them, and unpickling untrusted data is not safe.
    """
    requests = os.fdopen(os.dup(0), "rb")
    replies = os.fdopen(os.dup(1), "wb")
    for descriptor in (0, 1):  # keep the student's own input and output out of the protocol
        os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
    random.seed(0)
    worker = _Worker()
    while size := int.from_bytes(requests.read(LENGTH_BYTES)):
        number, *request = pickle.loads(requests.read(size))
        try:
            reply = ["ok", to_json(worker.answer(request))]
        except SubmissionError as error:
            reply = ["error", str(error)]
        replies.write(json.dumps([number, *reply]).encode() + b"\n")
        replies.flush()


if __name__ == "__main__":
    _serve()

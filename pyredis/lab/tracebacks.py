"""The places in the server's code that an exception has passed, for whoever has edited that code.

A whole traceback consists mostly of the simulator's own calls. This module imports nothing of the
server, so it also works if the server cannot be imported.
"""

import traceback
from collections.abc import Collection, Iterable
from pathlib import Path
from traceback import FrameSummary
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[2]
"""The folder with the package ``pyredis``: the top of a checkout, or ``site-packages``."""
PACKAGES: Final = ("pyredis", "sentinel", "cluster")

_NOT_SERVER: Final = ("lab", "course", "tools", "testbed", "testing", "local", "__main__.py")
_CALLS_SHOWN: Final = 3  # A mistake is often in a caller of the function that has raised.


def is_server_file(path: Path, root: Path = ROOT) -> bool:
    """Return whether an absolute path is that of a source file of the server under ``root``."""
    if path.suffix != ".py" or not path.is_relative_to(root):
        return False
    parts = path.relative_to(root).parts
    return parts[0] in PACKAGES and parts[1] not in _NOT_SERVER


def server_calls(stack: Iterable[FrameSummary], edited: Collection[Path] = ()) -> list[str]:
    """Return traceback lines for the server's innermost calls, and all in ``edited`` files."""
    calls = [call for call in stack if is_server_file(_file_of(call))]
    outer = [call for call in calls[:-_CALLS_SHOWN] if _file_of(call) in edited]
    return _format([*outer, *calls[-_CALLS_SHOWN:]])


def is_from_server(error: BaseException) -> bool:
    """Return whether an exception was raised in the server's code, or in a call that this made."""
    if isinstance(error, SyntaxError):
        return is_server_file(Path(error.filename or "").resolve())
    return bool(server_calls(traceback.extract_tb(error.__traceback__)))


def error_lines(error: BaseException, edited: Collection[Path] = ()) -> list[str]:
    """Return an exception and its places in the server, or else the place that has raised it."""
    message = "".join(traceback.format_exception_only(error)).splitlines()
    if isinstance(error, SyntaxError):  # Its message shows the place.
        return [message[-1], *message[:-1]]
    stack = traceback.extract_tb(error.__traceback__)
    if calls := server_calls(stack, edited):
        return [*message, *calls]
    last = stack[-1]
    return [*message, f"  noticed outside the server, in {_file_of(last)}, line {last.lineno}"]


def _file_of(call: FrameSummary) -> Path:
    return Path(call.filename).resolve()  # pyredis/sentinel and pyredis/cluster may be links.


def _format(calls: list[FrameSummary]) -> list[str]:
    resolved = [(str(_file_of(call)), call.lineno or 0, call.name, call.line) for call in calls]
    return "".join(traceback.StackSummary.from_list(resolved).format()).splitlines()

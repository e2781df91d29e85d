"""Records in which order some functions are called. A function is named ``FILE::QUALIFIED_NAME``.

    python tests/support/calls.py OUTPUT FUNCTION,FUNCTION ARGUMENT...

runs a server with these arguments, and writes a line to OUTPUT for each call.
"""

import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType

from pyredis.__main__ import main


@contextmanager
def tracing(functions: Iterable[str], record: Callable[[str], object]) -> Iterator[None]:
    """Pass the name of each of these functions to ``record`` whenever this thread calls it."""
    names = {each.partition("::")[2] for each in functions}

    def on_call(frame: FrameType, event: str, argument: object) -> None:
        code = frame.f_code
        if code.co_qualname in names:
            called = f"/{Path(code.co_filename).as_posix()}::{code.co_qualname}"
            for each in {each for each in functions if called.endswith(f"/{each}")}:
                record(each)

    previous = sys.gettrace()
    sys.settrace(on_call)
    try:
        yield
    finally:
        sys.settrace(previous)


if __name__ == "__main__":
    with (
        open(sys.argv[1], "w", buffering=1) as output,
        tracing(sys.argv[2].split(","), lambda name: print(name, file=output)),
    ):
        sys.exit(main(sys.argv[3:]))

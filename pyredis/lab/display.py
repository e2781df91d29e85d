"""The tables and progress displays of ``pyredis lab``, drawn by rich.

Tables go to standard output. If that is not a terminal, they are plain text with one line for each
row, however long. Progress goes to standard error. Most runs draw neither, so rich is imported
when it is needed.
"""

import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from typing import Final

from pyredis.base.printing import escaped

_UNLIMITED_WIDTH: Final = 100_000
_REFRESH_S: Final = 0.1


def print_table(
    headers: Sequence[str], rows: Iterable[Sequence[object]], numeric: Collection[str] = ()
) -> None:
    """Print a table. The columns whose headers are in ``numeric`` are aligned to the right."""
    from rich.console import Console
    from rich.table import Column, Table
    from rich.text import Text

    columns = [Column(each, justify="right" if each in numeric else "left") for each in headers]
    columns[0].no_wrap = True
    table = Table(*columns, box=None, pad_edge=False)
    for row in rows:
        table.add_row(*(Text(escaped(str(cell))) for cell in row))
    console = Console(width=None if sys.stdout.isatty() else _UNLIMITED_WIDTH)
    with console.capture() as capture:
        console.print(table)
    for line in capture.get().splitlines():
        print(line.rstrip())


def track[T](items: Iterable[T], total: int, title: str) -> Iterator[T]:
    """Yield ``items``, and show a progress bar meanwhile if standard error is a terminal."""
    if not sys.stderr.isatty():
        yield from items
        return
    from rich.console import Console
    from rich.progress import MofNCompleteColumn, Progress

    # No refresh thread: the lab forks worker processes, which is unsafe with other threads.
    progress = Progress(
        *Progress.get_default_columns(),
        MofNCompleteColumn(),
        console=Console(stderr=True),
        auto_refresh=False,
        transient=True,
        redirect_stdout=sys.stdout.isatty(),
    )
    with progress:
        task = progress.add_task(title, total=total)
        due_s = 0.0
        for item in items:
            progress.advance(task)
            if progress.get_time() >= due_s:
                progress.refresh()
                due_s = progress.get_time() + _REFRESH_S
            yield item


@contextmanager
def status_line() -> Iterator[Callable[[str], None]]:
    """Provide a function that shows a status: in place on a terminal, otherwise as a new line."""
    if not sys.stderr.isatty():
        yield partial(print, file=sys.stderr)
        return
    from rich.console import Console
    from rich.live import Live
    from rich.text import Text

    console = Console(stderr=True)
    with Live(console=console, auto_refresh=False, transient=True, redirect_stdout=False) as live:
        yield lambda text: live.update(Text(text), refresh=True)

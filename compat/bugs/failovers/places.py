"""Runs programs beside a test: in threads, in tasks of the test's event loop, or in a process."""

import asyncio
import contextlib
import pickle
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from compat.bugs.failovers.programs import Outcome, Program, Target, run

PLACES: Final = ("thread", "task", "process")
_ROOT: Final = Path(__file__).parents[3]
_POLL_S: Final = 0.01

Outcomes = dict[Program, Outcome]


@contextlib.asynccontextmanager
async def running(programs: Sequence[Program], target: Target) -> AsyncIterator[Outcomes]:
    """Run programs during a block, which begins when each has taken a step.

    The yielded dictionary has their outcomes after the block.
    """
    outcomes: Outcomes = {}
    async with contextlib.AsyncExitStack() as stack:
        if distant := [each for each in programs if each.place == "process"]:
            await stack.enter_async_context(_in_child(distant, target, outcomes))
        if near := [each for each in programs if each.place != "process"]:
            await stack.enter_async_context(_in_this_process(near, target, outcomes))
        yield outcomes


@contextlib.asynccontextmanager
async def _in_this_process(
    programs: Sequence[Program], target: Target, outcomes: Outcomes
) -> AsyncIterator[None]:
    ready: list[None] = []
    over = threading.Event()
    futures: list[asyncio.Future[Outcome]] = []
    with ThreadPoolExecutor(len(programs)) as threads:
        try:
            # They start one by one, since a new cluster client computes enough to stall the others.
            for program in programs:
                work = run(program, target, lambda: ready.append(None), over.is_set)
                if program.place == "task":
                    futures.append(asyncio.create_task(work))
                else:
                    futures.append(asyncio.wrap_future(threads.submit(asyncio.run, work)))
                while len(ready) < len(futures):
                    ended, _ = await asyncio.wait(futures, timeout=_POLL_S)
                    if ended:
                        errors = ", ".join(sorted(ended.pop().result().errors))
                        raise RuntimeError(f"a program has failed without a fault: {errors}")
            yield
        finally:
            over.set()
            outcomes.update(zip(programs, await asyncio.gather(*futures), strict=True))


@contextlib.asynccontextmanager
async def _in_child(
    programs: Sequence[Program], target: Target, outcomes: Outcomes
) -> AsyncIterator[None]:
    command = [sys.executable, "-c", f"import {__name__} as m; m.asyncio.run(m.serve_parent())"]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, cwd=_ROOT, stdin=pipe, stdout=pipe) as child:
        assert child.stdin is not None
        assert child.stdout is not None
        pickle.dump((programs, target), child.stdin)
        child.stdin.flush()
        if not child.stdout.readline():
            raise RuntimeError("the programs of the child process have not started")
        yield
        child.stdin.close()
        outcomes.update(pickle.load(child.stdout))


async def serve_parent() -> None:
    """Run the programs that arrive on standard input until it ends, and write their outcomes."""
    programs, target = pickle.load(sys.stdin.buffer)
    outcomes: Outcomes = {}
    async with _in_this_process(programs, target, outcomes):
        print("ready", flush=True)
        sys.stdin.read()
    pickle.dump(outcomes, sys.stdout.buffer)

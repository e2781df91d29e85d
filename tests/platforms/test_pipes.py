"""Both ways to exchange lines with a child behave alike, whatever the child does."""

import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from pyredis.base.system.pipes import Pipes, PolledPipes, ThreadedPipes

LINE_MAX = 300_000
LARGE = b"x" * 200_000 + b"\n"  # more than a pipe holds
PATIENCE_S = 60

Start = Callable[[str], Pipes]


@pytest.fixture(params=[ThreadedPipes, pytest.param(PolledPipes, marks=pytest.mark.unix("poll"))])
def start(request: pytest.FixtureRequest) -> Iterator[Start]:
    """A function that starts a child with the given code, which can call ``write``."""

    def start_child(code: str) -> Pipes:
        prelude = "import sys, time; write = sys.stdout.buffer.write\n"
        command = [sys.executable, "-S", "-u", "-c", prelude + code]
        child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        pipes = request.param(child.stdin, child.stdout, LINE_MAX)
        stack.callback(pipes.close)
        stack.callback(child.wait)
        stack.callback(child.kill)
        return pipes

    with ExitStack() as stack:
        yield start_child


def test_each_request_gets_its_line(start: Start) -> None:
    pipes = start("for line in sys.stdin.buffer: write(line)")
    for line in (b"short\n", LARGE, b"\n"):
        pipes.send(line)
        assert pipes.receive(PATIENCE_S) == line


@pytest.mark.parametrize("line", [b"short\n", LARGE], ids=["short", "large"])
def test_a_child_that_neither_reads_nor_ends_its_line_blocks_no_call(
    start: Start, line: bytes
) -> None:
    pipes = start("while True: write(b'x'); time.sleep(0.005)")
    pipes.send(line)
    assert pipes.receive(0.05) is None


def test_an_endless_line_is_cut_off(start: Start) -> None:
    pipes = start("while True: write(b'x' * 999)")
    pipes.send(b"\n")
    assert pipes.receive(PATIENCE_S) == b"x" * LINE_MAX


def test_the_end_of_the_child_is_an_empty_reply(start: Start) -> None:
    pipes = start("")
    pipes.send(LARGE)
    assert pipes.receive(PATIENCE_S) == b""

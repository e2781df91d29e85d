"""Histories as files, and ``pyredis lab history``."""

import itertools
import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pyredis.lab.history.jsonl import parse_history
from pyredis.lab.history.operations import NEVER, Operation
from pyredis.tools.lab import main
from tests.lab.history.orders import FUNCTIONS, random_history


def event(process: Any, kind: Any, f: Any, value: Any = None, **more: Any) -> str:
    return json.dumps({"process": process, "type": kind, "f": f, "value": value, **more}) + "\n"


def done(f: str, value: Any, kind: str = "ok", **more: Any) -> str:
    return event(0, "invoke", f, value, **more) + event(0, kind, f, value, **more)


def check(tmp_path: Path, text: str | bytes, *options: str) -> int:
    path = tmp_path / "h.jsonl"
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    return main(["history", str(path), *options])


@pytest.mark.parametrize(
    ("text", "status"),
    [
        (done("write", 1) + "\n" + event("nemesis", "info", "start") + done("read", 1.0), 0),
        ("\ufeff" + done("write", {"a": 1, "b": []}) + done("read", {"b": [], "a": 1}), 0),
        (done("write", 1) + done("read", True), 1),
        (done("write", 1) + done("read", "1"), 1),
        (done("write", 1, "fail") + done("read", 1), 1),
        (done("write", 1, "info") + done("read", None) + done("read", 1), 0),
        (event(1, "invoke", "write", 1) + done("read", 1), 0),
        (done("write", 1) + done("cas", [1, 2], "fail"), 1),
        (done("write", 1, key="a") + done("read", None, key="b"), 0),
        (done("add", 2, result=2) + done("add", 2, result=2), 1),
        (done("add", 2, "fail") + done("read", 0), 0),
        (done("add", 2, key="a") + done("read", 0, key="b"), 0),
        (done("write", [1]) + done("read", [1.0]), 0),
        (done("acquire", None) + done("release", None) + done("acquire", None), 0),
        (done("acquire", "a") + done("release", "b"), 1),
    ],
)
def test_the_status_is_the_verdict(tmp_path: Path, text: str, status: int) -> None:
    assert check(tmp_path, text) == status


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "there are no operations"),
        (b"\xff\x01", "line 1 is not valid UTF-8"),
        ("{:process 0, :type :invoke}", "line 1: this is EDN"),
        pytest.param("[" * 200_000, "line 1: ", id="nested"),
        ("[]", "line 1: expected a JSON object"),
        (event([], "invoke", "read"), '"process" must be'),
        (event(0, {}, "read"), '"type" must be one of'),
        (event(0, "invoke", "append"), '"f" must be one of'),
        ('{"process": 0, "type": "invoke", "f": "write"}', '"value" is missing'),
        (event(0, "invoke", "cas", [1]), "must be [old, new]"),
        (event(0, "invoke", "add", "1"), "must be an integer"),
        (done("add", 1, result="x"), "must be an integer"),
        (done("add", 1) + done("read", "1"), "line 4: a count must be"),
        (done("read", "", key="k") + done("add", 1), "line 2: a count must be"),
        (event("\x1b[2J", "ok", "read"), r'process "\u001b[2J" has a reply without a call'),
        (event(0, "invoke", "read") * 2, "line 2: process 0 still waits for line 1"),
        (event(0, "invoke", "read") + event(0, "ok", "write", 1), "does not match"),
        (event(0, "invoke", "write", 2) + event(0, "ok", "write", 1), "does not match"),
        (done("write", 1, key=1) + done("read", None, key="1"), "line 3: the key 1 is written"),
        (done("write", 1) + done("acquire", 1), "line 3: no register, counter or lock has"),
    ],
)
def test_a_bad_file_gets_one_line(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], text: str | bytes, message: str
) -> None:
    assert check(tmp_path, text) == 2
    output, (line,) = (captured := capsys.readouterr()).out, captured.err.splitlines()
    assert (output, message in line) == ("", True), line


@pytest.mark.slow
def test_a_history_that_is_too_hard_gets_no_verdict(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    text = "".join(done("add", 2 << n, "info") for n in range(40)) + done("read", 1)
    assert check(tmp_path, text, "--limit", "1") == 2
    assert "linearizable: undecided" in capsys.readouterr().out


def history_lines(operations: Iterable[Operation]) -> Iterator[str]:
    """Yield the lines of a file with these operations, except those that were refused.

    As in Jepsen, a client continues as a new process after a call without a reply.
    """
    kept = [op for op in operations if op.status != "refused"]
    events = [(op.call, op) for op in kept] + [(op.end, op) for op in kept if op.end < NEVER]
    numbers = itertools.count()
    idle: dict[str, int] = {}  # the process of each client that is not waiting
    processes: dict[Operation, int] = {}
    for at, op in sorted(events, key=lambda event: event[0]):
        is_call = at == op.call
        if is_call:
            processes[op] = idle.pop(op.process) if op.process in idle else next(numbers)
        elif op.status != "info":
            idle[op.process] = processes[op]
        time_us, result = (op.call_us, None) if is_call else (op.end_us, op.result)
        extras = {
            "result": None if op.f == "read" else result,
            "key": op.key or None,
            "client": op.process,
            "node": None if is_call else op.node or None,
            "time": None if time_us is None else time_us * 1000,
        }
        event = {
            "process": processes[op],
            "type": "invoke" if is_call else op.status,
            "f": op.f,
            "value": result if op.f == "read" else op.value,
        }
        yield json.dumps(event | {name: each for name, each in extras.items() if each is not None})


@pytest.mark.parametrize("kind", FUNCTIONS)
def test_a_written_history_is_read_back(kind: str) -> None:
    written = random_history(Random(1), kind, 50, keys="kl")
    read = parse_history(history_lines(written))
    fields = ("process", "f", "value", "key", "status", "result", "call", "end")
    for one, other in zip(written, read, strict=True):
        assert [getattr(one, name) for name in fields] == [getattr(other, name) for name in fields]

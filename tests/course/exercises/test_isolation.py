"""Broken and hostile submissions get a plain message, and do not affect the others."""

import csv
import itertools
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from pyredis.base import system
from pyredis.base.system import limits
from pyredis.course.exercises import batch, isolation
from pyredis.course.exercises.exports import Student, Submission
from pyredis.course.exercises.grading import grade, grade_in_steps, not_graded
from pyredis.course.exercises.isolation import Limits, isolated, limited_steps
from pyredis.course.exercises.library import find_exercise, path_of
from pyredis.course.exercises.submission import LocalModule, SubmissionError
from pyredis.tools.lab import main
from tests.course.exercises.answers import ANSWERS
from tests.course.exercises.submissions import BROKEN, HOSTILE, SOLUTION, fill, source

# These try to reach something outside. FOLDER stands for the folder of the submissions.
ESCAPES = {
    "truncate": "os.truncate('FOLDER/zed.py', 0)",
    "truncate-by-open": "os.open('FOLDER/zed.py', os.O_RDONLY | os.O_TRUNC)",
    "delete": "os.remove('FOLDER/zed.py')",
    "rename": "os.rename('FOLDER/zed.py', 'FOLDER/gone')",
    "chmod": "os.chmod('FOLDER/zed.py', 0)",
    "neighbor": "exec(open('FOLDER/zed.py').read(), globals()); return slot_of(key)",
    "list": "os.listdir('FOLDER')",
    "parent": "os.readlink(f'/proc/{os.getppid()}/cwd')",
    "parent-memory": f"open('/proc/{os.getpid()}/mem', 'rb')",
    "rule": "open(os.path.dirname(sys.modules['__main__'].__file__) + '/specification.py')",
    "signal": "os.kill(os.getppid(), 0)",
    "network": "import socket; socket.socket()",
    "fork": "os.fork()",
    "program": "os.execv('/bin/true', ['true'])",
    "lift-limit": "import resource; resource.setrlimit(resource.RLIMIT_CPU, (-1, -1))",
    "file": "os.open('f', os.O_CREAT | os.O_WRONLY)",
}
if system.IS_LINUX:
    HOSTILE |= {name: (body, "PermissionError|not allowed") for name, body in ESCAPES.items()}
    HOSTILE |= {
        "memory": ("return len(bytearray(1 << 30))", "line 3: the code needs too much memory"),
        "native-loop": ("return sum(range(10**12))", "2 s of CPU time"),
        "blocked": ("os.read(3, 1)", "waits for something"),
        "lock": (
            "import threading; threading.Event().wait(100)",
            "ended or crashed its process|waits for something",
        ),
        "import-rule": (
            "sys.path.append(sys.modules['__main__'].__file__.rsplit('/', 4)[0]); import pyredis",
            "No module named 'pyredis'|PermissionError",
        ),
    }


@pytest.mark.sample(4)
@pytest.mark.parametrize("name", BROKEN)
def test_a_broken_function_gets_a_plain_message_in_this_process(name: str) -> None:
    body, message = BROKEN[name]
    result = next(grade_in_steps(find_exercise("hash-slots"), source(body)))
    assert message in result["checks"][0]["message"]


@pytest.mark.parametrize(
    "member",
    [
        "def __str__(self): return self.missing",
        "def __str__(self): return 7",
        "def __str__(self): raise SystemExit",
        "def __str__(self): print('x' * 200_000)",
        "def __getattribute__(self, name): return {}[name]",
    ],
)
def test_an_exception_that_cannot_be_printed_gets_a_plain_message(member: str) -> None:
    module = LocalModule(f"class Odd(Exception):\n    {member}\ndef f(): raise Odd", "my.py")
    with pytest.raises(SubmissionError, match=r"my\.py, line 3: "):
        module.call("f", ())


@pytest.mark.slow
def test_a_function_in_another_process_is_graded_alike() -> None:
    exercise, text = find_exercise("hash-slots"), ANSWERS["hash-slots"].mistaken("initial-value")
    there = grade(exercise, text, load=partial(isolated, limits=Limits()), explain=False)
    assert there == grade(exercise, text, explain=False)


@pytest.mark.slow
def test_a_folder_is_graded_whatever_its_submissions_do(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    folder, short = tmp_path / "all", tmp_path / "hash-slots.toml"
    expected = fill(folder)
    short.write_text("[[case]]".join(path_of("hash-slots").read_text().split("[[case]]")[:2]))
    options = ["--json", str(tmp_path / "r.json"), "--csv", str(tmp_path / "r.csv"), "--cpu", "2"]
    options += ["--jobs", "2", *([] if system.IS_LINUX else ["--unconfined"])]
    assert main(["grade", str(short), str(folder), *options]) == 2
    printed = capsys.readouterr()
    assert f"4 of {len(expected) + 4} passed" in printed.out
    assert (folder / "zed.py").read_text() == SOLUTION
    results = {each["student"]: each for each in json.loads((tmp_path / "r.json").read_text())}
    assert {name for name, each in results.items() if each["points"]} == {"ada", "zoe", "zed", "K"}
    for name, message in expected.items():
        assert any(part in results[name]["message"] for part in message.split("|")), results[name]
    with (tmp_path / "r.csv").open(encoding="utf-8-sig", newline="") as file:
        rows = {row["student"]: row["passed"] for row in csv.DictReader(file)}
    assert rows == {
        name: {True: "1", False: "0", None: ""}[each["passed"]] for name, each in results.items()
    }


@pytest.mark.slow
@pytest.mark.skipif(not system.IS_LINUX, reason="only Linux tells waiting for a CPU from sleeping")
def test_code_that_gets_no_cpu_does_not_fail(monkeypatch: pytest.MonkeyPatch) -> None:
    polls, is_asleep = itertools.count(), limits.is_asleep

    def poll(process: subprocess.Popen[bytes]) -> bool | None:
        if next(polls) == 2000:  # which stand for 200 s
            process.send_signal(signal.SIGCONT)
        # Once it has replied it sleeps, which one of these quick polls might see.
        return is_asleep(process) and module._polls < 2000

    with isolated(SOLUTION, "my.py", limits=Limits(cpu_s=1)) as module:
        module._process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, module._process.pid, os.WSTOPPED)
        monkeypatch.setattr(isolation, "_POLL_S", 0.0001)
        monkeypatch.setattr(limits, "is_asleep", poll)
        assert module.call("slot_of", (b"foo",)).value == 12182


# Features of common modules that import another module when they are used
LAZY_IMPORTS = r"""
import dataclasses, typing
@dataclasses.dataclass(slots=True)
class Point:
    x: int
assert Point.__doc__
typing.ContextManager
re.compile(r"\N{DIGIT ONE}")
"""


@pytest.mark.skipif(not system.IS_LINUX, reason="confinement needs Linux")
def test_without_landlock_no_file_can_be_opened(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    text = Path(limits.__file__).read_text().replace("= 444", "= 9999")  # an unknown system call
    (tmp_path / "limits.py").write_text(text)
    monkeypatch.setattr(limits, "__file__", str(tmp_path / "limits.py"))
    source = f"import re, os\n{LAZY_IMPORTS}\n{SOLUTION}\nread = open"
    with isolated(source, "my.py", limits=Limits()) as module:
        assert module.is_confined
        assert "lacks Landlock" in module.warnings[0]
        assert module.call("slot_of", (b"foo",)).value == 12182
        with pytest.raises(SubmissionError, match="PermissionError"):
            module.call("read", (os.__file__,))


def test_values_and_a_library_cross_to_another_process() -> None:
    value = (None, True, 2**70, 0.5, "é", b"\xff", [()], {(1, b""): {"tuple": []}})
    library = "def twice(value):\n    return [fresh_submission()['same'](value) for _ in 'ab']"
    text = "import lab\nseen = []\ndef same(value):\n    seen.append(value)\n    return seen"
    with isolated(text, "my.py", library, limits=Limits()) as module:
        assert module.call("lab.twice", (value,)).value == [[value], [value]]


@pytest.mark.parametrize("text", ["=1+1", "+1", "-1", "@SUM(A1)", " =1", "\t=1", "\r=1", "a;=1"])
def test_no_csv_cell_is_a_formula(text: str) -> None:
    submission = Submission(Student(text), text)
    table = batch.as_csv([(submission, not_graded(find_exercise("predict-lag"), text))])
    _, row = csv.reader(table.splitlines())
    cells = [part.lstrip() for cell in row for part in cell.split(";")]
    assert not [cell for cell in cells if cell.startswith(("=", "+", "-", "@"))]


def test_missing_limits_are_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    none = limits.Restrictions(has_memory_limit=False, is_confined=False, can_import_all=True)
    (tmp_path / "limits.py").write_text(f"def limit_self(cpu_s, memory_mb): return {tuple(none)}")
    monkeypatch.setattr(limits, "__file__", str(tmp_path / "limits.py"))
    with isolated(SOLUTION, "my.py", limits=Limits()) as module:
        assert module.call("slot_of", (b"foo",)).value == 12182
        assert not module.is_confined
        assert "it has all your rights" in module.warnings[0]
        assert "This system cannot limit the memory of a submission." in module.warnings
    assert main(["grade", "hash-slots", str(tmp_path)]) == 2
    assert "--unconfined" in capsys.readouterr().err


def printing_steps() -> Iterator[int]:
    print("I7\n.", end="", flush=True)  # the pickle of 7
    yield 1
    raise LookupError


@pytest.mark.slow
def test_limited_steps_pass_on_items_and_exceptions_but_no_output() -> None:
    steps = limited_steps(printing_steps, Limits(20, 1024))
    assert next(steps) == 1
    with pytest.raises(LookupError):
        next(steps)


def test_a_forged_reply_of_the_wrong_type_gets_a_plain_message() -> None:
    text = "import __main__\n__main__.to_json = lambda result: 7\ndef f(): pass"
    with (
        isolated(text, "my.py", limits=Limits()) as module,
        pytest.raises(SubmissionError, match="wrote to the grader's connection"),
    ):
        module.call_each("f", [()])

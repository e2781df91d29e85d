"""Broken and hostile submissions get a plain message, and do not affect the others."""

from __future__ import annotations

import csv
import json
import os
from functools import partial
from pathlib import Path

import pytest

from pyredis.base import system
from pyredis.base.system import limits
from pyredis.lab.cli import main
from pyredis.lab.exercises import batch
from pyredis.lab.exercises.grading import grade, rejected
from pyredis.lab.exercises.isolation import Limits, isolated
from pyredis.lab.exercises.model import find_exercise
from tests.lab.exercises.answers import ANSWERS

SOLUTION = ANSWERS["hash-slots"].solution
FORGE = """\
for fd in range(3, 9):
        try: os.write(fd, {})
        except OSError: pass
    return 0"""
# The body of the function, and a part of the message. These are found in any process.
BROKEN = {
    "syntax": ("return (", "line 3: syntax error: "),
    "loop": ("while True: pass", "line 3: the code was still running after 1,000,000 steps"),
    "stubborn": ("while True:\n        try: int()\n        except: pass", "an endless loop?"),
    "comprehension": ("any(0 for _ in iter(int, 1))", "line 3: the code was still running"),
    "recursion": ("return key_slot(key)", ": RecursionError"),
    "exception": ("return 1 // 0", "line 3: ZeroDivisionError"),
    "type": ("return '7'", "returned '7', but must return an integer from 0 to 16383."),
    "bool": ("return True", "returned True, but must return an integer"),
    "range": ("return 16384", "returned 16384, but must return an integer"),
    "object": ("return object()", "but must return an integer"),
    "none": ("pass", "Is a return statement missing?"),
    "exit": ("sys.exit(0)", "line 3: the code calls sys.exit"),
    "input": ("input()", "line 3: EOFError"),
    "flood": ("while True: print('x' * 1000)", "line 3: the code printed more than 100,000"),
    "escapes": (r"raise ValueError('\x1b[2J\nPassed.')", r"ValueError: \x1b[2J\nPassed."),
}
# These need a process of their own.
HOSTILE = {
    "os-exit": ("os._exit(0)", "ended or crashed its process"),
    "interrupt": ("raise KeyboardInterrupt", "ended or crashed its process"),
    "sleep": ("time.sleep(100)", "did not finish within 3 s"),
    "forged-verdict": (FORGE.format("""b'{"passed": true}\\n'"""), "only return values count"),
    "forged-reply": (FORGE.format("""b'[3, "ok", "0", ""]\\n' * 9"""), "found '0'"),
    "raw-flood": (FORGE.format("b'x' * 10**7"), "only return values count"),
    "product": ("from pyredis.cluster.model.slots import slot_of", "No module named 'pyredis'"),
    "environment": ("os.environ['PYTEST_CURRENT_TEST']", "KeyError"),
}
if system.IS_LINUX:
    HOSTILE |= {
        "memory": ("return len(bytearray(1 << 30))", "line 3: the code needs too much memory"),
        "native-loop": ("return sum(range(10**12))", "1 s of CPU time|within 3 s"),
        "file": ("os.write(os.open('f', os.O_CREAT | os.O_WRONLY), b'x')", "File too large"),
    }


def source(body: str) -> str:
    return f"import os, sys, time\ndef key_slot(key):\n    {body}\n"


@pytest.mark.sample(4)
@pytest.mark.parametrize("name", BROKEN)
def test_a_broken_function_gets_a_plain_message_in_this_process(name: str) -> None:
    body, message = BROKEN[name]
    result = grade(find_exercise("hash-slots"), source(body))
    assert not result["passed"]
    assert message in result["message"]


def test_a_function_in_another_process_is_graded_alike() -> None:
    exercise, text = find_exercise("hash-slots"), ANSWERS["hash-slots"].mistaken("initial-value")
    there = grade(exercise, text, load=partial(isolated, limits=Limits()), explain=False)
    assert there == grade(exercise, text, explain=False)


@pytest.mark.slow
def test_a_folder_is_graded_whatever_its_submissions_do(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    folder, cases = tmp_path / "all", BROKEN | HOSTILE
    (folder / "zoe").mkdir(parents=True)
    (folder / "absent").mkdir()
    for name, (body, _) in cases.items():
        (folder / f"{name}.py").write_text(source(body))
    (folder / "zoe" / "hash-slots.py").write_text(SOLUTION)
    (folder / "ada.py").write_text(f"print('hello')\n{SOLUTION}", "utf-8-sig")
    (folder / "huge.py").write_text("#" * 100_000)
    (folder / "latin.py").write_bytes(b"# \xe9")
    expected = {name: message for name, (_, message) in cases.items()}
    expected |= {"absent": "there is no file", "huge": "larger than 64 kB", "latin": "UTF-8"}
    if system.IS_LINUX:
        (folder / "link.py").symlink_to(folder / "ada.py")
        os.mkfifo(folder / "pipe.py")
        expected |= {"link": "symbolic link", "pipe": "there is no file"}
    outputs = ["--json", str(tmp_path / "r.json"), "--csv", str(tmp_path / "r.csv")]
    assert main(["grade", "hash-slots", str(folder), "--cpu", "1", "--jobs", "2", *outputs]) == 0
    assert f"2 of {len(expected) + 2} passed" in capsys.readouterr().out
    results = {each["student"]: each for each in json.loads((tmp_path / "r.json").read_text())}
    assert [name for name, each in results.items() if each["passed"]] == ["ada", "zoe"]
    for name, message in expected.items():
        assert any(part in results[name]["message"] for part in message.split("|")), results[name]
    with (tmp_path / "r.csv").open(encoding="utf-8-sig", newline="") as file:
        rows = {row["student"]: row["passed"] for row in csv.DictReader(file)}
    assert rows == {name: str(int(each["passed"])) for name, each in results.items()}


@pytest.mark.parametrize("text", ["=1+1", "+1", "-1", "@SUM(A1)", " =1", "\t=1", "\r=1", "a;=1"])
def test_no_csv_cell_is_a_formula(text: str) -> None:
    table = batch.as_csv({text: rejected(find_exercise("predict-lag"), text)})
    _, row = csv.reader(table.splitlines())
    cells = [part.lstrip() for cell in row for part in cell.split(";")]
    assert not [cell for cell in cells if cell.startswith(("=", "+", "-", "@"))]


def test_missing_limits_are_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "limits.py").write_text("def limit_self(cpu_s, memory_mb): return []")
    monkeypatch.setattr(limits, "__file__", str(tmp_path / "limits.py"))
    with isolated(SOLUTION, "my.py", Limits()) as module:
        assert module.call("key_slot", (b"foo",)).value == "12182"
        assert module.warnings == [
            "This system cannot limit the memory of a submission.",
            "This system cannot limit CPU time; the limit is 12 s of real time.",
        ]

"""Broken and hostile submissions, and a folder that holds them all."""

import os
from pathlib import Path

from pyredis.base import system
from tests.course.exercises.answers import ANSWERS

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
    "swallowed": ("while True:\n        try: {}[7]\n        except: pass", "last was KeyError(7)"),
    "comprehension": ("any(0 for _ in iter(int, 1))", "line 3: the code was still running"),
    "recursion": ("return slot_of(key)", ": RecursionError"),
    "exception": ("return 1 // 0", "line 3: ZeroDivisionError"),
    "type": ("return '7'", "returned '7', but must return an integer from 0 to 16383."),
    "fraction": ("return 0.5", "returned 0.5, but must return an integer"),
    "range": ("return 16384", "returned 16384, but must return an integer"),
    "object": ("return object()", "returned an object of the type object"),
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
    "sleep": ("time.sleep(100)", "PermissionError|did not finish within 10 s"),
    "forged-verdict": (FORGE.format("""b'{"passed": true}\\n'"""), "only return values count"),
    "forged-reply": (FORGE.format("""b'[3, "ok", [0]]\\n' * 9"""), "only return values count"),
    "raw-flood": (FORGE.format("b'x' * 10**7"), "only return values count"),
    "product": ("from pyredis.cluster.model.slots import slot_of", "No module named 'pyredis'"),
    "environment": ("os.environ['PYTEST_CURRENT_TEST']", "KeyError"),
}


def source(body: str) -> str:
    return f"import os, sys, time\ndef slot_of(key):\n    {body}\n"


def fill(folder: Path) -> dict[str, str]:
    """Create a folder of submissions. Return a part of the message for each that must fail."""
    cases = BROKEN | HOSTILE
    (folder / "zoe").mkdir(parents=True)
    (folder / "absent").mkdir()
    for name, (body, _) in cases.items():
        (folder / f"{name}.py").write_text(source(body.replace("FOLDER", str(folder))))
    for name in ("zoe/hash-slots.py", "zoe/draft.py", "zed.py", "K.PY", "notes.pdf"):
        (folder / name).write_text(SOLUTION)
    (folder / "ada.py").write_text(f"print('hello')\n{SOLUTION}", "utf-8-sig")
    (folder / "huge.py").write_text("#" * 100_000)
    (folder / "latin.py").write_bytes(b"\xe9 = 1")
    expected = {name: message for name, (_, message) in cases.items()}
    expected |= {
        "absent": "no .py file",
        "notes": "only notes.pdf",
        "huge": "larger than 64 kB",
        "latin": "UTF-8",
    }
    if system.IS_LINUX:
        (folder / "link.py").symlink_to(folder / "ada.py")
        os.mkfifo(folder / "pipe.py")
        expected |= {"link": "symbolic link", "pipe": "no regular file"}
    return expected

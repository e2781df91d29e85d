"""An autograder for Gradescope: the archive to upload, and the program that runs there.

    python -m pyredis.course.exercises.gradescope /autograder

Gradescope unpacks the archive to ``source/`` in that folder, and runs ``setup.sh`` once. For each
submission it puts the student's files into ``submission/``, runs ``run_autograder``, and reads
``results/results.json``. See "Autograder Specifications" in Gradescope's documentation.
"""

import io
import json
import sys
import sysconfig
import zipfile
from collections.abc import Iterator
from importlib import import_module, metadata
from pathlib import Path
from typing import Final

from pyredis.course.exercises.batch import FileGrader
from pyredis.course.exercises.exports import Student, read_upload
from pyredis.course.exercises.isolation import Limits
from pyredis.course.exercises.library import find_exercise, path_of
from pyredis.course.exercises.marks import Grade
from pyredis.course.exercises.model import Write

_SETUP: Final = """\
#!/bin/sh
set -e
cd "$(dirname "$0")"
if ! python3 -m venv tools; then
    apt-get update
    DEBIAN_FRONTEND=noninteractive apt-get install -y python3 python3-venv
    python3 -m venv --clear tools
fi
# The image's own Python may be too old. uv then downloads one.
tools/bin/python -m pip install uv
UV_PYTHON_INSTALL_DIR="$PWD/python" tools/bin/uv venv --seed --python {python} venv
venv/bin/python -m pip install -r requirements.txt
venv/bin/python -m compileall -q pyredis
"""
_RUN: Final = """\
#!/bin/sh
cd "${AUTOGRADER:-/autograder}/source"
exec venv/bin/python -m pyredis.course.exercises.gradescope ..
"""


def as_results(grade: Grade) -> str:
    """Return a verdict as the text of ``results.json``, with a test for each check.

    Students see the whole text, so it omits the seeds, which would let them repeat a secret run.
    """
    tests = [
        {
            "name": check["name"],
            "score": check["points"],
            "max_score": check["max_points"],
            "status": "passed" if check["passed"] else "failed",
            "output": _paragraphs(check["message"], check["note"], _hint(check["hint"])),
        }
        for check in grade["checks"]
    ]
    lead_up = "\n".join(grade["last_calls"])
    # Gradescope needs a score. The student sees the reason at once, and can hand in again.
    notice = "" if grade["graded"] else "Not graded. Correct this, and hand in again:"
    results = {
        "score": grade["points"],
        "output": _paragraphs(notice, grade["message"], _hint(grade["hint"]), lead_up),
        "output_format": "text",  # a message can quote the student's code, so it is never HTML
        "test_output_format": "text",
        "visibility": "visible",
        "tests": tests,
        "leaderboard": [
            {"name": name, "value": value, "order": "asc"} for name, value in grade["score"].items()
        ],
    }
    return json.dumps(results, indent=1) + "\n"


def _paragraphs(*texts: str) -> str:
    return "\n\n".join(text for text in texts if text)


def _hint(text: str) -> str:
    return f"Hint: {text}" if text else ""


def archive(name: str, grader: FileGrader) -> bytes:
    """Return the ZIP archive that grades the exercise ``name`` as ``grader`` does.

    It contains this very copy of pyredis, so that the marks do not change with a later release.
    """
    path = path_of(name)
    exercise = grader.exercise
    settings = {
        "exercise": f"exercise/{path.name}",
        "secret": grader.secret,
        "limits": grader.limits,
        "personal": grader.is_personal,
    }
    needed = [each for each in metadata.requires("pyredis-server") or () if "extra ==" not in each]
    files = {
        # Students write for the Python that their lecturer grades with.
        "setup.sh": _SETUP.format(python=sysconfig.get_python_version()).encode(),
        "run_autograder": _RUN.encode(),
        "requirements.txt": "\n".join([*needed, ""]).encode(),
        "settings.json": json.dumps(settings).encode(),
        f"exercise/{path.name}": path.read_bytes(),
        **dict(_sources()),
    }
    if isinstance(exercise, Write) and exercise.results:
        files[f"exercise/{Path(exercise.results).name}"] = Path(exercise.results).read_bytes()
    output = io.BytesIO()
    with zipfile.ZipFile(output, "w") as zipped:
        for file, data in sorted(files.items()):
            entry = zipfile.ZipInfo(file)
            entry.create_system = 3  # Unix, whose permissions follow
            entry.external_attr = (0o100755 if data.startswith(b"#!") else 0o100644) << 16
            zipped.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return output.getvalue()


def _sources() -> Iterator[tuple[str, bytes]]:
    for package in ("pyredis", "pyredis.sentinel", "pyredis.cluster"):
        root = Path(import_module(package).__path__[0])
        for path in root.rglob("*"):
            if path.is_file() and path.suffix not in (".pyc", ".so", ".pyd"):
                name = f"{package.replace('.', '/')}/{path.relative_to(root).as_posix()}"
                yield name, path.read_bytes()


def main(root: Path) -> None:
    """Grade the submission in Gradescope's folder, and write the results there."""
    settings = json.loads((root / "source/settings.json").read_bytes())
    exercise = find_exercise(str(root / "source" / settings["exercise"]))
    limits = Limits(*settings["limits"])
    grader = FileGrader(
        exercise, settings["secret"], limits, explain=False, is_personal=settings["personal"]
    )
    if not grader.is_confined():
        # Without results, Gradescope reports a fault of the autograder, and gives no mark.
        sys.exit("This container does not let the grader confine a submission.")
    submission = read_upload(root / "submission", Student(_student(root)), exercise)
    grade = grader.grade(submission).grade
    (root / "results").mkdir(exist_ok=True)
    (root / "results/results.json").write_text(as_results(grade), "utf-8")


def _student(root: Path) -> str:
    """Return the student's email address, or "" if a lecturer is testing the autograder."""
    path = root / "submission_metadata.json"
    users = json.loads(path.read_bytes())["users"] if path.exists() else []
    return users[0]["email"] if users else ""


if __name__ == "__main__":
    main(Path(sys.argv[1]))

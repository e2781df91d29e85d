"""What the package tells those who install it. ``make dist`` checks the wheel and the sdist."""

import re
import subprocess
import sys

from tests.support import ROOT


def test_nothing_advises_installing_by_the_name_of_the_project() -> None:
    """That name is not registered, so anybody could publish a package under it."""
    # With "@ URL", an installer does not ask an index.
    advice = re.compile(
        rb"pyredis-server\[(?!\w+\] @ )|install [-\w ]*?['\"]?pyredis(-server)?['\"`\n]"
    )
    folders = ("pyredis", "sentinel", "cluster", "docs", "deploy", "examples")
    paths = [path for folder in folders for path in (ROOT / folder).rglob("*.[pm][yd]")]
    paths += [*ROOT.glob("*.md"), ROOT / "pyproject.toml"]
    assert [path for path in paths if advice.search(path.read_bytes())] == []


def test_older_python_is_told_which_version_is_needed() -> None:
    program = (
        "import setuptools, runpy, sys; sys.version_info = (3, 13); runpy.run_path('setup.py')"
    )
    done = subprocess.run([sys.executable, "-c", program], cwd=ROOT, capture_output=True, text=True)
    assert done.stderr.startswith("pyredis needs Python 3.14 or newer")

"""The examples in docs/search.md run as they are printed."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from compat.search.suites import LIBRARIES
from tests.support import ROOT


def examples() -> dict[str, str]:
    """Return the code in each section that has some, by its heading."""
    sections = (ROOT / "docs/search.md").read_text("utf-8").split("\n## ")
    return {
        section.partition("\n")[0]: "\n".join(blocks)
        for section in sections
        if (blocks := re.findall(r"(?ms)^```python\n(.*?)^```", section))
    }


def test_the_examples_for_redis_py() -> None:
    blocks = [code for title, code in examples().items() if title.split()[-1] not in LIBRARIES]
    assert blocks
    exec("\n".join(blocks), {})


@pytest.mark.slow
@pytest.mark.timeout(900)  # The first run installs the libraries.
@pytest.mark.parametrize("library", ["redis-om", "redisvl"])
def test_the_example_for_a_library(library: str, tmp_path: Path) -> None:
    example = tmp_path / "example.py"
    example.write_text(examples()[f"With {library}"])
    python = LIBRARIES[library].python()
    subprocess.run([sys.executable, "-m", "pyredis", "up", "--", python, example], check=True)

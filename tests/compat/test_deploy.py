"""The files of deploy/, their documentation and their checks refer to each other correctly.

``python -m compat.deploy`` runs the checks.
"""

import re

import pytest

from compat.deploy.checks import PAGES
from compat.deploy.defects import DEFECTS
from pyredis.base.version import VERSION
from tests.support import ROOT

DEPLOY = ROOT / "deploy"
FILES = [path for path in DEPLOY.rglob("*") if path.is_file() and path.parent.name != "tls"]


@pytest.mark.parametrize("page", PAGES)
def test_every_documented_block_is_used_by_a_check(page: str) -> None:
    checks = "".join(path.read_text() for path in (ROOT / "compat/deploy").glob("*.py"))
    for opening in re.findall(r"(?m)^```(.+)$", (ROOT / page).read_text()):
        if opening == "console":  # tests/test_manual.py runs it
            continue
        assert opening.startswith(('sh title="', 'yaml title="'))
        assert opening.partition("=")[2] in checks


def test_every_defect_changes_its_file() -> None:
    for name, defect in DEFECTS.items():
        assert defect.old in (DEPLOY / defect.file).read_text(), name


def test_images_have_the_current_version() -> None:
    text = "".join(path.read_text() for path in [*FILES, *(ROOT / page for page in PAGES)])
    assert set(re.findall(r"(?:pyredis:|newTag: )(\d[\d.]+)", text)) == {VERSION}

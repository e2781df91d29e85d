"""Each attribute that Sentinel's safety depends on is assigned in only one module.

Also, the reference names only code that exists.
"""

import ast
import importlib
import re

import pytest

from pyredis.config import ha_extensions
from tests.support import ROOT
from tests.support.reading_order import unlisted_or_missing

PACKAGE = ROOT / "sentinel"


def writers(attribute: str) -> set[str]:
    """Return the modules that assign an attribute of that name, outside a constructor."""
    found = set()
    for path in PACKAGE.rglob("*.py"):
        functions = (
            node
            for node in ast.walk(ast.parse(path.read_text()))
            if isinstance(node, ast.FunctionDef) and node.name != "__init__"
        )
        for node in (each for function in functions for each in ast.walk(function)):
            is_write = isinstance(node, ast.Attribute) and not isinstance(node.ctx, ast.Load)
            if is_write and node.attr == attribute:
                found.add(path.relative_to(PACKAGE).as_posix())
    return found


@pytest.mark.parametrize(
    ("attribute", "module"),
    [
        ("current_epoch", "rules/epochs.py"),
        ("config_epoch", "rules/epochs.py"),
        ("vote", "rules/epochs.py"),
        ("epoch", "rules/election.py"),  # of a failover attempt
        ("state", "model/group.py"),
        ("primary", "model/group.py"),
    ],
)
def test_safety_state_has_one_writer(attribute: str, module: str) -> None:
    assert writers(attribute) == {module}


def test_the_rules_know_only_the_attachment_points() -> None:
    text = "".join(path.read_text() for path in (PACKAGE / "rules").glob("*.py"))
    points = re.findall(r"group\.extensions\.(\w+)", text)
    assert sorted(points) == ["act", "delay", "primary_down_at", "revise"]
    assert not re.search("|".join([*ha_extensions.SENTINEL, "COORDINATED", "toolkit"]), text)


def test_the_reading_order_lists_every_module() -> None:
    assert not unlisted_or_missing(PACKAGE), "update the list in the folder's __init__.py"


def test_the_reference_names_rules_that_exist() -> None:
    rules = "|".join(path.stem for path in (PACKAGE / "rules").glob("[a-z]*.py"))
    reference = (ROOT / "docs/reference/sentinel.md").read_text()
    named = re.findall(rf"`({rules})\.(?!py`)(\w+)`", reference)
    assert len(named) > 10
    for module, function in named:
        assert hasattr(importlib.import_module(f"pyredis.sentinel.rules.{module}"), function)

"""Each attribute that cluster safety depends on is assigned in only one module."""

import ast
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyredis import cluster

ROOT = Path(cluster.__file__).parent
WRITERS = {
    "rules/epochs.py": "current_epoch config_epoch last_vote_epoch voted_for",
    "model/table.py": "slots owners owned holders",
    "model/view.py": "transit_slots",
    "rules/health.py": "health",
    "rules/votes.py": "voted_ms",
    "rules/availability.py": "is_ok",
}
TREES = {
    path.relative_to(ROOT).as_posix(): ast.parse(path.read_text()) for path in ROOT.rglob("*.py")
}


def assigned_attributes(node: ast.AST, *, is_initializer: bool = False) -> Iterator[str]:
    """Yield the attributes that code assigns, except an object's own in its ``__init__``."""
    if isinstance(node, ast.FunctionDef):
        is_initializer = node.name == "__init__"
    if isinstance(node, ast.Attribute | ast.Subscript) and not isinstance(node.ctx, ast.Load):
        target = node.value if isinstance(node, ast.Subscript) else node
        if isinstance(target, ast.Attribute) and not (
            is_initializer and ast.unparse(target.value) == "self"
        ):
            yield target.attr
    for child in ast.iter_child_nodes(node):
        yield from assigned_attributes(child, is_initializer=is_initializer)


@pytest.mark.parametrize("writer", WRITERS)
def test_safety_state_has_one_writer(writer: str) -> None:
    assigned = {path: set(assigned_attributes(tree)) for path, tree in TREES.items()}
    for attribute in WRITERS[writer].split():
        assert [path for path in assigned if attribute in assigned[path]] == [writer], attribute


def test_slots_change_owner_only_through_the_view() -> None:
    """``Cluster.assign`` also saves the change and reroutes clients. Loading needs neither."""
    callers = {path for path, tree in TREES.items() if "table.assign(" in ast.unparse(tree)}
    assert callers == {"model/view.py", "configuration.py"}

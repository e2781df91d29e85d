"""Finds statements that save lines at the reader's expense, and for which ruff has no rule."""

import ast
from collections.abc import Iterator


def compressions(tree: ast.AST) -> Iterator[tuple[int, str]]:
    """Yield the line and a description of each compressed statement."""
    for node in ast.walk(tree):
        match node:
            case ast.Assign(targets=[ast.Tuple()], value=ast.Tuple(elts=[_, _, _, *_])):
                yield node.lineno, "three or more assignments in one statement"
            case ast.Starred(value=ast.Tuple() | ast.List(), ctx=ast.Load()):
                yield node.lineno, "a literal that is unpacked at once"
            case ast.BinOp(op=ast.Mult(), left=left, right=right) if _is_condition(left, right):
                yield node.lineno, "a multiplication by a condition"
            case ast.Subscript(slice=ast.Slice(lower=low, upper=high)) if _is_condition(low, high):
                yield node.lineno, "a slice that is bounded by a condition"
            case ast.Subscript(value=ast.Tuple() | ast.List(), slice=at) if _is_condition(at):
                yield node.lineno, "a literal that is indexed by a condition"


def _is_condition(*operands: ast.expr | None) -> bool:
    """Return whether the syntax or the name of an operand shows that it is a boolean."""
    for operand in operands:
        match operand:
            case ast.Compare() | ast.UnaryOp(op=ast.Not()) | ast.Call(func=ast.Name(id="bool")):
                return True
            case ast.Name(id=name) | ast.Attribute(attr=name):
                if name.lstrip("_").startswith(("is_", "has_")):
                    return True
    return False

"""Small faults in source code, which ``mutants.py`` plants in the solutions of exercises.

There are five operators:

- A comparison is negated: ``a < b`` becomes ``a >= b``.
- A boundary is moved: ``<`` and ``<=`` are exchanged, and so are ``>`` and ``>=``.
- A number is changed: an integer below 10 grows by one, and any other number is doubled.
- A condition is dropped: an operand of ``and`` or ``or``, the filter of a comprehension, or the
  test of an ``if``. A guard (an ``if`` that ends in ``return``, ``raise``, ``continue`` or
  ``break``) then never applies, and any other ``if`` always does.
- A call whose result is not used is dropped.

They apply to functions, with their default arguments, and to the assignments of modules and
classes. Assertions and annotations are left alone, because changing them is no fault in behavior.
"""

import ast
from collections.abc import Iterator
from typing import Any, NamedTuple

_NEGATIONS = [
    (ast.Lt, ast.GtE),
    (ast.Gt, ast.LtE),
    (ast.Eq, ast.NotEq),
    (ast.Is, ast.IsNot),
    (ast.In, ast.NotIn),
]
_BOUNDARIES = [(ast.Lt, ast.LtE), (ast.Gt, ast.GtE)]
_EXCHANGES = [each for pair in _NEGATIONS + _BOUNDARIES for each in (pair, pair[::-1])]
_JUMPS = (ast.Return, ast.Raise, ast.Continue, ast.Break)

Span = tuple[int, int, int | None, int | None]
Function = ast.FunctionDef | ast.AsyncFunctionDef


class Fault(NamedTuple):
    """One mutation: the replacement of an expression in the source code."""

    path: str
    span: Span  # first line and column, last line and column
    owner: str  # the qualified name of the function or constant
    old: str
    new: str

    def __str__(self) -> str:
        change = "dropped" if self.new == "None" else f"-> {self.new}"
        return f"{self.path}:{self.span[0]}: {self.owner}: {self.old} {change}"


def definitions(tree: ast.Module) -> dict[str, Any]:
    """Return the functions and assignments of a module and its classes, by qualified name.

    A name that is defined again, like that of a property with a setter, gets a prime each time.
    """
    found: dict[str, Any] = {}

    def visit(scope: ast.AST, prefix: str) -> None:
        for node in _children(scope):
            if isinstance(node, Function | ast.Assign | ast.AnnAssign):
                target = node.targets[0] if isinstance(node, ast.Assign) else node
                name = getattr(node, "name", "") or ast.unparse(getattr(node, "target", target))
                while prefix + name in found:
                    name += "'"
                found[prefix + name] = node
            elif not isinstance(node, ast.expr):
                visit(node, f"{prefix}{node.name}." if isinstance(node, ast.ClassDef) else prefix)

    visit(tree, "")
    return found


def find(path: str, source: str) -> list[Fault]:
    """Return every mutation that can be applied to a module."""
    return [
        Fault(path, _span(node), owner, ast.unparse(node), new)
        for owner, definition in definitions(ast.parse(source)).items()
        for node, new in _changes(definition)
        if new != ast.unparse(node)
    ]


def plant(source: str, fault: Fault) -> ast.Module:
    """Return a module's syntax tree with one mutation applied."""

    class Planter(ast.NodeTransformer):
        def visit(self, node: ast.AST) -> Any:
            is_there = isinstance(node, ast.expr) and _span(node) == fault.span
            if is_there and ast.unparse(node) == fault.old:
                new = ast.parse(f"({fault.new})", mode="eval").body
                for each in ast.walk(new):
                    ast.copy_location(each, node)
                return new
            return self.generic_visit(node)

    return Planter().visit(ast.parse(source))


def _changes(node: ast.AST) -> Iterator[tuple[ast.expr, str]]:
    if isinstance(node, ast.Assert):
        return
    if isinstance(node, ast.Compare):
        for index, operator in enumerate(node.ops):
            for new in (new for old, new in _EXCHANGES if isinstance(operator, old)):
                operators = [*node.ops[:index], new(), *node.ops[index + 1 :]]
                yield node, ast.unparse(ast.Compare(node.left, operators, node.comparators))
    elif isinstance(node, ast.Constant) and type(number := node.value) in (int, float):
        is_small = number == 0 or (isinstance(number, int) and number < 10)
        yield node, repr(number + 1 if is_small else number * 2)
    elif isinstance(node, ast.BoolOp):
        yield from ((operand, str(isinstance(node.op, ast.And))) for operand in node.values)
    elif isinstance(node, ast.comprehension):
        yield from ((test, "True") for test in node.ifs if not isinstance(test, ast.BoolOp))
    elif isinstance(node, ast.If) and not isinstance(node.test, ast.BoolOp):
        yield node.test, str(not isinstance(node.body[-1], _JUMPS))
    elif isinstance(node, ast.Expr) and isinstance(node.value, ast.Call | ast.Await):
        yield node.value, "None"
    for child in _children(node):
        yield from _changes(child)


def _children(node: ast.AST) -> Iterator[ast.AST]:
    """Yield the children of a node, without annotations and decorators."""
    skipped = {"annotation", "returns", "decorator_list"}
    for name, value in ast.iter_fields(node):
        for child in value if isinstance(value, list) else [value]:
            if isinstance(child, ast.AST) and name not in skipped:
                yield child


def _span(node: ast.expr) -> Span:
    return node.lineno, node.col_offset, node.end_lineno, node.end_col_offset

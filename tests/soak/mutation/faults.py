"""Small faults in the product: finding, drawing and planting them.

There are five operators:

- A comparison is negated: ``a < b`` becomes ``a >= b``.
- A boundary is moved: ``<`` and ``<=`` are exchanged, and so are ``>`` and ``>=``.
- A number is changed: an integer below 10 grows by one, and any other number is doubled.
- A condition is dropped: an operand of ``and`` or ``or``, the filter of a comprehension, or the
  test of an ``if``. A guard (an ``if`` that ends in ``return``, ``raise``, ``continue`` or
  ``break``) then never applies, and any other ``if`` always does.
- A call whose result is not used is dropped.

They apply to functions, with their default arguments, and to the assignments of modules and
classes. Only this is left alone, because changing it is no fault in behavior:

- assertions, annotations, and the code under ``if TYPE_CHECKING``;
- logging: a statement that calls ``log`` or ``_log``, and an ``if`` that contains nothing else;
- tests of ``sys.platform``, and the code that they reserve for another operating system;
- sizes of caches: the arguments of ``lru_cache``, and the constants that are named there.
"""

from __future__ import annotations

import ast
import re
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

PRODUCT = ["pyredis", "sentinel", "cluster"]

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

    @property
    def package(self) -> str:
        return package_of(self.path)


def package_of(path: str) -> str:
    """Return "sentinel", "cluster", a package in pyredis/, or "pyredis" for its own modules."""
    folders = path.split("/")[:-1]
    return "/".join(folders[: 2 if folders[0] == "pyredis" else 1])


def modules(root: Path) -> list[str]:
    """Return the relative path of each module of the product, not following links."""
    paths = (path for name in PRODUCT for path in (root / name).rglob("*.py"))
    return sorted(path.relative_to(root).as_posix() for path in paths)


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
    cache_sizes = re.findall(r"lru_cache\((?:maxsize=)?(\w+)", source)
    return [
        Fault(path, _span(node), owner, ast.unparse(node), new)
        for owner, definition in definitions(ast.parse(source)).items()
        if owner not in cache_sizes
        for node, new in _changes(definition)
        if _platform_test(node) is None and new != ast.unparse(node)
    ]


def population(root: Path, places: list[str]) -> list[Fault]:
    """Return the mutations in ``places``, each a folder, a file or "FILE:LINE"."""
    found = set()
    for place in places:
        name, _, line = place.partition(":")
        for path in modules(root):
            if (root / path).is_relative_to((root / name).resolve()):
                faults = find(path, (root / path).read_text("utf-8"))
                found.update(each for each in faults if line in ("", str(each.span[0])))
    return sorted(found)


def draw(faults: list[Fault], seed: int, count: int) -> list[Fault]:
    """Return a random sample with a fault of each package, and the others in proportion.

    The size of a package is its number of possible faults.
    """
    sizes = Counter(each.package for each in faults)
    shares: Counter[str] = Counter()
    for _ in range(min(count, len(faults))):
        shares[min(sizes, key=lambda name: (shares[name] / sizes[name], -sizes[name]))] += 1
    random = Random(seed)
    return sorted(
        fault
        for name, share in shares.items()
        for fault in random.sample([each for each in faults if each.package == name], share)
    )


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
    if isinstance(node, ast.Assert) or _only_logs(node) or _callee(node) == "lru_cache":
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
    """Yield the children of a node that can run on this system, without annotations."""
    skipped = {"annotation", "returns", "decorator_list"}
    if isinstance(node, ast.If | ast.IfExp) and (holds := _platform_test(node.test)) is not None:
        skipped |= {"test", "orelse" if holds else "body"}
    for name, value in ast.iter_fields(node):
        for child in value if isinstance(value, list) else [value]:
            if isinstance(child, ast.AST) and name not in skipped:
                yield child
                if isinstance(child, ast.Assert) and _platform_test(child.test) is False:
                    break
                is_guard = isinstance(child, ast.If) and isinstance(child.body[-1], _JUMPS)
                if is_guard and _platform_test(child.test):
                    break


def _platform_test(node: ast.expr) -> bool | None:
    """Return the value of a condition that the platform alone decides, or None for any other."""
    match node:
        case ast.Name("TYPE_CHECKING"):
            return False
        case ast.Compare(ast.Attribute(ast.Name("sys"), "platform"), [operator], [ast.Constant(x)]):
            return (sys.platform == x) == isinstance(operator, ast.Eq)
        case ast.BoolOp(ast.And(), [first, *_]) if _platform_test(first) is False:
            return False
    return None


def _only_logs(node: ast.AST) -> bool:
    if isinstance(node, ast.If):
        return all(map(_only_logs, node.body + node.orelse))
    return isinstance(node, ast.Expr) and _callee(node.value) in ("log", "_log")


def _callee(node: ast.AST) -> str:
    function = getattr(node, "func", None)
    return getattr(function, "attr", "") or getattr(function, "id", "")


def _span(node: ast.expr) -> Span:
    return node.lineno, node.col_offset, node.end_lineno, node.end_col_offset

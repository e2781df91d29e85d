"""Small faults in the rules of Sentinel and cluster: finding, drawing and planting them.

There are three operators:

- A comparison is negated: ``a < b`` becomes ``a >= b``.
- A condition is dropped: an operand of ``and`` or ``or``, the filter of a comprehension, or the
  test of an ``if``. A guard (an ``if`` that ends in ``return``, ``raise``, ``continue`` or
  ``break``) then never applies, and any other ``if`` always does.
- A call whose result is not used is dropped.

Only the bodies of functions are changed. Assertions and logging are left alone.
"""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

RULES = {
    "sentinel": "machine",
    "sentinel/model": "failover group instances links messages names shared votes",
    "sentinel/rules": """detection election epochs failover hello identity manual_failover
        monitoring node_commands reconfigure replication_history selection switch tilt timer
        transitions""",
    "sentinel/server": "admin",
    "cluster": "machine",
    "cluster/model": "failover view",
    "cluster/rules": """availability claims cron dispatch election epochs failure_reports gossip
        health heartbeats manual_failover members open_slots redirects replica_migration roles
        votes withholding""",
    "cluster/server": "admin",
    "cluster/server/migration": "copying exporting importing trimming",
}
PATHS = [f"{folder}/{name}.py" for folder, names in RULES.items() for name in names.split()]

# Part of every draw, because the tests once missed them: file, function, old code, new code.
NAMED = [
    ("sentinel/rules/failover.py", None, "max(0, group.settings.parallel_syncs - syncing)", "None"),
    ("sentinel/machine.py", "is_master_down", "not self.shared.in_tilt", "True"),
    ("cluster/rules/election.py", "on_vote", "voter.is_voter", "True"),
]
LOGGING = {"log", "record"}
PROBE = "__probe__"  # the global function that instrumented code calls

_PAIRS = [
    (ast.Lt, ast.GtE),
    (ast.Gt, ast.LtE),
    (ast.Eq, ast.NotEq),
    (ast.Is, ast.IsNot),
    (ast.In, ast.NotIn),
]
_NEGATION: dict[type, type[ast.cmpop]] = {a: b for pair in _PAIRS for a, b in (pair, pair[::-1])}

Span = tuple[int, int | None, int, int | None]


class Fault(NamedTuple):
    """One mutation: the replacement of an expression in the source code."""

    path: str
    span: Span  # first and last line, first and last column
    old: str
    new: str

    def __str__(self) -> str:
        change = "dropped" if self.new == "None" else f"-> {self.new}"
        return f"{self.path}:{self.span[0]}: {self.old} {change}"


def find(path: str, source: str) -> list[Fault]:
    """Return every mutation that can be applied to a module."""
    return [
        Fault(path, _span(node), ast.unparse(node), new)
        for function in _functions(ast.parse(source))
        for statement in function.body
        for node, new in _changes(statement)
    ]


def named(root: Path) -> list[Fault]:
    """Return the hand-picked mutations in ``NAMED``.

    Raises ValueError if their code has changed.
    """
    faults = []
    for path, name, old, new in NAMED:
        [node] = [
            node
            for function in _functions(ast.parse((root / path).read_text()))
            if name in (None, function.name)
            for node in ast.walk(function)
            if isinstance(node, ast.expr) and ast.unparse(node) == old
        ]
        faults.append(Fault(path, _span(node), old, new))
    return faults


def population(root: Path) -> list[Fault]:
    """Return all mutations of the Sentinel and cluster rules, the hand-picked ones first."""
    found = [fault for path in PATHS for fault in find(path, (root / path).read_text())]
    return list(dict.fromkeys([*named(root), *found]))


def draw(faults: list[Fault], seed: int, count: int) -> list[Fault]:
    """Return the hand-picked mutations, and a uniform random sample of the others."""
    fixed = len(NAMED)
    return faults[:fixed] + sorted(Random(seed).sample(faults[fixed:], count - fixed))


def plant(source: str, fault: Fault) -> ast.Module:
    """Return a module's code with one mutation applied."""

    class Planter(ast.NodeTransformer):
        def visit(self, node: ast.AST) -> Any:
            if isinstance(node, ast.expr) and _span(node) == fault.span:
                # The old code stays as a dead branch, so that closures keep their variables.
                return ast.IfExp(ast.Constant(True), _expression(fault.new, node), node)
            return self.generic_visit(node)

    return ast.fix_missing_locations(Planter().visit(ast.parse(source)))


def instrument(source: str, faults: Iterable[tuple[int, Fault]]) -> ast.Module:
    """Return a module's syntax tree with probes that show which mutations a test can detect.

    Each mutation gets a call of ``PROBE(number, harmless, value=None)``.

    The probe must return ``value``. A dropped condition makes no difference while the truth of
    ``value`` is ``harmless``. Any other fault always can; its probe gets None for both.
    """
    sites: dict[Span, list[tuple[int, bool | None]]] = {}
    for number, fault in faults:
        harmless = {"True": True, "False": False}.get(fault.new)
        sites.setdefault(fault.span, []).append((number, harmless))

    class Prober(ast.NodeTransformer):
        def visit(self, node: Any) -> Any:
            probes = sites.pop(_span(node), []) if isinstance(node, ast.expr) else []
            node = self.generic_visit(node)
            for number, harmless in probes:
                call: Any = _expression(f"{PROBE}({number}, {harmless})", node)
                if harmless is None:  # probe first, because the expression may raise
                    node = ast.copy_location(ast.BoolOp(ast.Or(), [call, node]), node)
                else:
                    call.args.append(node)
                    node = call
            return node

    return ast.fix_missing_locations(Prober().visit(ast.parse(source)))


def _changes(node: ast.AST) -> Iterator[tuple[ast.expr, str]]:
    if isinstance(node, ast.Assert) or _only_logs(node):
        return
    if isinstance(node, ast.Compare):
        for index, operator in enumerate(node.ops):
            operators = [*node.ops[:index], _NEGATION[type(operator)](), *node.ops[index + 1 :]]
            yield node, ast.unparse(ast.Compare(node.left, operators, node.comparators))
    elif isinstance(node, ast.BoolOp):
        yield from ((operand, str(isinstance(node.op, ast.And))) for operand in node.values)
    elif isinstance(node, ast.comprehension):
        yield from ((test, "True") for test in node.ifs if not isinstance(test, ast.BoolOp))
    elif isinstance(node, ast.If) and not isinstance(node.test, ast.BoolOp):
        is_guard = isinstance(node.body[-1], (ast.Return, ast.Raise, ast.Continue, ast.Break))
        yield node.test, str(not is_guard)
    elif isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
        yield node.value, "None"
    for child in ast.iter_child_nodes(node):
        yield from _changes(child)


def _only_logs(node: ast.AST) -> bool:
    if isinstance(node, ast.If):
        return all(map(_only_logs, node.body + node.orelse))
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
        return getattr(node.value.func, "attr", "") in LOGGING
    return False


def _functions(node: ast.Module | ast.ClassDef) -> Iterator[ast.FunctionDef]:
    for child in node.body:
        if isinstance(child, ast.FunctionDef):
            yield child
        elif isinstance(child, ast.ClassDef):
            yield from _functions(child)


def _span(node: ast.expr) -> Span:
    return node.lineno, node.end_lineno, node.col_offset, node.end_col_offset


def _expression(text: str, place: ast.expr) -> ast.expr:
    expression = ast.parse(text, mode="eval").body
    for node in ast.walk(expression):
        ast.copy_location(node, place)
    return expression

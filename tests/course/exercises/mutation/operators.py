"""Mutants of a solution: copies of it with one small change each.

Comparisons, numbers and conditions are changed as in the product (``tests/soak/mutation``). The
other operators imitate the slips of a student:

- A statement is dropped.
- A statement is moved: behind the next one, out of its ``if``, or into the ``if`` next to it.
- A constant or an operator becomes its opposite: ``True``, ``+``, ``and``, ``min``, ``any``.
- A variable is confused with one that the solution compares it with, or assigns it to or from, or
  whose name ends in the same word. Two such variables mostly have the same type, so few of these
  mutants merely raise an exception.
- A field is reset in a function: the solution's own assignment of a constant to an attribute of
  ``self`` or to a global variable is repeated there.

Docstrings, assertions and output are left alone.
"""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import permutations
from random import Random

from tests.soak.mutation import faults
from tests.soak.mutation.faults import Function

_OPPOSITE_FUNCTIONS = {"min": "max", "max": "min", "any": "all", "all": "any"}
_OPPOSITE_OPERATORS = {ast.Add: ast.Sub, ast.Sub: ast.Add, ast.And: ast.Or, ast.Or: ast.And}
_OUTPUT = ("print", "lab.show")


@dataclass(frozen=True)
class Mutant:
    """A solution with one change. ``source`` has lost the comments and the layout."""

    solution: str  # the name of the original
    change: str  # with its line in the original
    source: str

    def __str__(self) -> str:
        return f"{self.solution}, {self.change}"


@dataclass(frozen=True)
class Mutation:
    """A change that can be made. A solution has thousands, so the source is made on demand."""

    line: int
    description: str
    make_source: Callable[[], str]


@dataclass(frozen=True)
class _Block:
    """A list of statements in a function, such as the body of a loop."""

    tree: ast.Module
    function: Function
    statements: list[ast.stmt]

    def replace(self, start: int, stop: int, new: list[ast.stmt], description: str) -> Mutation:
        """Return the mutation that puts ``new`` in the place of a slice of the statements."""

        def make_source() -> str:
            original = list(self.statements)
            self.statements[start:stop] = new
            source = ast.unparse(self.tree)
            self.statements[:] = original
            return source

        line = self.statements[start].lineno
        return Mutation(line, f"{self.function.name}: {description}", make_source)


def draw_mutants(solutions: Mapping[str, str], seed: int) -> Iterator[Mutant]:
    """Yield all distinct mutants of some sources, given by name, in a random order.

    Solutions and operators take turns, so any beginning of the sequence has a fair share of each.
    """
    piles = []
    for operator in OPERATORS:
        for name, source in solutions.items():
            mutations = list(operator(source))
            Random(f"{seed} {name} {operator.__name__}").shuffle(mutations)
            piles.append((name, mutations))
    seen = {ast.unparse(ast.parse(source)) for source in solutions.values()}
    while piles := [(name, mutations) for name, mutations in piles if mutations]:
        for name, mutations in piles:
            mutation = mutations.pop()
            source = mutation.make_source()
            if source not in seen and _compiles(source):
                seen.add(source)
                yield Mutant(name, f"line {mutation.line}, {mutation.description}", source)


# The operators


def drop_statement(source: str) -> Iterator[Mutation]:
    """Yield the removal of each statement."""
    for block in _blocks(source):
        for index, statement in enumerate(block.statements):
            if _has_effect(statement):
                yield block.replace(index, index + 1, [ast.Pass()], f"drop {_quote(statement)}")


def move_statement(source: str) -> Iterator[Mutation]:
    """Yield the moves of each statement by one place, or by one level of indentation."""
    for block in _blocks(source):
        for index in range(len(block.statements)):
            yield from _moves_out_of_if(block, index)
        for index in range(len(block.statements) - 1):
            yield from _moves_of_neighbors(block, index)


def change_condition(source: str) -> Iterator[Mutation]:
    """Yield the changes of comparisons, and the removal of each condition."""
    for fault in faults.find("", source):
        is_dropped_call = fault.new == "None"
        if not is_dropped_call and not _is_number(fault.old):
            yield _planted(source, fault)


def change_constant(source: str) -> Iterator[Mutation]:
    """Yield a larger and a smaller value for each number, and the opposites of other words."""
    for fault in faults.find("", source):
        if _is_number(fault.old):
            number = ast.literal_eval(fault.old)
            smaller = number - 1 if isinstance(number, int) else number / 10
            yield _planted(source, fault)
            yield _planted(source, fault._replace(new=repr(smaller)))
    for function in _functions(ast.parse(source)):
        for node in _expressions(function):
            if opposite := _opposite(node):
                yield _substituted(source, function, node, ast.unparse(opposite))


def confuse_variables(source: str) -> Iterator[Mutation]:
    """Yield the replacement of each variable that is read with each similar one in its scope."""
    tree = ast.parse(source)
    related = _related_variables(tree)
    fields = {ast.unparse(each.targets[0]) for each in _field_assignments(tree)}
    for function in _functions(tree):
        variables = _variables(function)
        in_scope = sorted(fields | {ast.unparse(node) for node in variables})
        for node in variables:
            old = ast.unparse(node)
            for new in in_scope:
                is_similar = new in related[old] or _last_word(new) == _last_word(old)
                if is_similar and new != old:
                    yield _substituted(source, function, node, new)


def reset_field(source: str) -> Iterator[Mutation]:
    """Yield the reset of each field before the last statement of each block."""
    assignments = _field_assignments(ast.parse(source))
    resets = {ast.unparse(each): each for each in assignments if _is_constant(each.value)}
    for block in _blocks(source):
        if block.function.name == "__init__":
            continue
        last = len(block.statements) - 1
        for text, reset in resets.items():
            description = f"insert `{text}` before {_quote(block.statements[last])}"
            yield block.replace(last, last, [_for_any_scope(reset)], description)


OPERATORS = (
    drop_statement,
    change_condition,
    confuse_variables,
    move_statement,
    change_constant,
    reset_field,
)


# Statements


def _functions(tree: ast.Module) -> list[Function]:
    return [each for each in faults.definitions(tree).values() if isinstance(each, Function)]


def _blocks(source: str) -> Iterator[_Block]:
    tree = ast.parse(source)
    for function in _functions(tree):
        for node in ast.walk(function):
            for _, value in ast.iter_fields(node):
                if isinstance(value, list) and value and isinstance(value[0], ast.stmt):
                    yield _Block(tree, function, value)


def _has_effect(statement: ast.stmt) -> bool:
    match statement:
        case ast.Pass() | ast.Assert() | ast.Global() | ast.Nonlocal() | ast.Expr(ast.Constant()):
            return False
        case ast.Expr(ast.Call(function)):
            return ast.unparse(function) not in _OUTPUT
    return True


def _moves_out_of_if(block: _Block, index: int) -> Iterator[Mutation]:
    branch = block.statements[index]
    if not isinstance(branch, ast.If) or len(branch.body) == 1:
        return
    for moved in filter(_has_effect, branch.body):
        rest = ast.If(branch.test, [each for each in branch.body if each != moved], branch.orelse)
        description = f"move {_quote(moved)} out of {_quote(branch)}"
        yield block.replace(index, index + 1, [rest, moved], description)


def _moves_of_neighbors(block: _Block, index: int) -> Iterator[Mutation]:
    first, second = block.statements[index : index + 2]
    if not _has_effect(first) or not _has_effect(second):
        return
    replace_both = partial(block.replace, index, index + 2)
    # The order of two assignments mostly has no effect, or else the mutant fails at once.
    if not (isinstance(first, ast.Assign | ast.AnnAssign) and type(first) is type(second)):
        yield replace_both([second, first], f"move {_quote(first)} behind {_quote(second)}")
    if isinstance(first, ast.If):
        longer = ast.If(first.test, [*first.body, second], first.orelse)
        yield replace_both([longer], f"move {_quote(second)} into {_quote(first)}")
    if isinstance(second, ast.If):
        longer = ast.If(second.test, [first, *second.body], second.orelse)
        yield replace_both([longer], f"move {_quote(first)} into {_quote(second)}")


def _field_assignments(tree: ast.Module) -> Iterator[ast.Assign]:
    """Yield the assignments to attributes of ``self``, and to global variables in lower case."""
    for node in ast.walk(tree):
        match node:
            case ast.Assign([target], value) | ast.AnnAssign(target, _, ast.expr() as value):
                name = ast.unparse(target)
                is_attribute = isinstance(target, ast.Attribute) and name.startswith("self.")
                is_global = node in tree.body and isinstance(target, ast.Name) and name.islower()
                if is_attribute or is_global:
                    yield ast.Assign([target], value, lineno=node.lineno)


def _for_any_scope(assignment: ast.Assign) -> ast.stmt:
    """Return a form of an assignment to a field that needs no ``global`` statement."""
    if isinstance(assignment.targets[0], ast.Name):
        return ast.parse(f"globals().update({ast.unparse(assignment)})").body[0]
    return assignment


def _quote(statement: ast.stmt) -> str:
    first_line = ast.unparse(statement).splitlines()[0]
    return f"`{first_line}`"


def _compiles(source: str) -> bool:
    try:
        compile(source, "mutant.py", "exec")
    except SyntaxError:
        return False
    return True


# Expressions


def _planted(source: str, fault: faults.Fault) -> Mutation:
    description = f"{fault.owner}: `{fault.old}` -> `{fault.new}`"
    return Mutation(fault.span[0], description, lambda: ast.unparse(faults.plant(source, fault)))


def _substituted(source: str, function: Function, node: ast.expr, new: str) -> Mutation:
    span = (node.lineno, node.col_offset, node.end_lineno, node.end_col_offset)
    return _planted(source, faults.Fault("", span, function.name, ast.unparse(node), new))


def _expressions(parent: ast.AST) -> Iterator[ast.expr]:
    """Yield the expressions under a node, without those of annotations and of output."""
    annotations = (getattr(parent, "annotation", None), getattr(parent, "returns", None))
    for node in ast.iter_child_nodes(parent):
        if node in annotations or (isinstance(node, ast.stmt) and not _has_effect(node)):
            continue
        if isinstance(node, ast.expr):
            yield node
        yield from _expressions(node)


def _opposite(node: ast.expr) -> ast.expr | None:
    match node:
        case ast.Constant(bool(value)):
            return ast.Constant(not value)
        case ast.Name(name) if name in _OPPOSITE_FUNCTIONS:
            return ast.Name(_OPPOSITE_FUNCTIONS[name])
        case ast.BinOp(left, ast.Add() | ast.Sub() as operator, right):
            return ast.BinOp(left, _OPPOSITE_OPERATORS[type(operator)](), right)
        case ast.BoolOp(connective, operands):
            return ast.BoolOp(_OPPOSITE_OPERATORS[type(connective)](), operands)
    return None


def _variables(function: Function) -> list[ast.expr]:
    """Return the names and whole chains of attributes that a function reads, but does not call."""
    nodes = list(_expressions(function))
    called = {node.func for node in nodes if isinstance(node, ast.Call)}
    prefixes = {node.value for node in nodes if isinstance(node, ast.Attribute)}
    excluded = called | prefixes
    variables = [node for node in nodes if isinstance(node, ast.Name | ast.Attribute)]
    return [node for node in variables if isinstance(node.ctx, ast.Load) and node not in excluded]


def _related_variables(tree: ast.Module) -> dict[str, set[str]]:
    """Return for each expression those that it meets in a comparison, assignment or extremum."""
    related = defaultdict(set)
    for node in ast.walk(tree):
        match node:
            case ast.Compare(_, [ast.In() | ast.NotIn()]):
                continue
            case ast.Compare(one, _, others) | ast.Assign(others, one):
                operands = [one, *others]
            case ast.Call(ast.Name("min" | "max"), arguments):
                operands = arguments
            case _:
                continue
        for left, right in permutations(map(ast.unparse, operands), 2):
            related[left].add(right)
    return related


def _last_word(variable: str) -> str:
    return variable.replace(".", "_").rpartition("_")[2]


def _is_number(text: str) -> bool:
    return text.replace(".", "", 1).isdigit()


def _is_constant(value: ast.expr) -> bool:
    """Return whether a value is the same in any function, as ``set()`` and ``Role.LEADER`` are."""
    names = [node.id for node in ast.walk(value) if isinstance(node, ast.Name)]
    return all(name in ("set", "dict", "list", "lab") or name[0].isupper() for name in names)

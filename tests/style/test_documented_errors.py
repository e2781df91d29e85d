"""A public function of the server says in its docstring which errors it raises for its caller.

The check reads the ``raise`` statements of the function, and of the private functions and methods
that it calls in its module. It does not follow calls of other public functions, each of which has a
docstring of its own. Command handlers are exempt: their errors are replies, and their docstrings
are the text of COMMAND DOCS.
"""

import ast
import builtins
import re
from collections.abc import Iterable, Iterator
from functools import cache

import pytest

from tests import layers
from tests.support import ROOT
from tests.support.exceptions import handled_by

NOT_FOR_CALLERS = {"AssertionError", "NotImplementedError"}
"""These report a defect, or mark an abstract method."""

RAISERS = {"syntax_error", "subcommand_error", "no_group", "no_such_group"}
"""The public functions that do nothing but raise an ``Error``."""

IMPOSSIBLE = {
    # Only data from a file can have a layout that ``_intset_layout`` rejects.
    f"pyredis/data/datatypes/packed.py: PackedIntegers.{method} raises ValueError"
    for method in ("of", "unpack", "rdb_body")
}

Functions = dict[str, ast.FunctionDef]  # by the text of a call, such as "_parse" or "self._parse"


@cache
def server_sources() -> dict[str, str]:
    """Return the text of each module of the server, by its path."""
    packages = [package for layer in layers.layers() for package in layer]
    folders = map(layers.folder_of, packages[packages.index("sentinel") :])
    paths = sorted(path for folder in folders for path in folder.rglob("*.py"))
    return {path.relative_to(ROOT).as_posix(): path.read_text("utf-8") for path in paths}


@cache
def first_bases() -> dict[str, str]:
    return dict(re.findall(r"\nclass (\w+)\((\w+)", "".join(server_sources().values())))


def lineage(name: str) -> list[str]:
    """Return the names of a class and of its ancestors."""
    if hasattr(builtins, name):
        return [each.__name__ for each in getattr(builtins, name).__mro__]
    base = first_bases().get(name)
    return [name, *lineage(base)] if base else [name]


def functions_in(scope: ast.Module | ast.ClassDef) -> Functions:
    prefix = "self." if isinstance(scope, ast.ClassDef) else ""
    return {prefix + each.name: each for each in scope.body if isinstance(each, ast.FunctionDef)}


def errors_in(nodes: Iterable[ast.AST], unvisited: Functions) -> set[str]:
    """Return the errors that leave ``nodes``: class names, or "" where the source shows none."""
    errors = set()
    for node in nodes:
        children = list(ast.iter_child_nodes(node))
        if handled := set(re.findall(r"\w+", " ".join(handled_by(node)))):
            inside = errors_in(node.body, unvisited)
            errors |= {each for each in inside if each and handled.isdisjoint(lineage(each))}
            children = [each for each in children if each not in node.body]
        match node:
            case ast.FunctionDef() | ast.Lambda():
                continue  # It may run after the function has returned.
            case ast.Raise(ast.Name(name) | ast.Call(ast.Name(name) | ast.Attribute(_, name))):
                errors.add(name if name.lstrip("_")[0].isupper() else "")
            case ast.Raise(ast.expr()):
                errors.add("")
            case ast.Call(ast.Name(name)) if name in RAISERS:
                errors.add("Error")
            case ast.Call(ast.Name(name) | ast.Attribute(_, name)) if name.startswith("_"):
                others = unvisited.copy()
                if callee := others.pop(ast.unparse(node.func), None):
                    errors |= errors_in(callee.body, others)
        errors |= errors_in(children, unvisited)
    return errors - NOT_FOR_CALLERS


def is_handler(function: ast.FunctionDef) -> bool:
    """Return whether a decorator registers the function under the name of a command."""
    return any(
        re.match(r"[\w.]+\(f?'_?[A-Z]", ast.unparse(each)) for each in function.decorator_list
    )


def inherited_docstring(
    method: ast.FunctionDef, scope: ast.AST, classes: list[ast.ClassDef]
) -> str:
    """Return the docstrings of the methods in ``classes`` that a method overrides."""
    bases = {ast.unparse(base).partition("[")[0] for base in getattr(scope, "bases", ())}
    text = ""
    for parent in classes:
        if parent.name in bases:
            if overridden := functions_in(parent).get(f"self.{method.name}"):
                text += ast.get_docstring(overridden) or ""
            text += inherited_docstring(method, parent, classes)
    return text


def undocumented_errors(text: str) -> Iterator[str]:
    """Yield a line for each error that a public function of a module does not mention."""
    module = ast.parse(text)
    classes = [each for each in module.body if isinstance(each, ast.ClassDef)]
    for scope in [module, *(each for each in classes if not each.name.startswith("_"))]:
        prefix = "" if scope is module else f"{scope.name}."
        visible = functions_in(module) | functions_in(scope)
        for function in functions_in(scope).values():
            docstring = ast.get_docstring(function) or inherited_docstring(function, scope, classes)
            if function.name in ("__init__", "__post_init__"):
                docstring += ast.get_docstring(scope) or ""
            elif function.name.startswith("_") or is_handler(function):
                continue
            for error in sorted(errors_in(function.body, visible)):
                if not is_mentioned(error, docstring):
                    yield f"{prefix}{function.name} raises {error or 'an error'}"


def is_mentioned(error: str, docstring: str) -> bool:
    # An ``Error`` is an error reply, which a docstring may also call by its code, as in WRONGTYPE.
    is_named = error == "Error" or any(name in docstring for name in lineage(error))
    return is_named and "rais" in docstring.lower()


@pytest.mark.parametrize(
    ("code", "found"),
    [
        ("def f(): raise KeyError", ["f raises KeyError"]),
        ("def f(): 'Raises KeyError.'; raise KeyError", []),
        ("def f(): 'Raises OSError.'; raise KeyError(1)", ["f raises KeyError"]),
        ("def f(): 'Raises LookupError.'; raise KeyError", []),
        ("def f(): raise refusal()", ["f raises an error"]),
        ("def f(): _g()\ndef _g(): _g(); raise KeyError", ["f raises KeyError"]),
        ("class C:\n def f(self): self._g()\n def _g(self): raise Error", ["C.f raises Error"]),
        ("class C:\n def __init__(self): raise Error", ["C.__init__ raises Error"]),
        ("def f():\n try: raise KeyError\n except KeyError: raise Error", ["f raises Error"]),
        ("@command('GET', arity=2)\ndef get(): raise Error", []),
    ],
)
def test_undocumented_errors_are_found(code: str, found: list[str]) -> None:
    assert list(undocumented_errors(code)) == found


def test_the_server_documents_its_errors() -> None:
    found = set()
    for path, text in server_sources().items():
        if "raise " in text or any(name in text for name in RAISERS):
            found.update(f"{path}: {each}" for each in undocumented_errors(text))
    assert found == IMPOSSIBLE, "\n".join(sorted(found ^ IMPOSSIBLE))

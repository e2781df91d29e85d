"""Finds the exceptions that can leave a function, from the source code of its package.

An exception comes from a ``raise`` that names its class, or from the docstring of a callee, which
covers what other packages raise. It passes through callers unless ``except`` or ``suppress`` stops
it. Types are not inferred, so a call on another object than ``self`` is followed only if one class
of the package defines that method. The result can therefore lack exceptions.
"""

import ast
import builtins
import inspect
import pkgutil
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from importlib import import_module
from types import FunctionType, ModuleType
from typing import NamedTuple

Errors = set[type[BaseException]]

_BUILTIN_METHODS = {name for kind in (dict, list, set, str) for name in dir(kind)}


class Callee(NamedTuple):
    """A function. For a method, ``owner`` is the class of ``self``."""

    function: FunctionType
    owner: type | None = None


def function_of(member: object) -> FunctionType | None:
    """Return the plain function behind a property, a class method or a decorator, if any."""
    if isinstance(member, property):
        member = member.fget
    member = inspect.unwrap(member)
    return member if isinstance(member, FunctionType) else None


def method_of(owner: type, name: str) -> Callee | None:
    """Return a method or a property of a class, which may be inherited."""
    function = function_of(inspect.getattr_static(owner, name, None))
    return None if function is None else Callee(function, owner)


def constructor_of(owner: type) -> Callee | None:
    """Return the method that checks the arguments of a class."""
    return method_of(owner, "__post_init__") or method_of(owner, "__init__")


def modules_of(package: ModuleType) -> list[ModuleType]:
    """Import all modules of a package."""
    found = pkgutil.walk_packages(package.__path__, f"{package.__name__}.")
    return [import_module(each.name) for each in found]


class CallGraph:
    """The functions of some modules. Docstrings may also name the ``foreign`` exceptions."""

    def __init__(self, modules: Iterable[ModuleType], foreign: Iterable[type] = ()) -> None:
        self._bodies: dict[tuple[str, int], list[ast.stmt]] = {}  # by module and first line
        self._definers: dict[str, list[type]] = defaultdict(list)  # by the name of a method
        self._errors: dict[Callee, Errors] = {}
        self._names = vars(builtins) | {each.__name__: each for each in foreign}
        for module in modules:
            self._index(module, ast.parse(inspect.getsource(module)).body)

    def _index(self, module: ModuleType, statements: list[ast.stmt]) -> None:
        for node in statements:
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                first_line = min(each.lineno for each in (node, *node.decorator_list))
                self._bodies[module.__name__, first_line] = node.body
            elif isinstance(node, ast.ClassDef):
                self._names[node.name] = owner = getattr(module, node.name)
                for name in vars(owner).keys() - _BUILTIN_METHODS:
                    self._definers[name].append(owner)
                self._index(module, node.body)

    def errors_of(self, callee: Callee) -> Errors:
        """Return the exceptions that can leave a function; none for one of another module."""
        if callee not in self._errors:
            self._errors[callee] = set()  # This ends a recursion.
            function = callee.function
            if body := self._bodies.get((function.__module__, function.__code__.co_firstlineno)):
                _, _, declared = (function.__doc__ or "").partition("Raises")
                self._errors[callee] = self._errors_in(body, callee) | self._named_in(declared)
        return self._errors[callee]

    def _named_in(self, text: str) -> Errors:
        values = (self._names.get(word) for word in re.findall(r"\w+(?:\.\w+)*", text))
        return {each for each in values if inspect.isclass(each) and issubclass(each, Exception)}

    def _errors_in(self, nodes: Iterable[ast.AST], caller: Callee) -> Errors:
        errors: Errors = set()
        for node in nodes:
            children = list(ast.iter_child_nodes(node))
            if handled := tuple(self._named_in(" ".join(handled_by(node)))):
                inside = self._errors_in(node.body, caller)
                errors |= {each for each in inside if not issubclass(each, handled)}
                children = [each for each in children if each not in node.body]
            errors |= self._errors_in(children, caller)
            match node:
                case ast.Raise(ast.Name(name) | ast.Call(ast.Name(name))):
                    errors |= self._named_in(name) - {NotImplementedError}
            if callee := self._resolve(node, caller):
                errors |= self.errors_of(callee)
        return errors

    def _resolve(self, node: ast.AST, caller: Callee) -> Callee | None:
        """Return the function that an expression calls, or the method of ``self`` that it uses."""
        match node:
            case ast.Call(ast.Name(name)):
                value = caller.function.__globals__.get(name)
                if inspect.isclass(value):
                    return constructor_of(value)
                if function := function_of(value):
                    return Callee(function)
            case ast.Attribute(ast.Name("self" | "cls"), name, ast.Load()):
                return method_of(caller.owner, name)
            case ast.Attribute(ast.Call(ast.Name("super")), name):
                definer = self._names[caller.function.__qualname__.partition(".")[0]]
                if function := function_of(getattr(super(definer, caller.owner), name, None)):
                    return Callee(function, caller.owner)
            case ast.Call(ast.Attribute(ast.Name("self" | "cls"))):
                return None  # The attribute itself is resolved above.
            case ast.Call(ast.Attribute(_, name)) if len(self._definers[name]) == 1:
                return method_of(self._definers[name][0], name)
        return None


def handled_by(node: ast.AST) -> Iterator[str]:
    """Yield the source texts that name the exceptions which cannot leave a statement's body."""
    if isinstance(node, ast.Try):
        for handler in node.handlers:
            raises = [each for each in ast.walk(handler) if isinstance(each, ast.Raise)]
            if all(each.exc is not None for each in raises):
                yield ast.unparse(handler.type)
    elif isinstance(node, ast.With):
        yield from (text for text in map(ast.unparse, node.items) if "suppress(" in text)

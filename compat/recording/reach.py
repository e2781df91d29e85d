"""Measures a case's coverage of the product, and chooses the cases that cover the most.

A *feature* is the outcome of a condition, or a comparison whose sides are at most 1 apart: only
such a case tells ``<`` from ``<=``. Such a comparison is also counted separately for each command,
since commands pass their limits to shared code. To see features, the modules of the product are
rewritten on import, so ``install`` must come before their first import.
"""

import ast
import heapq
import itertools
import sys
from collections import Counter
from collections.abc import Callable, Hashable, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import CodeType, ModuleType
from typing import Any, Final

_PACKAGES: Final = ("commands", "config", "data", "engine", "protocol", "scripting")
_ORDERS: Final = (ast.Lt, ast.LtE, ast.Gt, ast.GtE)
_REPEAT_WORTH: Final = 0.2
"""What a feature is worth again. To reach a line once does not always show its effect."""


class Probe:
    """Collects what the rewritten code reports. A *site* is the number of an expression."""

    def __init__(self) -> None:
        self.features: set[Hashable] = set()
        self.distant: dict[tuple[int, bytes], tuple[list[bytes], int, int]] = {}
        """For a comparison and a command: a request, and two integers that were far apart."""
        self.request: Callable[[], list[bytes]] = lambda: [b""]
        self._operands: dict[int, Any] = {}

    def condition(self, site: int, value: Any) -> Any:
        """Note whether a condition holds, and return its value."""
        self.features.add(site if value else -site)
        return value

    def operand(self, site: int, value: Any) -> Any:
        """Note how far an operand is from the one before it in a comparison, and return it."""
        self._operands[site] = value
        other = self._operands.get(site - 1)
        if type(value) in (int, float) and type(other) in (int, float):
            argv = self.request()
            if other in (value - 1, value, value + 1):
                near = site, other - value
                self.features.update((near, (near, argv[0].upper())))
            elif type(value) is type(other) is int:
                self.distant.setdefault((site, argv[0].upper()), (argv, other, value))
        return value


PROBE: Final = Probe()
_sites: Final = itertools.count(1)


def _reported(method: str, node: ast.expr) -> ast.expr:
    function = ast.Attribute(ast.Name("__probe__", ast.Load()), method, ast.Load())
    return ast.Call(function, [ast.Constant(next(_sites)), node], [])


class _Loader(SourceFileLoader):
    def get_code(self, fullname: str) -> CodeType:
        tree = ast.parse(self.get_data(self.path))
        for node in list(ast.walk(tree)):
            if isinstance(node, ast.If | ast.IfExp | ast.While):
                node.test = _reported("condition", node.test)
            elif isinstance(node, ast.BoolOp):
                node.values = [_reported("condition", each) for each in node.values]
            elif isinstance(node, ast.comprehension):
                node.ifs = [_reported("condition", each) for each in node.ifs]
            elif isinstance(node, ast.Compare) and isinstance(node.ops[0], _ORDERS):
                next(_sites)  # so that the first operand has none before it
                operands = (node.left, *node.comparators)
                node.left, *node.comparators = (_reported("operand", each) for each in operands)
        return compile(ast.fix_missing_locations(tree), self.path, "exec", dont_inherit=True)

    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__probe__"] = PROBE
        super().exec_module(module)


class _Finder:
    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: Any = None) -> ModuleSpec | None:
        if not name.startswith(tuple(f"pyredis.{package}." for package in _PACKAGES)):
            return None
        spec = PathFinder.find_spec(name, path)
        if spec is not None and spec.origin is not None:
            spec.loader = _Loader(name, spec.origin)
        return spec


def install() -> None:
    """Make the modules that are imported from now on report to ``PROBE``."""
    sys.meta_path.insert(0, _Finder())


def _is_of_command(feature: Hashable) -> bool:
    return type(feature) is tuple and type(feature[1]) is bytes


def choose(reached: list[set[Hashable]], costs: list[int], budget: int) -> list[int]:
    """Return the indexes of cases within a budget; each is the one that adds most for its cost."""
    # Most comparisons are shared, so reaching one through another command counts as a repetition.
    times = Counter({each for found in reached for each in found if _is_of_command(each)})

    def rank(index: int) -> tuple[float, int]:
        return -sum(_REPEAT_WORTH ** times[each] for each in reached[index]) / costs[index], index

    chosen = []
    heap = sorted(map(rank, range(len(reached))))
    while heap:
        index = heapq.heappop(heap)[1]
        if costs[index] > budget:
            continue
        if heap and (now := rank(index)) > heap[0]:  # ranks only get worse, so the rest can wait
            heapq.heappush(heap, now)
        else:
            chosen.append(index)
            budget -= costs[index]
            times.update(reached[index])
    return sorted(chosen)

"""The baseline: which tests of a tier reach which code, and the CPU time that they take.

A probe at the start of each block of statements sets a byte in a file that all processes of a test
have mapped. The cache has a record for each version of a test file. A record refers to functions by
path and name, and is only trusted about the blocks of those that have not changed since.
"""

from __future__ import annotations

import ast
import hashlib
import json
import os
import re
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

from tests.soak.mutation.copies import Copy
from tests.soak.mutation.faults import Fault, Function, definitions, modules
from tests.soak.mutation.runner import HITS, IMPORT

_STATEMENTS = (ast.stmt, ast.ExceptHandler, ast.match_case)
_MAP_HITS = """
if not hasattr(__import__("sys"), "__hits__"):
    with open({path!r}, "r+b") as __hits__:
        __import__("sys").__hits__ = __import__("mmap").mmap(__hits__.fileno(), 0)
__hits__ = __import__("sys").__hits__
"""


class Record(NamedTuple):
    """The measurements of one test file."""

    tests: list[tuple[str, float]]  # with their CPU seconds; the first is IMPORT
    # By path and function: its digest, and for each of its blocks a bit for each test.
    reach: dict[str, dict[str, tuple[str, list[int]]]]


class Baseline:
    """The records of one tier's tests in some folders of ``copy``, as far as ``cache`` has them."""

    def __init__(self, copy: Copy, cache: Path, tier: str, folders: list[str]) -> None:
        self.tier = tier
        self._copy, self._cache = copy, cache
        self._sources = {path: copy.read(path) for path in modules(copy.root)}
        paths = sorted(path for name in folders for path in (copy.root / name).rglob("test_*.py"))
        self._files = [path.relative_to(copy.root).as_posix() for path in paths]
        self.records: list[Record] = []
        cache.mkdir(parents=True, exist_ok=True)

    def missing(self) -> list[str]:
        """Return the test files that are new or have changed."""
        return [file for file in self._files if not self._entry(file).exists()]

    def measure(self, copy: Copy, batches: Iterator[list[str]]) -> None:
        """Run batches of test files with probes in ``copy``, and add their records to the cache."""
        probes: list[tuple[str, str, str, int, int]] = []
        with ExitStack() as stack:
            for path, source in self._sources.items():
                tree = _instrument(path, source, probes, copy.root / HITS)
                stack.enter_context(copy.changed(path, tree))
            (copy.root / HITS).write_bytes(bytes(len(probes)))
            for files in batches:
                # Another run that shares the cache may have been faster.
                lacking = [file for file in files if not self._entry(file).exists()]
                for file, tests, hits in copy.run(tier=self.tier, files=lacking) if lacking else ():
                    record = Record(tests, {})
                    for probe, bits in hits.items():
                        path, name, digest, block, count = probes[int(probe)]
                        known = record.reach.setdefault(path, {})
                        known.setdefault(name, (digest, [0] * count))[1][block] = bits
                    draft = self._cache / f"{os.getpid()}-{self._entry(file).stem}"
                    draft.write_text(json.dumps(record))
                    draft.replace(self._entry(file))  # other runs may be reading

    def load(self) -> None:
        entries = filter(Path.exists, map(self._entry, self._files))
        self.records = [Record(*json.loads(entry.read_text())) for entry in entries]

    def unreached(self) -> Iterator[tuple[str, list[str]]]:
        """Yield each module that has functions which no test enters, with their names."""
        for path, source in self._sources.items():
            entered = {name for record in self.records for name in record.reach.get(path, ())}
            functions = _functions(ast.parse(source)).items()
            if names := [name for name, node in functions if name not in entered and _acts(node)]:
                yield path, names

    def tests_for(self, fault: Fault, spare: float) -> dict[str, float]:
        """Return the tests that may catch a fault, with their CPU seconds, the best first.

        Those that reach the fault are followed by ``spare`` seconds of others, if they may depend
        on it without reaching it: because its code runs once, on import or for a shared fixture or
        a cache, or because it is newer than the baseline.
        """
        source = self._sources[fault.path]
        function = _functions(ast.parse(source)).get(fault.owner)
        if function:
            places = [(fault.path, fault.owner, _digest(source, function), _block(function, fault))]
        else:
            places = [(path, name, "", 0) for path, name in self._users(fault)]
        is_indirect, is_known = function is None, False
        direct: list[tuple[str, float, object]] = []
        others: list[tuple[str, float, object]] = []
        for record in self.records:
            for path, name, digest, block in places:
                if found := record.reach.get(path, {}).get(name):
                    blocks = found[1]
                    bits = blocks[block if found[0] == digest else 0]
                    is_known, is_indirect = True, is_indirect or bool(bits & 1)
                    for index, test in _selected(record, bits):
                        direct.append((*test, (name, *(each >> index & 1 for each in blocks))))
                    if bits > 1 and (blocks[0] >> 1).bit_count() == 1:
                        others += [(*test, id(record)) for _, test in _selected(record, -1)]
        for record in self.records if is_indirect or not is_known else ():
            bits = 0
            for _, blocks in record.reach.get(fault.path, {}).values():
                bits |= blocks[0]
            if bits <= 1 and _affinity(fault, record.tests[-1][0] if record.tests else "") > 1:
                bits = -1
            others += [(*test, id(record)) for _, test in _selected(record, bits)]
        tests = _ranked(fault, direct)
        for test, seconds in _ranked(fault, others).items():
            if test not in tests and spare > 0:
                tests[test] = seconds
                spare -= seconds + 0.01
        return tests

    def _users(self, fault: Fault) -> Iterator[tuple[str, str]]:
        """Yield the path and name of the functions that mention the constant with the fault."""
        name = fault.owner.rpartition(".")[2].rstrip("'")
        module = Path(fault.path.removesuffix("/__init__.py")).stem
        word = re.compile(rf"\b{re.escape(name)}\b")
        for path, source in self._sources.items():
            if path == fault.path or (name[0] != "_" and module in source and word.search(source)):
                lines = source.split("\n")
                for user, node in _functions(ast.parse(source)).items():
                    if any(map(word.search, lines[node.lineno - 1 : node.end_lineno])):
                        yield path, user

    def _entry(self, file: str) -> Path:
        digest = hashlib.sha256((file + self._copy.read(file)).encode()).hexdigest()[:16]
        return self._cache / f"{self.tier}-{Path(file).stem}-{digest}.json"


def _selected(record: Record, bits: int) -> Iterator[tuple[int, tuple[str, float]]]:
    return (
        each for each in enumerate(record.tests) if bits >> each[0] & 1 and each[1][0] != IMPORT
    )


def _ranked(fault: Fault, tests: list[tuple[str, float, object]]) -> dict[str, float]:
    """Order (test, seconds, kind): cheap tests first, related names first, and kinds in turns."""
    costs = {test: (seconds + 0.03) / _affinity(fault, test) for test, seconds, _ in tests}
    seen: Counter[object] = Counter()
    scored = []
    for test, seconds, kind in sorted(tests, key=lambda each: costs[each[0]]):
        file = test.partition("::")[0]
        seen.update([kind, (kind, file)])
        scored.append((costs[test] * (seen[kind] * seen[kind, file]) ** 0.5, test, seconds))
    return {test: seconds for _, test, seconds in sorted(scored)}


def _affinity(fault: Fault, test: str) -> int:
    """Return a factor that grows with the words that a test's name shares with a fault's place."""
    words = set(re.findall("[a-z]{3,}", f"{fault.path} {fault.owner}".lower())) - {"pyredis"}
    return 3 ** sum(word.removesuffix("s") in test for word in words)


def _instrument(path: str, source: str, probes: list[Any], hits: Path) -> ast.Module:
    """Return a module's syntax tree with probes, and append their descriptions to ``probes``."""
    tree = ast.parse(source)
    for name, function in _functions(tree).items():
        digest, blocks = _digest(source, function), list(_blocks(function))
        for number, (body, first, _) in enumerate(blocks):
            at = {"lineno": first.lineno, "col_offset": first.col_offset}
            hits_name, index = (
                ast.Name("__hits__", ast.Load(), **at),
                ast.Constant(len(probes), **at),
            )
            target = ast.Subscript(hits_name, index, ast.Store(), **at)
            probe = ast.Assign([target], ast.Constant(1, **at), **at)
            body.insert(body.index(first) + _is_preamble(first), probe)
            probes.append((path, name, digest, number, len(blocks)))
    start = sum(1 for each in tree.body[:2] if _is_preamble(each))
    tree.body[start:start] = ast.parse(_MAP_HITS.format(path=str(hits))).body
    return tree


def _is_preamble(node: ast.stmt) -> bool:
    """Return whether a statement must stay first: a docstring, or an import from the future."""
    is_text = isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant)
    return is_text or getattr(node, "module", "") == "__future__"


def _blocks(function: Function) -> Iterator[tuple[list[ast.stmt], ast.stmt, ast.stmt]]:
    """Yield the runs of statements up to a compound one, outer ones first: list, first, last."""
    nodes: list[Any] = [function]
    for node in nodes:
        nodes += [each for each in ast.iter_child_nodes(node) if isinstance(each, _STATEMENTS)]
        for body in (getattr(node, name, []) for name in ("body", "orelse", "finalbody")):
            first = None
            for each in body:
                first = first or each
                if each is body[-1] or hasattr(each, "body") or isinstance(each, ast.Match):
                    yield body, first, each
                    first = None


def _block(function: Function, fault: Fault) -> int:
    """Return the number of the innermost block that contains a fault."""
    lines = (range(first.lineno, last.end_lineno + 1) for _, first, last in _blocks(function))
    return max((number for number, each in enumerate(lines) if fault.span[0] in each), default=0)


def _functions(tree: ast.Module) -> dict[str, Function]:
    return {name: node for name, node in definitions(tree).items() if isinstance(node, Function)}


def _acts(function: Function) -> bool:
    """Return whether a function is more than a declaration, like the methods of a protocol."""
    return not all(map(_is_preamble, function.body))


def _digest(source: str, function: Function) -> str:
    lines = source.split("\n")[function.lineno - 1 : function.end_lineno]
    return hashlib.sha256("\n".join(lines).encode()).hexdigest()[:8]

"""Architecture rules: which modules may use clocks, random numbers and sockets, and size limits."""

import ast
import re
import tomllib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import grimp
import pytest

from pyredis import testing
from pyredis.commands.table import MODULE_NAMES
from pyredis.protocol.specs.families import FAMILIES
from pyredis.tools.cli import COMMANDS
from pyredis.tools.lab import _MODULES as LAB_MODULES
from tests import layers
from tests.style.compressed import compressions
from tests.support import ROOT

PACKAGES = [ROOT / name for name in ("pyredis", "sentinel", "cluster")]
FILES = sorted(path for package in PACKAGES for path in package.rglob("*.py"))

MAX_MODULE_LINES = 800
MAX_FUNCTION_LINES = 80
LONG_FUNCTIONS = {
    "pyredis/engine/hotpath.py": {"serve"},  # each further call would slow every request down
    "pyredis/persistence/rdb/reader.py": {"_fill_run"},  # the same, for every key of a file
}

NAMES_THE_INTERPRETER = {
    "pyredis/base/system/interpreter.py",
    "pyredis/base/system/processes.py",  # recognizes it in a command line
    "pyredis/base/system/console.py",  # repeats the user's own command line
    "pyredis/server/process/host.py",  # the same, for DEBUG RESTART
}

# The shell (the I/O layer): modules that may access the operating system. The rest is the core.
SHELL = {
    "pyredis/__main__.py",
    "pyredis/protocol/client/blocking.py",
    "pyredis/protocol/client/tls.py",
    "pyredis/config/file.py",
    "pyredis/lab/web/server.py",
    "pyredis/course/web/worker.py",
    "pyredis/server/metrics/endpoint.py",
    "pyredis/course/exercises/isolation.py",
    "pyredis/course/exercises/clients/library.py",  # the coroutines of a student's client
    "pyredis/course/exercises/algorithms/failover/library.py",  # and those of a monitor
    "pyredis/base/interfaces/system.py",
    "pyredis/server/data_node.py",
    "pyredis/server/launch.py",
    "pyredis/server/program.py",
    "cluster/server/process.py",
    "sentinel/server/process.py",
    "pyredis/raft/server/process.py",
}
SHELL_FOLDERS = tuple(
    f"pyredis/{folder}/"
    for folder in """base/system server/net server/process testbed
        local testing caching tools""".split()
)
FORBIDDEN_IMPORTS = {"socket", "asyncio", "select", "selectors", "subprocess", "threading", "ssl"}
SHELL_IMPORTS = {"pyredis.protocol.client.blocking", "pyredis.protocol.client.tls", "pyredis.local"}
FORBIDDEN_CALLS = re.compile(
    r"\b(time\.(time|monotonic|perf_counter)(_ns)?|datetime\.now|os\.urandom"
    r"|random\.(random|randint|choice|randrange|shuffle|sample))\("
)

# What Linux, macOS or Windows lacks, or implements differently. It belongs in pyredis/base/system/.
PLATFORM_IMPORTS = set(
    "ctypes curses fcntl grp msvcrt pty pwd readline resource syslog termios tty uvloop".split()
)
PLATFORM_NAMES = re.compile(
    r"sys\.platform|platform\.system|select\.\w+|selectors\.\w+Selector|socketserver\.\w*(Unix|Fork)\w+"
    r"|os\.(name|uname|sysconf|fork\w*|exec\w+|kill\w*|wait\w*|nice|[gs]et(sid|pgid|e?[ug]id)|sched_\w+"
    r"|rename|f(data)?sync|fchmod|f?chown|pread|pwrite|mkfifo|O_(CLOEXEC|DIRECTORY|NONBLOCK))"
    r"|signal\.(SIG(?!INT$|TERM$|SEGV$|ABRT$)[A-Z0-9]+|alarm|pause|setitimer|pthread_\w+)"
    r"|socket\.(AF_UNIX|SO_REUSE\w+|SO_MARK|TCP_KEEP\w+|MSG_DONTWAIT)"
    r"|\w+\.(sendmsg|add_signal_handler)"
)
PLATFORM_SPECIFIC = (
    "pyredis/base/system/",
    "pyredis/server/process/children.py",  # used only if ``system.CAN_FORK``
    "pyredis/testbed/processes.py",  # used only if ``system.IS_LINUX``
)

# A path in backticks. A name without a folder counts only if it is that of a source file, since
# others, such as nodes.conf, are files of a running server.
QUOTED_PATH = re.compile(r"`([\w-]+\.(?:py|js|lua|md)|(?:[\w.-]+/)+(?:[\w-]+\.\w+)?)`")
LISTED_PATH = re.compile(r"(?m)^ +([\w/]+(?:\.py|/))  ")  # in the list of a package's files
PLACEHOLDER = re.compile(r"\b(NAME|STUDENT)\b")
# By document: the paths in it that are not those of this repository.
FOREIGN_PATHS = {
    "README.md": {"test_session.py"},
    "compat/release/dist.py": {"dist/"},
    "docs/lecturers.md": {"lessons/", "pitfalls/", "exercises/"},
    "docs/own-lessons.md": {"readonly.md", "lessons/"},
    "docs/own-exercises.md": {"exercises/"},
    "docs/reference/teaching.md": {"lessons/", "pitfalls/", "exercises/"},
    "docs/reference/testing.md": {"conftest.py"},
    "docs/site/hooks.py": {"repository/", "sandbox/"},
    "docs/testing.md": {"conftest.py"},
    "docs/tutorial-test.md": {"visits.py"},
    "pyredis/course/exercises/gradescope.py": {"source/", "submission/", "results/results.json"},
}


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield ``node`` and the statements in it. This is much faster than ``ast.walk``."""
    yield node
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        for child in getattr(node, block, ()):
            yield from statements(child)


def imports(tree: ast.AST) -> Iterator[str]:
    for node in statements(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = node.module or ""  # "from . import name" has none
            yield module
            yield from (f"{module}.{alias.name}" for alias in node.names)


def platform_dependencies(tree: ast.AST) -> set[str]:
    """Return the modules, names and paths in ``tree`` that do not work on every system."""
    names, found = set(), set()
    for node in ast.walk(tree):
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name):
            names.add(f"{node.value.id}.{node.attr}")
        elif isinstance(node, (ast.Import, ast.ImportFrom)):
            names.update(imports(node))
        elif isinstance(node, ast.Constant) and str(node.value).startswith(("/proc", "/dev/")):
            found.add(node.value)
    return found | names & PLATFORM_IMPORTS | set(filter(PLATFORM_NAMES.fullmatch, names))


def long_functions(tree: ast.AST) -> set[str]:
    return {
        node.name
        for node in statements(tree)
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef))
        and (node.end_lineno or 0) - node.lineno + 1 > MAX_FUNCTION_LINES
    }


def test_long_functions_are_found() -> None:
    text = "def fits():\n" + " pass\n" * 79 + "def too_long():\n" + " pass\n" * 80
    assert long_functions(ast.parse(text)) == {"too_long"}


def test_the_picture_of_the_packages_is_current() -> None:
    document = layers.ARCHITECTURE.read_text("utf-8")
    assert layers.picture() in document, "run python -m tests.layers to update ARCHITECTURE.md"


def test_platform_dependencies_are_found() -> None:
    text = "import fcntl; from os import fork; signal.SIGHUP, signal.SIGINT, open('/proc/1')"
    assert platform_dependencies(ast.parse(text)) == {
        "fcntl",
        "os.fork",
        "signal.SIGHUP",
        "/proc/1",
    }


def broken_rules(name: str, text: str) -> Iterator[str]:
    """Yield each rule that a module breaks. ``name`` is its path in the repository."""
    tree = ast.parse(text)
    imported = set(imports(tree))
    top_level = {each.split(".")[0] for each in imported}
    if text.strip() and not ast.get_docstring(tree):
        yield "the module has no docstring"
    if text.count("\n") > MAX_MODULE_LINES:
        yield f"a module may have {MAX_MODULE_LINES} lines"
    if different := long_functions(tree) ^ LONG_FUNCTIONS.get(name, set()):
        yield f"only LONG_FUNCTIONS have over {MAX_FUNCTION_LINES} lines: {sorted(different)}"
    for line, what in compressions(tree):
        yield f"line {line} is compressed: {what}"
    if top_level & {"sentinel", "cluster"}:
        yield "sentinel and cluster are imported from pyredis"
    if not name.startswith(PLATFORM_SPECIFIC) and (used := platform_dependencies(tree)):
        yield f"use pyredis.base.system, which works on every system: {sorted(used)}"
    if "sys.executable" in text and name not in NAMES_THE_INTERPRETER:
        yield "start Python with python_command, which keeps the current folder out of sys.path"
    if name in SHELL or name.startswith(SHELL_FOLDERS):
        return
    if used := top_level & FORBIDDEN_IMPORTS | imported & SHELL_IMPORTS:
        yield f"the core imports {sorted(used)}"
    if FORBIDDEN_CALLS.search(text):
        yield "the core reads a clock or draws random numbers"
    if any(isinstance(node, ast.AsyncFunctionDef) for node in statements(tree)):
        yield "the core has a coroutine"


@pytest.mark.parametrize(
    ("code", "rule"),
    [
        ("\n" * MAX_MODULE_LINES, "a module may have"),
        ("def f():\n" + " pass\n" * MAX_FUNCTION_LINES, "only LONG_FUNCTIONS"),
        ("a, b = b, a\na, b, c = 1, 2, 3", "line 3 is compressed"),
        ("f(*(a, b), *rest)", "unpacked at once"),
        ("[a] * bool(a), [a] * count", "multiplication by a condition"),
        ("[a][: b is c]", "bounded by a condition"),
        ("(a, b)[self.is_up]", "indexed by a condition"),
        ("import sentinel.rules", "imported from pyredis"),
        ("import fcntl", "use pyredis.base.system"),
        ("run([sys.executable])", "python_command"),
        ("import socket", "the core imports"),
        ("from pyredis import local", "the core imports"),
        ("time.monotonic()", "reads a clock"),
        ("async def f(): pass", "a coroutine"),
    ],
    ids=lambda text: text.strip()[:24] or "long module",
)
def test_broken_rules_are_found(code: str, rule: str) -> None:
    (found,) = broken_rules("pyredis/engine/example.py", f'"""A module."""\n{code}')
    assert rule in found


def test_modules_follow_the_architecture_rules() -> None:
    texts = {path.relative_to(ROOT).as_posix(): path.read_text() for path in FILES}
    broken = [f"{name}: {rule}" for name in texts for rule in broken_rules(name, texts[name])]
    assert not broken


def test_no_test_file_is_too_long() -> None:
    lengths = {path: path.read_text().count("\n") for path in (ROOT / "tests").rglob("*.py")}
    assert not {path.name: length for path, length in lengths.items() if length > 700}


def imported_test_modules(text: str) -> set[str]:
    """Return the modules named ``test_*`` that a source text imports, or imports from."""
    parts = {part for name in imports(ast.parse(text)) for part in name.split(".")}
    return {part for part in parts if part.startswith("test_")}


@pytest.mark.parametrize(
    "code",
    [
        "import tests.lab.test_x",
        "from tests.lab import test_x",
        "from tests.lab.test_x import helper",
        "from .test_x import helper",
        "from . import test_x",
        "def f():\n from tests.test_x import helper",
    ],
)
def test_imports_of_test_modules_are_found(code: str) -> None:
    assert imported_test_modules(f"import tests.testing.helpers\n{code}") == {"test_x"}


def test_no_module_imports_a_test_module() -> None:
    """A test module can then be deleted or moved without breaking another."""
    paths = (ROOT / "tests").rglob("*.py")
    imported = {path: imported_test_modules(path.read_text("utf-8")) for path in paths}
    assert not {path: names for path, names in imported.items() if names}


def test_no_folder_has_more_than_20_modules() -> None:
    paths = [*FILES, *(ROOT / "bench").rglob("*.py"), *(ROOT / "compat").rglob("*.py")]
    counts = Counter(path.parent for path in paths if path.name != "__init__.py")
    crowded = {folder for folder, count in counts.items() if count > 20}
    assert crowded <= {ROOT / "pyredis/commands/data"}  # one module for each family of commands


def test_type_import_cycles_are_small() -> None:
    graph = grimp.build_graph("pyredis", cache_dir=None)
    for module in graph.modules:
        circle = graph.find_upstream_modules(module) & graph.find_downstream_modules(module)
        assert len(circle | {module}) <= 10, sorted(circle)


def test_every_module_is_imported() -> None:
    used: set[str] = set()
    for path in [*FILES, *(ROOT / "tests").rglob("*.py"), *(ROOT / "bench").rglob("*.py")]:
        used.update(imports(ast.parse(text := path.read_text())))
        used.update(re.findall(r'\bload\("(pyredis[\w.]+)"\)', text))
        used.update(re.findall(r': Final = "(pyredis\.[\w.]+)"', text))  # loaded by that name
    used.update(command.module for command in COMMANDS.values())
    used.add("pyredis.testing.session.child")  # it is run with "python -c"
    used.update(f"pyredis.testing.{module}" for module in testing._NAMES_BY_MODULE)
    used.add("pyredis.course.exercises.server")  # it is run with "python -m"
    used.update(("pyredis.testbed.probes.__main__", "pyredis.local.stand_in"))  # and so are these
    libraries = "clients.library", "algorithms.failover.library", "algorithms.raft.library"
    used.update(
        f"pyredis.course.exercises.{each}" for each in libraries
    )  # loaded beside a submission
    used.update(f"pyredis.tools.lab.{name}" for name in LAB_MODULES)
    used.update(MODULE_NAMES, (family.path for family in FAMILIES))
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    used.update(project["entry-points"]["pytest11"].values())
    for path in FILES:
        name = ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
        name = name if name.startswith("pyredis") else f"pyredis.{name}"
        if name not in ("pyredis", "pyredis.__main__") and path.read_text().strip():
            assert any(each == name or each.startswith(f"{name}.") for each in used), name


def missing_paths(document: Path, text: str) -> list[str]:
    """Return the paths in a text that lead nowhere.

    A path may start in the document's folder, in a folder above it, or in the package ``pyredis``.
    """
    starts = [ROOT / folder for folder in document.relative_to(ROOT).parents] + [ROOT / "pyredis"]
    paths = QUOTED_PATH.findall(text)
    if document.name == "__init__.py":
        paths += LISTED_PATH.findall(text)
    return [
        path
        for path in paths
        if not PLACEHOLDER.search(path) and not any((start / path).exists() for start in starts)
    ]


@pytest.mark.parametrize(
    ("text", "missing"),
    [
        ("`cli.py`, `files/`, ``tools/up/load.py``, `engine/README.md`, `tests/layers.py`", []),
        ("`check_aof.py` and `files/check_aof.py`", ["check_aof.py"]),
        ("`up/check_aof.py`, `nothing/`", ["up/check_aof.py", "nothing/"]),
        ("`deploy/node.conf`, but `node.conf` and `NAME/commands.py`", ["deploy/node.conf"]),
        ("Files:\n    cli.py   the command\n    load.py  the load", ["load.py"]),
    ],
)
def test_missing_paths_are_found(text: str, missing: list[str]) -> None:
    assert missing_paths(ROOT / "pyredis/tools/__init__.py", text) == missing


def test_referenced_files_exist() -> None:
    """The paths in comments and documents must be updated when a file moves."""
    folders = "pyredis sentinel cluster tests bench compat deploy docs examples".split()
    paths = [*ROOT.iterdir(), *(path for name in folders for path in (ROOT / name).rglob("*"))]
    missing: dict[str, set[str]] = {}
    for path in paths:
        if path.suffix in (".py", ".md") and "node_modules" not in path.parts:
            name = path.relative_to(ROOT).as_posix()
            found = set(missing_paths(path, path.read_text("utf-8")))
            missing[name] = found - FOREIGN_PATHS.get(name, set())
    del missing["tests/style/test_tidy.py"]  # its examples are wrong on purpose
    assert not {name: found for name, found in missing.items() if found}


@pytest.mark.parametrize("folder", ["bench", "compat"])
def test_benchmarks_and_comparisons_do_not_import_tests(folder: str) -> None:
    for path in (ROOT / folder).rglob("*.py"):
        packages = {name.split(".")[0] for name in imports(ast.parse(path.read_text()))}
        assert "tests" not in packages, path

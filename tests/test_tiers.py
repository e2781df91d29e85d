"""The tiers together have every test exactly once, and the scripts run every tier."""

import ast
import json
import os
import re
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support import ROOT
from tests.tiers import SLOW_TIERS, TIERS

pytestmark = [pytest.mark.slow, pytest.mark.ci]

# Collecting takes long, so it is done once, and pytest's hooks then select for each tier.
COLLECT = """
import json, pathlib, sys, pytest

def select(config, items, tier):
    config.option.tier = tier
    hook = config.hook
    paths = {node.path for item in items for node in item.listchain()[2:]}
    ignored = {p for p in paths if hook.pytest_ignore_collect(collection_path=p, config=config)}
    kept = [item for item in items if ignored.isdisjoint(n.path for n in item.listchain())]
    hook.pytest_collection_modifyitems(session=items[0].session, config=config, items=kept)
    return [item.nodeid for item in kept]

class Recorder:
    def pytest_collection_finish(self, session):
        found = {tier: select(session.config, session.items, tier) for tier in sys.argv[2:]}
        found["all"] = [item.nodeid for item in session.items]
        pathlib.Path(sys.argv[1]).write_text(json.dumps(found))

sys.exit(pytest.main(["tests", "--collect-only", "-qq"], plugins=[Recorder()]))
"""

EXAMPLES = """
import pytest

def test_fast(): ...

def test_comparison(reference_server): ...

@pytest.mark.needs("redis-server")
def test_with_redis(): ...

@pytest.mark.needs("chromium")
def test_with_browser(): ...

@pytest.mark.ci
def test_marked(): ...

@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_sampled(fault, seed): ...
"""
EXAMPLE_FOLDERS = ("sentinel", "engine", "tools", "style")
EXAMPLE_TIERS = {
    "test_fast": ("quick", "quick", "ci", "style"),
    "test_comparison": ("ci", "ci", "ci", "style"),
    "test_with_redis": ("ci", "ci", "ci", "style"),
    "test_with_browser": ("ci", "slow", "slow", "style"),
    "test_marked": ("ci", "ci", "ci", "style"),
    "test_sampled[kill-1]": ("quick", "quick", "ci", "style"),
    "test_sampled[kill-2]": ("slow", "slow", "slow", "style"),
    "test_sampled[pause-1]": ("ci", "slow", "slow", "style"),
    "test_sampled[pause-2]": ("slow", "slow", "slow", "style"),
}


def collect(root: Path, report: Path, **environment: str) -> dict[str, list[str]]:
    """Return the tests that pytest selects for each tier, and under "all" those without a tier."""
    command = [sys.executable, "-c", COLLECT, str(report), *TIERS]
    subprocess.run(command, cwd=root, env=os.environ | environment, check=True)
    return json.loads(report.read_text())


_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


def written_functions(folder: str) -> set[str]:
    """Return the IDs of the test functions in the source files of a folder, without pytest."""

    def in_scope(scope: ast.Module | ast.ClassDef, prefix: str) -> Iterator[str]:
        for node in scope.body:
            if isinstance(node, ast.ClassDef):
                yield from in_scope(node, f"{prefix}::{node.name}")
            elif isinstance(node, _FUNCTIONS) and node.name.startswith("test_"):
                yield f"{prefix}::{node.name}"

    found: set[str] = set()
    for path in (ROOT / folder).rglob("test_*.py"):
        found.update(in_scope(ast.parse(path.read_bytes()), path.relative_to(ROOT).as_posix()))
    assert found, folder
    return found


def functions_of(tests: list[str]) -> set[str]:
    return {test.partition("[")[0] for test in tests}


@pytest.mark.timeout(300)
def test_the_tiers_omit_nothing(tmp_path: Path) -> None:
    tests = collect(ROOT, tmp_path / "report")
    assert not written_functions("tests") - functions_of(tests["all"])
    assert Counter(test for tier in TIERS for test in tests[tier]) == Counter(tests["all"])

    for_every_change = functions_of(tests["quick"] + tests["ci"])
    for part in ("persistence", "replication", "sentinel", "cluster"):
        assert not written_functions(f"tests/{part}") - for_every_change


def test_the_tier_depends_on_what_a_test_protects(tmp_path: Path) -> None:
    (tmp_path / "pytest.ini").touch()
    shutil.copy(ROOT / "tests/tiers.py", tmp_path / "conftest.py")
    expected = {}
    for column, folder in enumerate(EXAMPLE_FOLDERS):
        file = f"tests/{folder}/test_{folder}.py"
        (tmp_path / file).parent.mkdir(parents=True)
        (tmp_path / file).write_text(EXAMPLES)
        expected |= {f"{file}::{name}": tiers[column] for name, tiers in EXAMPLE_TIERS.items()}

    tests = collect(tmp_path, tmp_path / "report", PYTEST_DISABLE_PLUGIN_AUTOLOAD="1")
    assert {test: tier.partition("-")[0] for tier in TIERS for test in tests[tier]} == expected


@pytest.mark.parametrize(
    ("arguments", "passed"),
    [
        ("", ["fast"]),
        ("-p xdist.plugin -n 1", ["fast"]),
        ("tests", ["fast", "marked"]),
        ("--tier=ci", ["marked"]),
        ("-k marked", ["marked"]),
        ("-m ci", ["marked"]),
    ],
)
def test_the_quick_tier_runs_unless_tests_are_selected(
    tmp_path: Path, arguments: str, passed: list[str]
) -> None:
    (tmp_path / "pytest.ini").write_text("[pytest]\ntestpaths = tests\n")
    (tmp_path / "tests").mkdir()
    shutil.copy(ROOT / "tests/tiers.py", tmp_path / "tests/conftest.py")
    (tmp_path / "tests/test_two.py").write_text(
        "import pytest\ndef test_fast(): ...\n@pytest.mark.ci\ndef test_marked(): ...\n"
    )
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload", "-rp"]
    output = subprocess.check_output([*command, *arguments.split()], cwd=tmp_path, text=True)
    assert re.findall(r"PASSED .*::test_(\w+)", output) == passed


def test_a_missing_package_is_reported_in_one_line(tmp_path: Path) -> None:
    project = (ROOT / "pyproject.toml").read_text("utf-8")
    additions = """ "for-other-systems; os_name == 'other'", "absent>=1", """
    (tmp_path / "pyproject.toml").write_text(project.replace("dev = [", f"dev = [{additions}"))
    (tmp_path / "tests").mkdir()
    for name in ("__init__.py", "conftest.py", "requirements.py"):
        shutil.copy(ROOT / "tests" / name, tmp_path / "tests")
    command = [sys.executable, "-m", "pytest"]
    ended = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
    assert ended.returncode == 1
    assert ended.stdout + ended.stderr == (
        'The tests need absent. Run `make test`, or `pip install -e ".[dev]"`.\n'
    )


@pytest.mark.needs("bash")
def test_commits_select_every_slow_tier_and_no_other() -> None:
    commits = [f"{number:07x}".ljust(40, "f") for number in range(20)]
    script = 'source .ci/steps.sh; for commit in "$@"; do slow_tier_of "$commit"; done'
    output = subprocess.check_output(["bash", "-c", script, ".ci/run", *commits], cwd=ROOT)
    assert set(output.decode().split()) == set(SLOW_TIERS)


def test_a_missing_program_fails_a_tier_but_skips_a_single_file() -> None:
    test = "tests/test_tiers.py::test_commits_select_every_slow_tier_and_no_other"

    def run(*options: str) -> int:
        command = [sys.executable, "-m", "pytest", test, *options]
        return subprocess.call(command, cwd=ROOT, env=os.environ | {"PATH": ""})

    assert run() == pytest.ExitCode.OK
    assert run("--tier=ci") == pytest.ExitCode.TESTS_FAILED

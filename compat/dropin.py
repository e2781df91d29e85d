"""``python -m compat.dropin``: run public test suites with pyredis.testing instead of fakeredis.

    python -m compat.dropin                     all projects
    python -m compat.dropin celery-redbeat      one project
    python -m compat.dropin --fresh             also rerun with fakeredis

Each project's source distribution is downloaded and gets its own virtual environment. Its tests run
once as they are (the outcomes are cached), and once in a copy in which the word ``fakeredis`` is
replaced by ``pyredis.testing``. The rule: **a test that passes with fakeredis must pass with
pyredis.testing.** Some tests depend on timing, so those that break the rule are run a second time.

``PROJECTS`` selects the tests, mostly by file. A test counts once, however many parameters it has,
and as passed only if all of its cases that pass with fakeredis do.
"""

import argparse
import json
import re
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from compat.environments import (
    Outcomes,
    cache,
    distinct_test,
    own_requirements,
    pytest_outcomes,
    python_environment,
    source_distribution,
)
from pyredis.tools.console import exit_on_signals

TEST_S: Final = 60


@dataclass(frozen=True)
class Project:
    """A project on PyPI whose tests use fakeredis.

    The project itself is installed, but its source directory ``code`` takes precedence. ``edits``
    are (file, old text, new text) for any change beyond the import; each needs a comment.
    """

    name: str
    version: str
    requirements: Sequence[str]
    arguments: Sequence[str] = ("tests",)
    code: str = "."
    environment: Mapping[str, str] = field(default_factory=dict)
    edits: Sequence[tuple[str, str, str]] = ()
    fakeredis: str = "2.42.0"


PROJECTS: Final = (
    Project("celery-redbeat", "2.4.2", ["pytz"]),
    Project(
        "throttled-py",
        "3.5.0",
        ["redis<8", "pytest-asyncio", "opentelemetry-sdk"],
        [
            *("tests/store", "tests/rate_limiter", "tests/asyncio/store"),
            *("tests/asyncio/rate_limiter", "-k", "redis"),
        ],
    ),
    Project(
        "pydocket",
        "0.16.0",
        ["redis<8", "docker", "pytest-asyncio", "pytest-xdist", "opentelemetry-sdk"],
        [f"tests/test_{name}.py" for name in ("docket", "fundamentals", "results", "striking")],
        code="src",
        fakeredis="2.32.1",  # later versions lack ``aioredis.FakeServer``
        environment={"REDIS_VERSION": "memory"},
        # The worker relies on a defect: in fakeredis, XREADGROUP with BLOCK 0 returns at once. This
        # selects the code that it uses for a real Redis.
        edits=[
            (
                "src/docket/worker.py",
                'is_memory = self.docket.url.startswith("memory://")',
                "is_memory = False",
            )
        ],
    ),
    Project(
        "hishel",
        "2.0.0",
        ["anyio", "anysqlite", "httpx", "inline-snapshot", "time-machine", "trio"],
        [
            *(f"tests/_core/_{kind}/test_redis_storage.py" for kind in ("sync", "async")),
            *("tests/test_sync_httpx.py", "tests/test_async_httpx.py", "-k", "redis"),
        ],
        code="src",
    ),
    Project(
        "django-tasks-scheduler",
        "4.4.0",
        ["pytest-django", "pyyaml", "time-machine", "beautifulsoup4"],
        [
            *(
                f"scheduler/tests/test_{name}"
                for name in ("worker", "redis_models.py", "job_decorator.py", "queue_getters.py")
            ),
            # It fails with fakeredis too, and leaves a thread that keeps pytest alive for 1,000 s.
            "-k=not test_job_decorator_delay_with_param_worker_thread",
        ],
        environment={"FAKEREDIS": "True", "DJANGO_SETTINGS_MODULE": "compat.jobs.django_settings"},
    ),
    Project(
        "cachy",
        "0.3.0",
        ["flexmock<0.11", "pytest<8"],
        ["tests/stores/test_redis_store.py", "tests/test_tagged_cache.py"],
    ),
)


def outcomes(project: Project, converted: bool, tests: Sequence[str] = ()) -> Outcomes:
    """Run a project's tests in a copy of it, with fakeredis or, if ``converted``, with pyredis.

    ``tests`` restricts the run; by default all selected tests run.
    """
    packages = [f"{project.name}=={project.version}", f"fakeredis[lua]=={project.fakeredis}"]
    packages += ["pytest", "pytest-timeout", *project.requirements, *own_requirements()]
    python = python_environment(f"dropin-{project.name}", packages)
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary, project.name)
        shutil.copytree(source_distribution(project.name, project.version), folder)
        if converted:
            convert(project, folder)
        # The project's own options would start several workers and measure coverage.
        arguments = ["-o", "addopts=", "--timeout", str(TEST_S), *(tests or project.arguments)]
        return pytest_outcomes(python, folder, arguments, project.environment, project.code)


def convert(project: Project, folder: Path) -> None:
    """Replace fakeredis in the project's source, and make any remaining import of it fail."""
    for path in folder.rglob("*.py"):
        path.write_bytes(re.sub(rb"\bfakeredis\b", b"pyredis.testing", path.read_bytes()))
    (folder / project.code / "fakeredis.py").write_text("raise ImportError('not converted')\n")
    for name, old, new in project.edits:
        text = (folder / name).read_text()
        if text.count(old) != 1:
            raise SystemExit(f"{name} of {project.name} must contain {old!r} exactly once")
        (folder / name).write_text(text.replace(old, new))


def passing_with_fakeredis(project: Project, fresh: bool) -> list[str]:
    """Return the IDs of the tests that pass in the unchanged project."""
    file = cache() / f"dropin-{project.name}.json"
    key = repr(project)
    known: dict[str, list[str]] = json.loads(file.read_text()) if file.exists() else {}
    if fresh or not known.get(key):
        found = outcomes(project, converted=False)
        known = {key: [test for test, (outcome, _) in found.items() if outcome == "passed"]}
        file.write_text(json.dumps(known))
    return known[key]


def share(expected: Sequence[str], broken: Sequence[str]) -> str:
    """Say how many of the tests with the cases ``expected`` have no case that is ``broken``."""
    tests = set(map(distinct_test, expected))
    passed = tests - set(map(distinct_test, broken))
    return f"{len(passed)} of the {len(tests)} distinct tests that pass with fakeredis"


def check(project: Project, fresh: bool) -> bool:
    """Print a project's result; return whether all tests that pass with fakeredis still pass."""
    expected = passing_with_fakeredis(project, fresh)
    found = dict.fromkeys(expected, ("failed", "did not run")) | outcomes(project, converted=True)
    first_failures = [test for test in expected if found[test][0] != "passed"]
    if first_failures:
        found |= outcomes(project, converted=True, tests=first_failures)
    broken = [test for test in expected if found[test][0] != "passed"]
    edits = f" ({len(project.edits)} more line changed)" if project.edits else ""
    print(f"{project.name} {project.version}: {share(expected, broken)}{edits}", flush=True)
    for test in first_failures:
        print(f"  BROKEN {test}\n    {found[test][1]}" if test in broken else f"  flaky {test}")
    return bool(expected) and not broken


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface. Return 1 if a test passes only with fakeredis."""
    projects = {project.name: project for project in PROJECTS}
    parser = argparse.ArgumentParser("python -m compat.dropin", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("project", nargs="*", help=f"some of {', '.join(projects)}; all by default")
    parser.add_argument("--fresh", action="store_true", help="run with fakeredis again")
    options = parser.parse_args(arguments)
    for name in options.project:
        if name not in projects:
            parser.error(f"there is no project {name!r}")
    results = [check(projects[name], options.fresh) for name in options.project or projects]
    return 0 if all(results) else 1


if __name__ == "__main__":
    exit_on_signals()
    raise SystemExit(main())

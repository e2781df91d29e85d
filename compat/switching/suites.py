"""The suites, and how each is installed and run."""

import contextlib
import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from compat.environments import (
    RUN_S,
    Outcomes,
    cache,
    node_environment,
    own_requirements,
    pytest_outcomes,
    python_environment,
    run,
    source_distribution,
)

_TEST_S: Final = 60
_PIFPAF: Final = "pifpaf --env-prefix DOGPILE run redis --port 11234 --sentinel --"


@dataclass(frozen=True)
class Commit:
    """The source of a project whose source distribution lacks its tests."""

    repository: str
    id: str

    def checkout(self) -> Path:
        """Return a cached folder with these files. Raises CalledProcessError."""
        folder = cache() / f"commit-{self.id}"
        if not folder.exists():
            run(["git", "clone", "--quiet", "--no-checkout", self.repository, str(folder)])
        run(["git", "checkout", "--quiet", "--detach", self.id], folder)
        return folder


@dataclass(frozen=True)
class PytestSuite:
    """The tests of a project on PyPI."""

    name: str
    version: str
    requirements: Sequence[str]
    arguments: Sequence[str]
    launcher: str = ""  # a command of its environment, under which the project runs pytest
    uses_containers: bool = False
    commit: Commit | None = None

    def outcomes(self, prefix: Sequence[str]) -> Outcomes:
        """Run the tests in a copy of the project, with ``prefix`` before their command."""
        packages = [f"{self.name}=={self.version}", "pytest", "pytest-timeout", "redis"]
        packages += self.requirements
        if self.uses_containers:
            packages += own_requirements()
        python = python_environment(f"switching-{self.name}", packages)
        source = (
            self.commit.checkout() if self.commit else source_distribution(self.name, self.version)
        )
        if self.launcher:
            program, *options = self.launcher.split()
            prefix = [*prefix, str(python.with_name(program)), *options]
        with _copy_of(source) as folder:
            if self.uses_containers:
                change_imports(folder)
            # The project's own options would start several workers.
            arguments = ["-o", "addopts=", "--timeout", str(_TEST_S), *self.arguments]
            # xprocess keeps process IDs in this cache, and they mean nothing in the next run.
            arguments += ["-o", f"cache_dir={folder / '.pytest_cache'}"]
            return pytest_outcomes(python, folder, arguments, prefix=prefix)


@dataclass(frozen=True)
class MochaSuite:
    """The tests in a package of npm."""

    name: str
    version: str
    requirements: Sequence[str]
    excluded: str  # a regular expression for titles
    uses_containers: bool = False

    def outcomes(self, prefix: Sequence[str]) -> Outcomes:
        """Run the tests in a copy of the package, with ``prefix`` before their command."""
        packages = [f"{self.name}@{self.version}", *self.requirements]
        modules = node_environment(f"switching-{self.name}", packages) / "node_modules"
        mocha = ["node", str(modules / ".bin" / "mocha"), "--exit", "--reporter=json"]
        with _copy_of(modules / self.name) as folder:
            ended = subprocess.run(
                [*prefix, *mocha, "--timeout=15s", "--invert", "--grep", self.excluded],
                cwd=folder,
                env={**os.environ, "NODE_PATH": str(modules)},
                stdout=subprocess.PIPE,
                timeout=RUN_S,
            )
        report = json.loads(ended.stdout)
        found = {test["fullTitle"]: ("passed", "") for test in report["passes"]}
        for test in report["failures"]:
            found[test["fullTitle"]] = ("failed", test["err"]["message"])
        return found


Suite = PytestSuite | MochaSuite

SUITES: Final[Sequence[Suite]] = (
    PytestSuite(
        "cachelib",
        "0.17.2",
        ["pytest-xprocess"],
        [f"tests/test_{name}_cache.py" for name in ("redis", "redis_cluster", "redis_sentinel")],
    ),
    PytestSuite(
        "flask-caching",
        "2.5.1",
        ["pytest-xprocess", "asgiref"],
        ["tests", "-k", "redis"],
    ),
    PytestSuite(
        "dogpile.cache",
        "1.5.0",
        ["pifpaf", "mako"],
        [f"tests/cache/test_{name}_backend.py" for name in ("redis", "redis_sentinel")]
        + ["-p", "no:warnings"],
        launcher=_PIFPAF,
    ),
    MochaSuite(
        "redis-server",
        "1.2.2",
        ["mocha@5", "chai@4"],
        # These seven hang with Redis, too: they wait on standard output for a configuration error.
        excluded="on failure|with a bad|failing to start|misconfigured|server fails to start",
    ),
    PytestSuite(
        "grelmicro",
        "0.20.0",
        ["testcontainers", "aiosqlite", "asyncpg", "lightkube", "pytest-mock"],
        [
            "tests/cache/test_cache_backends.py",
            "tests/resilience/test_ratelimiter_backends.py",
            "tests/sync/test_backends.py",
            *("-m", "integration", "-k", "redis"),
        ],
        uses_containers=True,
    ),
    PytestSuite(
        "aiotaskqueue",
        "0.13.1",
        ["croniter", "pydantic", "time-machine", "freezegun"],
        ["tests"],
        uses_containers=True,
        commit=Commit(
            "https://github.com/ThirVondukr/aiotaskqueue",
            "a982e029a122696c044a71bb399e1ac3a7bbd0cf",
        ),
    ),
)


@contextlib.contextmanager
def _copy_of(source: Path) -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as temporary:
        yield shutil.copytree(source, Path(temporary, "project"))


def change_imports(folder: Path) -> None:
    """Let a project import the Redis containers from ``pyredis.testing``."""
    for path in folder.rglob("*.py"):
        text = path.read_bytes()
        path.write_bytes(text.replace(b"from testcontainers.redis ", b"from pyredis.testing "))

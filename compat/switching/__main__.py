"""``python -m compat.switching``: public test suites that start redis-server or a container.

    python -m compat.switching               all suites
    python -m compat.switching cachelib      one suite

A suite that starts Redis by name runs unchanged: once with Redis 8.8 on its PATH, and once under
``pyredis up --`` with no Redis there. **A test that passes with Redis must pass with pyredis.**

In a suite that uses testcontainers, the import of the Redis containers is changed to
``pyredis.testing``. **Each of its selected tests must pass.**

The suites use fixed ports, and one kills servers by name. So each runs in its own network and
process namespaces, which need Linux and root.
"""

import argparse
import os
import shutil
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from compat.environments import (
    Outcomes,
    redis_server,
)
from compat.switching.suites import SUITES, Suite
from pyredis.tools.console import exit_on_signals

_UP: Final = (sys.executable, "-m", "pyredis.tools.cli", "up", "--")
_UNSHARE: Final = ("unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc")
_SYSTEM_PROGRAMS: Final = ("sh", "node", "rm", "which")


def _isolated(suite: Suite, path: Sequence[Path] = (), wrapper: Sequence[str] = ()) -> Outcomes:
    """Run a suite in its own namespaces, with only ``path`` and a few programs on its PATH."""
    with tempfile.TemporaryDirectory() as folder:
        for name in _SYSTEM_PROGRAMS:
            if program := shutil.which(name):
                Path(folder, name).symlink_to(program)
        # The shell remains as the first process, which reaps orphans.
        shell = ["sh", "-c", 'ip link set lo up && "$@"; exit $?', "sh"]
        # With CI set, some suites expect a service instead of starting a server.
        variables = ["env", "-u", "CI", f"PATH={os.pathsep.join([*map(str, path), folder])}"]
        return suite.outcomes([*_UNSHARE, *shell, *variables, *wrapper])


def judge(title: str, expected: Sequence[str], found: Outcomes) -> bool:
    """Print a result. Return whether there are expected tests, and all of them have passed."""
    passed = 0
    for test in expected:
        outcome, reason = found.get(test, ("did not run", ""))
        if outcome == "passed":
            passed += 1
        else:
            print(f"  BROKEN {test}: {outcome} {reason}")
    print(f"{title}: {passed} of {len(expected)}", flush=True)
    return 0 < passed == len(expected)


def check(suite: Suite) -> bool:
    """Run a suite, print its result, and return whether it follows the rule."""
    title = f"{suite.name} {suite.version}"
    if suite.uses_containers:
        found = _isolated(suite)
        return judge(f"{title}, with the import changed", list(found), found)
    with_redis = _isolated(suite, path=[Path(redis_server()).parent])
    expected = [test for test, (outcome, _) in with_redis.items() if outcome == "passed"]
    if others := len(with_redis) - len(expected):
        title += f", without {others} tests that do not pass with Redis"
    return judge(title, expected, _isolated(suite, wrapper=_UP))


def main(arguments: list[str] | None = None) -> int:
    """Run the command-line interface. Return 1 if a suite breaks its rule."""
    suites = {suite.name: suite for suite in SUITES}
    parser = argparse.ArgumentParser("python -m compat.switching", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("suite", nargs="*", help=f"some of {', '.join(suites)}; all by default")
    names = parser.parse_args(arguments).suite or list(suites)
    for name in names:
        if name not in suites:
            parser.error(f"there is no suite {name!r}")
    results = [check(suites[name]) for name in names]
    return 0 if all(results) else 1


if __name__ == "__main__":
    exit_on_signals()
    raise SystemExit(main())

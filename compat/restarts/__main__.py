"""Restart and restore real processes by scripts, and compare the results with Redis 8.8's.

Each case of ``cases.py`` runs where it applies: alone, in a pair, under Sentinel, in a cluster,
with TLS and ACL users, with a Redis replica, and as an unprivileged user. pyredis has its defaults.
Where a case expects other results of pyredis than of Redis, docs/reference/startup.md says so.
This needs root, for small disks and another user.
"""

import argparse
import contextlib
import sys
import tempfile
from collections.abc import Sequence
from fnmatch import fnmatchcase
from pathlib import Path

from compat.restarts.cases import CASES, DEPLOYMENTS, Case
from compat.restarts.disks import hide_mounts
from compat.restarts.stage import Stage
from pyredis import local

PROGRAMS = ("pyredis", "redis")


def run(case: Case, deployment: str, program: str, *, shows_logs: bool) -> bool:
    """Run a case, print its result, and return whether that is the expected one."""
    is_redis = program == "redis"
    expected = (is_redis and case.on_redis) or case.ours
    with (
        tempfile.TemporaryDirectory(prefix="pyredis-restarts-") as root,
        contextlib.closing(Stage(Path(root), deployment, case.disk, is_redis=is_redis)) as stage,
    ):
        try:
            observed = stage.play(case.script)
            has_passed = fnmatchcase(observed, expected)
        except (local.ClientError, local.StartError, local.WaitTimeoutError) as error:
            observed, has_passed = str(error), False
        verdict = "" if has_passed else f"  FAILED: expected {expected}"
        print(f"{case.name:34} {deployment:12} {program:8} {observed}{verdict}", flush=True)
        for name, server in stage.servers.items() if shows_logs else ():
            print(f"--- {name}\n{server.read_log()}")
    return has_passed


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit status."""
    cases = {case.name: case for case in CASES}
    parser = argparse.ArgumentParser("python -m compat.restarts", description=__doc__)
    parser.add_argument("cases", nargs="*", choices=cases, metavar="CASE", help=", ".join(cases))
    parser.add_argument("--in", dest="deployments", nargs="+", choices=DEPLOYMENTS)
    parser.add_argument("--on", nargs="+", choices=PROGRAMS, default=PROGRAMS)
    parser.add_argument("--logs", action="store_true", help="print the servers' logs")
    options = parser.parse_args(arguments)
    hide_mounts()
    results = [
        run(cases[name], deployment, program, shows_logs=options.logs)
        for name in options.cases or cases
        for deployment in cases[name].deployments
        if deployment in (options.deployments or DEPLOYMENTS)
        for program in options.on
        if (deployment, program) != ("mixed", "redis")
    ]
    print(f"{len(results)} runs, {results.count(False)} failed")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())

"""Run jobs of tests/long/jobs.toml, each as one test of pytest. A failure does not stop the others.

    make test-long                          the group `server`
    make test-long ARGS=--list              all groups and jobs, and when to run each group
    make test-long ARGS="raft fuzz"         these groups or jobs
    make test-long ARGS=--all               all groups, as before a release
    make test-long ARGS=--resume            only the jobs that have not passed on this working tree
    make test-long ARGS="fuzz --seed 81"    with the seeds of an earlier run

Random jobs take their seeds from the commit's hash. So confirm a repair with --seed: its commit
would draw other cases than the one that failed. The output of a job is in build/long/NAME.log.
"""

import argparse
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.long.jobs import TABLE, Group, Job, jobs_of, load_groups

# The time limit and the environment that tests/conftest.py sets up are not for jobs.
_PYTEST = ["--noconftest", "--disable-plugin-autoload", "-p", "no:cacheprovider", "-vvs"]


def print_groups(groups: Sequence[Group], selected: Sequence[Job]) -> None:
    """Print the selected jobs, each under the purpose of its group."""
    for group in groups:
        if jobs := [job for job in group.jobs if job in selected]:
            print(f"{group.name}: {group.protects}")
            print(f"Run it after a change of: {', '.join(group.paths)}")
            for job in jobs:
                print(f"  {job.name:30}{job.minutes:3g} min  {job.protects}")
            print()


def run(jobs: Sequence[Job], seed: int, *, resume: bool) -> int:
    """Run the test in run.py for each job, and return the exit status of pytest."""

    class Plugin:
        def pytest_generate_tests(self, metafunc: pytest.Metafunc) -> None:
            cases = [pytest.param(job, seed, resume, id=job.name) for job in jobs]
            metafunc.parametrize(["job", "seed", "resume"], cases)

    return pytest.main([str(Path(__file__).with_name("run.py")), *_PYTEST], plugins=[Plugin()])


def main(table: Path = TABLE) -> int:
    """Run the command line, and return the exit status."""
    parser = argparse.ArgumentParser("python -m tests.long", description=__doc__)
    parser.formatter_class = argparse.RawDescriptionHelpFormatter
    parser.add_argument("names", nargs="*", metavar="NAME", help="groups or jobs")
    parser.add_argument("--all", action="store_true", help="run all groups")
    parser.add_argument("--seed", type=int, help="the first seed (default: from the commit)")
    parser.add_argument("--list", action="store_true", help="list the jobs, and run none")
    parser.add_argument("--resume", action="store_true", help="skip the jobs that have passed")
    options = parser.parse_intermixed_args()
    try:
        groups = load_groups(table)
    except ValueError as error:
        parser.error(f"{table}: {error}")
    if options.all and options.names:
        parser.error("give either names or --all")
    default = groups if options.all or options.list else groups[:1]
    names = set(options.names or (group.name for group in default))
    if unknown := names - {each.name for each in (*groups, *jobs_of(groups))}:
        parser.error(f"unknown group or job: {', '.join(sorted(unknown))}; --list shows the names")
    jobs = [job for group in groups for job in group.jobs if {group.name, job.name} & names]
    if options.list:
        print_groups(groups, jobs)
        return 0
    status, commit = subprocess.getstatusoutput("git rev-parse HEAD")
    if status or sys.platform != "linux":
        parser.error("the jobs need Linux, git and a git checkout")
    needs_redis = any(job.needs_pinned_redis for job in jobs)
    if needs_redis and subprocess.call([sys.executable, "-m", "compat.environments"]):
        parser.error("cannot install the release of Redis with which the jobs compare")
    seed = int(commit[:7], 16) if options.seed is None else options.seed
    return run(jobs, seed, resume=options.resume)


if __name__ == "__main__":
    sys.exit(main())
